package servicedb_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestPurgePausesAfterAJump(t *testing.T) { checkJumpGuard(t, storetest.SQLiteFile(t)) }

func checkJumpGuard(t *testing.T, source string) {
	db := testkit.Must(servicedb.Open(t.Context(), source))
	defer db.Close()
	for i, step := range []struct {
		day    int
		purges bool
	}{
		{0, true}, {4, true},
		{1200, false}, {4, true}, // The clock is ahead for a moment.
		{425, false}, {429, false}, {433, true}, {437, true}, // The machine was off.
		{1200, false},
	} {
		purged := false
		guard := store.JumpGuard{
			DB:       db,
			Name:     "journal",
			Interval: 4 * 24 * time.Hour,
			Time:     func() time.Time { return time.Unix(1e9, 0).AddDate(0, 0, step.day) },
			Purge: func(context.Context) error {
				purged = true
				return nil
			},
		}
		testkit.Check(t, guard.Run(t.Context()))
		if purged != step.purges {
			t.Errorf("run %d, on day %d: purged is %t", i, step.day, purged)
		}
	}
}
