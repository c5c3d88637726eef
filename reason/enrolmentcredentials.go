package reason

// Refusals that concern the credentials with which an operator's own systems enrol.
const (
	CredentialRefused Code = 1680
)

var enrolmentCredentials = []Reason{
	{CredentialRefused, "credential-refused", "The credential is unknown, wrong or revoked. Ask the operator for a new one."},
}
