package ledger

import "crypto"

// LeaderRequestContext is the prefix of the message that a [LeaderRequest] signs.
const LeaderRequestContext = "quorate/leader-request/1\n"

// MaxLeaderRequest is the maximum size of an encoded [LeaderRequest], in bytes.
const MaxLeaderRequest = MaxSubmission + 128

// A LeaderRequest is a member's request for another leader. It proves nothing, and is never on the log. It is signed
// because the other members pass it on.
type LeaderRequest struct {
	_           struct{} `cbor:",toarray"`
	Member      uint64   // number of the asking member
	Time        Millis   // by that member's clock
	Transaction []byte   // a submission that has waited too long
	Signature   []byte   // by the member's block key
}

// statement returns what the signature covers, after LeaderRequestContext.
func (r *LeaderRequest) statement(channel Hash) []any {
	return []any{channel, r.Member, r.Time, Sum(r.Transaction)}
}

// Sign sets the signature. It fails only if the key does.
func (r *LeaderRequest) Sign(channel Hash, key crypto.Signer) (err error) {
	_, r.Signature, err = signStatement(LeaderRequestContext, r.statement(channel), key)
	return err
}

// Signer returns the name of the member of m that has signed the request for a channel, or "" if none has.
func (r *LeaderRequest) Signer(channel Hash, m *MemberSet) string {
	if by := m.ByNumber(r.Member); by != nil {
		key, _ := Ed25519FromSPKI(by.Keys[KeyBlock])
		if verifyStatement(LeaderRequestContext, Encode(r.statement(channel)), r.Signature, key) {
			return by.Name
		}
	}
	return ""
}
