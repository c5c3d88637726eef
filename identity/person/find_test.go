package person_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestSearch(t *testing.T) {
	t.Run("SQLite", func(t *testing.T) { testSearch(t, newWorld(t)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		testtier.Soak(t)
		db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
		defer db.Close()
		testSearch(t, newWorldOn(t, db))
	})
}

func testSearch(t *testing.T, w *world) {
	ctx := t.Context()
	finds := func(want string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			var names []string
			for _, p := range testkit.Must(w.Search(ctx, text, 5)) {
				names = append(names, p.Name)
			}
			if got := strings.Join(names, ", "); got != want {
				t.Errorf("%q finds %q, want %q", text, got, want)
			}
		}
	}
	erin := testkit.Must(w.Enrol(ctx,
		person.Enrolment{ID: "E-1001", Groups: []string{"Sales"},
			Claims: map[string]any{"name": "Erin Sun", "email": "es@corp.example"}},
		person.Enrolment{ID: "E-10010", Claims: map[string]any{"given_name": "Bo\x00", "family_name": "孙明"}},
	))[0].DID
	finds("Erin Sun", "erin", "SU", "Erin  s", "es@corp", "sal", erin, erin[len(erin)-32:][:12])
	finds("Erin Sun, Bo  孙明", "E-1001", "e-1", "id:E-1001")
	finds("Bo  孙明", "明")
	finds("Name of "+alicePhone, alicePhone, alicePhone[1:6], alicePhone[:3]+" "+alicePhone[3:6]+"-"+alicePhone[6:])
	finds("", "rin", "%", "_", "\xff")

	change := person.Change{Person: erin, Event: person.Update, AddGroups: []string{"staff"},
		Claims: map[string]any{"name": "Erin Wu", "email": "es@corp.example", "nickname": nil}}
	if got := testkit.Must(w.Apply(ctx, change))[0]; fmt.Sprint(got.Fields) != "[groups name]" {
		t.Errorf("the update has the result %+v", got)
	}
	finds("Erin Wu", "wu")
	finds("", "sun")

	testkit.Must(w.Enrol(ctx, person.Enrolment{ID: "G-1", Claims: map[string]any{"name": "José García"}}))
	finds("José García", "garcia", "GARCÍA", "jose garcí", "Garci\u0301a")

	finds("", "susp", "erased")
	testkit.Check(t, w.ScheduleErasure(ctx, erin))
	day := testkit.Must(w.Summary(ctx, erin)).EraseAt.Format(time.DateOnly)
	finds("Erin Wu", "Susp", "erased", day, "erased at "+day[:7])
	if active := testkit.Must(w.Search(ctx, "act", 99)); len(active) == 0 ||
		slices.ContainsFunc(active, func(p person.Summary) bool { return p.Suspended }) {
		t.Errorf("the active people are %+v", active)
	}

	testkit.Check(t, w.Erase(ctx, erin))
	finds("", "erin", "es@", "staff", erin)
	var left int
	testkit.Check(t, w.db.QueryRow(`SELECT count(*) FROM person_terms WHERE did = $1`, erin).Scan(&left))
	if left != 0 {
		t.Errorf("the erasure has left %d terms", left)
	}
}

func TestCostOfASearch(t *testing.T) {
	w := newWorld(t)
	queries := map[string]func() (int, error){}
	for _, text := range []string{
		"e-", "E-9", "+86", "erin", "sun 9", "staff", "1", "did:", "active", "suspended", "erased", "2030-01",
	} {
		queries[text] = func() (int, error) {
			found, err := w.Search(t.Context(), text, 20)
			return len(found), err
		}
	}
	const did = `'did:quorate:test:person:' || n`
	storetest.ConstantCost(t, w.db, []string{
		`INSERT INTO persons (did, phone, local_id, suspended, erase_at)
			SELECT ` + did + `, '+86' || n, 'E-' || n, n = 7, iif(n = 7, 1894000000000, 0) FROM numbers`,
		`INSERT INTO person_terms SELECT ` + did + `, 'erin sun ' || n FROM numbers`,
		`INSERT INTO person_terms SELECT ` + did + `, 'sun ' || n FROM numbers`,
		`INSERT INTO person_groups SELECT ` + did + `, 'Staff' FROM numbers`,
	}, queries)
}
