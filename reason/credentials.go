package reason

// Refusals that concern a person's credentials. They are never on the log.
const (
	BadPresentation      Code = 1550
	BadDisclosure        Code = 1551
	BadKeyBinding        Code = 1552
	NonceNotPending      Code = 1553
	CredentialExpired    Code = 1554
	CredentialRevoked    Code = 1555
	UnknownIssuer        Code = 1556
	BadStatusList        Code = 1557
	ClaimNotShown        Code = 1558
	BadCredentialRequest Code = 1559
	StatusListFull       Code = 1560
	NoCredential         Code = 1561
)

var credentials = []Reason{
	{BadPresentation, "bad-presentation", "The presentation is malformed, or its issuer did not sign it."},
	{BadDisclosure, "bad-disclosure", "A disclosed claim is malformed, or is not one that the issuer signed."},
	{BadKeyBinding, "bad-key-binding", "The holder's key did not sign this presentation for this verifier in the last five minutes."},
	{NonceNotPending, "nonce-not-pending", "The nonce is used, expired or from another verifier. Give the person a new challenge."},
	{CredentialExpired, "credential-expired", "The credential has expired or is not valid yet."},
	{CredentialRevoked, "credential-revoked", "The operator has revoked the credential."},
	{UnknownIssuer, "unknown-issuer", "The verifier has no proof of the issuer's key. Run `quorate credential fetch`."},
	{BadStatusList, "bad-status-list", "The status list is malformed, or is not the one that the ledger names."},
	{ClaimNotShown, "claim-not-shown", "The presentation does not disclose a required claim with the required value."},
	{BadCredentialRequest, "bad-credential-request", "The keys or claims in a request for credentials are not acceptable."},
	{StatusListFull, "status-list-full", "The status list has too few free entries. Raise `list_size` in the service's settings."},
	{NoCredential, "no-credential", "The wallet has no unused, valid credential with these claims. Ask the operator for a new batch."},
}
