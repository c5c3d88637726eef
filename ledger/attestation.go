package ledger

// An Attestation is a member's signed word that its node gave a response to a request. A client needs it where a node
// could leave something out unnoticed, and several members must therefore agree. A URL does not identify a member: one
// member may have many, and anybody can run a replica.
type Attestation struct {
	_      struct{} `cbor:",toarray"`
	Member uint64   // the member's number in the member set
	Size   uint64   // the node had at least this many final log entries when it answered
	// Signature is made by the member's responder key over [Attestation.Signed]. It has a transaction's form.
	Signature []byte
}

// An Exchange is an HTTP request with its response.
type Exchange struct {
	_        struct{} `cbor:",toarray"`
	Target   string   // the path from /v1 on and the query, which includes the client's challenge
	Request  Hash     // SHA-256 of the request's body
	Status   uint64
	Response Hash // SHA-256 of the response's body
}

// Signed returns the bytes that the signature covers.
func (a *Attestation) Signed(x Exchange) []byte {
	return append([]byte("quorate/attestation/1\n"), Encode([]any{a.Member, a.Size, x})...)
}
