//go:build e2e && unix

package silence

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestPostgreSQL is the row for the connections from a service to its database.
func TestPostgreSQL(t *testing.T) { row{start: startPostgreSQL, gate: []fault{refuses}}.run(t) }

// newServiceOnPostgreSQL is like newService, and also returns the URL of the service's database.
func newServiceOnPostgreSQL(t *testing.T) (_ *service, direct string) {
	harness.Uses(t)
	direct = storetest.Postgres(t)
	s := newService(t)
	_, err := servicedb.Move(t.Context(), s.OpOne.Config.SQLite(), direct)
	testkit.Check(t, err)
	s.file.Database = direct
	return s, direct
}

func startPostgreSQL(t *testing.T) *cell {
	s, direct := newServiceOnPostgreSQL(t)
	toDatabase, source := relayPostgreSQL(t, direct)
	s.file.Database = source
	p := s.start(t)
	db := connect(t, direct)
	return &cell{
		daemon: p,
		relays: []*relay{toDatabase},
		work: func(ctx context.Context) error {
			if err := s.enrol(ctx); err != nil {
				return err
			}
			return s.revokeInBackground(ctx, db)
		},
		unrelated: s.serveCRL,
		reported:  p.probeNames("/readyz/cmp", "the database does not answer"),
		restartPeer: func() { // A server that has restarted, or a standby, has none of the old sessions.
			execute(t, db, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'relayed'`)
		},
	}
}

// relayPostgreSQL returns a relay to a server from storetest.Postgres, and the URL that leads through it.
func relayPostgreSQL(t *testing.T, direct string) (_ *relay, source string) {
	dir := testkit.Must(url.Parse(direct)).Query().Get("host")
	r := newRelay(t, "tcp", filepath.Join(dir, ".s.PGSQL.5432"))
	return r, "postgres://quorate@" + r.address + "/postgres?sslmode=disable&application_name=relayed"
}

func connect(t *testing.T, source string) *store.DB {
	db := testkit.Must(servicedb.Connect(source))
	t.Cleanup(func() { db.Close() })
	return db
}

func execute(t *testing.T, db *store.DB, statement string) {
	t.Helper()
	_, err := db.ExecContext(t.Context(), statement)
	testkit.Check(t, err)
}

// revokeInBackground schedules the revocation of all certificates, as another instance would. It waits until the CRL
// has the last one. No request does that work, so this fails if a background task is stuck.
func (s *service) revokeInBackground(ctx context.Context, db *store.DB) error {
	const privilegeWithdrawn = 9
	_, err := db.ExecContext(ctx, `UPDATE enroll_requests SET revoke_for = $1 WHERE revoked = 0`, privilegeWithdrawn)
	if err != nil {
		return err
	}
	issued := s.issued.Load()
	for tick := time.Tick(pollInterval); ; <-tick {
		der, err := getOK(ctx, issued.CRLDistributionPoints[0])
		if err != nil {
			return fmt.Errorf("waiting for the background revocation: %w", err)
		}
		list, err := x509.ParseRevocationList([]byte(der))
		if err != nil {
			return err
		}
		for _, entry := range list.RevokedCertificateEntries {
			if entry.SerialNumber.Cmp(issued.SerialNumber) == 0 {
				return nil
			}
		}
	}
}
