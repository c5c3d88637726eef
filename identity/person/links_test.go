package person_test

import (
	"cmp"
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

func TestLinks(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	row := testkit.Must(testkit.Must(person.NewCSVReader(strings.NewReader("phone,no_card\n" + bobPhone + ",true\n"))).
		Read())
	expect(t, "reading", row.Err, ok)
	bob := testkit.Must(w.Enrol(ctx, row.Enrolment))[0]
	expect(t, "enrolling", bob.Err, ok)
	expect(t, "enrolling again", testkit.Must(w.Enrol(ctx, row.Enrolment))[0].Err, ok)
	alice := enrolment(alicePhone, w.card)
	alice.NoCard, alice.Possession = true, person.Possession{}
	expect(t, "the number of a cardholder", testkit.Must(w.Enrol(ctx, alice))[0].Err, reason.PhoneTaken)

	link := func() string {
		token, _, err := w.NewLink(ctx, bob.DID)
		expect(t, "making a link", err, ok)
		return token
	}
	use := func(token string) error { return errOf(w.UseLink(ctx, token, newPasskey())) }
	replaced, token := link(), link()
	for _, wrong := range []string{"", replaced, token + "A", w.alice[len(w.alice)-32:] + token[32:]} {
		expect(t, "a wrong token", use(wrong), reason.UnknownPerson)
	}
	expect(t, "the first use", use(token), ok)
	expect(t, "the second use", use(token), reason.UnknownPerson)
	if keys := testkit.Must(w.Get(ctx, bob.DID)).Keys; len(keys) != 1 || keys[0].CoolingOff(w.now) {
		t.Errorf("got the keys %+v", keys)
	}
	testkit.Must(w.RemoveKey(ctx, bob.DID, testkit.Must(w.Get(ctx, bob.DID)).Keys[0].ID()))
	expect(t, "a recovery", use(link()), ok)
	if keys := testkit.Must(w.Get(ctx, bob.DID)).Keys; len(keys) != 1 || !keys[0].CoolingOff(w.now) {
		t.Errorf("after a recovery, got the keys %+v", keys)
	}

	token = link()
	w.now = w.now.Add(person.LinkLifetime)
	expect(t, "an expired link", use(token), reason.UnknownPerson)
	token = link()
	expect(t, "suspending", w.Suspend(ctx, bob.DID), ok)
	expect(t, "a link from before the suspension", use(token), reason.PersonSuspended)
	expect(t, "a link from during the suspension", use(link()), ok)
}

func newPasskey() *person.Passkey {
	key := login.Key{Kind: login.Passkey, SPKI: keyOf(newCard()).SPKI, RPID: "op-one.example"}
	return &person.Passkey{Key: key, CredentialID: login.NewSalt()}
}

func (w *world) enrolWithoutKey(phone string) string {
	return testkit.Must(w.Enrol(w.t.Context(), person.Enrolment{Phone: phone, NoCard: true}))[0].DID
}

func TestBackdatedChangeOfNumberKeepsTextMessagesOut(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	bob := w.enrolWithoutKey(bobPhone)
	token, _, err := w.NewLink(ctx, bob)
	testkit.Check(t, err)
	w.apply(person.Change{Person: bob, Event: person.Update, NewPhone: otherPhone, Date: w.daysAgo(30)}, ok)
	expect(t, "the admin's link", errOf(w.ByLink(ctx, token)), reason.UnknownPerson)
	expect(t, "a text message", errOf(w.Onboarding(ctx, otherPhone, w.now)), reason.BadOnboardingLink)
}

func TestAccountFromATextMessageStaysBare(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	bob := w.enrolWithoutKey(bobPhone)
	grant := func(s *person.Service, want reason.Code) {
		t.Helper()
		for _, c := range []person.Change{
			{AddGroups: []string{"admins"}},
			{Claims: map[string]any{"email": "bob@corp.example"}},
			{Claims: map[string]any{"preferred_username": "bob"}},
			{Claims: map[string]any{"nickname": "bob"}},
		} {
			c.Person, c.Event = bob, person.Update
			expect(t, "granting", testkit.Must(s.Apply(ctx, c))[0].Err, want)
		}
	}
	first := newPasskey()
	testkit.Must(w.Onboard(ctx, testkit.Must(w.Onboarding(ctx, bobPhone, w.now)), first))
	grant(w.Service, reason.BadPersonData)
	w.apply(person.Change{Person: bob, Event: person.Update, Claims: map[string]any{"name": "Bob"}}, ok)

	// A group that was added in a race with the first key does not count.
	testkit.Must(w.db.ExecContext(ctx, `INSERT INTO person_groups (did, name) VALUES ($1, 'early')`, bob))
	if groups := testkit.Must(w.Groups(ctx, bob)); len(groups) > 0 {
		t.Errorf("the account has the groups %v", groups)
	}

	// Another key takes the place of the first one.
	card := newCard()
	testkit.Must(w.AddKey(ctx, bob, person.NewKey{Card: new(testkit.Must(person.ProvePossession(card, bobPhone)))}))
	p := testkit.Must(w.RemoveKey(ctx, bob, first.Key.ID()))
	grant(w.Service, reason.BadPersonData)

	w.now = w.now.Add(person.DefaultCoolingOff)
	other := testkit.Must(person.New(person.Config{DB: storetest.SQLite(t), Ledger: w.ledger.Operator("op-two"),
		Consortium: "test", Now: func() time.Time { return w.now }}))
	porting := &person.Porting{DID: bob, Version: p.Version, Phone: bobPhone, To: "op-two", Expires: math.MaxInt64,
		NewCard: new(testkit.Must(person.ProvePossession(newCard(), bobPhone)))}
	testkit.Check(t, porting.Sign(card))
	p = testkit.Must(other.PortIn(ctx, porting, nil, func(string) ([]byte, error) { return w.PortOut(ctx, porting) }))
	grant(other, reason.BadPersonData)

	testkit.Must(other.RemoveKey(ctx, bob, p.Keys[0].ID()))
	token, _, err := other.NewLink(ctx, bob)
	testkit.Check(t, err)
	testkit.Must(other.UseLink(ctx, token, newPasskey()))
	grant(other, ok)
}

// A hangingUp ledger ends the caller's request as soon as it has a change.
type hangingUp struct {
	registry.Ledger
	hangUp context.CancelFunc
}

func (l hangingUp) Call(ctx context.Context, calls ...registry.Call) ([]error, error) {
	refusals, err := l.Ledger.Call(ctx, calls...)
	l.hangUp()
	return refusals, cmp.Or(err, ctx.Err())
}

func TestRemovalOfAKeyOutlivesItsRequest(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	s := testkit.Must(person.New(person.Config{DB: w.db, Ledger: hangingUp{w.ledger.Operator("op-one"), hangUp},
		Consortium: "test", Now: func() time.Time { return w.now }}))
	expect(t, "removing", errOf(s.RemoveKey(ctx, w.alice, keyOf(w.card).ID())), ok)
	if n := w.count("person_keys"); n != 0 {
		t.Errorf("the index still has %d keys", n)
	}
}

func TestNoLinkBeforeErasure(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	bob := w.enrolWithoutKey(bobPhone)
	w.apply(person.Change{Person: bob, Event: person.Termination, Date: w.now}, ok)
	_, _, err := w.NewLink(ctx, bob)
	expect(t, "a link", err, reason.ErasurePending)
	testkit.Check(t, w.CancelErasure(ctx, bob))
	_, _, err = w.NewLink(ctx, bob)
	testkit.Check(t, err)
}
