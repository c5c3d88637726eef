package oidc

// This file decides whom an app admits, and what it hears about a visitor. The app's own operator enforces both
// whenever it releases anything, so no other operator's settings matter.

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/identity/numbers"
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

// admission decides whom an app admits.
type admission struct {
	cfg      *Config
	numbers  *numbers.Service
	sessions *sessions
	peers    *peers
	clients  *clients
}

// checkRegistration checks the fields Operators and Group. An operator that was listed before may have left the
// directory.
func (ad *admission) checkRegistration(ctx context.Context, r *Registration, before []string) error {
	visitors := r.visitors(ad.cfg.Ledger.Operator())
	switch {
	case len(r.Operators) > maxAppOperators:
		return reason.New(reason.BadApp, "an app can list %d operators, not %d", maxAppOperators, len(r.Operators))
	case len(visitors) > 0 && (r.Exempt || r.Group != ""):
		return reason.New(reason.BadApp, "an app that is exempt or requires a group admits only your own subscribers; take %.64q off its list of operators", visitors[0])
	case r.Group != "":
		return person.CheckGroups(r.Group)
	}
	for _, name := range visitors {
		if name == RangeHolders || slices.Contains(before, name) {
			continue
		}
		_, err := ad.peers.other(name)
		if err != nil && ad.cfg.Ledger.Refresh(ctx) == nil { // It may have published its issuer a moment ago.
			_, err = ad.peers.other(name)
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
func (ad *admission) admitsOperator(app *clientRecord, home string) (bool, error) {
	visitors := app.visitors(ad.cfg.Ledger.Operator())
	if listed := slices.Contains(visitors, home); listed || !slices.Contains(visitors, RangeHolders) {
		return listed, nil
	}
	return ad.numbers.HoldsRange(home)
}

// admit returns reason.NotAdmitted unless an app admits a person. The visit is nil for the operator's own subscriber.
func (ad *admission) admit(ctx context.Context, app *clientRecord, did string, from *visit) error {
	if from != nil {
		admitted, err := ad.admitsOperator(app, from.Operator)
		if err != nil {
			return err
		}
		if admitted {
			return nil
		}
		return reason.New(reason.NotAdmitted, "the app does not admit the subscribers of %.64q", from.Operator)
	}
	if app.Group == "" {
		return nil
	}
	groups, err := ad.cfg.Persons.Groups(ctx, did)
	if err != nil {
		return err
	}
	if slices.Contains(groups, app.Group) {
		return nil
	}
	return reason.New(reason.NotAdmitted, "the person is not in the group %s", app.Group)
}

// check is admit for the person of a session. A login for another operator's app is that operator's concern.
func (ad *admission) check(ctx context.Context, s *session) error {
	if s.Flow == flowOperator {
		return nil
	}
	app, err := ad.clients.appOf(ctx, s.Ask.ClientID)
	if err != nil {
		return err
	}
	return ad.admit(ctx, app, s.DID, s.Remote)
}

// denyUnlessAdmitted denies an approved session if its app does not admit the person, so that the app gets no code.
func (ad *admission) denyUnlessAdmitted(ctx context.Context, s *session, app *clientRecord) error {
	if s.State != stateApproved {
		return nil
	}
	if err := ad.admit(ctx, app, s.DID, s.Remote); !is(err, reason.NotAdmitted) {
		return err
	}
	event := s.loginEvent(s.DID, reason.NotAdmitted.String(), "group="+app.Group)
	s.Refusal = reason.NotAdmitted
	s.DID = ""
	s.Subject = ""
	s.Local = nil
	s.Remote = nil
	return ad.sessions.deny(ctx, s, event)
}

// homes returns the other operators whose subscribers an app admits.
func (ad *admission) homes(ctx context.Context, clientID string) (homes []Operator, err error) {
	others, err := ad.peers.others()
	if err != nil {
		return nil, err
	}
	if len(others) == 0 {
		return nil, nil
	}
	app, err := ad.clients.appOf(ctx, clientID)
	if err != nil {
		return nil, err
	}
	for _, o := range others {
		admitted, err := ad.admitsOperator(app, o.Name)
		if err != nil {
			return nil, err
		}
		if admitted {
			homes = append(homes, o)
		}
	}
	return homes, nil
}

// home returns another operator if an app admits its subscribers, and otherwise reason.NotAdmitted.
func (ad *admission) home(ctx context.Context, clientID, name string) (*Operator, error) {
	home, err := ad.peers.other(name)
	if err != nil {
		return nil, err
	}
	app, err := ad.clients.appOf(ctx, clientID)
	if err != nil {
		return nil, err
	}
	return home, ad.admit(ctx, app, "", &visit{Operator: name})
}

// visitorScopes returns the scopes that a home operator can answer, so that nobody is asked for a claim in vain.
func (ad *admission) visitorScopes(scopes []string, home string) []string {
	if !slices.Contains(ad.cfg.TrustEmailFrom, home) {
		scopes = without(scopes, "email")
	}
	return without(scopes, scopeGroups)
}

// screenVisitor removes from a home operator's release what this operator must not sign merely because that operator
// reports it.
func (ad *admission) screenVisitor(r *release, scopes []string, home string) error {
	r.Claims = intersect(r.Claims, claimsOf(ad.visitorScopes(scopes, home)))
	if !slices.Contains(ad.cfg.TrustEmailFrom, home) {
		r.Attributes = person.WithoutAccountNames(r.Attributes)
	}
	r.Attributes = pick(r.Attributes, r.Claims)
	holds, err := ad.numbers.HoldsRange(home)
	if err != nil {
		return err
	}
	if !holds {
		r.Line = nil
	}
	return nil
}
