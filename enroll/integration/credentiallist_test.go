package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// credentialsWith returns a statement for storetest.ConstantCost. The first 10 credentials have one of each status,
// twice, and the others have a common one. Later rows come earlier in every list.
func credentialsWith(common int) string {
	return fmt.Sprintf(`INSERT INTO enroll_credentials
		(id, settings, label, template, uses, used, disabled, revoked, expires, created)
		SELECT 1000000 - n, '{}', '', '', 1, kind = 1, kind = 2, kind = 3, iif(kind = 4, 1, 3) * 1000000 - n, 0
		FROM (SELECT n, iif(n <= 10, n %% 5, %d) AS kind FROM numbers)`, common)
}

// The pages for admins offer each of these filters.
func TestCostOfAPageOfCredentials(t *testing.T) {
	statuses := []string{"active", "used", "disabled", "revoked", "expired"}
	for common, name := range statuses {
		t.Run("mostly "+name, func(t *testing.T) {
			db := storetest.SQLite(t)
			c := enroll.NewCredentials(enroll.CredentialsConfig{DB: db,
				Now: func() time.Time { return time.UnixMilli(2_000_000) }})
			filters := []enroll.CredentialFilter{{}, {Name: "all.example"}, {Name: "one.example"}}
			for _, status := range statuses {
				filters = append(filters, enroll.CredentialFilter{Status: status})
			}
			queries := map[string]func() (int, error){}
			for _, f := range filters {
				late := "999500/999500"
				if f.Status == "active" {
					late = "999500/2999500"
				}
				for _, after := range []string{"", late} {
					queries[fmt.Sprintf("%+v after %q", f, after)] = func() (int, error) {
						found, err := c.List(t.Context(), f, after, 5)
						return len(found), err
					}
				}
			}
			storetest.ConstantCost(t, db, []string{credentialsWith(common), `INSERT INTO enroll_credential_names
				SELECT 1000000 - n, iif(n = 9, 'one.example', 'all.example') FROM numbers`}, queries)
		})
	}
}

// A list in the order of expiry must neither skip nor repeat credentials that expire together.
func TestPagesOfActiveCredentials(t *testing.T) {
	db := storetest.SQLite(t)
	c := enroll.NewCredentials(enroll.CredentialsConfig{DB: db, Now: time.Now})
	for id, year := range map[string]int{"a": 3002, "b": 3001, "c": 3001, "d": 3000, "e": 2000} {
		expires := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		testkit.Must(db.Exec(`INSERT INTO enroll_credentials (id, settings, label, template, uses, expires, created)
			VALUES ($1, $2, '', '', 1, $3, 0)`,
			id, `{"expires":"`+expires.Format(time.RFC3339)+`"}`, expires.UnixMilli()))
	}
	var ids []string
	for after := ""; len(ids) < 9; {
		page := testkit.Must(c.List(t.Context(), enroll.CredentialFilter{Status: "active"}, after, 1))
		if len(page) == 0 {
			break
		}
		ids, after = append(ids, page[0].ID), page[0].Cursor()
	}
	if want := []string{"d", "b", "c", "a"}; !slices.Equal(ids, want) {
		t.Errorf("got %v, want %v", ids, want)
	}
}
