package person_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

func TestPersonWithoutANumber(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	carol, card := person.Enrolment{ID: "C-1"}, testkit.Must(person.ProvePossession(newCard(), ""))
	results := testkit.Must(w.Enrol(ctx, carol, person.Enrolment{ID: "C-2"}))
	did, again := results[0].DID, testkit.Must(w.Enrol(ctx, carol))[0]
	if results[1].DID == did || again.DID != did || !again.Existing || testkit.Must(w.Find(ctx, "id:C-1")) != did {
		t.Fatalf("got %+v, and then %+v", results, again)
	}
	for _, handle := range []string{"id:C-3", "id:", "C-1"} {
		expect(t, handle, errOf(w.Find(ctx, handle)), reason.UnknownPerson)
	}
	for _, e := range []person.Enrolment{{}, {ID: "a b"}, {ID: "C-4", Phone: bobPhone}, {ID: "C-4", Possession: card}} {
		expect(t, "enrolling "+e.ID, testkit.Must(w.Enrol(ctx, e))[0].Err, reason.BadPersonData)
	}
	expect(t, "adding a card", errOf(w.AddKey(ctx, did, person.NewKey{Card: &card})), reason.BadPersonData)
	for _, step := range []struct {
		person.Change
		want reason.Code
	}{
		{person.Change{Event: person.Update, Claims: map[string]any{"name": "Carol"}}, reason.Accepted},
		{person.Change{Event: person.Update, NewPhone: bobPhone}, reason.BadPersonData},
		{person.Change{Event: person.SIMChange}, reason.BadPersonData},
		{person.Change{Event: person.Recycled}, reason.BadPersonData},
		{person.Change{Event: person.Termination}, reason.Accepted},
	} {
		step.Person, step.Date = "id:C-1", w.now
		expect(t, step.Event, testkit.Must(w.Apply(ctx, step.Change))[0].Err, step.want)
	}
	expect(t, "cancelling the termination", w.CancelErasure(ctx, did), reason.Accepted)
	if p := testkit.Must(w.Get(ctx, did)); p.Status != login.Active || p.Claims["name"] != "Carol" {
		t.Errorf("got %+v", p)
	}
	expect(t, "erasing", w.Erase(ctx, did), reason.Accepted)
	if next := testkit.Must(w.Enrol(ctx, carol))[0]; next.Err != nil || next.DID == did {
		t.Errorf("enrolling the id again gave %+v", next)
	}
}

func TestIDsInCSV(t *testing.T) {
	t.Parallel()
	reader := testkit.Must(person.NewCSVReader(strings.NewReader("id,event,name\nC-1,,Carol\nC-1,update,Caro\n")))
	enrol, update := testkit.Must(reader.Read()), testkit.Must(reader.Read())
	if enrol.Err != nil || enrol.ID != "C-1" || update.Err != nil || update.Change.Person != "id:C-1" {
		t.Errorf("got %+v and %+v", enrol, update)
	}
}
