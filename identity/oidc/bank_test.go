package oidc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// invite enrols a person without a number, who then creates a passkey by their link.
func (o *operator) invite(e person.Enrolment) (did string, key *authenticator) {
	enrolled := testkit.Must(o.cfg.Persons.Enrol(o.t.Context(), e))[0]
	expect(o.t, enrolled.Err, reason.Accepted)
	key = o.authenticator()
	link := testkit.Must(o.NewPasskeyLink(o.t.Context(), enrolled.DID))
	has(o.t, key.useLink(newTab(), link.URL), "next", linkPath+"/done")
	return enrolled.DID, key
}

// byPasskey completes the login on a sign-in page, and returns the code.
func (b *tab) byPasskey(t *testing.T, key *authenticator) string {
	t.Helper()
	b.submit("start", "method", "passkey", "consent", "yes", "claim", "name", "claim", "phone_number")
	if answer := key.ceremony(b, b.url+"/passkey", object{}); answer["next"] == nil {
		t.Fatalf("the passkey is refused: %v", answer)
	}
	return b.result("code")
}

func TestBankBringsItsOwnPeople(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, bank := w.operator("op-one"), w.operator("bank")
	_, key := bank.invite(person.Enrolment{ID: "C-1042", Claims: map[string]any{"name": "Carol",
		"phone_number": aliceNumber, "phone_number_verified": true}})
	const scope = "openid profile phone"
	portal, shop := bank.register(Registration{}), one.register(Registration{})
	has(t, portal.claims(portal.redeem(newTab().open(portal.authorizeURL(scope)).byPasskey(t, key))),
		"name", "Carol", "phone_number", nil, "phone_number_verified", nil)
	bank.visitWithPasskey(key).shows(t, http.StatusOK, "Carol")

	t.Log("another operator's app admits them only by choice")
	b := newTab().open(shop.authorizeURL(scope))
	if strings.Contains(b.body, "/via/bank") {
		t.Error("the page offers the bank by default")
	}
	b.open(b.url+"/via/bank").shows(t, http.StatusBadRequest, "not-admitted")
	testkit.Must(one.UpdateApp(ctx, Update{ID: shop.ID, Operators: &[]string{RangeHolders, "bank"}}))
	b.open(shop.authorizeURL(scope)).shows(t, http.StatusOK, "/via/bank")
	tokens := shop.redeem(b.open(b.url+"/via/bank").byPasskey(t, key))
	has(t, shop.claims(tokens), "name", "Carol", "home_operator", "bank", "phone_number", nil)

	t.Log("a dishonest bank asserts a number")
	bank.forge(one, func(r *release) {
		r.Attributes["phone_number"], r.Attributes["phone_number_verified"] = aliceNumber, true
		r.Line = &camara.Line{Phone: aliceNumber, BySIM: true, SIMChangedAt: time.Unix(1, 0)}
	})
	has(t, shop.claims(shop.refresh(tokens)), "name", "Carol", "phone_number", nil, "phone_number_verified", nil)
	s := testkit.Must(one.sessions.named(ctx, tokens.text("refresh_token")))
	if line := testkit.Must(one.releaser.release(ctx, s, false)).Line; line != nil {
		t.Errorf("the CAMARA APIs would answer with %+v", line)
	}
}

func TestNoNumberReachesABank(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, bank := w.operator("op-one"), w.operator("bank")
	request := one.enrol(aliceNumber, "Alice").porting(bank, nil)
	expect(t, errOf(bank.PortIn(ctx, request)), reason.NumberNotHeld)
	expect(t, errOf(bank.NewPortingLink(ctx, aliceNumber, "op-one")), reason.NumberNotHeld)
	sealed := testkit.Must(bank.peers.seal(typePorting, "op-one", request))
	expect(t, errOf(one.porting.portOut(ctx, envelope{sealed})), reason.NumberNotHeld)

	t.Log("not even the range's holder can give the bank a number")
	const number = "+8613800000077"
	carol := bank.enrol(number, "Carol")
	one.report(person.Change{Person: number, Event: person.Ported, To: "bank"})
	testkit.Must(bank.RenewStatements(ctx))
	expect(t, errOf(bank.numbers.CheckOwn(ctx, carol.did, number)), reason.NumberNotHeld)
}

func TestPersonWithoutANumberCannotPort(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	one, bank := w.operator("op-one"), w.operator("bank")
	did, key := bank.invite(person.Enrolment{ID: "C-1042"})
	who, b := testkit.Must(bank.cfg.Persons.Get(ctx, did)), bank.visitWithPasskey(key)
	move := testkit.Must(one.peers.seal(typeMove, "bank", who.Keys[0].Key))
	if b.open(bank.cfg.Issuer + portOutPath + "?request=" + move); strings.Contains(b.body, portOutPath) {
		t.Error("the account page offers to port")
	}
	request := &person.Porting{DID: did, Version: who.Version, To: "op-one", Expires: w.now().Unix() + 60}
	expect(t, errOf(bank.cfg.Persons.PortOut(ctx, request)), reason.NumberNotHeld)
}
