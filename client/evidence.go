package client

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// CheckEvidence verifies an encoded [ledger.Contradiction] against the channel's current and former member sets. It
// returns the proven fact and the name of the member that signed both statements. For invalid evidence, the error has
// the code reason.BadEvidence, reason.EvidenceOfNobody or reason.EvidenceProvesNothing.
func (c *Client) CheckEvidence(ctx context.Context, evidence []byte) (fact *ledger.Fact, member string, err error) {
	contradiction, err := ledger.ParseContradiction(evidence)
	if err != nil {
		return nil, "", err
	}
	channel, err := withFailover(c, func() (ledger.Hash, error) { return fetchChannelID(ctx, c) })
	if err != nil {
		return nil, "", err
	}
	sets, err := withFailover(c, func() ([]*ledger.MemberSet, error) { return c.Members().all(ctx) })
	if err != nil {
		return nil, "", err
	}
	fact, refusal := contradiction.Check(channel, sets)
	if refusal != nil {
		return nil, "", refusal
	}
	newest := slices.IndexFunc(sets, func(m *ledger.MemberSet) bool { return m.ByNumber(fact.Member) != nil })
	return fact, sets[newest].ByNumber(fact.Member).Name, nil
}
