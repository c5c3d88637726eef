//go:build e2e && unix

package silence

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// This file has the faults of a shared database that are no column of the table, and the slow work that the limits
// must not end. The server has PostgreSQL's default settings.

// awaitSessions waits until at least n sessions meet a condition on pg_stat_activity.
func awaitSessions(t *testing.T, db *store.DB, n int, where string) {
	t.Helper()
	testkit.Eventually(t, "sessions with "+where, func() bool {
		var got int
		testkit.Check(t, db.QueryRow(`SELECT count(*) FROM pg_stat_activity WHERE `+where).Scan(&got))
		return got >= n
	})
}

// TestLostConnection sends a statement without a deadline over a silent connection, as a background task may. In
// TestPostgreSQL that is left to chance, because requests with deadlines may use up the pool's old connections first.
func TestLostConnection(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	direct := storetest.Postgres(t)
	for _, tt := range []struct {
		name string
		next fault // what a new connection meets
	}{
		{"the server is back", healthy},
		{"the server refuses", restarts},
		{"the server is silent", saysNothing},
	} {
		t.Run(tt.name, func(t *testing.T) {
			toDatabase, source := relayPostgreSQL(t, direct)
			conn, err := connect(t, source).Conn(t.Context())
			testkit.Check(t, err)
			toDatabase.set(saysNothing)
			toDatabase.set(tt.next)

			ended := make(chan error, 1)
			go func() {
				defer conn.Close()
				_, err := conn.ExecContext(t.Context(), `SELECT 1`)
				ended <- err
			}()
			select {
			case err := <-ended:
				if err == nil {
					t.Error("the statement succeeded over a silent connection")
				}
			case <-time.After(forEver):
				t.Errorf("the statement still waits after %v", forEver)
			}
		})
	}
}

// TestLostInstance loses a machine with many transactions, all of which want a lock that enrolment needs.
func TestLostInstance(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s, direct := newServiceOnPostgreSQL(t)
	s.start(t)
	toDatabase, source := relayPostgreSQL(t, direct)
	lost := connect(t, source)
	const transactions = 12
	for range transactions {
		tx := testkit.Must(lost.BeginTx(t.Context(), nil))
		go tx.ExecContext(t.Context(), `LOCK TABLE enroll_requests IN EXCLUSIVE MODE`)
	}
	awaitSessions(t, connect(t, direct), transactions, `query LIKE 'LOCK TABLE%'`)
	toDatabase.set(saysNothing)
	eventually(t, "the other instance issues", s.enrol)
}

// TestLostLock cuts off the holder of a lock. It must stop its work before another instance gets the lock.
func TestLostLock(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	direct := storetest.Postgres(t)
	toDatabase, source := relayPostgreSQL(t, direct)
	lost, other := servicedb.Exclusive(connect(t, source)), servicedb.Exclusive(connect(t, direct))
	err := lost(t.Context(), "settings", func(held context.Context) error {
		toDatabase.set(saysNothing)
		eventually(t, "the other instance gets the lock", func(ctx context.Context) error {
			return other(ctx, "settings", func(context.Context) error { return nil })
		})
		return held.Err()
	})
	if err == nil {
		t.Error("two instances have worked under one lock")
	}
}

// TestSlowWorkFinishes runs a statement, holds a lock and delays a migration for longer than every limit.
func TestSlowWorkFinishes(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	direct := storetest.Postgres(t)
	db := testkit.Must(servicedb.Open(t.Context(), direct))
	defer db.Close()
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		err := servicedb.Exclusive(db)(t.Context(), "import", func(ctx context.Context) error {
			_, err := db.ExecContext(ctx, `BEGIN; LOCK TABLE goose_db_version; SELECT pg_sleep(35); COMMIT`)
			return err
		})
		if err != nil {
			t.Errorf("the slow statement: %v", err)
		}
	})
	awaitSessions(t, db, 1, `wait_event = 'PgSleep'`)
	for range 2 { // One instance waits for the table, and the other for that instance.
		work.Go(func() {
			started, err := servicedb.Open(t.Context(), direct)
			if err != nil {
				t.Errorf("the delayed migration: %v", err)
				return
			}
			started.Close()
		})
	}
}

// TestUnusableDatabase checks the probes of a service whose database answers, but cannot record a certificate.
func TestUnusableDatabase(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	s, direct := newServiceOnPostgreSQL(t)
	p := s.start(t)
	db := connect(t, direct+"&default_transaction_read_only=off&synchronous_commit=local")
	eventually(t, "the service issues", s.enrol)
	for _, tt := range []struct {
		name, cause string
		begin, end  []string
	}{
		{
			// A session keeps this setting, as it stays with a demoted primary. Only a new connection can write again.
			name: "read-only", cause: "the database is read-only",
			begin: []string{
				`ALTER DATABASE postgres SET default_transaction_read_only = on`,
				`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
					WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`,
			},
			end: []string{`ALTER DATABASE postgres RESET default_transaction_read_only`},
		},
		{
			name: "lost synchronous standby", cause: "the database does not answer",
			begin: []string{`ALTER SYSTEM SET synchronous_standby_names = 'lost'`, `SELECT pg_reload_conf()`},
			end:   []string{`ALTER SYSTEM RESET synchronous_standby_names`, `SELECT pg_reload_conf()`},
		},
		{
			name: "migrated by a newer release", cause: "database-too-new",
			begin: []string{`INSERT INTO goose_db_version (version_id, is_applied) VALUES (9999, true)`},
			end:   []string{`DELETE FROM goose_db_version WHERE version_id = 9999`},
		},
	} {
		c := &cell{reported: p.probeNames("/readyz/cmp", tt.cause)}
		for _, statement := range tt.begin {
			execute(t, db, statement)
		}
		eventually(t, tt.name+": the probe names the cause", c.reports(true))
		eventually(t, tt.name+": CRLs are served", s.serveCRL)
		for _, statement := range tt.end {
			execute(t, db, statement)
		}
		eventually(t, tt.name+": the report ends", c.reports(false))
		eventually(t, tt.name+": the service issues again", s.enrol)
	}

	// A start needs a database that accepts writes. The exit code 1 lets a supervisor try again.
	p.terminate(t)
	execute(t, db, `ALTER DATABASE postgres SET default_transaction_read_only = on`)
	again := exec.CommandContext(t.Context(), p.cmd.Path, p.cmd.Args[1:]...)
	out, err := again.CombinedOutput()
	explained := strings.Contains(string(out), "the database is read-only; start")
	if again.ProcessState.ExitCode() != 1 || !explained || !strings.Contains(string(out), "database-unavailable") {
		t.Errorf("a start with a read-only database: %v: %s", err, out)
	}
}

// TestSessionPooler runs the service twice behind PgBouncer with the settings of the guide.
func TestSessionPooler(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	pgbouncer := testtier.Peer(t, "/usr/sbin/pgbouncer")
	s, direct := newServiceOnPostgreSQL(t)
	dir := testkit.Must(url.Parse(direct)).Query().Get("host")
	port := testkit.Must(freeport.Range(1))
	guide := string(testkit.Must(os.ReadFile("../../docs/guides/operator/README.md")))
	_, settings, _ := strings.Cut(guide, "```ini\n")
	settings, _, _ = strings.Cut(settings, "```")
	config := fmt.Sprintf("[databases]\npostgres = host=%s user=quorate\n%s"+
		"listen_addr = 127.0.0.1\nlisten_port = %d\nunix_socket_dir =\nauth_type = any\n", dir, settings, port)
	if os.Geteuid() == 0 {
		config += "user = postgres\n"
	}
	file := filepath.Join(dir, "pgbouncer.ini")
	testkit.Check(t, os.WriteFile(file, []byte(config), 0o644))
	startProcess(t, "", exec.Command(pgbouncer, file))
	s.file.Database = fmt.Sprintf("postgres://quorate@127.0.0.1:%d/postgres", port)
	pooled := connect(t, s.file.Database)
	eventually(t, "PgBouncer answers", pooled.PingContext)
	execute(t, pooled, `SELECT pg_sleep(12)`) // The question about a slow statement must get through too.
	for range 2 {
		p := s.start(t)
		eventually(t, "the service issues", s.enrol)
		p.terminate(t)
	}
}
