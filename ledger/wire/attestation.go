package wire

const (
	// ParameterChallenge is the query parameter with which a client asks a member to attest its response. The value is
	// random, so that an earlier response cannot be replayed.
	ParameterChallenge = "challenge"
	// HeaderAttestation is the response header that has an encoded ledger.Attestation, in base64.
	HeaderAttestation = "Quorate-Attestation"
)
