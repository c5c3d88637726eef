package gov

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// showChanges prints the rules in operations to w, and their keys. It returns the rest of the review, which says how
// they would change the current state, as a node reports it. Lines start with "-" for what is removed, "+" for what
// is added, "~" for what is changed and "!" for a warning.
func (s *session) showChanges(w io.Writer, operations []wire.Operation) (*signing.Ending, error) {
	ctx := s.cmd.Context()
	end := new(signing.Ending)
	holdings := &offer.Registry{Ctx: ctx, Client: s.client}
	names := newNamer(ctx, s.client, operations...)
	for _, o := range operations {
		args := o.Args()
		// The description has no id. That depends on the proposal's nonce, so the real proposal will have another.
		x := describe.Operation(wire.Operation{Body: o.Body}, names.lookups())
		if names.err != nil {
			return nil, names.err
		}
		if err := s.printReplaced(&end.Effects, args, names.lookups()); err != nil {
			return nil, err
		}
		cli.PrintLines(&end.Effects, holdings.Losses(args))
		fmt.Fprintf(&end.Effects, "+ %s\n", x.Line())
		switch op := args.(type) {
		case *ledger.Parameters:
			warnUnknownVersion(&end.Notes, s.channel.ProtocolVersion, op)
		case *ledger.RuleChange:
			s.printRuleChange(w, &end.Notes, op)
		}
		end.Operations = append(end.Operations, x)
	}
	signing.PrintKeys(s.out, labelWidth, keysOf(end.Operations))
	return end, nil
}

// printReplaced prints the current values that an operation would replace.
func (s *session) printReplaced(w io.Writer, args any, names describe.Names) error {
	switch op := args.(type) {
	case *ledger.Parameters:
		now := &ledger.Parameters{Version: s.channel.ProtocolVersion, Delay: s.channel.Delay}
		fmt.Fprintln(w, "-", describe.Args(now, names).Line())
	case *ledger.MemberSetChange:
		if printMemberSetChange(w, s.set, op) == nil { // Otherwise the ledger refuses the proposal and says why.
			fmt.Fprintf(w, "- member set %d: %d of %s\n", s.set.Number, s.set.Quorum, memberNames(s.set))
		}
	case *ledger.OrganisationChange:
		return s.printReplacedSettings(w, op, names)
	}
	return nil
}

// printMemberSetChange prints how the member set in an operation differs from the current one.
func printMemberSetChange(w io.Writer, now *ledger.MemberSet, change *ledger.MemberSetChange) error {
	next, err := ledger.ParseMemberSet(change.Document)
	if err != nil {
		return err
	}
	printMemberChanges(w, now, next)
	return nil
}

// printReplacedSettings prints the current values of the organisation's settings that next would change.
func (s *session) printReplacedSettings(w io.Writer, next *ledger.OrganisationChange, names describe.Names) error {
	old, err := replacedSettings(s.cmd.Context(), s.client, next)
	if err != nil {
		return err
	}
	if old == nil {
		return nil
	}
	admins := old.Admins
	old.Admins = nil
	x := describe.Args(old, names)
	if len(admins) > 0 {
		needed := fmt.Sprintf("%d of %d admins", old.AdminM, len(admins))
		x.Details = append(x.Details, describe.Detail{Label: "signatures", Value: needed})
	}
	for _, admin := range admins {
		x.Details = append(x.Details, describe.Detail{Label: "key", Value: fmt.Sprintf("%x", ledger.Sum(admin.SPKI))})
	}
	fmt.Fprintln(w, "-", x.Line())
	return nil
}

// printConsequences prints the effects of operations that a reader would not see in the operations themselves. If one
// of them is a rule that would have refused all recent certificates, it returns the name of that rule's scope. A check
// that fails only prints a warning, because members must still be able to vote.
func (s *session) printConsequences(w io.Writer, operations []wire.Operation) (blocked string) {
	if err := s.warnOfSharedSerials(w, operations); err != nil {
		cli.PrintLine(w, "! cannot check for overlapping serial prefixes: %s", err)
	}
	if err := s.printMembership(w, operations); err != nil {
		cli.PrintLine(w, "! cannot compare the proposal with the current members: %s", err)
	}
	s.warnOfShorterDelay(w, operations)
	return s.tryRules(w, operations)
}

// warnOfShorterDelay warns if an operation shortens the minimum activation delay. That can happen by accident: a
// proposal repeats the delay that applied when it was made, and the members may have approved a longer one since.
func (s *session) warnOfShorterDelay(w io.Writer, operations []wire.Operation) {
	now := cli.Milliseconds(uint64(s.channel.Delay))
	for _, o := range operations {
		switch p := wire.ArgsOf[ledger.Parameters](o); {
		case p == nil || p.Delay >= s.channel.Delay:
		case p.Delay == 0:
			fmt.Fprintf(w, "! removes the minimum activation delay of %s\n", now)
		default:
			fmt.Fprintf(w, "! shortens the minimum activation delay from %s to %s\n",
				now, cli.Milliseconds(uint64(p.Delay)))
		}
	}
}

// checkConsequences calls printConsequences. It fails if a rule would have refused all recent certificates, unless the
// user gave --refuse-all.
func (s *session) checkConsequences(w io.Writer, operations []wire.Operation) error {
	accepted, _ := s.cmd.Flags().GetBool("refuse-all")
	if blocked := s.printConsequences(w, operations); blocked != "" && !accepted {
		return reason.New(reason.RuleRefusesAll, "for %s", blocked)
	}
	return nil
}

// refuseAllFlag adds --refuse-all to a command that calls checkConsequences.
func refuseAllFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("refuse-all", false,
		"continue even if a proposed rule would have refused all recently published certificates")
}

// warnOfSharedSerials prints a warning for each serial prefix in a proposal that overlaps another organisation's. The
// ledger accepts such prefixes, because serials are unique per organisation. But neither organisation can then use a
// line key to publish a certificate whose only name is a serial in the overlap.
func (s *session) warnOfSharedSerials(w io.Writer, operations []wire.Operation) error {
	if !slices.ContainsFunc(operations, func(o wire.Operation) bool {
		granted := wire.ArgsOf[ledger.Namespace](o)
		changed := wire.ArgsOf[ledger.NamespaceChange](o)
		return granted != nil && granted.Type == ledger.NamespaceSerial || changed != nil && changed.Owner != nil
	}) {
		return nil
	}
	h := &offer.Registry{Ctx: s.cmd.Context(), Client: s.client}
	all, err := h.Serials()
	if err != nil {
		return err
	}
	names := map[string]string{}
	for id, o := range h.Orgs {
		names[id.String()] = o.Name
	}
	for _, o := range operations {
		if org := wire.ArgsOf[ledger.Organisation](o); org != nil {
			names[o.ID] = org.Name
		}
	}
	all = offer.After(all, operations)
	for i, a := range all {
		for j, b := range all {
			if !a.Comes || a.Owner == b.Owner || b.Comes && j < i {
				continue // An overlap of two new prefixes is reported once.
			}
			how := "are the same as those"
			common := a.Prefix
			switch {
			case a.Prefix == b.Prefix:
			case strings.HasPrefix(a.Prefix, b.Prefix):
				how = "are within those"
			case strings.HasPrefix(b.Prefix, a.Prefix):
				how = "include those"
				common = b.Prefix
			default:
				continue
			}
			cli.PrintLine(w, "! serials %s of %s %s of %s, %s%s: neither can then publish a certificate whose only name is a serial that begins with %s, unless a CA endorses it (serial-not-owned)", a.Prefix, names[a.Owner], how, names[b.Owner], b.Prefix,
				offer.UnverifiedNote(b.Changed), common)
		}
	}
	return nil
}
