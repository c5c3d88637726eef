package person_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const otherPhone = "+8613800000077"

func (w *world) apply(c person.Change, want reason.Code) person.Enrolled {
	w.t.Helper()
	result := testkit.Must(w.Apply(w.t.Context(), c))[0]
	expect(w.t, c.Event, result.Err, want)
	return result
}

func (w *world) daysAgo(n int) time.Time { return w.now.AddDate(0, 0, -n) }

func TestChanges(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*world){"batch": testBatch, "recycling": testRecycling} {
		t.Run(name, func(t *testing.T) { test(newWorld(t)) })
		t.Run(name+" in PostgreSQL", func(t *testing.T) {
			testtier.Soak(t)
			db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
			defer db.Close()
			test(newWorldOn(t, db))
		})
	}
}

func testBatch(w *world) {
	ctx, bob := w.t.Context(), w.enrol(bobPhone, newCard())
	if p := testkit.Must(w.Get(ctx, bob)); !p.SIMChangedAt.IsZero() {
		w.t.Errorf("enrolling was a SIM change at %v", p.SIMChangedAt)
	}
	type claims = map[string]any
	rows := []struct {
		person.Change
		want reason.Code
	}{
		{person.Change{Person: bobPhone, Event: person.SIMChange, Date: w.daysAgo(30)}, 0},
		{person.Change{Person: bob, Event: person.SIMChange, Date: w.daysAgo(40)}, 0}, // It arrives late.
		{person.Change{Person: bob, Event: person.SIMChange, Date: w.daysAgo(-1)}, reason.BadPersonData},
		{person.Change{Person: bob, Event: person.SIMChange}, reason.BadPersonData},
		{person.Change{Person: bob, Event: "swap", Date: w.now}, reason.BadPersonData},
		{person.Change{Person: bob, Event: person.Update, Claims: claims{"Name": "Bob"}}, reason.BadPersonData},
		{person.Change{Person: otherPhone, Event: person.Termination, Date: w.now}, reason.UnknownPerson},
		{person.Change{Person: alicePhone, Event: person.Update, Date: w.now, NewPhone: bobPhone}, reason.PhoneTaken},
		{person.Change{Person: alicePhone, Event: person.Update, Date: w.daysAgo(2), NewPhone: otherPhone}, 0},
		{person.Change{
			Person: otherPhone, Event: person.Update, Claims: claims{"name": nil, "email": "a@example.org"},
		}, 0},
	}
	var changes []person.Change
	for _, r := range rows {
		changes = append(changes, r.Change)
	}
	for i, r := range testkit.Must(w.Apply(ctx, changes...)) {
		expect(w.t, "change "+string(rune('0'+i)), r.Err, rows[i].want)
	}
	alice := testkit.Must(w.ByPhone(ctx, otherPhone))
	if alice.DID != w.alice || len(alice.Claims) != 1 || alice.Claims["email"] == nil ||
		!alice.SIMChangedAt.Equal(w.daysAgo(2)) ||
		!testkit.Must(w.Get(ctx, bob)).SIMChangedAt.Equal(w.daysAgo(30)) || w.count("person_records") != 2 {
		w.t.Errorf("Alice is %+v", alice.Record)
	}
	expect(w.t, "logging in", errOf(w.login(w.card)), reason.Accepted)
	expect(w.t, "the old number", errOf(w.ByPhone(ctx, alicePhone)), reason.UnknownPerson)
	for _, c := range []person.Change{changes[0], changes[8], changes[9]} {
		if !w.apply(c, reason.Accepted).Existing {
			w.t.Errorf("repeating %+v changes something", c)
		}
	}
}

func testRecycling(w *world) {
	ctx := w.t.Context()
	enrol := func(e person.Enrolment) error { return testkit.Must(w.Enrol(ctx, e))[0].Err }
	ended := person.Change{Person: alicePhone, Event: person.Termination, Date: w.daysAgo(90)}
	w.apply(ended, reason.Accepted)
	expect(w.t, "logging in", errOf(w.login(w.card)), reason.PersonSuspended)
	expect(w.t, "cancelling", w.CancelErasure(ctx, w.alice), reason.Accepted)
	expect(w.t, "logging in again", errOf(w.login(w.card)), reason.Accepted)
	w.apply(ended, reason.Accepted)
	expect(w.t, "enrolling too early", enrol(person.Enrolment{Phone: alicePhone, NoCard: true}), reason.ErasurePending)

	recycled := person.Change{Person: alicePhone, Event: person.Recycled, Date: w.daysAgo(5)}
	w.apply(recycled, reason.Accepted)
	expect(w.t, "an old export", enrol(person.Enrolment{Phone: alicePhone, NoCard: true, SIMChangedAt: w.daysAgo(400)}),
		reason.OutdatedEvent)
	next := testkit.Must(w.Enrol(ctx, person.Enrolment{Phone: alicePhone, NoCard: true}))[0].DID
	expect(w.t, "the former owner's link", errOf(w.Onboarding(ctx, alicePhone, w.daysAgo(6))), reason.BadOnboardingLink)
	expect(w.t, "cancelling after the recycling", w.CancelErasure(ctx, w.alice), reason.PhoneTaken)

	// The same file is imported again.
	w.apply(ended, reason.OutdatedEvent)
	w.apply(recycled, reason.Accepted)
	w.apply(person.Change{Person: alicePhone, Event: person.SIMChange, Date: w.daysAgo(100)}, reason.OutdatedEvent)
	w.now = w.now.Add(person.ErasureDelay - time.Second)
	expect(w.t, "maintaining", w.Maintain(ctx), reason.Accepted)
	if len(testkit.Must(w.List(ctx, person.Filter{Erasing: true}, "", 10))) != 1 {
		w.t.Error("the former owner was erased before the day was over")
	}
	w.now = w.now.Add(time.Second)
	expect(w.t, "maintaining", w.Maintain(ctx), reason.Accepted)
	if p := testkit.Must(w.ByPhone(ctx, alicePhone)); p.DID != next || next == w.alice || p.Status != login.Active ||
		testkit.Must(w.Entry(w.alice)).Status != login.Erased || w.count("persons") != 1 {
		w.t.Errorf("the number leads to %+v", p)
	}
}

func TestLateEventSparesTheNextOwner(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	const moved = "+8613800000077"
	expect(t, "enrolling",
		testkit.Must(w.Enrol(t.Context(), person.Enrolment{Phone: bobPhone, NoCard: true, Date: w.daysAgo(9)}))[0].Err,
		reason.Accepted)
	w.apply(person.Change{Person: alicePhone, Event: person.Update, NewPhone: moved, Date: w.daysAgo(9)},
		reason.Accepted)
	for _, phone := range []string{bobPhone, moved} {
		w.apply(person.Change{Person: phone, Event: person.Recycled, Date: w.daysAgo(10)}, reason.OutdatedEvent)
		w.apply(person.Change{Person: phone, Event: person.Termination, Date: w.daysAgo(8)}, reason.Accepted)
	}
}

func TestPostponedErasureCanBeCancelled(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	expect(t, "erasing", w.ScheduleErasure(ctx, w.alice), reason.Accepted)
	w.now = w.now.Add(2 * person.ErasureDelay)
	expect(t, "postponing", store.Transact(ctx, w.db, func(tx *store.Tx) error {
		person.PostponeErasures(tx, w.now)
		return nil
	}), reason.Accepted)
	expect(t, "maintaining", w.Maintain(ctx), reason.Accepted)
	expect(t, "cancelling", w.CancelErasure(ctx, w.alice), reason.Accepted)
}

func TestCancellingKeepsAnEarlierSuspension(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	expect(t, "suspending", w.Suspend(ctx, w.alice), reason.Accepted)
	expect(t, "erasing", w.ScheduleErasure(ctx, w.alice), reason.Accepted)
	expect(t, "cancelling", w.CancelErasure(ctx, w.alice), reason.Accepted)
	expect(t, "logging in", errOf(w.login(w.card)), reason.PersonSuspended)
	expect(t, "cancelling again", w.CancelErasure(ctx, w.alice), reason.BadRequest)
}

func TestInterruptedChangeOfNumber(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	move := person.Change{Person: alicePhone, Event: person.Update, Date: w.now, NewPhone: otherPhone}
	testkit.Must(
		w.db.Exec(`CREATE TRIGGER crash BEFORE UPDATE OF phone ON persons BEGIN SELECT RAISE(FAIL, 'crash'); END`))
	if _, err := w.Apply(ctx, move); err == nil {
		t.Fatal("the change was not interrupted")
	}
	expect(t, "the old number", errOf(w.ByPhone(ctx, alicePhone)), reason.RecordMismatch)
	testkit.Must(w.db.Exec(`DROP TRIGGER crash`))
	w.apply(move, reason.Accepted)
	expect(t, "the new number", errOf(w.ByPhone(ctx, otherPhone)), reason.Accepted)
}
