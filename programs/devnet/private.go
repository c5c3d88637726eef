package devnet

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// CreateChannel creates the private channel that a genesis file describes, with new keys, in a directory with the
// layout of "quorate up". It has the main channel in mainDir approve and announce it, and returns it ready to start.
func CreateChannel(
	ctx context.Context, main *client.Client, mainNodes []string, mainDir, dir string, genesis []byte,
	now func() time.Time,
) (*Consortium, error) {
	g, err := bootstrap.ParseGenesisFile(genesis)
	if err != nil {
		return nil, err
	}
	set, rec, err := main.Members().Latest(ctx)
	if err != nil {
		return nil, err
	}
	g.Consortium, g.MainNodes = set.Consortium, mainNodes
	g.Within(rec.Channel, set)
	if err := bootstrap.Create(dir, g, now()); err != nil {
		return nil, err
	}
	c, err := Open(dir, bootstrap.QuietLog())
	if err != nil {
		return nil, err
	}
	c.Now = now
	first, err := member.NewChannelOf(c.GenesisBlock)
	if err != nil {
		return nil, err
	}
	channel := &ledger.Channel{
		Name:    first.Name,
		ID:      first.ID,
		Genesis: ledger.Sum(c.GenesisBlock),
		Members: c.Set.Names(),
	}
	for _, member := range channel.Members {
		admins, err := input.ReadTrialKeys(mainDir, member, "admin-*.key")
		if err := cmp.Or(err, channel.Consent(rec.Channel, admins...)); err != nil {
			return nil, err
		}
	}
	return c, announce(ctx, main, mainDir, channel, now())
}

// announce has all members of the main channel approve a channel, and the first announce it.
func announce(ctx context.Context, main *client.Client, dir string, c *ledger.Channel, now time.Time) error {
	governors, err := input.ReadTrialKeys(dir, "*", "governance.key")
	operate := func(body []byte, keys int) uint64 {
		if err != nil {
			return 0
		}
		var result ledger.Result
		if result, err = main.Operate(ctx, [][]byte{body}, ledger.EachAlone, now, governors[:keys]...); err != nil {
			return 0
		}
		if code := result.Verdicts[0].Code; !code.OK() {
			err = fmt.Errorf("creating channel %s: %s", c.Name, code)
		}
		return result.Verdicts[0].LogIndex
	}
	body := ledger.EncodeBody(ledger.OpChannel, c)
	proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title:   c.Name,
		Bodies:  [][]byte{body},
		Expires: ledger.MillisOf(now.Add(time.Hour)),
	})
	vote := ledger.Vote{Proposal: operate(proposal, 1), Digest: ledger.Sum(proposal), Choice: ledger.Approve}
	operate(ledger.EncodeBody(ledger.OpVote, vote), len(governors))
	operate(body, 1)
	return err
}
