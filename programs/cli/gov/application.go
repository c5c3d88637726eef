package gov

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

// applicationFlags holds the flags of "gov propose" that apply only to an application.
type applicationFlags struct{ confirmed, remove, evidence string }

func (f *applicationFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.confirmed, "confirmed", "",
		"NAME=FINGERPRINT, as you got it from the applicant; the file must then be that application")
	cmd.Flags().StringVar(&f.remove, "remove", "", "the member that an application may remove, to take its place")
	cmd.Flags().StringVar(&f.evidence, "evidence", "", "how you checked an application's namespaces, as dns:FILE, registry:FILE or contract:FILE; the file's SHA-256 goes on the log")
}

// proposeFile proposes an application, a member set or a proposal file. A proposal file can hold any operation and name
// any path, so the command line must show that the member expects one.
func (f *applicationFlags) proposeFile(s *session, p *proposalFlags, path string) (*cli.Summary, error) {
	data, err := input.ReadSmall(path, ledger.MaxSubmission)
	if err != nil {
		return nil, err
	}
	if governance.IsApplication(data) || *f != (applicationFlags{}) {
		a, err := governance.ParseApplication(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return f.proposeApplication(s, p, a)
	}
	if p.title == "" && filepath.Ext(path) != ".json" {
		return nil, input.Usage(fmt.Errorf("%s is not an application from quorate join; if it is a file of your own, add --title", path))
	}
	p.title = cmp.Or(p.title, filepath.Base(path))
	return p.run(s, func(seed ledger.Hash) ([][]byte, error) {
		return governance.Encode(s.cmd.Context(), s.client, path, seed)
	})
}

// proposeApplication proposes an application, by default with the shortest activation delay.
func (f *applicationFlags) proposeApplication(
	s *session, p *proposalFlags, a *governance.Application,
) (_ *cli.Summary, err error) {
	if err := f.check(a); err != nil {
		return nil, err
	}
	var evidence *ledger.Evidence
	if f.evidence != "" {
		if evidence, err = governance.ParseEvidence(f.evidence, ledger.MillisOf(time.Now())); err != nil {
			return nil, err
		}
	}
	member, err := s.loadProposer()
	if err != nil {
		return nil, err
	}
	basis, err := governance.ReadBasis(s.cmd.Context(), s.client, a.Name)
	if err != nil {
		return nil, err
	}
	bodies, err := a.Proposal(basis, member.Number, evidence)
	if err != nil {
		return nil, err
	}
	if !p.dryRun && (p.approve || s.alone()) && !f.vouchedFor(s.cmd) {
		return nil, input.Usage(fmt.Errorf("nothing was signed, because this would also approve the application; get its fingerprint from the applicant and add --confirmed %s=FINGERPRINT, or add --yes", a.Name))
	}
	if !p.dryRun && (p.approve || s.alone()) && asksForLongDelay(a) && !answers(s.cmd) {
		delay := time.Duration(*a.Seat.Delay) * time.Millisecond
		return nil, input.Usage(fmt.Errorf("nothing was signed, because the application also sets the activation delay to %s, which its fingerprint does not cover; if you want that, add --yes", delay))
	}
	p.title = cmp.Or(p.title, a.Title())
	p.nonce = new(a.Nonce())
	p.shortestDelay = !s.cmd.Flags().Changed("delay")
	return p.run(s, func(ledger.Hash) ([][]byte, error) { return bodies, nil })
}

// vouchedFor reports whether the member has confirmed the application on the command line, or will be asked to after
// seeing its fingerprint.
func (f *applicationFlags) vouchedFor(cmd *cobra.Command) bool {
	return f.confirmed != "" || answers(cmd)
}

// answers reports whether the member will be asked after the review, or has waived that.
func answers(cmd *cobra.Command) bool {
	yes, _ := cmd.Flags().GetBool("yes")
	return yes || cli.WillAsk(cmd) && !cli.WantsJSON(cmd)
}

// asksForLongDelay reports whether an application sets a longer activation delay than the default. The members could
// undo that only after the same delay.
func asksForLongDelay(a *governance.Application) bool {
	return a.Seat != nil && a.Seat.Delay != nil && *a.Seat.Delay > ledger.DefaultDelay
}

// check compares an application with what the command line expects of it.
func (f *applicationFlags) check(a *governance.Application) error {
	if own := fmt.Sprintf("%s=%x", a.Name, a.Fingerprint()); f.confirmed != "" && f.confirmed != own {
		return reason.New(reason.ProposalDiffers, "the application is %s, not %s; do not propose it", own, f.confirmed)
	}
	var replaces string
	if a.Seat != nil {
		replaces = a.Seat.Replaces
	}
	switch {
	case replaces == f.remove:
		return nil
	case replaces == "":
		return input.Usage(errors.New("the application removes no member; leave out --remove"))
	}
	return input.Usage(fmt.Errorf("the application would also remove the member %s; if you want that, add --remove %[1]s", replaces))
}

// printMembership prints the fingerprint of each applicant in a proposal, and what its member set would survive.
func (s *session) printMembership(w io.Writer, operations []wire.Operation) error {
	change, next := governance.NextMembers(operations)
	var now *ledger.MemberSet
	var newcomer *ledger.Member
	if next != nil {
		var err error
		if now, err = s.currentMembers(); err != nil {
			return err
		}
		newcomer = now.Newcomer(next)
		warnOfNewKeys(w, now, next)
	}
	if next != nil && newcomer == nil {
		if c, _ := governance.ApprovedCandidate(s.cmd.Context(), s.client, now); c != nil {
			cli.PrintLine(w, "! this ends the admission of %s by proposal %d; it must then apply again",
				c.Name, c.Proposal)
		}
	}
	if err := s.printApplicants(w, operations, newcomer); err != nil {
		return err
	}
	if next == nil || len(next.Members) == len(now.Members) && next.Quorum == now.Quorum {
		return nil
	}
	cli.PrintLines(w, governance.Resilience(uint64(len(next.Members)), next.Quorum))
	if len(now.Members) == 1 && len(next.Members) == 2 {
		usual := cmp.Or(s.channel.Delay, ledger.DefaultDelay)
		delay := *cmp.Or(change.Delay, &usual)
		fmt.Fprintf(w, "afterwards  a proposal that grants privileges waits for %s\n", cli.Milliseconds(uint64(delay)))
		if delay != usual {
			fmt.Fprintf(w, "! the proposal sets that delay, in place of %s\n", cli.Milliseconds(uint64(usual)))
		}
	}
	return nil
}

// warnOfNewKeys names the members whose keys change. Only the new keys have signed that, so it could be a takeover.
func warnOfNewKeys(w io.Writer, now, next *ledger.MemberSet) {
	for _, m := range next.Members {
		if old := now.ByNumber(m.Number); old != nil && !maps.EqualFunc(old.Keys, m.Keys, bytes.Equal) {
			cli.PrintLine(w, "! member %s gets new keys; confirm their ids with it", m.Name)
		}
	}
}

// printApplicants prints the fingerprints that the applicants must confirm, and marks all that those do not cover.
// newcomer is the member that the proposal adds, or nil.
func (s *session) printApplicants(w io.Writer, operations []wire.Operation, newcomer *ledger.Member) error {
	var basis *governance.Basis
	if newcomer != nil {
		var err error
		basis, err = governance.ReadBasis(s.cmd.Context(), s.client, newcomer.Name)
		if err != nil {
			return err
		}
	}
	applicants, uncovered := governance.Applicants(operations, basis)
	if len(applicants) == 0 {
		return nil
	}
	described, err := s.describeAll(operations)
	if err != nil {
		return err
	}
	for _, a := range applicants {
		cli.PrintLine(w, "applicant %s=%x", a.Name, a.Fingerprint())
		if a.Organisation == nil {
			cli.PrintLine(w, "! anybody can apply in the name of the registered organisation %s; get the fingerprint from its admins", a.Name)
		}
	}
	if len(applicants) > 1 {
		cli.PrintLine(w, "! this proposal has %d applicants; each fingerprint covers only one, so confirm them all",
			len(applicants))
	}
	for _, u := range uncovered {
		if u.Part == "" {
			cli.PrintLine(w, "! no fingerprint covers operation %d: %s", u.Operation+1, described[u.Operation].Line())
		} else {
			cli.PrintLine(w, "! no fingerprint covers %s in operation %d", u.Part, u.Operation+1)
		}
	}
	return nil
}

// addNextSteps says what follows an approved change of the member set. s.set must be the set before the approval.
func (s *session) addNextSteps(result *cli.Summary, p *wire.ProposalPage) *cli.Summary {
	change, next := governance.NextMembers(p.Proposal.Proposal.Operations)
	waits := p.Status.State == ledger.ProposalWaiting.String()
	if next == nil || !waits && p.Status.State != ledger.ProposalInForce.String() {
		return result
	}
	newcomer := s.set.Newcomer(next)
	if newcomer != nil {
		result.Add("%s does not count until its node has caught up and the members have reached it.", newcomer.Name)
	}
	if newcomer != nil && len(change.Terms) == 0 {
		result.Add("It has not signed this exact proposal, so it must accept it by running quorate join again.")
	}
	if newcomer != nil || waits {
		result.Add("Wait until quorate gov member list shows member set %d.", next.Number)
	}
	if newcomer != nil {
		result.Add("Take a new backup once %s has joined.", newcomer.Name)
	}
	return result.Add("%s", governance.HandOutPolicy)
}
