package signing

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
)

// maxDescribed is how many operations of one signature a page describes in full. It summarises the others,
// because nobody reads the operations of a lot one by one.
const maxDescribed = 100

// A Question is what the admin confirms. Format and Args are for fmt.Sprintf. The zero value is a general question.
type Question struct {
	Format string
	Args   []any
	// Proposed has the operations of a proposal that is about to be signed. They name its new organisations.
	Proposed []wire.Operation
}

// Approve precedes the signature of a transaction. If a page runs the command, Approve prints the operations as
// "quorate sign" would, and returns an error unless the admin confirms them. Otherwise it does nothing.
func Approve(
	cmd *cobra.Command, c *client.Client, keys []ledger.Signer, bodies [][]byte, mode ledger.Mode, q Question,
) (err error) {
	if !cli.Hosted(cmd) {
		return nil
	}
	terms := offer.Terms{Mode: mode, Signers: keyIDs(keys)}
	if terms.Channel, err = c.Channel(cmd.Context()); err != nil {
		return err
	}
	operations := make([]any, len(bodies))
	for i, body := range bodies {
		if _, operations[i], err = ledger.ParseBody(body); err != nil {
			return err
		}
	}
	return approve(cmd, c, terms, operations, keys, q)
}

// approve describes operations that keys are about to sign on the given terms, and asks.
func approve(
	cmd *cobra.Command, c *client.Client, terms offer.Terms, operations []any, keys []ledger.Signer, q Question,
) error {
	shown := &offer.File{Terms: terms, Operations: operations}
	names, err := offer.LookUp(cmd.Context(), c, shown)
	if err != nil {
		return err
	}
	names.AddProposed(q.Proposed)
	r := newReport("", terms, terms.Signers, names)
	r.ChannelName, r.Operations, r.signing = c.Name(), shown.Summarise(names, maxDescribed), keyIDs(keys)
	r.merged = len(operations) - len(r.Operations)
	fmt.Fprintln(cmd.ErrOrStderr()) // The command may have printed a review of its own.
	r.printReview(cmd.ErrOrStderr())
	if q.Format == "" {
		q.Format = "This signs the operations above. A signature cannot be withdrawn."
	}
	return cli.ConfirmSignature(cmd, q.Format, q.Args...)
}

// Confirm asks whether the command is to go on. At a terminal it calls cli.Confirm, unless the session only writes an
// offer. For a page it keeps the question until the session has the operations to show with it. So the command must
// sign only through the session, or call [Session.Approve] first.
func (s *Session) Confirm(format string, args ...any) error {
	switch hosted := cli.Hosted(s.cmd); {
	case hosted && cli.WillAsk(s.cmd):
		s.question = Question{Format: format, Args: args}
	case !hosted && !s.Offering():
		return cli.Confirm(s.cmd, format, args...)
	}
	return nil
}

// DemandConfirmation is to cli.DemandConfirmation what Confirm is to cli.Confirm. It also asks before an offer.
func (s *Session) DemandConfirmation(format string, args ...any) error {
	if cli.Hosted(s.cmd) {
		return s.Confirm(format, args...)
	}
	return cli.DemandConfirmation(s.cmd, format, args...)
}

// Approve calls [Approve] for a command that signs with s.Keys itself. Transact and WriteOffer need no such call.
func (s *Session) Approve(bodies [][]byte, mode ledger.Mode) error {
	return Approve(s.cmd, s.Client, s.Keys, bodies, mode, s.question)
}

// SignOffer adds the signatures of the session's keys to a new offer. A page shows the offer and asks first.
func (s *Session) SignOffer(f *offer.File) error {
	if cli.Hosted(s.cmd) && len(s.Keys) > 0 {
		if err := approve(s.cmd, s.Client, f.Terms, f.Operations, s.Keys, s.question); err != nil {
			return err
		}
	}
	return f.Sign(s.Keys...)
}
