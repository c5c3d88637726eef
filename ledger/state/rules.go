package state

import (
	"encoding/hex"
	"errors"
	"maps"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file handles admission rules, which members define by vote. A rule applies from the height after the one that
// enacted it, so each block has one set of rules. Fold stores the texts but never runs them. The validator runs them
// through Facts.

// A ruleFrom is a rule's text with the height from which it applies.
type ruleFrom struct {
	from   uint64
	text   string // empty if the scope has no rule
	digest ledger.Hash
	since  ledger.Millis // time of the block that enacted it
	before ledger.Hash   // digest of the text that it replaced; zero if there was none
}

// A ruleBook holds the last two texts of each scope, newest first. The newest may not apply until the next height.
// States share the slices, so they are never modified.
type ruleBook map[ledger.RuleScope][]ruleFrom

// set adds a text to a scope. It replaces a text that was set for the same height, which never applied.
func (b ruleBook) set(s ledger.RuleScope, r ruleFrom) {
	old := b[s]
	if len(old) > 0 && old[0].from == r.from {
		old = old[1:]
	}
	b[s] = append([]ruleFrom{r}, old[:min(1, len(old))]...)
}

// at returns the rule that applies to a scope at a height.
func (b ruleBook) at(s ledger.RuleScope, height uint64) (ruleFrom, bool) {
	for _, r := range b[s] {
		if r.from <= height {
			return r, r.text != ""
		}
	}
	return ruleFrom{}, false
}

// newest returns the newest rule of a scope, whether or not it applies yet.
func (b ruleBook) newest(s ledger.RuleScope) (ruleFrom, bool) {
	if list := b[s]; len(list) > 0 && list[0].text != "" {
		return list[0], true
	}
	return ruleFrom{}, false
}

// restores reports whether a change restores a scope's previous rule, and that rule was replaced less than the minimum
// activation delay ago. Such a change needs no delay. Otherwise a rule that is too strict would take effect at once,
// but could be reverted only after the delay.
func (b ruleBook) restores(a *ledger.RuleChange, c *record.Channel) bool {
	now := b[a.Scope()]
	before := ledger.Hash{}
	if a.Text != "" {
		before = ledger.TextHash(a.Text)
	}
	return len(now) > 0 && c.Time < now[0].since+c.Delay && now[0].before == before
}

// count returns the number of scopes whose newest rule is not empty.
func (b ruleBook) count() (n int) {
	for s := range b {
		if _, ok := b.newest(s); ok {
			n++
		}
	}
	return n
}

func (b ruleBook) clone() ruleBook { return maps.Clone(b) }

// rule checks a change of an admission rule against the state. The function compile checks the text separately, because
// Fold has no rule engine.
func (r *registry) rule(a *ledger.RuleChange) *reason.Error {
	if a.Profile != 0 {
		if _, ok := knownProfile(a.Profile); !ok {
			return reason.New(reason.RuleScope, "profile %d", a.Profile)
		}
	}
	scope := a.Scope()
	if a.Organisation != nil && r.orgs[scope.Organisation] == nil {
		return reason.New(reason.RuleScope, "organisation %s", scope.Organisation)
	}
	book := r.book
	now, ruled := book.newest(scope)
	switch {
	case ruled != (a.Replaces != nil) || ruled && now.digest != *a.Replaces:
		return reason.New(reason.RuleDiffers, "")
	case ruled && now.text == a.Text:
		return reason.New(reason.RuleDiffers, "the text is unchanged")
	case !ruled && book.count() >= ledger.MaxRules:
		return reason.New(reason.TooManyRules, "%d", ledger.MaxRules)
	}
	return nil
}

// compile checks that all admission rules in a proposal compile. They need no second check when they take effect.
func compile(p *ledger.Propose, facts Facts) (*reason.Error, error) {
	for _, raw := range p.Bodies {
		_, args, err := ledger.ParseBody(raw)
		a, ok := args.(*ledger.RuleChange)
		if err != nil || !ok || a.Text == "" {
			continue
		}
		err = facts.CheckRule(a.Text)
		if refusal, ok := errors.AsType[*reason.Error](err); ok {
			return refusal, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func ruleKind(s *State, a *ledger.RuleChange) kind {
	switch {
	case a.Narrows():
		return kind{quorum, removesPrivileges}
	case s.registry.book.restores(a, &s.channel):
		return kind{quorum, neutral}
	}
	return kind{quorum, grantsPrivileges}
}

func enactRule(e *enactment, a *ledger.RuleChange) (*reason.Error, error) {
	if refusal := e.st.registry.rule(a); refusal != nil {
		return refusal, nil
	}
	e.setRule(a, e.by)
	return nil, nil
}

// setRule applies a checked change of an admission rule. The caller must have called cloneRegistry.
func (f *applier) setRule(a *ledger.RuleChange, by provenance) {
	book := f.st.registry.book
	from := f.head.Height + 1
	rec := record.Rule{Text: a.Text, LogIndex: by.logIndex, Decision: by.decision, Since: f.head.Time}
	if old, ok := book.at(a.Scope(), f.head.Height); ok {
		rec.Before = &old.digest
	}
	book.set(a.Scope(), ruleOf(&rec, from))
	f.st.records.put(record.KindRule, record.RuleKey(a.Scope(), from), rec)
}

// ruleOf converts a stored rule to its in-memory form.
func ruleOf(v *record.Rule, from uint64) ruleFrom {
	r := ruleFrom{from: from, text: v.Text, digest: ledger.TextHash(v.Text), since: v.Since}
	if v.Before != nil {
		r.before = *v.Before
	}
	return r
}

// loadRules reads the newest rule of each scope, which sorts first in the store. The store has only final blocks, so
// that rule applies at the next height.
func (r *registry) loadRules(store Loader) error {
	return load(store, record.KindRule, ledger.RuleKeySize, func(k []byte, v *record.Rule) {
		scope, from, err := record.ParseRuleKey(k)
		if err == nil && r.book[scope] == nil {
			r.book[scope] = []ruleFrom{ruleOf(v, from)}
		}
	})
}

// rules runs the admission rules whose scopes include a publication. All of them must accept it.
func (val *validator) rules(
	kind string, line *record.RegisteredKey, org *record.Org, prof *profile.Profile, x *Examined, e *ledger.Effects,
) (*outcome, error) {
	r := val.fold.st.registry
	if len(r.book) == 0 {
		return nil, nil // most channels have no admission rules
	}
	var c *ledger.Candidate
	for _, scope := range ledger.Scopes(uint64(prof.ID), line.Owner) {
		text, ok := r.book.at(scope, val.header.Height)
		if !ok {
			continue
		}
		if c == nil {
			c = candidate(kind, r, org, prof, x.Certificate, e)
		}
		v, err := evaluateRule(text, c, val.facts)
		if err != nil {
			return nil, err
		}
		if v.Code != reason.Accepted {
			return refuse(reason.New(v.Code, "%s", v.Text)), nil
		}
	}
	return nil, nil
}

// evaluateRule runs one admission rule. A rule that no longer compiles refuses the candidate. That happens only if this
// build's engine differs from the one that accepted the rule.
func evaluateRule(r ruleFrom, c *ledger.Candidate, facts Facts) (ledger.RuleVerdict, error) {
	rule, err := facts.Rule(r.digest, r.text)
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		rule = ledger.BrokenRule{Why: ledger.RuleVerdict{Code: refusal.Code, Text: refusal.Detail}}
	} else if err != nil {
		return ledger.RuleVerdict{}, err
	}
	return rule.Evaluate(c), nil
}

// candidate returns the input to the admission rules for a publication with the effects e.
func candidate(
	kind string, r *registry, org *record.Org, prof *profile.Profile, cert *profile.Certificate, e *ledger.Effects,
) *ledger.Candidate {
	c := &ledger.Candidate{
		Kind:           kind,
		Time:           e.Time,
		Size:           len(cert.Raw),
		Profile:        prof.Name,
		Organisation:   org.Name,
		OrganisationID: e.Owner.String(),
		Roles:          ledger.RoleNames(org.Roles),
		NameEvidence:   ledger.EvidenceName(e.Evidence),
		Possession:     ledger.PossessionName(e.Possession),
		Protection:     ledger.ProtectionName(*e.Protection),
		Serial:         hex.EncodeToString(cert.Serial),
		DeviceSerial:   e.SerialOf(cert),
		DNSNames:       cert.DNSNames,
		NFTypes:        cert.NFTypes(),
		KeyKind:        cert.Key.Kind.String(),
		KeyBits:        cert.Key.Bits,
		Signature:      cert.SigAlg.String(),
		NotBefore:      1000 * cert.NotBefore,
		NotAfter:       1000 * cert.NotAfter,
		NeverExpires:   cert.NotAfter == profile.Latest,
		KeyUsage:       cert.KeyUsage.Names(),
	}
	// A line key could otherwise pass a rule by its own word.
	if kind != "issue" && e.Possession == ledger.PossessionAttested {
		c.Possession = ledger.PossessionName(ledger.PossessionNone)
	}
	if e.Endorser != nil { // nil if the owner's admins endorse
		c.Endorser = hex.EncodeToString(e.Endorser[:])
	}
	for _, id := range e.Namespaces {
		if ns := r.namespaces[id]; ns != nil {
			c.Namespaces = append(c.Namespaces, ledger.NamespaceTypeName(ns.Type)+":"+ns.Value)
		}
	}
	for _, a := range cert.Attributes() {
		c.Subject = append(c.Subject, ledger.Attribute(a))
	}
	if id, ok := cert.Instance(); ok {
		c.Instance = id.String()
	}
	if oid, ok := cert.HardwareType(); ok {
		c.HardwareType = oid.String()
	}
	for _, oid := range cert.EKUs {
		c.ExtendedKeyUsage = append(c.ExtendedKeyUsage, profile.EKUName(oid))
	}
	for _, oid := range cert.Extensions {
		c.Extensions = append(c.Extensions, oid.String())
	}
	return c
}

// Endorsement describes the endorser of a publication, for callers of [Candidate].
type Endorsement struct {
	Key          ledger.Hash     // id of the line key or CA key; zero if the owner's admins endorse a rekey
	CA           bool            // Key belongs to a CA
	NoPossession bool            // with CA: a line key signed the transaction instead of the certificate's key
	Line         *ledger.LineKey // the line key; for a CA or admins, only the owner and namespaces are set
	Organisation *record.Org
	Namespaces   map[ledger.OrgID]*record.GrantedNamespace // the records of Line's namespaces
}

// recordEvidence records in the effects on what evidence a publication or rekey would be accepted.
func (v *Endorsement) recordEvidence(e *ledger.Effects, rekey bool, namespaces []ledger.OrgID) {
	recordEvidence(e, v.Line.Owner, v.Key, namespaces)
	switch {
	case v.CA && v.NoPossession:
		e.Evidence = ledger.EvidenceChain
		e.Possession = ledger.PossessionNone
	case v.CA:
		e.Evidence = ledger.EvidenceChain
		e.Possession = ledger.PossessionRequest
	case v.Key == ledger.Hash{}:
		e.Evidence = ledger.EvidenceOwner
		e.Endorser = nil
	}
	if rekey {
		e.Possession = ledger.PossessionProof
	}
}

// Candidate returns the input that admission rules receive for a certificate, when it is published or used in a rekey
// under the profile id at block time now. It returns a refusal if the certificate fails the profile or name checks. It
// runs no checks that depend on other publications, and none that come after the admission rules.
func Candidate(
	v Endorsement, rekey bool, id uint64, cert *profile.Certificate, now ledger.Millis,
) (*ledger.Candidate, *reason.Error) {
	prof, ok := knownProfile(id)
	if !ok {
		return nil, reason.New(reason.ProfileNotGranted, "%d is not known", id)
	}
	if err := prof.Check(cert, uint64(now), grantOf(v.Organisation)); err != nil {
		refusal, _ := errors.AsType[*reason.Error](err) // Check returns only *reason.Error
		return nil, refusal
	}
	r := newRegistry()
	for id, n := range v.Namespaces {
		if n != nil {
			r.add(id, n)
		}
	}
	namespaces, refusal := r.ownNames(v.Line, prof, cert)
	if refusal != nil {
		return nil, refusal
	}
	e := &ledger.Effects{Time: now}
	v.recordEvidence(e, rekey, namespaces)
	kind := "publish"
	if rekey {
		kind = "rekey"
	}
	return candidate(kind, r, v.Organisation, prof, cert, e), nil
}

// recordEvidence sets the effects of a self-signed publication that a line key endorses.
func recordEvidence(e *ledger.Effects, owner ledger.OrgID, endorser ledger.Hash, namespaces []ledger.OrgID) {
	protection := uint64(0)
	e.Owner = &owner
	e.Evidence = ledger.EvidenceLine
	e.Protection = &protection
	e.Possession = ledger.PossessionSelf
	e.Endorser = &endorser
	e.Namespaces = namespaces
}
