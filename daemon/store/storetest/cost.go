//go:build unix

package storetest

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"modernc.org/sqlite"

	"github.com/quorate-pki/quorate/daemon/store"
)

// ConstantCost checks that queries cost about as much on large tables as on small ones. db comes from [SQLite].
//
// Each statement of fill inserts rows that it selects from the table "numbers", whose column n counts from 1. A query
// returns the number of rows that it has found, which must not be 0. Its cost is the number of pages that SQLite
// fetches, from its cache or not, so the speed of the machine does not matter.
//
// With QUORATE_MILLION=1 the large tables have a million rows, and the test logs the time that each query takes.
func ConstantCost(t *testing.T, db *store.DB, fill []string, queries map[string]func() (int, error)) {
	t.Helper()
	small, large, timed := 1000, 20_000, os.Getenv("QUORATE_MILLION") != ""
	if timed {
		large = 1_000_000
	}
	db.Readers.SetMaxOpenConns(1) // SQLite counts the pages for each connection.
	fetched := func() int { return pagesFetched(t, db.DB) + pagesFetched(t, db.Readers) }
	before := map[string]int{}
	for _, rows := range [][2]int{{1, small}, {small + 1, large}} {
		for _, statement := range fill {
			if _, err := db.Exec(fmt.Sprintf(`WITH RECURSIVE numbers (n) AS
				(SELECT %d UNION ALL SELECT n + 1 FROM numbers WHERE n < %d) %s`, rows[0], rows[1], statement)); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(queries)) {
			fetched()
			began, used := time.Now(), processorTime()
			if found, err := queries[name](); found == 0 || err != nil {
				t.Fatalf("%s has found %d rows: %v", name, found, err)
			} else if timed && rows[1] == large {
				t.Logf("%-26q %2d found, %6.1f ms wall, %6.1f ms CPU", name, found,
					time.Since(began).Seconds()*1000, (processorTime()-used).Seconds()*1000)
			}
			// A larger index is deeper, and the rows that were neighbours may be on separate pages.
			if cost := fetched(); rows[1] == small {
				before[name] = cost
			} else if cost > 2*before[name]+20 {
				t.Errorf("%s fetches %d pages with %d rows, and %d with %d", name, before[name], small, cost, large)
			}
		}
	}
}

// processorTime returns the processor time that this process has used.
func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // The arguments are valid.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// pagesFetched returns how many pages a pool's only connection has fetched since the last call.
func pagesFetched(t *testing.T, db *sql.DB) (pages int) {
	t.Helper()
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Raw(func(driver any) error {
		hits, _, err1 := driver.(sqlite.DBStatus).Status(sqlite.DBStatusCacheHit, true)
		misses, _, err2 := driver.(sqlite.DBStatus).Status(sqlite.DBStatusCacheMiss, true)
		pages = hits + misses
		return errors.Join(err1, err2)
	}); err != nil {
		t.Fatal(err)
	}
	return pages
}
