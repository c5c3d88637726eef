package ledger

import (
	"bytes"
	"iter"

	"github.com/quorate-pki/quorate/ca/profile"
)

// Limits of signature weight. A P-256 signature weighs 1, and profile.Algorithms has the other weights. The limits let
// a block of any signatures take about as long to execute as a block that is full of P-256 certificates.
const (
	MaxWeight      = MaxOperations           // what a transaction may declare for its operations
	MaxBlockWeight = MaxWeight + MaxUnlogged // the sum of [Envelope.Weight] over a block
)

// Weight returns the transaction's signature weight: what it declares for its operations, and that of its own
// signatures. It counts against the block and the sender's allowance whatever the results are.
func (e *Envelope) Weight() uint64 {
	weight := e.Tx.Weight
	for _, s := range e.Signatures {
		weight += profile.COSEWeight(s.Alg, s.Bytes)
	}
	return weight
}

// Covered returns the number of leading operations that the declared weight covers. The others are refused unverified.
// A missing (nil) body weighs nothing.
func (p *Parsed) Covered() int { return covered(p.Bodies, p.Tx.Weight) }

func covered(bodies [][]byte, limit uint64) int {
	var sum uint64
	for i, body := range bodies {
		sum += Weight(body)
		if sum > limit {
			return i
		}
	}
	return len(bodies)
}

// SplitByWeight divides operation bodies, in order, into parts that each stay within MaxWeight. An operation that
// exceeds it alone is a part of its own.
func SplitByWeight(bodies [][]byte) iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		for rest := bodies; len(rest) > 0; {
			n := max(covered(rest, MaxWeight), 1)
			if !yield(rest[:n:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// Weight returns the weight of the signatures that executing these operation bodies may verify. It depends only on
// the bytes. [SignTx] and [NewOffer] declare it, so a caller needs it only to divide a long list into transactions.
//
// A call weighs nothing, because its work limit pays for its signatures. A vote does not pay for the signatures in its
// proposal, which are verified a second time when the members have approved it.
func Weight(bodies ...[]byte) (weight uint64) {
	for _, body := range bodies {
		_, args, _ := ParseBody(body)
		if p, ok := args.(*Propose); ok {
			for _, inner := range p.Bodies {
				_, args, _ := ParseBody(inner)
				weight += WeightOf(args)
			}
		}
		weight += WeightOf(args)
	}
	return weight
}

// twice is the factor for a signature that is verified both to validate an operation and to apply its log entry.
const twice = 2

// WeightOf is like Weight for one result of [ParseBody]. It leaves out the operations inside a proposal.
func WeightOf(args any) uint64 {
	if a, ok := args.(weigher); ok {
		return a.weight()
	}
	return 0
}

// proofWeight returns the weight of an optional proof of possession.
func proofWeight(alg int64, proof []byte) uint64 {
	if len(proof) == 0 {
		return 0
	}
	return profile.COSEWeight(alg, proof)
}

func membersWeight(signatures []MemberSignature) (weight uint64) {
	for _, s := range signatures {
		weight += profile.SPKIWeight(s.Signature)
	}
	return weight
}

// checkpointWeight returns the weight of the Ed25519 signatures on the checkpoint in an optional proof. A verifier
// tries an invalid log signature with the key of every member.
func checkpointWeight(proof []byte) uint64 {
	if len(proof) == 0 {
		return 0
	}
	return twice*uint64(bytes.Count(proof, []byte("\n— "))) + MaxMembers
}
