//go:build e2e

package enrolment

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// serveLogged starts a service whose log goes to serve.log. It does not wait until the service is ready.
func (s *shell) serveLogged(dir string) *process {
	p := s.start("bash", "-c", `echo ready now; exec quorate serve --config `+dir+`/quorate.json >>serve.log 2>&1`)
	s.eventually(`curl -fsS $HTTP/healthz`, ``)
	return p
}

// loseChanges makes the changes that a restore will lose: it removes the admin mallory and revokes the device A.
func (s *shell) loseChanges() {
	s.run(`quorate cert revoke --reason cessationOfOperation $VENDOR A/cert.pem`)
	s.eventually(`quorate serve audit list --action certificate.revoke`, `certificate:[0-9a-f]+ +ok`)
	s.run(`quorate serve admin remove mallory`)
}

// acceptRestore checks what a restored service refuses, and then follows the guide.
func (s *shell) acceptRestore() {
	const missing = `database-restored.*the changes from 20\S+ to 20\S+, and possibly later ones, are missing`
	s.run(`est_post B; cat B/answer`, `^HTTP/1.1 503`, missing)
	s.fails(`quorate serve accept-restore --service mallory.json`, `admin-token-refused`)
	s.eventually(`curl -sS $HTTP/readyz`, `"ready":false.*`+missing)
	s.eventually(`statuses A/op.pem`, revoked)
	s.run(`rm svc/admin.json; quorate serve admin recover alice --config svc/quorate.json --out svc/admin.json`)
	s.run(`quorate serve accept-restore`, `accepted: the changes from 20\S+ to 20\S+ are lost`)
	s.run(`est_post B`, `^HTTP/1.1 200`)
	s.fails(`quorate serve admin show --service mallory.json`, `admin-token-refused`)
	s.fails(`quorate serve accept-restore`, `restore-not-pending`)
	s.run(`quorate serve audit verify`, `accepted gap: a restore lost [1-9]\d* anchored records`, `verified up to`)
}

func TestAuditTrailAndRestore(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`create_service; deliver A; deliver B`)
	running := s.serveLogged("svc")
	s.run(`cmp_ir A; quorate serve admin add mallory --role admins --out mallory.json`)

	// Granted and refused requests are in the trail and in the log. A bad token is only in the log.
	s.fails(`quorate serve audit list --service mallory.json`, `admin-role-missing`)
	s.run(`sed 's/quorate_admin_./quorate_admin_0/' mallory.json > wrong.json`)
	s.fails(`quorate serve admin show --service wrong.json`, `admin-token-refused`)
	s.run(`quorate serve audit list --since -1h`, `device:[0-9a-f]+ +certificate.issue +certificate:[0-9a-f]+ +ok`,
		`admin:admin +admin.add +admin:mallory +ok`, `admin:mallory +audit.list .*admin-role-missing`)
	s.run(`cat serve.log`, `msg=audit actor=admin:admin action=admin.add target=admin:mallory result=ok`,
		`msg=audit actor=admin:mallory action=audit.list .*result=admin-role-missing`,
		`refused a request to the admin API`)

	// An auditor needs only the export and the ledger.
	s.run(`quorate serve audit export trail.jsonl; QUORATE_SERVICE= quorate serve audit verify trail.jsonl`,
		`verified up to`)
	s.run(`sed 's/admin:mallory/admin:bob/' trail.jsonl > edited.jsonl; ` +
		`grep -v certificate.issue trail.jsonl > cut.jsonl`)
	s.fails(`quorate serve audit verify edited.jsonl`, `(?s)was edited.*audit-trail-broken`)
	s.fails(`quorate serve audit verify cut.jsonl`, `were removed`)

	s.run(`quorate backup monday.zip --config svc/quorate.json; cp -r svc/state/mirror monday-mirror; `+
		`stat -c %a monday.zip`, `600$`)
	s.fails(`quorate backup monday.zip --config svc/quorate.json`, `backup-unusable`)
	s.fails(`quorate restore monday.zip --config svc/quorate.json`, `database-in-use`)

	// A crash is not a restore, and a removal is anchored before it is acknowledged.
	running.kill()
	running = s.serveLogged("svc")
	s.loseChanges()
	running.kill()

	s.run(`head -c 50000 monday.zip > torn.zip; sed 's/"trail": "/&x/' svc/quorate.json > svc/other.json`)
	s.fails(`quorate restore torn.zip --config svc/quorate.json`, `backup-unusable`)
	s.fails(`quorate restore monday.zip --config svc/other.json`, `from another service`)
	s.run(`quorate restore monday.zip --config svc/quorate.json`, `keeps its database`)
	s.run(`quorate restore monday.zip --config svc/quorate.json --replace
		rm -r svc/state/mirror; mv monday-mirror svc/state/mirror`,
		`admin.remove admin:mallory`, `svc/state/service.db.before-restore`)
	s.fails(`grep -qaF "$(sed -n 3p svc/offline/root.key)" monday.zip`, ``)
	running = s.serveLogged("svc")
	s.acceptRestore()
	running.stop()

	db, err := servicedb.Open(t.Context(), s.path("svc/state/service.db"))
	testkit.Check(t, err)
	_, err = db.Exec(`DELETE FROM audit_records WHERE action = 'admin.add'`)
	testkit.Check(t, err)
	testkit.Check(t, db.Close())
	s.serve()
	s.fails(`quorate serve audit verify`, `were removed`)
}

// TestPostgresRestore runs the commands of docs/guides/backups.md under two running instances.
func TestPostgresRestore(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "pg_dump")
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.setenv("DATABASE", storetest.Postgres(t))
	s.run(`create_service; quorate serve move-database --config svc/quorate.json --database "$DATABASE"
		deliver A; deliver B`)
	_, second := s.copyInstance()
	s.setenv("SECOND", "http://"+second.HTTP.Listen)
	t.Cleanup(func() {
		if log, _ := os.ReadFile(s.path("serve.log")); t.Failed() {
			t.Logf("%s", log)
		}
	})
	s.serveLogged("svc")
	s.serveLogged("svc2")
	s.eventually(`curl -fsS $HTTP/readyz $SECOND/readyz`, ``)
	s.run(`HTTP=$SECOND cmp_ir A; quorate serve admin add mallory --role admins --out mallory.json`)

	s.run(`quorate backup monday.zip --config svc/quorate.json`, `use pg_dump`)
	s.run(`(umask 077; pg_dump --format=custom --file=monday.dump "$DATABASE")`)
	s.loseChanges()
	// An instance notices at once only the loss of what it has seen. A request makes the second one read the database.
	s.run(`curl -sS -d x $SECOND/.well-known/cmp`, `request-malformed`)
	s.run(`pg_restore --clean --if-exists --single-transaction --no-owner --dbname="$DATABASE" monday.dump`)

	s.run(`curl -sS -d x $SECOND/.well-known/cmp`, `database-restored`)
	s.acceptRestore()
	s.eventually(`curl -fsS $HTTP/readyz $SECOND/readyz`, ``)
	s.run(`HTTP=$SECOND cmp_ir B; quorate serve audit verify`, `verified up to`)
}
