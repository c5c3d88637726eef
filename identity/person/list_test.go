package person_test

import (
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/identity/person"
)

// The pages for admins offer each of these filters. Later rows come earlier in the list.
func TestCostOfAPage(t *testing.T) {
	w := newWorld(t)
	queries := map[string]func() (int, error){}
	for _, f := range []person.Filter{{}, {Erasing: true}, {Group: "all"}, {Group: "few"}} {
		for _, after := range []string{"", "999500"} {
			queries[fmt.Sprintf("%+v after %q", f, after)] = func() (int, error) {
				found, err := w.List(t.Context(), f, after, 5)
				return len(found), err
			}
		}
	}
	storetest.ConstantCost(t, w.db, []string{
		`INSERT INTO persons (did, phone, erase_at) SELECT 1000000 - n, '+' || n, n = 9 FROM numbers`,
		`INSERT INTO person_groups SELECT 1000000 - n, 'all' FROM numbers`,
		`INSERT INTO person_groups SELECT 1000000 - n, 'few' FROM numbers WHERE n = 9`,
	}, queries)
}
