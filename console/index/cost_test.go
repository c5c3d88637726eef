package index

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// A search reads the cohorts, and only those devices that it returns. Here each batch has 1,000 devices.
func TestCostOfASearch(t *testing.T) {
	db := testkit.Must(servicedb.Connect(filepath.Join(t.TempDir(), "index.db")))
	defer db.Close()
	testkit.Must(db.Exec(schema + `INSERT INTO progress VALUES (x'', 0, x'', 0);
		WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 999)
		INSERT INTO cohorts SELECT n, unhex(printf('01%030d', 0)), x'', unhex(printf('ab%03d%035d', n, 0)),
		iif(n = 0, 'suspended', 'good'), 1, (30000 + n) * 86400, (20000 + n) * 86400, 1000, 1000 * n + 1, 1000 * n + 1000
		FROM numbers`))
	x := New(Config{})
	x.readers.Store(db.Readers)
	now := time.Unix(21000*day, 0)
	queries := map[string]func() (int, error){"serial": func() (int, error) {
		page, err := x.Search(t.Context(), "acme-9", Filter{}, now, 0, 20)
		return len(page.Devices), err
	}}
	for name, f := range map[string]Filter{
		"status": {Status: Suspended}, "vendor": {Vendor: ledger.OrgID{1}}, "batch": {Match: "ab000"},
		"published": {Match: "2024-10-04"}, "expires": {Match: "2052-02-2"},
	} {
		queries[name] = func() (int, error) {
			page, err := x.Devices(t.Context(), f, now, 0, 20)
			return len(page.Devices), err
		}
	}
	storetest.ConstantCost(t, db, []string{`INSERT INTO devices
		SELECT n, x'', 'ACME-' || n, (n - 1) / 1000, n, (30000 + (n - 1) / 1000) * 86400, 0 FROM numbers`}, queries)
	for _, text := range []string{"b000", "10-04", "2023"} {
		if page := testkit.Must(x.Devices(t.Context(), Filter{Match: text}, now, 0, 20)); page.Total != 0 {
			t.Errorf("%q starts nothing, and finds %d devices", text, page.Total)
		}
	}
}
