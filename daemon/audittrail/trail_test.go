package audittrail_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
	"github.com/quorate-pki/quorate/reason"
)

func TestSQLite(t *testing.T) {
	testTrail(t, func(t *testing.T) *store.DB { return storetest.SQLite(t) })
}

func TestPostgres(t *testing.T) {
	testtier.Soak(t)
	source := storetest.Postgres(t)
	testTrail(t, func(t *testing.T) *store.DB {
		db, err := servicedb.Open(t.Context(), source)
		testkit.Check(t, err)
		t.Cleanup(func() {
			_, err := db.Exec(`DROP SCHEMA public CASCADE; CREATE SCHEMA public`)
			testkit.Check(t, errors.Join(err, db.Close()))
		})
		return db
	})
}

func testTrail(t *testing.T, open func(*testing.T) *store.DB) {
	for name, test := range map[string]func(*testing.T, *world){
		"transactions":                    testTransactions,
		"search":                          testSearch,
		"one row for a change":            testOneRowForAChange,
		"find":                            testFind,
		"tampering":                       testTampering,
		"insider":                         testInsider,
		"instances":                       testInstances,
		"retention":                       testRetention,
		"restore":                         testRestore,
		"restore while running":           testRunningRestore,
		"refused anchors":                 testRefusedAnchors,
		"a backup of a restored database": testMarkedBackup,
		"a writer of the database":        testWriter,
		"lost anchors":                    testLostAnchors,
		"uniting":                         testUniting,
		"a backup from before uniting":    testBackupFromBeforeUniting,
		"uniting after many anchors":      testUnitingAfterManyAnchors,
	} {
		t.Run(name, func(t *testing.T) { test(t, newWorld(t, open(t))) })
	}
}

func testTransactions(t *testing.T, w *world) {
	a := w.start()
	for _, fails := range []error{errors.New("refused"), nil} {
		err := store.Transact(audittrail.WithActor(t.Context(), "device:1"), w.db, func(tx *store.Tx) error {
			a.Record(tx, audittrail.Event{Action: "certificate.issue", Detail: "a\x00\x1b\xff"})
			(*audittrail.Trail)(nil).Record(tx, audittrail.Event{})
			return fails
		})
		if err != fails {
			t.Fatal(err)
		}
		a.anchor()
	}
	a.anchor()
	records, err := a.Search(t.Context(), audittrail.Filter{}, "", 10)
	want := audittrail.Event{Actor: "device:1", Action: "certificate.issue", Result: "ok", Detail: "a???"}
	if testkit.Check(t, err); len(records) != 1 || records[0].Event != want || w.calls != 1 {
		t.Fatalf("%d anchors for the records %+v", w.calls, records)
	}
	a.write(1)
	testkit.Check(t, a.Close())
	if r := w.verify(a.export()); r.Err() != nil || r.Records != 2 || r.Unanchored != 0 {
		t.Errorf("after a clean stop: %+v", r)
	}
}

func testSearch(t *testing.T, w *world) {
	a, start := w.start(), w.now()
	a.write(3)
	testkit.Check(t, w.start().Write(t.Context(), audittrail.Event{
		Actor: "admin:al", Action: "app.add", Target: "app:1", Result: "bad-app",
	}))
	for filter, want := range map[audittrail.Filter]int{
		{}:                                4,
		{Actor: "person:"}:                3,
		{Actor: "person:1"}:               1,
		{Actor: "%"}:                      0,
		{Action: "app.", Target: "app:1"}: 1,
		{Actor: "admin:a"}:                0,
		{Actor: audittrail.Admins}:        1,
		{NewestFirst: true}:               4,
		{NewestFirst: true, Actor: "person:", Until: start.Add(3 * time.Minute)}: 2,
		{Failed: true}: 1,
		{Since: start.Add(2 * time.Minute), Until: start.Add(3 * time.Minute)}: 1,
	} {
		found := 0
		for cursor := ""; ; found++ {
			page, err := a.Search(t.Context(), filter, cursor, 1)
			if testkit.Check(t, err); len(page) == 0 {
				break
			}
			cursor = page[0].Cursor()
		}
		if found != want {
			t.Errorf("%+v selects %d records, want %d", filter, found, want)
		}
	}
	_, err := a.Search(t.Context(), audittrail.Filter{}, "x", 1)
	wantCode(t, "a bad cursor", err, reason.BadRequest)
}

// rewrite changes the actor of a chain's records from one on, and repairs the hashes. It returns the new head.
func rewrite(t *testing.T, a instance, from int64) (head audittrail.Record) {
	records, err := a.Export(t.Context(), "", 100)
	testkit.Check(t, err)
	for _, r := range records {
		if r.Sequence >= from {
			r.Actor, r.Previous = "admin:bob", head.Hash
			r.Hash = r.Sum()
			_, err := a.w.db.Exec(`UPDATE audit_records SET actor = $2, previous = $3, hash = $4 WHERE sequence = $1`,
				r.Sequence, r.Actor, r.Previous[:], r.Hash[:])
			testkit.Check(t, err)
		}
		head = r
	}
	return head
}

func wantProblem(t *testing.T, r *audittrail.Report, want string) {
	t.Helper()
	if wantCode(t, want, r.Err(), reason.TrailBroken); !strings.Contains(strings.Join(r.Problems, "\n"), want) {
		t.Errorf("got %q, want %q", r.Problems, want)
	}
}

func testTampering(t *testing.T, w *world) {
	a := w.start()
	a.write(3)
	a.anchor()
	early := a.export()
	a.write(3)
	a.anchor()
	a.write(1)
	if r := w.verify(early); r.Err() != nil || r.Later != 1 {
		t.Errorf("an earlier export: %+v", r)
	}
	if r := w.verify(a.export()); r.Err() != nil || r.Records != 7 || r.Unanchored != 1 {
		t.Fatalf("an intact trail: %+v", r)
	}
	undo := w.backUp()
	for statement, want := range map[string]string{
		`UPDATE audit_records SET result = 'denied' WHERE sequence = 2`: "record 2 was edited",
		`UPDATE audit_records SET change = 'x' WHERE sequence = 3`:      "record 3 was edited",
		`UPDATE audit_records SET time = time + 1 WHERE sequence = 7`:   "record 7 was edited",
		`DELETE FROM audit_records WHERE sequence = 2`:                  "records 2 to 2 were removed",
		`DELETE FROM audit_records WHERE sequence <= 3`:                 "records 1 to 3 were removed",
		`DELETE FROM audit_records WHERE sequence >= 5`:                 "records 5 to 6 were removed",
		`DELETE FROM audit_records`:                                     "records 1 to 6 were removed",
	} {
		w.exec(statement)
		wantProblem(t, w.verify(a.export()), want)
		undo()
	}
	w.advance(time.Hour)
	w.exec(`DELETE FROM audit_records WHERE sequence > 3`, `UPDATE audit_state SET anchor = 1`)
	wantProblem(t, w.verify(a.export()), "records 4 to 6 were removed")
	undo()

	rewrite(t, a, 7) // The instance anchors what it wrote, not what the database has.
	a.anchor()
	wantProblem(t, w.verify(a.export()), "the records up to 7 are not those")
}

// An insider with the service key rewrites the trail, and anchors the result.
func testInsider(t *testing.T, w *world) {
	a := w.start()
	a.write(3)
	a.anchor()
	head := rewrite(t, a, 2)
	anchor := func(heads ...any) error {
		n := w.anchors[0].Number
		return w.Call(t.Context(), map[string]any{
			"trail":     "main",
			"previous":  n,
			"number":    n + 1,
			"heads":     heads,
			"retention": 30 * 86400,
		})
	}
	fork := map[string]any{"chain": head.Chain, "from": 0, "size": 3, "hash": head.Hash[:], "time": 1}
	wantCode(t, "a fork", anchor(fork), reason.ContractRefused+3)
	testkit.Check(t, errors.Join(anchor(), anchor(fork)))
	wantProblem(t, w.verify(a.export()), "the records up to 3 are not those")

	w.advance(35 * day) // The insider's shorter retention does not apply to earlier records.
	w.exec(`DELETE FROM audit_records`)
	wantProblem(t, w.verify(a.export()), "records 1 to 3 were removed")
}

// Somebody who can write to the database, but has no keys, tries to change the trail before its anchor.
func testWriter(t *testing.T, w *world) {
	a, undo := w.start(), w.backUp()
	for _, attack := range []struct{ before, after, want string }{
		{`UPDATE audit_chains SET anchored = 1000`, `DELETE FROM audit_records WHERE sequence = 3`,
			"records 3 to 3 were removed"},
		{`UPDATE audit_chains SET anchored = 2`, `DELETE FROM audit_records WHERE sequence < 3`,
			"records 1 to 2 were removed"},
	} {
		undo()
		w.forget()
		a = w.start()
		a.write(3)
		w.exec(attack.before)
		a.anchor()
		w.exec(attack.after)
		wantProblem(t, w.verify(a.export()), attack.want)
	}

	forged := audittrail.Record{Chain: "FORGED", Sequence: 1, Time: w.now()}
	hash := forged.Sum()
	_, err1 := w.db.Exec(`INSERT INTO audit_records VALUES ('FORGED', 1, $1, '', '', '', '', '', $2, $3, '')`,
		w.now().UnixMilli(), forged.Previous[:], hash[:])
	_, err2 := w.db.Exec(`INSERT INTO audit_chains SELECT 'FORGED', 1, $2, CAST($1 AS BIGINT), mac, 0
		FROM audit_chains`, w.now().UnixMilli(), hash[:])
	testkit.Check(t, errors.Join(err1, err2))
	a.write(6)
	a.anchor()
	wantProblem(t, w.verify(a.export()), `"FORGED": later anchors leave out`)
}

// The consortium continues from a copy of the log that lacks the last anchor of a process.
func testLostAnchors(t *testing.T, w *world) {
	a := w.start()
	a.write(2)
	a.anchor()
	w.forget()
	a = w.start()
	a.write(10)
	a.anchor()
	if r := w.verify(a.export()); r.Err() != nil || r.Unanchored != 0 {
		t.Errorf("got %+v", r)
	}
}

func testInstances(t *testing.T, w *world) {
	for range 40 { // These crash before their first anchor.
		w.start().write(1)
	}
	w.start().anchor()
	if len(w.anchors) != 2 {
		t.Errorf("%d anchors for 40 chains", len(w.anchors))
	}
	var wg sync.WaitGroup
	for range 3 {
		i := w.start()
		for range 2 {
			wg.Go(func() {
				for range 4 {
					err := i.Write(t.Context(), audittrail.Event{Action: "person.login"})
					if err := errors.Join(err, i.Anchor(t.Context()), i.Admit(t.Context(), false)); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	wg.Wait()
	if r := w.verify(w.start().export()); r.Err() != nil || r.Records != 64 || r.Unanchored != 0 {
		t.Errorf("got %+v", r)
	}
	if w.work > audittrail.AnchorWork*3/4 {
		t.Errorf("an anchor takes %d units of work", w.work)
	}
	_, err := audittrail.NewKeeper(t.Context(), w.start().Trail, audittrail.KeeperConfig{Name: "other"})
	if err == nil {
		t.Error("the database got a second trail")
	}
}

func testRetention(t *testing.T, w *world) {
	a := w.start()
	a.write(3)
	a.anchor()
	archive := a.export()
	w.advance(20 * day)
	a.write(2)
	for _, step := range []struct {
		days    time.Duration
		records int64
	}{{0, 5}, {20, 5}, {2, 2}, {20, 0}} {
		w.advance(step.days * day)
		a.anchor()
		testkit.Check(t, a.Purge(t.Context()))
		if r := w.verify(a.export()); r.Err() != nil || r.Records != step.records || r.Unanchored != 0 {
			t.Fatalf("after %d more days: %+v", step.days, r)
		}
		if step.records == 2 {
			undo := w.backUp()
			w.exec(`DELETE FROM audit_records WHERE sequence = 4`)
			wantProblem(t, w.verify(a.export()), "records 4 to 4 were removed")
			undo()
		}
	}
	if a.write(1); w.verify(a.export()).Err() != nil {
		t.Error("a purged chain cannot continue")
	}
	b := w.start()
	b.anchor()
	testkit.Check(t, errors.Join(b.Err(), w.verify(a.export()).Err()))
	if r := w.verify(archive); r.Err() != nil || r.Records != 3 || r.Unanchored != 0 {
		t.Errorf("an export that outlives the retention: %+v", r)
	}
}

func testRestore(t *testing.T, w *world) {
	a := w.start()
	a.write(2)
	a.anchor()
	a.write(1)
	restore, from := w.backUp(), w.now()
	a.write(2)
	a.anchor()
	a.write(2)
	a.anchor()
	_, err := a.Accept(t.Context())
	wantCode(t, "accepting without a restore", err, reason.RestoreNotPending)

	for round := range 2 { // The same backup is restored twice.
		to := w.now()
		restore()
		w.advance(time.Hour)
		w.down, a = true, w.start()
		if a.Anchor(t.Context()) == nil || !a.Failing() {
			t.Error("anchoring works without the ledger")
		}
		wantCode(t, "a start without the ledger", a.Err(), reason.LedgerUnavailable)
		w.down = false
		calls := w.calls
		a.anchor()
		want := audittrail.Period{From: from, To: to}
		if wantCode(t, "a start", a.Admit(t.Context(), false),
			reason.DatabaseRestored); !strings.Contains(a.Err().Error(), want.String()) {
			t.Errorf("got %v, want the period %s", a.Err(), want)
		}
		b := w.start()
		b.anchor()
		if wantCode(t, "another start", b.Err(), reason.DatabaseRestored); w.calls != calls {
			t.Error("a restored database was anchored")
		}
		testkit.Check(t, b.Admit(t.Context(), true))
		if lost, err := b.Accept(t.Context()); err != nil || lost != want {
			t.Fatalf("accepted %v, %v", lost, err)
		}
		a.anchor()
		testkit.Check(t, errors.Join(a.Admit(t.Context(), false), b.Admit(t.Context(), false)))
		a.write(1)
		a.anchor()
		r := w.verify(a.export())
		if r.Err() != nil || len(r.Gaps) != round+1 || r.Gaps[0].Lost != int64(4-2*round) ||
			r.Gaps[0].From.After(from) || r.Gaps[0].To.Before(to) {
			t.Fatalf("got %+v with the gap %+v", r, r.Gaps[0])
		}
	}
	w.exec(`DELETE FROM audit_records WHERE sequence = 2`)
	wantProblem(t, w.verify(a.export()), "were removed") // A gap excuses nothing before it.
}

// Admins that were added between a restore and its acceptance must not come back either.
func testMarkedBackup(t *testing.T, w *world) {
	a := w.start()
	a.write(1)
	a.anchor()
	w.exec(`DELETE FROM audit_chains`, `DELETE FROM audit_records`, `UPDATE audit_state SET anchor = 0`)
	a = w.start()
	a.anchor()
	restore := w.backUp()
	a.write(1)
	_, err := a.Accept(t.Context())
	testkit.Check(t, err)
	restore()
	for range 2 {
		w.start().anchor()
	}
	if w.restores.Load() != 2 {
		t.Errorf("two restores ran the hook %d times", w.restores.Load())
	}
}

func testRunningRestore(t *testing.T, w *world) {
	writer, idle, stalled := w.start(), w.start(), w.start()
	writer.write(1)
	writer.anchor()
	idle.anchor()
	restore := w.backUp()
	stalled.write(1)
	stalled.anchor()
	writer.write(1) // The ledger does not know this record.
	testkit.Check(t, idle.Admit(t.Context(), false))

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	events := make(chan string, 4)
	wg.Go(func() {
		idle.While(ctx, func(ctx context.Context) { events <- "start"; <-ctx.Done(); events <- "stop" })
	})
	got := <-events

	restore()
	w.down = true
	wantCode(t, "a record", writer.Write(t.Context(), audittrail.Event{}), reason.DatabaseRestored)
	wantCode(t, "an idle instance", idle.Admit(t.Context(), false), reason.DatabaseRestored)
	wantCode(t, "the writer", writer.Admit(t.Context(), false), reason.DatabaseRestored)
	got += " " + <-events
	w.exec(`UPDATE audit_state SET lost_to = 0`)
	wantCode(t, "after the mark was removed", idle.Admit(t.Context(), false), reason.DatabaseRestored)

	w.down = false
	_, err := writer.Accept(t.Context())
	testkit.Check(t, err)
	for _, i := range []instance{stalled, idle, writer} {
		_ = i.Admit(t.Context(), false) // An instance that notices only now must not mark the database again.
		i.anchor()
		i.write(1)
		testkit.Check(t, i.Admit(t.Context(), false))
	}
	if got += " " + <-events; got != "start stop start" {
		t.Errorf("the background work: %s", got)
	}
	testkit.Check(t, w.verify(idle.export()).Err())
}

func testRefusedAnchors(t *testing.T, w *world) {
	w.ledger.Dismiss(audittrail.Contract, w.key, "identity")
	a, restore := w.start(), w.backUp()
	a.write(1)
	for range 3 {
		wantCode(t, "anchoring", a.Anchor(t.Context()), reason.ContractRefused+250)
	}
	if !a.Failing() || w.calls != 1 {
		t.Errorf("failing is %t after %d calls", a.Failing(), w.calls)
	}
	restore() // Nobody could accept this, so the service continues.
	testkit.Check(t, a.Admit(t.Context(), false))
	a.write(1)
}

func FuzzExport(f *testing.F) {
	f.Add([]byte(`{"organisation":"op","trail":"main"}` + "\n" +
		fmt.Sprintf(`{"chain":"A","sequence":2,"hash":"%064d"}`, 1)))
	f.Fuzz(func(t *testing.T, data []byte) {
		h, records, err := audittrail.ReadExport(bytes.NewReader(data))
		if err != nil {
			return
		}
		anchor := audittrail.Anchor{Number: 1, KeepUntil: 1 << 52, Heads: []audittrail.Head{{Chain: "A", Size: 2}}}
		h.Anchor = 1
		w := &world{anchors: []audittrail.Anchor{anchor}, ledger: contracttest.New()}
		if r, err := audittrail.Verify(t.Context(), w, h, records); err == nil && r.Err() == nil {
			t.Error("an export matches an impossible hash")
		}
	})
}

// promise adds an anchor as the thief of the service key would.
func (w *world) promise(retention time.Duration, heads ...any) {
	previous := w.anchors[0].Number
	testkit.Check(w.t, w.Call(w.t.Context(), map[string]any{
		"trail": "main", "previous": previous, "number": previous + 1, "heads": heads,
		"retention": int64(retention.Seconds()),
	}))
}

func TestLaterRecordsDoNotInheritARetention(t *testing.T) {
	t.Parallel()
	w := newWorld(t, storetest.SQLite(t))
	a := w.start()
	a.write(1)
	a.anchor()
	w.promise(audittrail.MaxRetention)
	a.write(2)
	a.anchor()
	w.advance(42 * day)
	a.anchor()
	testkit.Check(t, a.Purge(t.Context()))
	if r := w.verify(a.export()); r.Err() != nil || r.Records != 0 {
		t.Fatalf("after the retention: %+v", r)
	}
}

func TestShorterRetentionKeepsEarlierPromises(t *testing.T) {
	t.Parallel()
	w := newWorld(t, storetest.SQLite(t))
	a := w.start()
	a.write(1)
	a.anchor()
	a.write(1)
	r := testkit.Must(a.Export(t.Context(), "", 2))[1]
	w.promise(100*day, map[string]any{
		"chain": r.Chain, "from": int64(1), "size": int64(2), "hash": r.Hash[:], "time": r.Time.UnixMilli(),
	})
	a.write(1)
	a.anchor()
	w.advance(42 * day)
	a.anchor()
	testkit.Check(t, a.Purge(t.Context()))
	if r := w.verify(a.export()); r.Err() != nil || r.Records != 2 {
		t.Fatalf("after the shorter retention: %+v", r)
	}
	w.exec(`DELETE FROM audit_records`)
	w.start().write(1)
	wantProblem(t, w.verify(a.export()), "records 2 to 2 were removed")
}
