package reason

// Refusals that concern the credentials with which an operator's own systems enrol.
const (
	CredentialRefused         Code = 1680
	CredentialSpent           Code = 1681
	CredentialSettingsInvalid Code = 1682
	CredentialNotFound        Code = 1683
)

var enrolmentCredentials = []Reason{
	{CredentialRefused, "credential-refused", "The credential is unknown, wrong or revoked. Ask the operator for a new one."},
	{CredentialSpent, "credential-spent", "The credential has expired or has no uses left. Ask the operator to extend it."},
	{CredentialSettingsInvalid, "credential-settings-invalid", "The credential's name policy or another of its settings is not valid."},
	{CredentialNotFound, "credential-not-found", "The service has no enrolment credential with this id."},
}
