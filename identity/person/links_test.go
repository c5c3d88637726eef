package person_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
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
	use := func(token string) error {
		key := login.Key{Kind: login.Passkey, SPKI: keyOf(newCard()).SPKI, RPID: "op-one.example"}
		return errOf(w.UseLink(ctx, token, &person.Passkey{Key: key, CredentialID: login.NewSalt()}))
	}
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
