package person_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

var ok = reason.Accepted

func TestEnrol(t *testing.T) {
	t.Parallel()
	w, bob := newWorld(t), newCard()
	stolen := enrolment("+8613800000003", newCard())
	stolen.Phone = "+8613800000004"
	renamed := enrolment(alicePhone, w.card)
	renamed.Claims = nil
	before := w.ledger.Requests()
	results := testkit.Must(w.Enrol(t.Context(), enrolment(bobPhone, bob), enrolment(alicePhone, w.card),
		enrolment(bobPhone, newCard()),
		enrolment("13800000005", newCard()), stolen, enrolment("+8613800000006", w.card),
		enrolment("+8613800000007", newCard())))
	for i, want := range []reason.Code{
		ok, ok, reason.PhoneTaken, reason.BadPersonData, reason.BadPersonSignature, reason.PersonKeyTaken, ok,
	} {
		expect(t, fmt.Sprint("enrolment ", i), results[i].Err, want)
	}
	if results[0].Existing || !results[1].Existing || results[1].DID != w.alice || w.count("persons") != 3 ||
		w.ledger.Requests() != before+1 {
		t.Errorf("got %+v and %d persons after %d requests", results, w.count("persons"), w.ledger.Requests()-before)
	}
	expect(t, "another key", testkit.Must(w.Enrol(t.Context(), enrolment(alicePhone, newCard())))[0].Err,
		reason.PhoneTaken)
	expect(t, "other claims", testkit.Must(w.Enrol(t.Context(), renamed))[0].Err, reason.PhoneTaken)
	p := testkit.Must(w.ByPhone(t.Context(), bobPhone))
	if p.DID != results[0].DID || p.Claims["name"] != "Name of "+bobPhone {
		t.Errorf("got %+v", p)
	}
}

func TestEnrolAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	w, bob := newWorld(t), newCard()
	w.ledger.SetDown(true)
	if _, err := w.Enrol(t.Context(), enrolment(bobPhone, bob)); !errors.Is(err, registrytest.ErrDown) {
		t.Fatal(err)
	}
	expect(t, "before the ledger has Bob", errOf(w.ByPhone(t.Context(), bobPhone)), reason.UnknownPerson)
	w.ledger.SetDown(false)
	if did := w.enrol(bobPhone, bob); testkit.Must(w.ByKey(t.Context(), keyOf(bob).ID())).DID != did {
		t.Error("Bob's key belongs to another DID")
	}
}

func TestAuthenticate(t *testing.T) {
	t.Parallel()
	w, bob := newWorld(t), newCard()
	w.enrol(bobPhone, bob)
	before := w.ledger.Requests()
	a := testkit.Must(w.login(w.card))
	if a.CoolingOff || a.Person.Phone != alicePhone || w.ledger.Requests() != before {
		t.Errorf("got %+v after %d requests", a, w.ledger.Requests()-before)
	}
	expect(t, "another person's card", errOf(w.login(bob)), reason.UnknownPersonKey)
	approval := w.approve(w.card, nil)
	altered := approval
	altered.Approval.Claims = []string{"name"}
	expect(t, "altered", errOf(w.Authenticate(t.Context(), w.alice, altered)), reason.BadPersonSignature)

	other := testkit.Must(person.New(person.Config{DB: w.db, Ledger: w.ledger.Operator("op-two"), Consortium: "test"}))
	expect(t, "at another operator", errOf(other.Get(t.Context(), w.alice)), reason.UnknownPerson)
	if home := testkit.Must(other.Entry(w.alice)).Operator; home != "op-one" {
		t.Errorf("the home operator is %s", home)
	}
	w.now = w.now.Add(time.Minute)
	expect(t, "expired", errOf(w.Authenticate(t.Context(), w.alice, approval)), reason.ApprovalExpired)
}

func TestChangesToTheDatabaseAlone(t *testing.T) {
	t.Parallel()
	w, mallory := newWorld(t), newCard()
	bob := w.enrol(bobPhone, newCard())
	testkit.Must(w.db.Exec(`UPDATE persons SET phone = '+8613800000009' WHERE did = $1`, bob))
	expect(t, "unitingd number", errOf(w.ByPhone(t.Context(), "+8613800000009")), reason.RecordMismatch)
	expect(t, "suspending", w.Suspend(t.Context(), bob), ok)
	testkit.Must(w.db.Exec(`UPDATE persons SET suspended = 0`))
	if status := testkit.Must(w.Get(t.Context(), bob)).Status; status != login.Suspended {
		t.Errorf("Bob is %s", status)
	}

	encode := base64.StdEncoding.EncodeToString
	testkit.Must(w.db.Exec(`UPDATE person_records SET body = replace(body, $1, $2)`,
		encode(keyOf(w.card).SPKI), encode(keyOf(mallory).SPKI)))
	expect(t, "a swapped key", errOf(w.login(mallory)), reason.RecordMismatch)
	expect(t, "the next change must not publish the swap", w.addKey(newCard(), nil), reason.RecordMismatch)
	expect(t, "erasure needs no valid record", w.Erase(t.Context(), w.alice), ok)
}

func TestKeys(t *testing.T) {
	t.Parallel()
	testKeys(t, newWorld(t))
}

func testKeys(t *testing.T, w *world) {
	ctx, second, recovered := t.Context(), newCard(), newCard()
	w.now = w.now.Add(time.Hour)
	expect(t, "endorsed by a stranger", w.addKey(second, newCard()), reason.UnknownPersonKey)
	proof := testkit.Must(person.ProvePossession(second, alicePhone))
	forAnother := testkit.Must(login.Endorse(w.card, w.alice, 1, keyOf(recovered)))
	expect(t, "another key's endorsement",
		errOf(w.AddKey(ctx, w.alice, person.NewKey{Card: &proof, Endorsement: forAnother})), reason.BadPersonSignature)
	endorsed := person.NewKey{Card: &proof, Endorsement: testkit.Must(login.Endorse(w.card, w.alice, 1, keyOf(second)))}
	testkit.Must(w.AddKey(ctx, w.alice, endorsed))
	if a := testkit.Must(w.login(second)); a.CoolingOff || !a.Person.KeyChangedAt.Equal(w.now) {
		t.Errorf("got %+v", a)
	}
	testkit.Must(w.RemoveKey(ctx, w.alice, keyOf(second).ID()))
	expect(t, "a removed key", errOf(w.login(second)), reason.UnknownPersonKey)
	expect(t, "a replayed endorsement", errOf(w.AddKey(ctx, w.alice, endorsed)), reason.PersonChanged)

	w.ledger.SetDown(true)
	if err := w.addKey(recovered, nil); !errors.Is(err, registrytest.ErrDown) {
		t.Fatal(err)
	}
	testkit.Must(w.login(w.card))
	expect(t, "an unpublished key", errOf(w.login(recovered)), reason.UnknownPersonKey)
	w.ledger.SetDown(false)
	expect(t, "recovery", w.addKey(recovered, nil), ok)
	if !testkit.Must(w.login(recovered)).CoolingOff {
		t.Error("a key without an endorsement is not cooling off")
	}
	expect(t, "endorsing too early", w.addKey(second, recovered), reason.KeyCoolingOff)
	w.now = w.now.Add(person.DefaultCoolingOff)
	expect(t, "endorsing later", w.addKey(second, recovered), ok)

	passkey := person.Passkey{
		Key:          login.Key{Kind: login.Passkey, SPKI: keyOf(newCard()).SPKI, RPID: "localhost"},
		CredentialID: []byte{0, 1},
		Credential:   []byte("old"),
	}
	p := testkit.Must(w.AddKey(ctx, w.alice, person.NewKey{Passkey: &passkey}))
	expect(t, "updating", w.UpdateCredential(ctx, passkey.CredentialID, []byte("new")), ok)
	owner, found, err := w.ByCredential(ctx, passkey.CredentialID)
	if err != nil || owner.DID != w.alice || string(found.Credential) != "new" || found.Key.RPID != "localhost" ||
		len(testkit.Must(w.Passkeys(ctx, p))) != 1 {
		t.Errorf("got %+v, %v", found, err)
	}
	for range login.MaxKeys - len(p.Keys) {
		expect(t, "adding", w.addKey(newCard(), w.card), ok)
	}
	expect(t, "too many", w.addKey(newCard(), w.card), reason.PersonKeyLimit)
	if n := w.count("person_records"); n != 1 {
		t.Errorf("%d records remain", n)
	}
}

func TestConsents(t *testing.T) {
	t.Parallel()
	testConsents(t, newWorld(t))
}

func testConsents(t *testing.T, w *world) {
	ctx, first, second := t.Context(), w.consent(), w.consent()
	expect(t, "the receipt", testkit.Must(w.Consent(ctx, w.alice, first.ID)).Verify(), ok)
	wider := first
	wider.ID, wider.Claims = login.NewID(), []string{"name"}
	expect(t, "a consent that was not signed", w.GiveConsent(ctx, testkit.Must(w.login(w.card)), wider),
		reason.ApprovalMismatch)
	expect(t, "withdrawing another person's consent", w.WithdrawConsent(ctx, w.enrol(bobPhone, newCard()), first.ID),
		reason.ConsentNotCurrent)

	expect(t, "withdrawing", w.WithdrawConsent(ctx, w.alice, first.ID), ok)
	expect(t, "at another operator", consent.Check(w.ledger.Operator("op-two"), &first, w.now),
		reason.ConsentNotCurrent)
	list := testkit.Must(w.Consents(ctx, w.alice, ""))
	if len(list) != 1 || list[0].Consent.ID != second.ID || len(testkit.Must(w.Consents(ctx, w.alice, "bank"))) != 0 {
		t.Errorf("got %+v", list)
	}
	w.now = w.now.Add(time.Hour)
	expect(t, "expired", errOf(w.Consent(ctx, w.alice, second.ID)), reason.ConsentNotCurrent)
}

func TestSuspendAndErase(t *testing.T) {
	t.Parallel()
	testSuspendAndErase(t, newWorld(t))
}

func testSuspendAndErase(t *testing.T, w *world) {
	ctx, key, given := t.Context(), newCard(), w.consent()
	expect(t, "a pseudonym", w.pseudonym("consent", key), ok)
	expect(t, "the same again", w.pseudonym("consent", key), ok)
	expect(t, "a second one", w.pseudonym("consent", newCard()), reason.PseudonymExists)
	expect(t, "one key in two contracts", w.pseudonym("parking", key), reason.PersonKeyTaken)
	expect(t, "a login key as a pseudonym", w.pseudonym("parking", w.card), reason.PersonKeyTaken)
	expect(t, "a pseudonym as a login key", w.addKey(key, nil), reason.PersonKeyTaken)
	check := func(status string) {
		t.Helper()
		got := testkit.Must(w.Entry(w.alice)).Status
		if got != status || w.hasRole("consent", key) != (status == login.Active) {
			t.Fatalf("Alice is %s, want %s; her pseudonym has its role: %v", got, status, w.hasRole("consent", key))
		}
	}
	check(login.Active)
	expect(t, "suspending", w.Suspend(ctx, w.alice), ok)
	check(login.Suspended)
	expect(t, "a login", errOf(w.login(w.card)), reason.PersonSuspended)
	expect(t, "a new pseudonym", w.pseudonym("parking", newCard()), reason.PersonSuspended)
	expect(t, "an endorsement", w.addKey(newCard(), w.card), reason.PersonSuspended)
	expect(t, "resuming", w.Resume(ctx, w.alice), ok)
	check(login.Active)
	testkit.Must(w.login(w.card))

	expect(t, "erasing", w.Erase(ctx, w.alice), ok)
	check(login.Erased)
	expect(t, "a login", errOf(w.login(w.card)), reason.UnknownPerson)
	expect(t, "the consent", consent.Check(w.ledger.Operator("op-two"), &given, w.now), reason.ConsentNotCurrent)
	for _, table := range []string{"person_records", "person_keys", "person_consents", "person_withdrawals"} {
		if n := w.count(table); n != 0 {
			t.Errorf("%s has %d rows", table, n)
		}
	}
	if w.enrol(alicePhone, newCard()) == w.alice {
		t.Error("a recycled number got the old DID")
	}
}

func TestAPseudonymForEachProvider(t *testing.T) {
	t.Parallel()
	w, one, two := newWorld(t), newCard(), newCard()
	expect(t, "the first provider", w.pseudonymFor("consent", "op-one", one), ok)
	expect(t, "one key for two providers", w.pseudonymFor("consent", "op-two", one), reason.PersonKeyTaken)
	expect(t, "the second provider", w.pseudonymFor("consent", "op-two", two), ok)
	expect(t, "two keys for one provider", w.pseudonymFor("consent", "op-two", newCard()), reason.PseudonymExists)
	expect(t, "an invalid provider", w.pseudonymFor("consent", "op two", newCard()), reason.BadPersonData)
	expect(t, "withdrawing one", w.RemovePseudonym(t.Context(), w.alice, "consent", "op-one"), ok)
	if w.hasRole("consent", one) || !w.hasRole("consent", two) {
		t.Error("only the pseudonym for op-one should have lost its role")
	}
}

func TestWithdrawalsDuringAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, key := newWorld(t), newCard()
		given := w.consent()
		expect(t, "a pseudonym", w.pseudonym("parking", key), ok)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		w.ledger.SetDown(true)
		go w.Run(ctx)
		expect(t, "withdrawing", w.WithdrawConsent(ctx, w.alice, given.ID), reason.WithdrawalPending)
		expect(t, "the consent", errOf(w.Consent(ctx, w.alice, given.ID)), reason.ConsentNotCurrent)
		expect(t, "suspending", w.Suspend(ctx, w.alice), reason.WithdrawalPending)
		expect(t, "a login", errOf(w.login(w.card)), reason.PersonSuspended)
		expect(t, "erasing", w.Erase(ctx, w.alice), reason.WithdrawalPending)
		synctest.Wait()
		w.ledger.SetDown(false)
		time.Sleep(time.Minute) // of the test's own clock
		synctest.Wait()
		expect(t, "the ledger's consent", consent.Check(w.ledger.Operator("op-two"), &given, w.now),
			reason.ConsentNotCurrent)
		status := testkit.Must(w.Entry(w.alice)).Status
		if status != login.Erased || w.hasRole("parking", key) || w.count("person_withdrawals") != 0 {
			t.Errorf("Alice is %s, and %d withdrawals remain", status, w.count("person_withdrawals"))
		}
	})
}

func TestPostgreSQL(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
	defer db.Close()
	tests := []func(*testing.T, *world){testKeys, testConsents, testSuspendAndErase, testUnitingKeepsRecords}
	for _, test := range tests {
		testkit.Must(db.Exec(`DELETE FROM persons`))
		test(t, newWorldOn(t, db))
	}
}

func TestApps(t *testing.T) {
	t.Parallel()
	ledger := registrytest.New(t)
	one, two := ledger.Operator("op-one"), ledger.Operator("op-two")
	app := apps.App{
		ID: "op-one_" + strings.Repeat("a", 57), Name: strings.Repeat("n", 100),
		Origin:   "https://" + strings.Repeat("o", 192),
		Operator: "op-one", Kind: apps.Browser, Sector: strings.Repeat("s.", 95) + "ss",
	}
	expect(t, "registering", apps.Register(t.Context(), one, app), ok)
	if got := testkit.Must(apps.Lookup(two, app.ID)); *got != app {
		t.Errorf("got %+v", got)
	}
	expect(t, "removing", apps.Remove(t.Context(), one, app.ID), ok)
	expect(t, "a removed app", errOf(apps.Lookup(two, app.ID)), reason.UnknownApp)
}

func FuzzCSV(f *testing.F) {
	f.Add("phone,card,name\n+8613800000001,a.card,\"A, B\"\n\"x\n")
	f.Add("\ufeffphone,public_key,proof\n+8613800000001,AAAA,AAAA\n1,2\n")
	f.Add("phone,event,date,address\n+8613800000001,update,2026-01-02,{}\n")
	f.Add("phone,id,no_card\n,C-1,\n+8613800000001,,true\n+8613800000001,C-2,\n,,true\n")
	f.Fuzz(func(t *testing.T, text string) {
		reader, err := person.NewCSVReader(strings.NewReader(text))
		for err == nil {
			var row person.Row
			row, err = reader.Read()
			if err != nil || row.Err != nil || row.Change != nil {
				continue
			}
			if (row.Phone == "") == (row.ID == "") {
				t.Errorf("accepted an enrolment without exactly one of a phone number and an id: %+v", row)
			}
			hasKey := row.Card != "" || row.SPKI != nil
			needsKey := row.Phone != "" && !row.NoCard
			if hasKey != needsKey {
				t.Errorf("accepted an enrolment with a missing or a surplus key: %+v", row)
			}
		}
		if _, refused := reason.CodeOf(err); err != io.EOF && !refused {
			t.Error(err)
		}
	})
}
