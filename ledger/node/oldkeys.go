package node

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
)

// SettledSets returns the member sets before the one with the given number, once this member needs none of its keys in
// them any more. Until then it returns nil. That takes three things for each change of the set:
//
//   - A later block is final, so a quorum has passed the change and needs no cosignature on it.
//   - This member has cosigned a later block, so its signer memory opens without the old key.
//   - A quorum has cosigned the change with ML-DSA, so post-quantum trust policies can follow it.
func (m *Member) SettledSets(ctx context.Context, number uint64) (*ledger.MemberHistory, error) {
	var cosigned uint64
	if err := m.loop.run(ctx, func() error {
		if last := m.driver.signer.Last(); last != nil {
			cosigned = last.Height
		}
		return nil
	}); err != nil {
		return nil, err
	}
	v, err := m.store.Acquire()
	if err != nil {
		return nil, err
	}
	passed := min(cosigned, v.State.Channel().Height)
	v.Release()
	sets := ledger.NewMemberHistory()
	for ; number > 1; number-- {
		h, err := m.postQuantum.readHandover(number)
		if err != nil {
			return nil, err
		}
		if passed <= h.height || len(h.signed) < h.policy.Quorum {
			return nil, nil
		}
		sets.Add(h.before)
	}
	return sets, nil
}
