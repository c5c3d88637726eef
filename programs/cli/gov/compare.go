package gov

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/governance"
)

// A Change is one operation of a proposal. For a contract, both fields Text have its source.
type Change struct {
	*describe.Description
	// Before is the state that the operation would replace now. It is nil if the proposal can no longer take effect.
	Before *describe.State
}

// Changes describes the operations of a verified proposal, and compares them with the current state.
func Changes(ctx context.Context, c *client.Client, p *wire.ProposalPage) (changes []Change, err error) {
	operations := p.Proposal.Proposal.Operations
	names := newNamer(ctx, c, operations...)
	for _, o := range operations {
		change := Change{Description: describe.Operation(o, names.lookups())}
		if change.Text, err = textOf(ctx, c, change.Description); err != nil {
			return nil, err
		}
		if governance.Pending(p.Status) {
			if change.Before, err = replacedState(ctx, c, o.Args(), names.lookups()); err != nil {
				return nil, err
			}
			for _, earlier := range changes {
				if earlier.Record == change.Record && change.Record != "" {
					change.Before.Apply(earlier.Description)
				}
			}
		}
		changes = append(changes, change)
	}
	return changes, names.err
}

// textOf returns the text of a rule, or the source of a contract after checking it against its hashes.
func textOf(ctx context.Context, c *client.Client, x *describe.Description) (string, error) {
	if len(x.Source) == 0 {
		return x.Text, nil
	}
	source, err := c.Contracts().Source(ctx, x.Source)
	if err != nil {
		return "", fmt.Errorf("reading the source of %s: %w", x.Record, err)
	}
	return string(source), nil
}

// replacedState returns the current state of the record that an operation changes.
func replacedState(ctx context.Context, c *client.Client, args any, names describe.Names) (*describe.State, error) {
	state := new(describe.State)
	now, err := replacedArgs(ctx, c, args)
	if err != nil {
		return nil, err
	}
	if now == nil {
		return state, nil
	}
	x := describe.Args(now, names)
	if d, ok := args.(*ledger.Deploy); !ok || len(d.Parts) > 0 { // A pause keeps the source.
		x.Text, err = textOf(ctx, c, x)
		if err != nil {
			return nil, err
		}
	}
	state.Apply(x)
	switch args.(type) {
	case *ledger.MemberSetChange, *ledger.RuleChange: // The client has verified the set, and the rule has its hash.
	default:
		state.Unverified = true
	}
	return state, nil
}

// replacedArgs returns the arguments of an operation that would set what args replaces, or nil if it replaces nothing.
func replacedArgs(ctx context.Context, c *client.Client, args any) (any, error) {
	switch op := args.(type) {
	case *ledger.Parameters:
		_, channel, err := c.Members().Latest(ctx)
		if err != nil {
			return nil, err
		}
		return &ledger.Parameters{Version: channel.ProtocolVersion, Delay: channel.Delay}, nil
	case *ledger.MemberSetChange:
		set, _, err := c.Members().Current(ctx)
		if err != nil {
			return nil, err
		}
		return &ledger.MemberSetChange{Document: ledger.Encode(set)}, nil
	case *ledger.OrganisationChange:
		old, err := replacedSettings(ctx, c, op)
		if err != nil {
			return nil, err
		}
		if old != nil {
			return old, nil
		}
	case *ledger.NamespaceChange:
		all, err := c.Registry().Namespaces(ctx)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(all, func(n client.Namespace) bool { return n.ID == op.Namespace }); i >= 0 {
			return &all[i].Namespace, nil
		}
	case *ledger.RuleChange:
		text, err := replacedRule(ctx, c, op)
		if err != nil {
			return nil, err
		}
		if text != "" {
			old := *op
			old.Text = text
			return &old, nil
		}
	case *ledger.Deploy:
		now, err := record.ReadContract(record.GetterOf(ctx, c), op.Name)
		if err != nil {
			return nil, err
		}
		if now != nil {
			return &now.Deploy, nil
		}
	}
	return nil, nil
}

// replacedSettings returns the current values of the organisation's settings that next would change. It returns nil if
// the organisation is not registered.
func replacedSettings(
	ctx context.Context, c *client.Client, next *ledger.OrganisationChange,
) (*ledger.OrganisationChange, error) {
	var now record.Org
	found, err := record.GetterOf(ctx, c).Into(record.KindOrg, next.Organisation[:], &now)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	old := *next
	replace(&old.LegalName, now.LegalName)
	replace(&old.Roles, now.Roles)
	replace(&old.Profiles, now.Profiles)
	replace(&old.QuotaDay, now.QuotaDay)
	replace(&old.QuotaTotal, now.QuotaTotal)
	replace(&old.AllowanceMiB, now.Allowance()>>20)
	replace(&old.SM2, now.SM2)
	replace(&old.LegacyRSA, now.LegacyRSA)
	replace(&old.State, now.State)
	old.Admins = nil
	if len(next.Admins) > 0 {
		old.AdminM = now.AdminM
		for _, spki := range now.AdminKeys {
			old.Admins = append(old.Admins, ledger.Admin{SPKI: spki})
		}
	}
	return &old, nil
}

// replace gives an optional setting another value, if it is present.
func replace[T any](setting **T, value T) {
	if *setting != nil {
		*setting = &value
	}
}

// replacedRule returns the text that has the hash which a change of a rule replaces. It returns "" if there is none.
func replacedRule(ctx context.Context, c *client.Client, r *ledger.RuleChange) (string, error) {
	if r.Replaces == nil {
		return "", nil
	}
	history, err := c.Governance().Rules(ctx)
	if err != nil {
		return "", err
	}
	for _, h := range history {
		if ledger.TextHash(h.Text) == *r.Replaces {
			return h.Text, nil
		}
	}
	return "", nil
}

// A Note is a consequence of a proposal that its operations do not show.
type Note struct {
	Label string `json:"label"` // warning, removes, applicant, afterwards, tested or builds
	Text  string `json:"text"`
}

// notesOf returns a note for each line of a review.
func notesOf(lines string) (notes []Note) {
	for line := range strings.Lines(lines) {
		label, text, _ := strings.Cut(line, " ")
		if word, ok := map[string]string{"!": "warning", "-": "removes"}[label]; ok {
			label = word
		}
		if note := (Note{label, strings.TrimSpace(text)}); !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes
}
