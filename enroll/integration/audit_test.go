package integration

import (
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestRecordsAndRetention(t *testing.T) { testRecordsAndRetention(t, newFixture(t)) }

func TestRecordsAndRetentionOnPostgres(t *testing.T) {
	testtier.Soak(t)
	db, err := servicedb.Open(t.Context(), storetest.Postgres(t))
	testkit.Check(t, err)
	t.Cleanup(func() { db.Close() })
	testRecordsAndRetention(t, newFixtureOn(t, db))
}

func testRecordsAndRetention(t *testing.T, f *fixture) {
	ctx := t.Context()
	trail, err := audittrail.New(ctx, audittrail.Config{DB: f.db, Secrets: secretstest.Open(t, f.db)})
	testkit.Check(t, err)
	f.stop()
	f.cfg.Trail, f.cfg.Retention = trail, time.Hour
	f.start()
	first := f.issue(f.request(f.authenticate(f.device("ACME-1"))))
	second := f.issue(f.request(f.authenticate(first)))
	third := f.issue(f.request(f.authenticate(second)))
	testkit.Check(t, f.Revoke(audittrail.WithActor(ctx, "admin:al"), nil, third.SerialNumber, 4))

	records, err := trail.Search(ctx, audittrail.Filter{Target: "certificate:" + third.SerialNumber.Text(16)}, "", 10)
	testkit.Check(t, err)
	for actor, action := range map[string]string{"device:": "certificate.issue", "admin:al": "certificate.revoke"} {
		if !slices.ContainsFunc(records, func(r audittrail.Record) bool {
			return strings.HasPrefix(r.Actor, actor) && r.Action == action && r.Result == audittrail.OK
		}) {
			t.Errorf("%s by %s is missing in %+v", action, actor, records)
		}
	}

	expire := func(cert *x509.Certificate) {
		_, err := f.db.Exec(`UPDATE enroll_requests SET not_after = 1 WHERE serial = $1`, cert.SerialNumber.Text(16))
		testkit.Check(t, err)
	}
	wantKept := func(what string, want ...bool) {
		t.Helper()
		testkit.Check(t, f.Purge(ctx))
		for i, cert := range []*x509.Certificate{first, second, third} {
			if _, err := f.Certificate(ctx, cert.SerialNumber); errors.Is(err, enroll.ErrNotFound) == want[i] {
				t.Errorf("%s: certificate %d: %v", what, i+1, err)
			}
		}
	}
	f.ahead.Store(int64(20 * 365 * 24 * time.Hour))
	wantKept("a clock that has jumped", true, true, true)
	expire(second)
	wantKept("a renewal that has expired first", true, true, true)
	expire(first)
	wantKept("two old certificates", false, false, true)

	f.ahead.Store(0)
	credential, holder := f.holder(allow("smf.op-one.example"))
	active, _ := f.holder(allow("amf.op-one.example"))
	cert := f.issue(f.request(holder, "smf.op-one.example"))
	_, err = f.Credentials().Revoke(ctx, credential.ID, false)
	testkit.Check(t, err)
	_, err = f.db.Exec(`UPDATE enroll_credentials SET revoked = 1 WHERE revoked > 0`)
	testkit.Check(t, err)
	exists := func(id string) bool {
		testkit.Check(t, f.Purge(ctx))
		_, err := f.Credentials().Get(ctx, id)
		return err == nil
	}
	if !exists(credential.ID) {
		t.Error("a credential was purged before its certificate")
	}
	if expire(cert); exists(credential.ID) || !exists(active.ID) {
		t.Error("the purge must delete exactly the revoked credential")
	}
}
