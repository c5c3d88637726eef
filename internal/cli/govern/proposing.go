package govern

import (
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// proposing is a verb that puts operations to the vote of the members.
type proposing struct {
	cli.Remote
	signer, title string
	expires, hold time.Duration
	dry           bool
	refuseAll     bool
	approve       bool
}

func (p *proposing) flags(cmd *cobra.Command, title string) {
	p.Remote.Flags(cmd)
	cmd.Flags().StringVar(&p.signer, "signer", "", "governance key file of the member that proposes")
	cmd.Flags().StringVar(&p.title, "title", p.title, "what it is about, for people; "+title)
	cmd.Flags().DurationVar(&p.expires, "expires", 7*24*time.Hour, "how long members may vote; at most 2160h")
	cmd.Flags().DurationVar(&p.hold, "hold", 0, "how long it waits between decision and effect; what takes trust away never does")
	cmd.Flags().BoolVar(&p.dry, "dry-run", false, "write nothing; print what would change as a diff")
}

// put proposes what bodies makes; what the proposal registers has ids by seed.
func (p *proposing) put(cmd *cobra.Command, bodies func(c *client.Client, seed ledger.Hash) ([][]byte, error)) error {
	c, key, err := governor(&p.Remote, p.signer)
	if err != nil {
		return err
	}
	set, channel, err := c.Members(cmd.Context())
	if err != nil {
		return err
	}
	member, err := MemberOf(set, key)
	if err != nil {
		return err
	}
	if err := p.form(); err != nil {
		return err
	}
	op := ledger.Propose{Title: p.title, Expires: ledger.MillisOf(time.Now().Add(p.expires)), Hold: ledger.Millis(p.hold.Milliseconds())}
	rand.Read(op.Nonce[:])
	if op.Bodies, err = bodies(c, ledger.ProposalSeed(op.Nonce, member)); err != nil {
		return err
	}
	body := ledger.EncodeBody(ledger.OpPropose, op)
	if len(body) > ledger.MaxBody {
		return input.Usage(fmt.Errorf("the proposal has %d bytes, at most %d: make two of it", len(body), ledger.MaxBody))
	}
	g := &governed{cmd: cmd, client: c, names: memberByNumber(set), nodes: p.Nodes, refuseAll: p.refuseAll}
	if p.dry {
		return g.dryRun(body, member, channel, key)
	}
	return g.propose(body, key, p.approve)
}

// form says what of a proposal's form the ledger could only call a body that does not decode.
func (p *proposing) form() error {
	const most = time.Duration(ledger.MaxProposalAhead) * time.Millisecond
	switch {
	case p.title == "":
		return input.Usage(errors.New("--title is missing"))
	case len(p.title) > ledger.MaxTitle:
		return input.Usage(fmt.Errorf("--title has %d bytes, at most %d", len(p.title), ledger.MaxTitle))
	case p.hold < 0 || p.hold > most:
		return input.Usage(fmt.Errorf("--hold %s: 0s to %s", p.hold, most))
	}
	return nil
}
