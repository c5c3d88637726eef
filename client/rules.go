package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// RuleText is one version of the admission rule for a scope. Its text is verified against its proposal and the
// approving vote. The client cannot verify that no later version exists.
type RuleText struct {
	Scope ledger.RuleScope
	From  uint64 // first block height at which it applies
	record.Rule
}

// Rules returns all versions of the admission rules for the given scopes, or for every scope if none is given. The
// versions of a scope are ordered newest first. A version with an empty text removed the rule.
func (gov Governance) Rules(ctx context.Context, scopes ...ledger.RuleScope) ([]RuleText, error) {
	return withFailover(gov.c, func() ([]RuleText, error) { return gov.rules(ctx, scopes) })
}

func (gov Governance) rules(ctx context.Context, scopes []ledger.RuleScope) (out []RuleText, err error) {
	for rec, err := range gov.c.Records(ctx, record.KindRule, nil, nil) {
		if err != nil {
			return nil, err
		}
		r := RuleText{}
		if r.Scope, r.From, err = record.ParseRuleKey(rec.Key); err != nil {
			return nil, untrusted("%v", err)
		}
		if len(scopes) > 0 && !slices.Contains(scopes, r.Scope) {
			continue
		}
		if err := ledger.Decode(rec.Value, &r.Rule); err != nil {
			return nil, untrusted("a rule: %v", err)
		}
		if err := gov.approved(ctx, r); err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// approved verifies that the members approved a rule's text for its scope.
func (gov Governance) approved(ctx context.Context, r RuleText) error {
	registered, err := gov.c.Registry().granted(ctx, r.LogIndex, r.Decision)
	if err != nil {
		return err
	}
	for _, x := range registered {
		if a := wire.ArgsOf[ledger.RuleChange](x); a != nil && a.Scope() == r.Scope && a.Text == r.Text {
			return nil
		}
	}
	return untrusted("entry %d does not propose this rule", r.LogIndex)
}

// EndorserRegistration has the current registrations that apply to publications endorsed by a line key, a CA or an
// organisation's admins. They are unverified.
type EndorserRegistration struct {
	Key          ledger.Hash // id of the line key or the CA's key; zero for admins
	CA           bool
	NoPossession bool // set by the caller if a line key submitted what the CA issued
	Line         *ledger.LineKey
	Organisation *record.Org
	Namespaces   map[ledger.OrgID]*record.GrantedNamespace
}

// EndorsingKey returns the registrations that apply to a line key's publications. It returns [ledger.ErrNotFound] if no
// line key has this id.
func (reg Registry) EndorsingKey(ctx context.Context, key ledger.Hash) (*EndorserRegistration, error) {
	var k record.RegisteredKey
	if err := reg.record(ctx, record.KindRegistry, key[:], &k); err != nil {
		return nil, err
	}
	if k.Line == nil {
		return nil, fmt.Errorf("line key %x: %w", key, ledger.ErrNotFound)
	}
	return reg.addRegistrations(ctx, &EndorserRegistration{Key: key, Line: k.Line})
}

// EndorsingCA returns the registrations that apply to a CA's publications. The id is the SHA-256 of the CA certificate.
// It returns [ledger.ErrNotFound] if no node reports the CA as registered.
func (reg Registry) EndorsingCA(ctx context.Context, id ledger.Hash) (*EndorserRegistration, error) {
	return withFailover(reg.c, func() (*EndorserRegistration, error) { return reg.endorsingCA(ctx, id) })
}

func (reg Registry) endorsingCA(ctx context.Context, id ledger.Hash) (*EndorserRegistration, error) {
	var ca record.CA
	if err := reg.record(ctx, record.KindCA, id[:], &ca); err != nil {
		return nil, err
	}
	return reg.addRegistrations(ctx, &EndorserRegistration{Key: ca.Key, CA: true, Line: ca.Line()})
}

// EndorsingAdmins returns the registrations that apply to a rekey endorsed by an organisation's admins. They include
// all the organisation's namespaces.
func (reg Registry) EndorsingAdmins(ctx context.Context, owner ledger.OrgID) (*EndorserRegistration, error) {
	all := &ledger.LineKey{Owner: owner, Coverage: ledger.AllNamespaces}
	return reg.addRegistrations(ctx, &EndorserRegistration{Line: all})
}

// addRegistrations adds the records of the endorser's organisation and namespaces to v.
func (reg Registry) addRegistrations(ctx context.Context, v *EndorserRegistration) (*EndorserRegistration, error) {
	v.Organisation = new(record.Org)
	v.Namespaces = map[ledger.OrgID]*record.GrantedNamespace{}
	if err := reg.record(ctx, record.KindOrg, v.Line.Owner[:], v.Organisation); err != nil {
		return nil, err
	}
	if v.Line.Coverage != ledger.ListedNamespaces {
		return v, walk(ctx, reg.c, record.KindNamespace, func(id ledger.OrgID, ns record.GrantedNamespace) {
			if ns.Owner == v.Line.Owner && v.Line.Covers(ns.Type, id) {
				v.Namespaces[id] = &ns
			}
		})
	}
	for _, id := range v.Line.Namespaces {
		ns := new(record.GrantedNamespace)
		if err := reg.record(ctx, record.KindNamespace, id[:], ns); err != nil {
			return nil, err
		}
		v.Namespaces[id] = ns
	}
	return v, nil
}

// record decodes one unverified state record into v.
func (reg Registry) record(ctx context.Context, kind record.Kind, key []byte, v any) error {
	for rec, err := range reg.c.Records(ctx, kind, key, nil) {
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
