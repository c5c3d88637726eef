package govern

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/api"
)

// outlook prints what would follow from operations and is not read off them, to who proposes them, looks at them or
// approves them. It returns for whom a rule among them would have refused all that was published last.
func (g *governed) outlook(w io.Writer, operations []api.Operation) (closed string) {
	if err := g.sharedSerials(w, operations); err != nil { // who votes may do without it
		cli.PrintLine(w, "! whose serials they share cannot be said: %s", err)
	}
	if err := g.shorterHold(w, operations); err != nil {
		cli.PrintLine(w, "! whether they shorten the hold in force cannot be said: %s", err)
	}
	return g.tryRules(w, operations)
}

// shorterHold warns of rules that make what widens trust wait for less than it must now. Nobody may have meant that:
// the proposal says the hold that was in force when it was made (former.hold), and members may have voted a longer one
// since.
func (g *governed) shorterHold(w io.Writer, operations []api.Operation) error {
	for _, o := range operations {
		if o.Rules == nil {
			continue
		}
		_, now, err := g.client.Members(g.cmd.Context())
		if err != nil {
			return err
		}
		switch {
		case o.Rules.Hold >= now.Hold:
		case o.Rules.Hold == 0:
			fmt.Fprintf(w, "! ends the hold in force: %s\n", cli.Milliseconds(uint64(now.Hold)))
		default:
			fmt.Fprintf(w, "! shortens the hold in force: %s, from then on %s\n", cli.Milliseconds(uint64(now.Hold)), cli.Milliseconds(uint64(o.Rules.Hold)))
		}
	}
	return nil
}

// open demands of what is about to be proposed or voted for that its rules leave somebody who can publish, or are meant
// not to.
func (g *governed) open(w io.Writer, operations []api.Operation) error {
	if closed := g.outlook(w, operations); closed != "" && !g.refuseAll {
		return reason.New(reason.RuleRefusesAll, "for %s", closed)
	}
	return nil
}

// refuseAllFlag is of the verbs that open asks.
func refuseAllFlag(cmd *cobra.Command, refuseAll *bool) {
	cmd.Flags().BoolVar(refuseAll, "refuse-all", false, "a rule in it is meant to refuse everybody, as it would have refused all that was published last")
}
