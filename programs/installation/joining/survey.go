package joining

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// A Term is one thing that a newcomer accepts by joining, such as an organisation or a rule. The members wrote its
// texts, so a caller must escape them.
type Term struct {
	Kind       string // such as members, organisation, namespace, rule, contract or calls
	Text       string
	Operations []*describe.Description // of a proposal
	Source     string                  // of a rule, or of the rules in a proposal
}

// records reads the state of a ledger, from a validated copy or from a node.
type records interface {
	Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error]
}

// A survey lists the terms of a ledger.
type survey struct {
	ctx   context.Context
	state records
	names map[string]string // of organisations and namespaces, by hex id
	terms []Term
}

// termsOf returns what a newcomer inherits from a ledger's state.
func termsOf(ctx context.Context, state records) ([]Term, error) {
	s := &survey{ctx: ctx, state: state, names: map[string]string{}}
	if err := s.collect(); err != nil {
		return nil, fmt.Errorf("reading the ledger's state: %w", err)
	}
	return s.terms, nil
}

// collect adds the terms of every kind to s.terms.
func (s *survey) collect() error {
	if err := s.channel(); err != nil {
		return err
	}
	if err := s.organisations(); err != nil {
		return err
	}
	if err := s.namespaces(); err != nil {
		return err
	}
	if err := s.rules(); err != nil {
		return err
	}
	if err := s.contracts(); err != nil {
		return err
	}
	return s.proposals()
}

func (s *survey) add(kind, format string, args ...any) {
	s.terms = append(s.terms, Term{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (s *survey) lookups() describe.Names {
	return describe.Names{Record: func(id string) string { return s.names[id] }}
}

// each decodes every record of a kind and passes it to visit.
func each[T any](s *survey, kind record.Kind, visit func(key []byte, value *T) error) error {
	for rec, err := range s.state.Records(s.ctx, kind, nil, nil) {
		if err != nil {
			return err
		}
		value := new(T)
		if err := ledger.Decode(rec.Value, value); err != nil {
			return err
		}
		if err := visit(rec.Key, value); err != nil {
			return err
		}
	}
	return nil
}

func (s *survey) channel() error {
	return each(s, record.KindChannel, func(_ []byte, c *record.Channel) error {
		set, err := ledger.ParseMemberSet(c.MemberSet)
		if err != nil {
			return err
		}
		s.add("members", "%s; quorum %d of %d", strings.Join(set.Names(), ", "), set.Quorum, len(set.Members))
		s.add("delay", "%s before a decision that grants privileges takes effect",
			time.Duration(c.Delay)*time.Millisecond)
		return nil
	})
}

func (s *survey) organisations() error {
	defer s.sortFrom(len(s.terms))
	return each(s, record.KindOrg, func(id []byte, o *record.Org) error {
		s.names[fmt.Sprintf("%x", id)] = o.Name
		s.add("organisation", "%s, %q: %s; %s; %d certificates a day",
			o.Name, o.LegalName, strings.Join(ledger.RoleNames(o.Roles), ", "), o.State, o.QuotaDay)
		return nil
	})
}

func (s *survey) namespaces() error {
	defer s.sortFrom(len(s.terms))
	return each(s, record.KindNamespace, func(id []byte, n *record.GrantedNamespace) error {
		name := ledger.NamespaceTypeName(n.Type) + ":" + n.Value
		s.names[fmt.Sprintf("%x", id)] = name
		if n.Ended == 0 {
			s.add("namespace", "%s of %s", name, s.names[n.Owner.String()])
		}
		return nil
	})
}

// sortFrom sorts the terms from an index on by their text. Records are stored in the order of their random ids.
func (s *survey) sortFrom(first int) {
	slices.SortFunc(s.terms[first:], func(a, b Term) int { return cmp.Compare(a.Text, b.Text) })
}

func (s *survey) rules() error {
	seen := map[ledger.RuleScope]bool{} // The newest rule of a scope comes first.
	return each(s, record.KindRule, func(key []byte, r *record.Rule) error {
		scope, _, err := record.ParseRuleKey(key)
		if err != nil {
			return err
		}
		if !seen[scope] && r.Text != "" {
			text := "for " + describe.RuleScope(scope, s.lookups())
			s.terms = append(s.terms, Term{Kind: "rule", Text: text, Source: r.Text})
		}
		seen[scope] = true
		return nil
	})
}

// contracts lists the standard contracts in one term, and each other contract in its own.
func (s *survey) contracts() error {
	var standard []string
	err := each(s, record.KindContract, func(_ []byte, c *record.Contract) error {
		if bootstrap.IsStandard(&c.Deploy) {
			standard = append(standard, c.Name)
			return nil
		}
		s.add("contract", "%s, version %d, SHA-256 %x: not a standard contract; see quorate contract show",
			c.Name, c.Version, c.Code)
		return nil
	})
	if err != nil {
		return err
	}
	if len(standard) > 0 {
		slices.Sort(standard)
		s.add("contract", "standard: %s", strings.Join(standard, ", "))
	}
	return nil
}

func (s *survey) proposals() error {
	return each(s, record.KindProposal, func(key []byte, p *record.Proposal) error {
		if len(key) != 8 {
			return fmt.Errorf("%w: a proposal has the key %x", record.ErrBadRecord, key)
		}
		if !p.State.Live() {
			return nil
		}
		var operations []wire.Operation
		for i, body := range p.Bodies {
			id := ledger.RecordID(ledger.ProposalSeed(p.Nonce, p.Member), uint16(i))
			operations = append(operations, wire.NewOperation(body, id))
		}
		text := fmt.Sprintf("%d, %s: %s", binary.BigEndian.Uint64(key), p.State, p.Title)
		s.terms = append(s.terms, s.describe("proposal", text, operations))
		return nil
	})
}

// describe returns a term with a description of each operation, and with the source code that they contain.
func (s *survey) describe(kind, text string, operations []wire.Operation) Term {
	term := Term{Kind: kind, Text: text}
	for _, o := range operations {
		if org := wire.ArgsOf[ledger.Organisation](o); org != nil {
			s.names[o.ID] = org.Name
		}
		x := describe.Operation(o, s.lookups())
		term.Operations = append(term.Operations, x)
		if x.Text != "" {
			term.Source += strings.TrimRight(x.Text, "\n") + "\n"
		}
	}
	return term
}

// decisionsAfter returns the proposals that a vote after a log index approved, and the index of the last such vote. It
// reads the log itself, so that a node cannot hide one decision behind a later one.
func decisionsAfter(ctx context.Context, c *client.Client, seen uint64) (terms []Term, last uint64, _ error) {
	var votes []wire.Event
	err := follow.Read(ctx, c, seen, func(b *follow.Batch) error {
		for _, e := range b.Events {
			if e.LogIndex > seen && e.Vote != nil && e.Vote.Decision == ledger.Approved.String() {
				votes = append(votes, e)
			}
		}
		return nil
	})
	if err != nil {
		return nil, 0, fmt.Errorf("reading the log from index %d: %w", seen, err)
	}
	s := &survey{ctx: ctx, state: c, names: map[string]string{}}
	if err := s.organisations(); err != nil {
		return nil, 0, err
	}
	if err := s.namespaces(); err != nil {
		return nil, 0, err
	}
	last = seen
	for _, vote := range votes {
		e, err := c.Event(ctx, vote.Vote.Proposal)
		if err != nil {
			return nil, 0, err
		}
		if e.Proposal == nil {
			return nil, 0, fmt.Errorf("the vote at log index %d names no proposal", vote.LogIndex)
		}
		text := fmt.Sprintf("proposal %d, approved at log index %d: %s", e.LogIndex, vote.LogIndex, e.Proposal.Title)
		terms = append(terms, s.describe("decision", text, e.Proposal.Operations))
		last = vote.LogIndex
	}
	return terms, last, nil
}
