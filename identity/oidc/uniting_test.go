package oidc

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// copyTo runs the first half of uniting, and returns what it has reported as left behind.
func (o *operator) copyTo(there registry.Ledger) (left string, _ error) {
	report := func(what, _ string) { left += what + "\n" }
	err := errors.Join(CopyApps(o.t.Context(), o.cfg.DB, o.cfg.Ledger, there),
		o.cfg.Persons.CopyTo(o.t.Context(), there, "united", report))
	return left, err
}

func (o *operator) switchDatabase() error {
	return Switch(o.t.Context(), o.cfg.DB, o.cfg.Secrets, "united", o.now)
}

// restartOn replaces the provider by one on the new ledger.
func (o *operator) restartOn(there registry.Ledger) {
	cfg := o.cfg
	cfg.Ledger = there
	cfg.Persons = testkit.Must(person.New(person.Config{DB: cfg.DB, Ledger: there, Consortium: "united", Now: o.now}))
	o.Provider = testkit.Must(New(o.t.Context(), cfg))
	o.current.Store(o.Provider)
}

// crashesAt checks that a step fails while the database refuses a kind of statement, such as "UPDATE ON persons".
func (o *operator) crashesAt(statement string, step func() error) {
	o.t.Helper()
	testkit.Must(o.cfg.DB.Exec(`CREATE TRIGGER crash BEFORE ` + statement + ` BEGIN SELECT RAISE(ABORT, 'crash'); END`))
	if err := step(); err == nil || !strings.Contains(err.Error(), "crash") {
		o.t.Fatalf("%s: got %v, want the crash", statement, err)
	}
	testkit.Must(o.cfg.DB.Exec(`DROP TRIGGER crash`))
}

func TestPeopleSignInAfterUniting(t *testing.T) {
	t.Parallel()
	o := newWorld(t).operator("op-one")
	shop, alice := o.listener(), o.enrol(aliceNumber, "Alice")
	erin, passkey := o.hire("E-1", nil)
	o.update(person.Change{Person: erin, AddGroups: []string{"staff"}})
	withPasskey := func() object { // The consent screen must appear.
		b := newTab().identify(t, shop.authorizeURL("openid groups"), passkey).lists(t, "groups")
		return shop.redeem(b.agree(t, passkey).next.Query().Get("code"))
	}
	before := []object{shop.signIn(alice, aliceNumber, "openid offline_access"), withPasskey()}

	united := registrytest.New(t)
	there := united.Operator("op-one")
	testkit.Check(t, registry.One(united.Operator("op-two").Call(t.Context(), registry.Call{
		Contract: login.PersonsContract, Command: "enrol",
		Arguments: map[string]any{"id": testkit.Must(login.PersonID(erin)), "commitment": make([]byte, 32)},
	})))
	o.crashesAt("INSERT ON person_moves", func() error { return errOf(o.copyTo(there)) })
	if left := testkit.Must(o.copyTo(there)); left != "the id of the person "+erin+"\n" {
		t.Fatalf("uniting has left %q", left)
	}
	for _, statement := range []string{"INSERT ON oidc_logouts", "UPDATE ON app_proofs", "UPDATE ON persons",
		"INSERT ON person_records", "UPDATE OF secret ON oidc_subjects"} {
		o.crashesAt(statement, o.switchDatabase)
	}
	testkit.Check(t, errors.Join(o.switchDatabase(), o.switchDatabase()))
	o.restartOn(there)

	notify(o)
	shop.heard(before...)
	has(t, shop.refresh(before[0]), "error", "invalid_grant")
	after := []object{shop.signIn(alice, aliceNumber, "openid"), withPasskey()}
	for i := range after {
		has(t, shop.claims(after[i]), "sub", shop.claims(before[i])["sub"])
	}
	if groups, _ := shop.userinfo(after[1])["groups"].([]any); len(groups) != 1 {
		t.Errorf("the groups are %v", groups)
	}
}

func TestUnitingRevivesNoApp(t *testing.T) {
	t.Parallel()
	o, ctx := newWorld(t).operator("op-one"), t.Context()
	leaked, removed := o.register(Registration{}), o.register(Registration{})
	// The database has both apps as they were before, as after a restore.
	testkit.Check(t, errors.Join(apps.Rotate(ctx, o.cfg.Ledger, leaked.ID, 1),
		apps.Remove(ctx, o.cfg.Ledger, removed.ID)))
	there := registrytest.New(t).Operator("op-one")
	testkit.Check(t, errors.Join(errOf(o.copyTo(there)), o.switchDatabase()))
	o.restartOn(there)
	testkit.Must(o.ShowApp(ctx, leaked.ID))
	for _, a := range []*app{leaked, removed} {
		has(t, a.ask(aliceNumber, "openid"), "error", "invalid_client")
	}
}

func TestRivalCannotTakeAnAppsIDBeforeUniting(t *testing.T) {
	t.Parallel()
	w, web := newStrictWorld(t)
	ctx, one := t.Context(), w.operator("op-one")
	bank, alice := one.proved(web, at("bank.example.com")), one.enrol(aliceNumber, "Alice")
	sub := bank.claims(bank.signIn(alice, aliceNumber, "openid"))["sub"]

	w.ledger = registrytest.New(t)
	there, rival := w.ledger.Operator("op-one"), w.operator("op-two")
	listed := *testkit.Must(apps.Lookup(one.cfg.Ledger, bank.ID))
	expect(t, apps.Register(ctx, rival.cfg.Ledger, listed), reason.ContractRefused+3)
	if left := testkit.Must(one.copyTo(there)); left != "" {
		t.Fatalf("uniting has left %q", left)
	}
	testkit.Check(t, one.switchDatabase())
	one.restartOn(there)

	has(t, bank.claims(bank.signIn(alice, aliceNumber, "openid")), "sub", sub)
}
