package person_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A watched ledger calls before and after around each transaction. An error of after loses the answer.
type watched struct {
	registry.Ledger
	before func([]registry.Call)
	after  func() error
}

func (l watched) Call(ctx context.Context, calls ...registry.Call) ([]error, error) {
	if l.before != nil {
		l.before(calls)
	}
	refusals, err := l.Ledger.Call(ctx, calls...)
	if err == nil && l.after != nil {
		err = l.after()
	}
	return refusals, err
}

func movedDID(did string) string { return strings.Replace(did, ":test:", ":united:", 1) }

// copyTo returns what the copy has reported as left behind.
func (w *world) copyTo(l registry.Ledger) (left string, err error) {
	err = w.CopyTo(w.t.Context(), l, "united", func(what, _ string) { left += what + "\n" })
	return left, err
}

// switchTo switches the database twice, and makes the world use the new ledger.
func (w *world) switchTo(l registry.Ledger) {
	for range 2 {
		testkit.Check(w.t, person.Switch(w.t.Context(), w.db, "united", func(_ *store.Tx, old, did string) {
			if old == w.alice {
				w.alice = did
			}
		}))
	}
	w.Service = testkit.Must(person.New(person.Config{DB: w.db, Ledger: l, Consortium: "united",
		Now: func() time.Time { return w.now }}))
}

func TestUnitingKeepsRecords(t *testing.T) {
	t.Parallel()
	testUnitingKeepsRecords(t, newWorld(t))
}

func testUnitingKeepsRecords(t *testing.T, w *world) {
	ctx, endorsed, waiting, stolen := t.Context(), newCard(), newCard(), newCard()
	testkit.Check(t, errors.Join(w.addKey(endorsed, w.card), w.addKey(waiting, nil), w.addKey(stolen, w.card),
		errOf(w.RemoveKey(ctx, w.alice, keyOf(stolen).ID())), w.pseudonym(login.ConsentContract, newCard())))
	testkit.Must(w.Apply(ctx, person.Change{Person: w.alice, Event: person.Update, AddGroups: []string{"staff"}}))
	link, _, err := w.NewLink(ctx, w.alice)
	testkit.Check(t, err)
	w.consent()
	bob, carol := w.enrol("+8613800000002", newCard()), w.enrol("+8613800000003", newCard())
	forged, erased := w.enrol("+8613800000004", newCard()), w.enrol("+8613800000005", newCard())
	testkit.Check(t, w.Suspend(ctx, bob))
	testkit.Must(w.db.Exec(`UPDATE persons SET suspended = 0 WHERE did = $1`, bob))
	testkit.Must(w.db.Exec(`UPDATE person_records SET body = replace(body, 'Name', 'Fake') WHERE did = $1`, forged))
	// The database still has this person, as after a restore.
	testkit.Check(t, registry.One(w.ledger.Operator("op-one").Call(ctx, registry.Call{Contract: login.PersonsContract,
		Command: "erase", Arguments: map[string]any{"id": testkit.Must(login.PersonID(erased))}})))
	w.ledger.SetDown(true) // The old ledger takes nothing any more.
	expect(t, "suspending", w.ScheduleErasure(ctx, carol), reason.WithdrawalPending)
	want := testkit.Must(w.Get(ctx, w.alice)).Record

	there := registrytest.New(t).Operator("op-one")
	for range 2 {
		left := testkit.Must(w.copyTo(there))
		if strings.Count(left, "\n") != 3 || !strings.Contains(left, forged) || !strings.Contains(left, erased) ||
			!strings.Contains(left, "pseudonyms") {
			t.Fatalf("the copy has left:\n%s", left)
		}
	}
	old := w.alice
	w.switchTo(there)

	want.Version, want.Keys[1].Endorsements = 1, nil
	got := testkit.Must(w.ByLink(ctx, link))
	if got.DID != movedDID(old) || !reflect.DeepEqual(got.Record, want) {
		t.Errorf("%s has the record %+v, want %+v", got.DID, got.Record, want)
	}
	if testkit.Must(w.login(endorsed)).CoolingOff || !testkit.Must(w.login(waiting)).CoolingOff {
		t.Error("a cooling-off period has changed")
	}
	expect(t, "a removed key", errOf(w.login(stolen)), reason.UnknownPersonKey)
	if groups := testkit.Must(w.Groups(ctx, w.alice)); len(groups) != 1 {
		t.Errorf("the groups are %q", groups)
	}
	if len(testkit.Must(w.Consents(ctx, w.alice, ""))) > 0 || len(testkit.Must(w.Pseudonyms(ctx, w.alice))) > 0 {
		t.Error("a consent or a pseudonym has moved")
	}
	for _, did := range []string{bob, carol} {
		expect(t, "a suspended person", testkit.Must(w.Entry(movedDID(did))).CheckActive(), reason.PersonSuspended)
	}
	for _, did := range []string{forged, erased} {
		expect(t, "a person who stays behind", errOf(w.Entry(movedDID(did))), reason.UnknownPerson)
	}
	if n := w.count("persons"); n != 3 {
		t.Errorf("the database has %d persons, want 3", n)
	}

	t.Log("changes go on, and so does the scheduled erasure")
	testkit.Check(t, w.addKey(newCard(), endorsed))
	w.now = w.now.Add(person.ErasureDelay)
	testkit.Check(t, w.Maintain(ctx))
	if status := testkit.Must(w.Entry(movedDID(carol))).Status; status != login.Erased {
		t.Errorf("the person is %s after their erasure", status)
	}
}

func TestUnitingLosesAnswers(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	var list []person.Enrolment
	for i := range 450 {
		list = append(list, person.Enrolment{ID: fmt.Sprint("E-", i)})
	}
	enrolled := testkit.Must(w.Enrol(ctx, list...))
	testkit.Must(w.db.Exec(`UPDATE persons SET suspended = 1 WHERE local_id IS NOT NULL`))

	there, transactions := registrytest.New(t).Operator("op-one"), 0
	l := watched{Ledger: there, before: func(calls []registry.Call) {
		if len(calls)*registry.DefaultWork > contract.MaxBlockWork {
			t.Fatalf("%d calls need more than one transaction", len(calls))
		}
	}, after: func() error {
		for _, e := range enrolled {
			key := login.PersonPrefix + testkit.Must(login.PersonID(e.DID))
			entry, _ := login.ParsePersonEntry(testkit.Must(there.Get(login.PersonsContract, key)))
			if entry != nil && entry.Status != login.Suspended {
				t.Fatalf("a suspended person is %s", entry.Status)
			}
		}
		if transactions++; transactions%2 == 1 {
			return registrytest.ErrDown
		}
		return nil
	}}
	for range 3 { // One answer is lost for each page.
		if _, err := w.copyTo(l); !errors.Is(err, registrytest.ErrDown) {
			t.Fatalf("got %v, want the lost answer", err)
		}
	}
	if left := testkit.Must(w.copyTo(l)); left != "" || transactions != 6 {
		t.Fatalf("%d transactions have left %q", transactions, left)
	}
	w.switchTo(there)
	for _, e := range enrolled {
		testkit.Must(w.Get(ctx, movedDID(e.DID)))
	}
	testkit.Must(w.login(w.card))
}

func TestRivalTakesTheIDsOfUniting(t *testing.T) {
	t.Parallel()
	w, ctx, united := newWorld(t), t.Context(), registrytest.New(t)
	there, rival, copied := united.Operator("op-one"), united.Operator("op-two"), 0
	// The rival runs a node, so it can also copy a call that it sees before the ledger has it.
	l := watched{Ledger: there, before: func(calls []registry.Call) {
		if copied++; copied <= 2 {
			testkit.Check(t, registry.One(rival.Call(ctx, calls[0])))
		}
	}}
	old := w.alice
	for range 2 {
		if left := testkit.Must(w.copyTo(l)); !strings.Contains(left, old) {
			t.Fatalf("the copy has left %q", left)
		}
	}
	w.ledger.SetDown(true)
	expect(t, "suspending during uniting", w.Suspend(ctx, old), reason.WithdrawalPending)
	w.switchTo(there)
	testkit.Check(t, w.Maintain(ctx))
	if entry := testkit.Must(w.Entry(w.alice)); w.alice == movedDID(old) || entry.Status != login.Suspended {
		t.Fatalf("%s has the entry %+v", w.alice, entry)
	}
	testkit.Check(t, w.Resume(ctx, w.alice))
	testkit.Must(w.login(w.card))
}
