package verify

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// checkHandovers checks that each member set in t's chain was named by an epoch that a quorum of the set before
// cosigned with ML-DSA. raw is an encoded [ledger.PostQuantumProofs].
func (t *Trust) checkHandovers(raw []byte) error {
	var proofs ledger.PostQuantumProofs
	if len(raw) > 0 && ledger.Decode(raw, &proofs) != nil {
		return reason.New(reason.HandoverUnproved, "the chain of member sets is not for a post-quantum trust policy")
	}
	changes := len(t.links) - 1
	if len(proofs) < changes {
		return reason.New(reason.HandoverUnproved, "the chain has %d changes of members, and proves %d",
			changes, len(proofs))
	}
	// The chain may have started before the policy's set.
	for i, receipt := range proofs[len(proofs)-changes:] {
		before, err := ledger.ParseMemberSet(t.links[i].Document)
		if err != nil {
			return err
		}
		e, err := LastEpoch(before.PolicyOfKind(true, 0, 0), receipt)
		if err != nil {
			return reason.New(reason.HandoverUnproved, "member set %d: %v", before.Number+1, err)
		}
		if e.MemberSet != ledger.Sum(t.links[i+1].Document) {
			return reason.New(reason.HandoverUnproved, "the epoch at index %d does not name this chain's member set %d",
				e.LogIndex, before.Number+1)
		}
	}
	return nil
}
