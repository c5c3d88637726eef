package signing

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/offer"
)

// Ask sets the question that follows the review of what the session signs. It is a format for fmt.Sprintf.
// The default is a general question.
func (s *Session) Ask(question string, args ...any) {
	s.question = question
	s.questionArgs = args
}

// Approve precedes a signature. If there is somebody to ask, at a terminal or on a page, it prints the review of the
// encoded operations as "quorate sign" would, and returns an error unless they confirm it. Transact and WriteOffer call
// it themselves.
func (s *Session) Approve(bodies [][]byte, mode ledger.Mode) (err error) {
	if !s.WillAsk() {
		return nil
	}
	f := &offer.File{Terms: offer.Terms{Mode: mode, Signers: keyIDs(s.Keys)}, Operations: make([]any, len(bodies))}
	if f.Channel, err = s.Client.Channel(s.Ctx); err != nil {
		return err
	}
	for i, body := range bodies {
		if _, f.Operations[i], err = ledger.ParseBody(body); err != nil {
			return err
		}
	}
	return s.approve(f)
}

// ApproveAll is like [Session.Approve] for the operations of all the transactions that the session will sign. The
// session then asks no more.
func (s *Session) ApproveAll(bodies [][]byte) error {
	err := s.Approve(bodies, ledger.EachAlone)
	s.approved = err == nil
	return err
}

// WillAsk reports whether the session would show a review and ask before its next signature.
func (s *Session) WillAsk() bool { return len(s.Keys) > 0 && !s.approved && cli.WillAsk(s.cmd) }

// approve prints the review of an unsigned offer, and asks.
func (s *Session) approve(f *offer.File) error {
	w := s.cmd.ErrOrStderr()
	names, err := offer.LookUp(s.Ctx, s.Client, f)
	if err != nil { // The admin has written the operations, and may have to sign them while the ledger is halted.
		cli.PrintLine(w, "! the review shows ids, because the names cannot be looked up: %s", err)
		names = &offer.Directory{}
	}
	s.printReview(f, names)
	question := cmp.Or(s.question, "This signs the operations above. A signature cannot be withdrawn.")
	return cli.Confirm(s.cmd, question, s.questionArgs...)
}

// confirmRevivals takes the place of approve if there is nobody to ask. If admins countersign publications that bring
// stopped devices back, it prints the review and requires --yes.
func (s *Session) confirmRevivals(f *offer.File) error {
	_, publishes := f.Operations[len(f.Operations)-1].(*ledger.Publish)
	if !publishes || len(s.Keys) == 0 {
		return nil
	}
	names, err := offer.LookUp(s.Ctx, s.Client, f)
	if err != nil {
		return err
	}
	if !names.Revives() {
		return nil
	}
	s.printReview(f, names)
	if !slices.ContainsFunc(keyIDs(s.Keys), names.IsAdmin) {
		return nil // The admins get the review when they sign.
	}
	return cli.NeedsAnswer(s.cmd)
}

// printReview prints the review of an offer that the session is about to sign.
func (s *Session) printReview(f *offer.File, names *offer.Directory) {
	w := s.cmd.ErrOrStderr()
	r := newReport("", f.Terms, f.Signers, names)
	r.Operations = f.Review(names)
	r.Count = len(f.Operations)
	r.ChannelName = s.Client.Name()
	r.signing = keyIDs(s.Keys)
	fmt.Fprintln(w) // The command may have printed something of its own.
	r.printReview(w)
}
