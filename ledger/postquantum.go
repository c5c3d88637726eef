package ledger

import (
	"bytes"
	"context"
	"crypto/mldsa"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// mldsa44Prefix is the start of every ML-DSA-44 SPKI (RFC 9881 section 4). The 1,312 key bytes follow it.
const mldsa44Prefix = "\x30\x82\x05\x32\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11\x03\x82\x05\x21\x00"

// MLDSA44SPKI builds the SPKI of an encoded ML-DSA-44 public key.
func MLDSA44SPKI(public []byte) []byte { return append([]byte(mldsa44Prefix), public...) }

// PostQuantumKey returns the key that verifies the ML-DSA cosignatures of x, who is a member of m. It returns false if
// x has no such key, which cannot happen in a parsed member set.
func (m *MemberSet) PostQuantumKey(x *Member) (tlog.VKey, bool) {
	public, ok := bytes.CutPrefix(x.Keys[KeyMLDSA], []byte(mldsa44Prefix))
	return tlog.VKey{Name: m.CosignerName(x.Name), Type: tlog.TypeMLDSA, Public: public}, ok &&
		len(public) == mldsa.MLDSA44PublicKeySize
}

// PolicyOfKind is like [MemberSet.PolicyUntil], but the result counts the members' ML-DSA cosignatures instead of their
// Ed25519 cosignatures if postQuantum is set.
func (m *MemberSet) PolicyOfKind(postQuantum bool, log uint64, expires int64) *tlog.Policy {
	p := m.PolicyUntil(log, expires)
	if postQuantum {
		for i := range m.Members {
			p.Witnesses[i].Key, _ = m.PostQuantumKey(&m.Members[i])
		}
	}
	return p
}

// PostQuantumProofs is what [MemberChain.Epoch] encodes in a chain for a post-quantum trust policy. Such a policy does
// not rely on the signatures in the links, because governance keys may be classical.
//
// It has one receipt for each link after the first. The receipt proves the first epoch that names the link's member
// set, with the ML-DSA cosignatures of the set before.
type PostQuantumProofs [][]byte

type postQuantumKey struct{}

// WithPostQuantum returns a context in which a node's [Reader] answers from its newest checkpoint that a quorum has
// cosigned with ML-DSA. All proofs then carry those cosignatures.
func WithPostQuantum(ctx context.Context) context.Context {
	return context.WithValue(ctx, postQuantumKey{}, true)
}

// WantsPostQuantum reports whether ctx derives from a result of [WithPostQuantum].
func WantsPostQuantum(ctx context.Context) bool { return ctx.Value(postQuantumKey{}) != nil }
