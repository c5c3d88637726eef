package oidc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestRightsAreCheckedAtEachUse(t *testing.T) {
	t.Parallel()
	o, alice, _ := setup(t)
	bank := o.register(Registration{SIMSwap: true})
	update := func(u Update) { u.ID = bank.ID; testkit.Must(o.UpdateApp(t.Context(), u)) }

	t.Log("SIM Swap without the person")
	own := bank.post(tokenPath, "grant_type", "client_credentials", "scope", "sim-swap")
	tokens := bank.signIn(alice, aliceNumber, "openid sim-swap")
	has(t, bank.camara(own, swapPath, aboutNumber(aliceNumber)), "swapped", true)
	update(Update{SIMSwap: new(false)})
	has(t, bank.camara(own, swapPath, aboutNumber(aliceNumber)), "code", "UNAUTHENTICATED")
	has(t, bank.post(introspectionPath, "token", own.text("access_token")), "active", false)
	has(t, bank.camara(tokens, swapPath, `{}`), "swapped", true)

	t.Log("CIBA")
	update(Update{CIBA: new(false)})
	has(t, bank.camara(tokens, swapPath, `{}`), "code", "UNAUTHENTICATED")
	has(t, bank.userinfo(tokens), "error", "invalid_token")
	hasError(t, bank.refresh(tokens), "invalid_grant", reason.LoginEnded)

	t.Log("a redirect URI")
	v := visitor{bank, newTab(), t, alice, aliceNumber, ""}
	tokens = v.login()
	v.open(v.address())
	update(Update{RedirectURIs: &[]string{"https://shop.example/new"}})
	hasError(t, v.tokens(), "invalid_grant", reason.BadGrant)
	v.claims(v.refresh(tokens))
}

// audited returns the actor and the detail of each audit record with an action that is about a person.
func (o *operator) audited(action, did string) []string {
	return testkit.Must(store.Collect(o.t.Context(), o.cfg.DB, store.Single[string], `SELECT actor || ' ' || detail
		FROM audit_records WHERE action = $1 AND $2 IN (actor, target) ORDER BY sequence`, action, "person:"+did))
}

// released checks the records of all releases of a person's data.
func (o *operator) released(did string, want ...string) {
	o.t.Helper()
	if got := o.audited("person.release", did); !slices.Equal(got, want) {
		o.t.Fatalf("the audit trail has %q, want %q", got, want)
	}
}

func TestEveryReleaseIsRecorded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two := w.operator("op-one").complete(), w.operator("op-two").withTrail()
	alice, bob := one.enrol(aliceNumber, "Alice"), two.enrol(bobNumber, "Bob")
	bank := one.register(Registration{SIMSwap: true})
	actor := "app:" + bank.ID

	own := bank.post(tokenPath, "grant_type", "client_credentials", "scope", "sim-swap")
	bank.camara(own, swapPath, aboutNumber(aliceNumber))
	consented := bank.signIn(alice, aliceNumber, "openid number-verification:verify")
	bank.camara(consented, verifyPath, aboutNumber(bobNumber))
	key := []jose.JSONWebKey{{Key: newCard().Public()}}
	testkit.Must(one.accounts.wallets.Issue(t.Context(), alice.did, key, []string{"age_over_18"}))
	testkit.Must(two.PortIn(t.Context(), alice.porting(two, nil)))
	one.released(alice.did, actor+" via=sim-swap:check consent=none", actor+" via=number-verification:verify",
		"service via=credential claims=age_over_18", "operator:op-two via=porting")

	t.Log("both operators record a visitor's claims, and the login's own record covers its first tokens")
	tokens := visitor{bank, newTab(), t, bob, bobNumber, "op-two"}.login("scope", "openid phone")
	for _, o := range []*operator{one, two} {
		got := o.audited("person.login", bob.did)
		if len(got) != 1 || !strings.HasSuffix(got[0], "claims=phone_number") {
			t.Errorf("the records of the login are %q", got)
		}
	}
	bank.userinfo(tokens)
	bank.refresh(tokens)
	one.released(bob.did, actor+" via=userinfo claims=phone_number", actor+" via=refresh claims=phone_number")
	passed := "operator:op-one via=federation app=" + bank.ID + " claims=phone_number"
	two.released(bob.did, passed, passed)
}

func TestRepeatedReleases(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one").withTrail()
	o.skip(-time.Since(time.Now().Truncate(pageLifetime)))
	alice, shop := o.enrol(aliceNumber, "Alice"), o.register(Registration{})
	tokens := shop.signIn(alice, aliceNumber, "openid phone")
	for range maxRepeats + 2 {
		has(t, shop.userinfo(tokens), "phone_number", aliceNumber)
	}
	got := o.audited("person.release", alice.did)
	if len(got) != maxRepeats || !strings.HasSuffix(got[maxRepeats-1], "repeats=omitted") {
		t.Errorf("the audit trail has %q", got)
	}

	t.Log("without its record, nothing is released")
	testkit.Must(o.cfg.DB.Exec(`DELETE FROM audit_records`))
	testkit.Must(o.cfg.DB.Exec(`DELETE FROM audit_chains`))
	has(t, shop.refresh(tokens), "error", errorUnavailable)
	o.skip(pageLifetime)
	has(t, shop.userinfo(tokens), "phone_number", nil)
}

// withTrail gives an operator an audit trail.
func (o *operator) withTrail() *operator {
	ctx, cfg := o.t.Context(), o.cfg
	cfg.Trail = testkit.Must(audittrail.New(ctx, audittrail.Config{DB: cfg.DB, Secrets: cfg.Secrets, Now: o.now}))
	o.Provider = testkit.Must(New(ctx, cfg))
	o.current.Store(o.Provider)
	return o
}
