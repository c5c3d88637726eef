package oidc

// This file decides whom an app admits, and what it hears about a visitor. The app's own operator enforces both
// whenever it releases anything, so no other operator's settings matter.

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
)

// RangeHolders stands for all operators that hold a number range, in Registration.Operators.
const RangeHolders = "@mobile"

// maxAppOperators limits Registration.Operators.
const maxAppOperators = 100

// scopeGroups asks for the claim with the same name.
const scopeGroups = person.GroupsClaim

// visitors returns the operators whose subscribers an app of the operator self admits as visitors.
func (r *Registration) visitors(self string) []string {
	if len(r.Operators) == 0 && !r.Exempt && r.Group == "" {
		return []string{RangeHolders}
	}
	return slices.DeleteFunc(slices.Clone(r.Operators), func(name string) bool { return name == self })
}

// checkAdmission checks the fields Operators and Group. An operator that was listed before may have left the directory.
func (p *Provider) checkAdmission(ctx context.Context, r *Registration, before []string) error {
	visitors := r.visitors(p.cfg.Ledger.Operator())
	switch {
	case len(r.Operators) > maxAppOperators:
		return reason.New(reason.BadApp, "an app can list %d operators, not %d", maxAppOperators, len(r.Operators))
	case len(visitors) > 0 && (r.Exempt || r.Group != ""):
		return reason.New(reason.BadApp, "an app that is exempt or requires a group admits only your own subscribers; "+
			"take %.64q off its list of operators", visitors[0])
	case r.Group != "":
		return person.CheckGroups(r.Group)
	}
	for _, name := range visitors {
		if name == RangeHolders || slices.Contains(before, name) {
			continue
		}
		_, err := p.other(name)
		if err != nil && p.cfg.Ledger.Refresh(ctx) == nil { // It may have published its issuer a moment ago.
			_, err = p.other(name)
		}
		if is(err, reason.UntrustedOperator) {
			return reason.New(reason.BadApp, "no operator %.64q has switched login on; see quorate org list", name)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// admitsOperator reports whether an app admits the subscribers of another operator.
func (p *Provider) admitsOperator(app *clientRecord, home string) (bool, error) {
	visitors := app.visitors(p.cfg.Ledger.Operator())
	if listed := slices.Contains(visitors, home); listed || !slices.Contains(visitors, RangeHolders) {
		return listed, nil
	}
	return p.numbers.HoldsRange(home)
}

// admit returns reason.NotAdmitted unless an app admits a person. The visit is nil for the operator's own subscriber.
func (p *Provider) admit(ctx context.Context, app *clientRecord, did string, from *visit) error {
	if from != nil {
		if admitted, err := p.admitsOperator(app, from.Operator); admitted || err != nil {
			return err
		}
		return reason.New(reason.NotAdmitted, "the app does not admit the subscribers of %.64q", from.Operator)
	}
	if app.Group == "" {
		return nil
	}
	if groups, err := p.cfg.Persons.Groups(ctx, did); slices.Contains(groups, app.Group) || err != nil {
		return err
	}
	return reason.New(reason.NotAdmitted, "the person is not in the group %s", app.Group)
}

// checkAdmitted is admit for the person of a session. A login for another operator's app is that operator's concern.
func (p *Provider) checkAdmitted(ctx context.Context, s *session) error {
	if s.Flow == flowOperator {
		return nil
	}
	app, err := p.appOf(ctx, s)
	if err != nil {
		return err
	}
	return p.admit(ctx, app, s.DID, s.Remote)
}

// appOf returns the record of a session's app, which must be the operator's own. It reads the database only if this
// request has not done so already.
func (p *Provider) appOf(ctx context.Context, s *session) (*clientRecord, error) {
	if x, ok := ctx.Value(exchangeKey{}).(*exchange); ok && x.appID == s.Ask.ClientID {
		return x.app, nil
	}
	return p.registered(ctx, s.Ask.ClientID)
}

// denyUnlessAdmitted denies an approved session if its app does not admit the person, so that the app gets no code.
func (p *Provider) denyUnlessAdmitted(ctx context.Context, s *session, app *clientRecord) error {
	if s.State != stateApproved {
		return nil
	}
	if err := p.admit(ctx, app, s.DID, s.Remote); !is(err, reason.NotAdmitted) {
		return err
	}
	s.conclude(s.DID, reason.NotAdmitted.String(), "group="+app.Group)
	s.Refusal, s.DID, s.Subject, s.Local, s.Remote = reason.NotAdmitted, "", "", nil, nil
	return p.deny(ctx, s)
}

// homes returns the other operators whose subscribers a session's app admits.
func (p *Provider) homes(ctx context.Context, s *session) (homes []Operator, err error) {
	others, err := p.others()
	if err != nil || len(others) == 0 {
		return nil, err
	}
	app, err := p.appOf(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, o := range others {
		if admitted, err := p.admitsOperator(app, o.Name); err != nil {
			return nil, err
		} else if admitted {
			homes = append(homes, o)
		}
	}
	return homes, nil
}

// home returns another operator if a session's app admits its subscribers, and otherwise reason.NotAdmitted.
func (p *Provider) home(ctx context.Context, s *session, name string) (*Operator, error) {
	home, err := p.other(name)
	if err != nil {
		return nil, err
	}
	app, err := p.appOf(ctx, s)
	if err != nil {
		return nil, err
	}
	return home, p.admit(ctx, app, "", &visit{Operator: name})
}

// visitorScopes returns the scopes that a home operator can answer, so that nobody is asked for a claim in vain.
func (p *Provider) visitorScopes(scopes []string, home string) []string {
	if !slices.Contains(p.cfg.TrustEmailFrom, home) {
		scopes = withoutScope(scopes, "email")
	}
	return withoutScope(scopes, scopeGroups)
}

func withoutScope(scopes []string, scope string) []string {
	return slices.DeleteFunc(slices.Clone(scopes), func(s string) bool { return s == scope })
}

// screenVisitor removes from a home operator's release what this operator must not sign on that operator's word.
func (p *Provider) screenVisitor(r *release, scopes []string, home string) error {
	r.Claims = intersect(r.Claims, claimsOf(p.visitorScopes(scopes, home)))
	if !slices.Contains(p.cfg.TrustEmailFrom, home) {
		r.Attributes = person.WithoutAccountNames(r.Attributes)
	}
	r.Attributes = pick(r.Attributes, r.Claims)
	holds, err := p.numbers.HoldsRange(home)
	if !holds {
		r.Line = nil
	}
	return err
}
