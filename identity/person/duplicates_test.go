package person_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestDuplicates(t *testing.T) {
	for _, claim := range []string{"email", "preferred_username", "nickname"} {
		w := newWorld(t)
		enrolment := func(id, value string) person.Enrolment {
			return person.Enrolment{ID: id, Claims: map[string]any{claim: value, "name": "Zoë"}}
		}
		enrol := func(id, value string) person.Enrolled {
			return testkit.Must(w.Enrol(t.Context(), enrolment(id, value)))[0]
		}
		update := func(id string, value any) person.Enrolled {
			change := person.Change{Person: "id:" + id, Event: person.Update, Claims: map[string]any{claim: value}}
			return testkit.Must(w.Apply(t.Context(), change))[0]
		}
		warns := func(got person.Enrolled, others ...person.Enrolled) {
			t.Helper()
			var want []person.Duplicate
			for _, other := range others {
				want = append(want, person.Duplicate{Claim: claim, DID: other.DID})
			}
			if got.Err != nil || !slices.Equal(got.Duplicates, want) {
				t.Errorf("%s: got %+v, want the duplicates %v", claim, got, want)
			}
		}
		first := enrol("1", "zoë")
		warns(first)
		warns(enrol("1", "zoë"))
		warns(enrol("2", "ZOË"), first)
		warns(update("2", "zoe"))
		warns(update("2", "anna.zoë"))
		warns(update("2", "Zoe\u0308"), first)
		warns(update("2", nil))
		testkit.Check(t, w.Erase(t.Context(), first.DID))
		warns(enrol("3", "zoë"))

		long := strings.Repeat("x", 3000)
		batch := testkit.Must(w.Enrol(t.Context(),
			enrolment("4", long+"a"), enrolment("5", long+"b"), enrolment("6", long+"A")))
		warns(batch[1])
		warns(batch[2], batch[0])
	}
}
