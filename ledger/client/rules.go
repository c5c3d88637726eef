package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// RuleText is the text of a scope from a height on: proved by the proposal that has it and by the vote that approved
// that. That no other came after it is told.
type RuleText struct {
	Scope ledger.RuleScope
	From  uint64 // first height
	ledger.RuleRecord
}

// Rules are the texts of every scope, or of those given: all that ever were, of each scope the newest first, those that
// removed a rule (without a text) too.
func (c *Client) Rules(ctx context.Context, scopes ...ledger.RuleScope) ([]RuleText, error) {
	return elsewhere(c, func() ([]RuleText, error) { return c.rules(ctx, scopes) })
}

func (c *Client) rules(ctx context.Context, scopes []ledger.RuleScope) (out []RuleText, err error) {
	for rec, err := range c.Records(ctx, ledger.RecordRule, nil, nil) {
		if err != nil {
			return nil, err
		}
		r := RuleText{}
		if r.Scope, r.From, err = ledger.ParseRuleKey(rec.Key); err != nil {
			return nil, untrusted("%v", err)
		}
		if len(scopes) > 0 && !slices.Contains(scopes, r.Scope) {
			continue
		}
		if err := ledger.Decode(rec.Value, &r.RuleRecord); err != nil {
			return nil, untrusted("a rule: %v", err)
		}
		if err := c.approved(ctx, r); err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// approved proves that a text was proposed for a scope, and that the members approved it.
func (c *Client) approved(ctx context.Context, r RuleText) error {
	registered, err := c.granted(ctx, r.Leaf, r.Decision)
	if err != nil {
		return err
	}
	organisation := ""
	if !r.Scope.Organisation.IsZero() {
		organisation = r.Scope.Organisation.String()
	}
	for _, x := range registered {
		if a := x.Rule; a != nil && a.Profile == r.Scope.Profile && a.Organisation == organisation && a.Text == r.Text {
			return nil
		}
	}
	return untrusted("leaf %d does not propose this rule", r.Leaf)
}

// Vouching is what publications draw on that a line key, a CA or an organisation's admins vouch for, as registered now;
// told.
type Vouching struct {
	Key          ledger.Hash // of the line, or of the CA; zero: the admins
	CA           bool
	NoPossession bool // set by the caller if a line key submitted what the CA issued
	Line         *ledger.LineKey
	Organisation *ledger.OrgRecord
	Namespaces   map[ledger.OrgID]*ledger.NamespaceRecord
}

// Vouching asks what a line key's publications draw on. ledger.ErrNotFound: no line key has this id.
func (c *Client) Vouching(ctx context.Context, key ledger.Hash) (*Vouching, error) {
	var k ledger.RegisteredKey
	if err := c.record(ctx, ledger.RecordRegistry, key[:], &k); err != nil {
		return nil, err
	}
	if k.Line == nil {
		return nil, fmt.Errorf("line key %x: %w", key, ledger.ErrNotFound)
	}
	return c.drawing(ctx, &Vouching{Key: key, Line: k.Line})
}

// VouchingCA asks what the publications draw on that a CA vouches for, by the SHA-256 of its certificate.
// ledger.ErrNotFound: it is not registered.
func (c *Client) VouchingCA(ctx context.Context, id ledger.Hash) (*Vouching, error) {
	var ca ledger.CARecord
	if err := c.record(ctx, ledger.RecordCA, id[:], &ca); err != nil {
		return nil, err
	}
	return c.drawing(ctx, &Vouching{Key: ca.Key, CA: true, Line: &ledger.LineKey{Owner: ca.Owner, Namespaces: ca.Namespaces}})
}

// VouchingAdmins asks what a rekey draws on that an organisation's admins vouch for: all that is the organisation's.
func (c *Client) VouchingAdmins(ctx context.Context, owner ledger.OrgID) (*Vouching, error) {
	v := &Vouching{Line: &ledger.LineKey{Owner: owner}}
	for rec, err := range c.Records(ctx, ledger.RecordNamespace, nil, nil) {
		if err != nil {
			return nil, err
		}
		var ns ledger.NamespaceRecord
		if err := ledger.Decode(rec.Value, &ns); err != nil || len(rec.Key) != len(ledger.OrgID{}) {
			return nil, untrusted("a namespace: %v", err)
		}
		if ns.Owner == owner {
			v.Line.Namespaces = append(v.Line.Namespaces, ledger.OrgID(rec.Key))
		}
	}
	return c.drawing(ctx, v)
}

// drawing completes what somebody vouches with by its organisation and namespaces.
func (c *Client) drawing(ctx context.Context, v *Vouching) (*Vouching, error) {
	v.Organisation, v.Namespaces = new(ledger.OrgRecord), map[ledger.OrgID]*ledger.NamespaceRecord{}
	if err := c.record(ctx, ledger.RecordOrg, v.Line.Owner[:], v.Organisation); err != nil {
		return nil, err
	}
	for _, id := range v.Line.Namespaces {
		ns := new(ledger.NamespaceRecord)
		if err := c.record(ctx, ledger.RecordNamespace, id[:], ns); err != nil {
			return nil, err
		}
		v.Namespaces[id] = ns
	}
	return v, nil
}

// record reads one record; told.
func (c *Client) record(ctx context.Context, kind ledger.RecordKind, key []byte, v any) error {
	for rec, err := range c.Records(ctx, kind, key, nil) {
		if err != nil {
			return err
		}
		if len(rec.Key) != len(key) {
			break
		}
		if err := ledger.Decode(rec.Value, v); err != nil {
			return untrusted("a %q record: %v", kind, err)
		}
		return nil
	}
	return fmt.Errorf("a %q record of %x: %w", kind, key, ledger.ErrNotFound)
}
