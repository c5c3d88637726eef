package person_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// updateAlice applies an update and returns its result.
func (w *world) updateAlice(c person.Change) person.Enrolled {
	c.Person, c.Event = alicePhone, person.Update
	return testkit.Must(w.Apply(w.t.Context(), c))[0]
}

func TestGroups(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) { testGroups(t, newWorld(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		testtier.Soak(t)
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		testGroups(t, newWorldOn(t, db))
	})
}

func testGroups(t *testing.T, w *world) {
	ctx := t.Context()
	expectMembers := func(group, want string) {
		t.Helper()
		got := map[string][]string{}
		for _, p := range testkit.Must(w.List(ctx, person.Filter{Group: group}, "", 10)) {
			got[p.Phone[len(p.Phone)-1:]] = p.Groups
		}
		if fmt.Sprint(got) != want {
			t.Errorf("the members of %q are %v, want %s", group, got, want)
		}
	}
	bob := person.Enrolment{Phone: bobPhone, NoCard: true, Groups: []string{"staff", "admins"}}
	did := testkit.Must(w.Enrol(ctx, bob))[0].DID
	expectMembers("", "map[1:[] 2:[admins staff]]")
	join := person.Change{AddGroups: []string{"staff", "staff"}, RemoveGroups: []string{"guests"}}
	if first, again := w.updateAlice(join), w.updateAlice(join); first.Err != nil || first.Existing || !again.Existing {
		t.Errorf("joining twice gave %+v and %+v", first, again)
	}
	expectMembers("staff", "map[1:[staff] 2:[admins staff]]")
	expectMembers("admins", "map[2:[admins staff]]")

	var many []string
	for i := range 50 {
		many = append(many, fmt.Sprint("g", i))
	}
	for _, c := range []person.Change{
		{AddGroups: many},
		{AddGroups: []string{`a"b`}},
		{AddGroups: []string{"a"}, RemoveGroups: []string{"a"}},
		{Claims: map[string]any{"groups": "admins"}},
	} {
		expect(t, fmt.Sprint(c), w.updateAlice(c).Err, reason.BadGroup)
	}

	testkit.Must(w.Apply(ctx, person.Change{Person: did, Event: person.Update, RemoveGroups: []string{"admins"}}))
	expect(t, "repeating an old enrolment", testkit.Must(w.Enrol(ctx, bob))[0].Err, reason.PhoneTaken)
	expectMembers("admins", "map[]")
	expect(t, "erasing", w.Erase(ctx, did), reason.Accepted)
	if n := w.count("person_groups"); n != 1 {
		t.Errorf("%d memberships remain after the erasure", n)
	}
}

func TestGroupsInCSV(t *testing.T) {
	t.Parallel()
	reader := testkit.Must(person.NewCSVReader(strings.NewReader(`phone,event,no_card,groups,add_groups,remove_groups
+8613800000001,,true,staff admins,,
+8613800000001,update,,,audit,admins
+8613800000001,update,,staff,,
`)))
	enrol, update := testkit.Must(reader.Read()), testkit.Must(reader.Read())
	got := fmt.Sprint(enrol.Groups, update.Change.AddGroups, update.Change.RemoveGroups)
	if got != "[staff admins] [audit] [admins]" {
		t.Errorf("the groups are %s", got)
	}
	expect(t, "an update with groups", testkit.Must(reader.Read()).Err, reason.BadGroup)
}

func TestFlagEndsWithItsValue(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, step := range []struct {
		claims map[string]any
		want   any
	}{
		{map[string]any{"email": "a@corp.example"}, nil},
		{map[string]any{"email_verified": true}, true},
		{map[string]any{"email": "a@corp.example", "name": "Alice"}, true},
		{map[string]any{"email": "director@corp.example"}, false},
		{map[string]any{"email": "b@corp.example", "email_verified": true}, true},
		{map[string]any{"email": nil}, nil},
		{map[string]any{"email_verified": true}, true},
		{map[string]any{"email": "director@corp.example"}, false},
	} {
		expect(t, "updating", w.updateAlice(person.Change{Claims: step.claims}).Err, reason.Accepted)
		if got := testkit.Must(w.Get(t.Context(), w.alice)).Claims["email_verified"]; got != step.want {
			t.Errorf("after %v, email_verified is %v, want %v", step.claims, got, step.want)
		}
	}
}
