//go:build e2e

package enrolment

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

// alone has shell functions for the installation in corp.
const alone = `
CONFIG="--config corp/quorate.json"
URL=$(jq -r .https.url initial.json) CA=corp/root.pem

# credential NAME adds a credential for NAME.corp.example.
credential() { quorate authority credential add --allow $1.corp.example --uses 9 --json > $1.json; }

# acme NAME COMMAND runs lego with that credential, and copies the certificate to NAME.pem.
acme() {
	LEGO_CA_CERTIFICATES=$CA lego --server $URL/acme/directory --accept-tos --email $1@corp.example --path lego \
		--eab --kid $(jq -r .id $1.json) --hmac $(jq -r .secret $1.json) --http --domains $1.corp.example "${@:2}"
	openssl x509 -in lego/certificates/$1.corp.example.crt -out $1.pem
}

# issue NAME gets NAME.pem and its receipt.
issue() { credential $1; acme $1 run; quorate cert status --save-receipt $1.receipt $1.pem; }

# lot COUNT publishes that many devices.
lot() {
	quorate batch new --org corp --range CORP-$1-000001..CORP-$1-$(printf %06d $1) --dns-suffix units.corp.example \
		--signer safe/line.key --out $1.batch --key-archive $1.tar
	quorate batch submit --signer safe/line.key $1.batch
}

# crl_number CERT prints the number of a certificate's CRL, with a fixed width.
crl_number() {
	fetch $1 '\.crl' | openssl crl -inform DER -noout -crlnumber | cut -dx -f2 | xargs printf '%48s' | tr ' ' 0
}

# first_crl CERT starts the daemon, and checks that the very first CRL that it serves lists a certificate. The first
# status from OCSP must say the same.
first_crl() (
	url=$(openssl x509 -in $1 -noout -ext crlDistributionPoints | grep -o 'http.*')
	quorate serve $CONFIG > corp.log 2>&1 &
	trap 'kill $!; wait' EXIT
	until curl -fs -o first.crl $url; do kill -0 $!; done
	openssl crl -inform DER -in first.crl -noout -text | grep $(openssl x509 -in $1 -noout -serial | cut -d= -f2)
	echo trylater > first.ocsp # The node may have no responder certificate yet.
	while grep -q trylater first.ocsp; do
		openssl ocsp -issuer corp/$(jq -r .ca.chain initial.json) -cert $1 -CAfile $CA \
			-url $(jq -r .http.url initial.json)/ocsp > first.ocsp || true
	done
	cat first.ocsp
	grep -q ': revoked' first.ocsp
)

listing() { find corp -type f -exec sha256sum {} + | sort; }
`

// newInstallation runs "quorate init corp" with further flags, and moves the offline keys to the directory safe.
func newInstallation(t *testing.T, flags string) *shell {
	t.Parallel()
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl", "jq", "lego"} {
		testtier.Peer(t, peer)
	}
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	s.setenv("HOME", s.dir)
	s.setenv("QUORATE_CONFIG", s.path(".config/quorate/config.json"))
	testkit.Check(t, os.Mkdir(s.path("q"), 0o700))
	testkit.Check(t, os.WriteFile(s.path("q/env"), nil, 0o600))
	s.run(fmt.Sprintf(`quorate init corp --dns corp.example --host localhost --port %d %s
		cp corp/quorate.json initial.json; cp -r corp/offline safe`, freeRange(), flags))
	testkit.Check(t, os.WriteFile(s.path("q/env"), []byte(alone), 0o600))
	return s
}

// freeRange returns the first of an installation's ports.
func freeRange() int { return testkit.Must(freeport.Range(installation.PortCount)) }

func (s *shell) serveInstallation() *process {
	return s.start("quorate", "serve", "--config", "corp/quorate.json")
}

// guide returns the shell blocks under a heading of the guide for one organisation.
func guide(t *testing.T, heading string) []string { return blocksOf(t, "start.md", heading) }

// blocksOf returns the shell blocks under a heading of a page in docs/guides.
func blocksOf(t *testing.T, name, heading string) (blocks []string) {
	page, err := os.ReadFile("../../docs/guides/" + name)
	testkit.Check(t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

// plainly is like run, but the output must not have the words that a person alone never needs.
func (s *shell) plainly(script string, patterns ...string) {
	s.t.Helper()
	if out := s.run(script, patterns...); regexp.MustCompile(`genesis|channel|quorum`).MatchString(out) {
		s.t.Errorf("%s\nthe output is not for a person alone:\n%s", script, out)
	}
}

// refuses runs a command that must fail and leave the folder as it was.
func (s *shell) refuses(command, pattern string) {
	s.t.Helper()
	s.plainly(fmt.Sprintf(`listing > before; if %s; then exit 1; fi; listing | diff before -`, command), pattern)
}

// TestRestoreTwice restores one backup onto an empty machine twice, so that two histories have the same log number.
func TestRestoreTwice(t *testing.T) {
	s, commands := newInstallation(t, "--operator --vendor"), guide(t, "Back up and restore")
	running := s.serveInstallation()
	s.run(`issue early; quorate serve admin add mallory --role admins --out mallory.json`)
	s.plainly(commands[0]+`stat -c %a monday.zip`, `\n600$`)
	s.run(`for key in safe/*.key; do if grep -qaF "$(sed -n 2p $key)" monday.zip; then exit 1; fi; done
		grep -qaF "$(sed -n 2p corp/state/ca.key)" monday.zip`)
	s.fails(strings.TrimSpace(commands[1]), `database-in-use`)
	s.fails(`quorate restore monday.zip --config trial/quorate.json --signer safe/governance.key`,
		`database-in-use.*is running as corp`)

	if testtier.Long() {
		s.run(`cp -r .config before; `+blocksOf(t, "backups.md", "Rehearse a restore")[0]+
			`diff -r .config before; test ! -e rehearsal`, `Restored rehearsal/corp`)
	}

	s.run(`lot 30`)
	var lost []string
	for round, name := range []string{"first", "second"} {
		s.run(`issue ` + name)
		lost = append(lost, name)
		before := s.run(`crl_number early.pem`)
		running.kill()
		s.run(`rm -r corp`)
		if name == "second" {
			s.run(`rm -r .config`) // The first restore keeps the context, and the second saves one.
		}
		s.fails(`quorate restore monday.zip $CONFIG`, `needs the governance key`)
		s.fails(`quorate restore monday.zip $CONFIG --signer safe/admin.key`, `not the governance key`)
		s.fails(strings.TrimSpace(commands[1])+` --yes`, `pass --sole-member if you know that no other member`)
		s.plainly(`test ! -e corp; `+blocksOf(t, "backups.md", "Restore")[1],
			`LOST: all log entries`, `LOST: all changes to the database`)
		running = s.serveInstallation()

		if after := s.run(`crl_number early.pem`); after <= before {
			t.Errorf("the CRL number %s follows %s", after, before)
		}
		s.fails(`quorate serve admin show --service mallory.json`, `admin-token-refused`)
		s.run(`quorate serve audit verify; quorate serve audit list --action restore.`,
			`verified up to`, `restore.apply`)
		// A larger lot gives the lost log indexes to good certificates. One status proof covers all of them.
		s.run(`lot ` + []string{"90", "150"}[round] + `
			quorate cert status --save new.status early.pem
			quorate cert verify --status-proof new.status --receipt early.receipt early.pem`)
		for _, name := range lost {
			s.fails(`quorate cert verify --status-proof new.status --receipt `+name+`.receipt `+name+`.pem`,
				`receipt-mismatch.*was lost`)
		}
	}
}

// TestRestoreOverFolder restores over a folder that is newer than the backup, and in part damaged.
func TestRestoreOverFolder(t *testing.T) {
	testtier.Soak(t)
	const restore = `quorate restore monday.zip $CONFIG --sole-member`
	s := newInstallation(t, "")
	running := s.serveInstallation()
	s.run(`issue www; quorate backup monday.zip $CONFIG
		acme www revoke --keep; quorate authority credential revoke $(jq -r .id www.json)`)
	s.eventually(`quorate serve audit list --action certificate.revoke`, `certificate:[0-9a-f]+ +ok`)
	running.stop()

	s.run(`cp monday.zip bad.zip; printf damage | dd of=bad.zip bs=1 seek=40000 conv=notrunc`)
	s.refuses(`quorate restore bad.zip $CONFIG --replace`, `backup-unusable`)

	// The log is gone, but the database still has the revocation.
	s.run(`rm -r corp/state/node/data`)
	s.refuses(`quorate node $CONFIG`, `run quorate restore`)
	s.plainly(restore, `LOST: all log entries`, `keeps its database`)
	s.run(`first_crl www.pem`)
	running = s.serveInstallation()
	s.eventually(`statuses www.pem`, revoked)
	s.run(`quorate authority credential list`)
	running.stop()
	s.run(`quorate backup tuesday.zip $CONFIG`)

	// The database goes back, but the log does not. The service accepts that by itself, and only once.
	s.plainly(restore+` --replace`,
		`keeps the folder's log`, `credential.revoke`, `service.db.before-restore`, `admin.json.before-restore`)
	s.run(`first_crl www.pem`)
	running = s.serveInstallation()
	s.eventually(`statuses www.pem`, revoked)
	s.run(`issue new; quorate serve audit verify`, `accepted gap`, `verified up to`)
	running.stop()
	s.refuses(`quorate restore tuesday.zip $CONFIG --sole-member`, `has changes that tuesday.zip lacks.*--replace`)
	s.run(`test ! -e corp/state/restore-accepted; echo damage > corp/state/service.db`)
	s.plainly(restore, `LOST: all changes to the database`)

	// Entries that are known but damaged are given up only on request.
	s.run(`echo damage > corp/state/node/data/log/0/edge`)
	s.refuses(restore, `stale-copy.*move that directory out of the folder`)
	s.plainly(`mv corp/state/node/data damaged; `+restore, `LOST: all log entries`, `keeps its database`)
	s.serveInstallation()
	s.run(`issue last`)
}

// TestRestoreAsPeerOnNewMachine checks that the command says how to get the admin file, which no backup has.
func TestRestoreAsPeerOnNewMachine(t *testing.T) {
	s := newInstallation(t, "")
	s.run(`quorate backup monday.zip $CONFIG; rm -r corp .config
		quorate restore monday.zip $CONFIG --peer partner=127.0.0.1:1 --yes | tee said
		for machine in restored without-context; do
			$(grep 'admin recover' said)
			test -s "$(jq -r '.contexts[.current].service' $QUORATE_CONFIG)"; rm -r .config
		done`,
		`context corp works with the node, but`, `has all roles`)
}

// TestCRLAfterCrashingBlock lets a block crash the daemon twice. At the third start, the node halts instead, and the
// service serves its CRLs.
func TestCRLAfterCrashingBlock(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "")
	testkit.Check(t, harness.Build("quorate", s.path("fragile"), "crashes"))
	serve := func() {
		s.start("bash", "-c", `echo ready now; exec ./fragile serve --config corp/quorate.json >>corp.log 2>&1`)
	}
	serve()
	s.eventually(`cat corp.log`, `(?m)^ready `)
	s.run(`issue www; crl_number www.pem
		printf '# exhaust the memory\ndef admit(c):\n    return True\n' > fatal.star
		echo '{"operations": [{"admission-rule": {"file": "fatal.star"}}]}' > fatal.json
		quorate gov propose --signer safe/governance.key --title Fatal --yes --wait 1s fatal.json || true`)
	const crashes = `grep -c '^fatal error: .*out of memory' corp.log || true`
	for _, count := range []string{`^1$`, `^2$`} {
		s.eventually(crashes, count)
		s.eventually(`curl -s $(jq -r .monitor initial.json)/readyz || echo exit $?`, `exit 7`)
		serve()
	}
	s.eventually(`curl -s $(jq -r .monitor initial.json)/readyz || true`, `"node":"halted`)
	s.eventually(`fetch www.pem '\.crl' | openssl crl -inform DER -noout -nextupdate || true`, `nextUpdate=`)
	s.run(crashes, `^2$`)
}

// TestOCSPAfterRotation checks that the service certifies a node's new responder key at once.
func TestOCSPAfterRotation(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "")
	s.serveInstallation()
	s.run(`quorate gov member rotate $CONFIG --signer safe/governance.key --yes`)
	s.eventually(`quorate gov member list`, `member set 2`)
	s.run(`issue www`)
	s.eventually(`openssl ocsp -issuer lego/certificates/www.corp.example.issuer.crt -cert www.pem -CAfile $CA \
		-url $(jq -r .http.url initial.json)/ocsp || true`, `www.pem: good`)
}

// TestRestoreAfterGrowth shows each kind of evidence of a later member set to both commands that could fork a ledger.
func TestRestoreAfterGrowth(t *testing.T) {
	testtier.Peer(t, "unzip")
	s := newInstallation(t, "")
	s.run(`quorate backup monday.zip $CONFIG; cp -a corp whole; cp -a .config whole-config
		quorate node continue export $CONFIG log.zip
		if grep -qa 'PRIVATE KEY' <(unzip -p log.zip); then exit 1; fi`)
	s.fails(`quorate node continue plan $CONFIG --member corp plan`, `it runs quorate restore`)
	s.fails(`quorate node continue plan $CONFIG --source monday.zip --member corp plan`, `private keys`)
	refused := func(source string) {
		t.Helper()
		s.refuses(`quorate restore monday.zip $CONFIG --sole-member`, `stale-copy.*`+source+`.* shows set 2`)
		s.fails(`quorate node continue plan $CONFIG --source log.zip --member corp plan`, source+`.* shows set 2`)
		s.run(`rm -r corp .config; cp -a whole corp; cp -a whole-config .config`)
	}
	const later = `sed 's/member-set 1/member-set 2/' whole/state/policy > `
	s.run(later + `corp/state/renewed-policy`)
	refused(`state/renewed-policy`)
	s.run(later + `.config/quorate/contexts/corp/policy`)
	refused(`contexts/corp/policy`)

	db, err := servicedb.Open(t.Context(), s.path("corp/state/service.db"))
	testkit.Check(t, err)
	testkit.Must(db.Exec(`UPDATE member_set SET number = 2`))
	testkit.Check(t, db.Close())
	refused(`the service's database`)
}

// TestRestoreGrownLedger restores the founder after a second member has joined.
func TestRestoreGrownLedger(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "")
	logged := func(dir string) *process {
		return s.start("bash", "-c", `echo ready now; exec quorate serve --config $0/quorate.json >$0.log 2>&1`, dir)
	}
	s.run(`cp -a corp/state/node/data old-data; quorate backup monday.zip $CONFIG`)
	corp := s.serveInstallation()
	fingerprint := regexp.MustCompile(`[0-9a-f]{64}`)
	s.setenv("POLICY", fingerprint.FindString(s.run(`quorate policy show | grep -i fingerprint | tr -d ' '`)))
	s.setenv("KEYS", fingerprint.FindString(s.run(fmt.Sprintf(`quorate join partner --org partner --host localhost \
		--port %d --node http://$(jq -r .node.listen initial.json) --confirmed corp=$POLICY --json |
		jq -r .application_fingerprint`, freeRange()))))
	partner := logged("partner")
	s.run(`quorate gov propose --signer safe/governance.key --confirmed partner=$KEYS partner/application`)
	s.eventually(`quorate gov member list`, `member set 2`)
	s.run(`issue www`)
	s.eventually(`grep -qa partner corp/state/node/data/addresses`, ``)
	cfg := testkit.Must(installation.ReadService(s.path("corp/quorate.json")))
	deadline := time.Now().Add(harness.Patience)
	for tick := time.Tick(200 * time.Millisecond); testkit.Must(cfg.MemberSetSeen(t.Context())) != 2; <-tick {
		if time.Now().After(deadline) {
			t.Fatal("the service has not recorded the new member set")
		}
	}
	s.run(`quorate backup tuesday.zip $CONFIG`)
	corp.stop()
	s.run(`quorate restore monday.zip $CONFIG; ls corp/state/node`, `none is lost`, `\ndata\ndata.backed-up\n`)

	// Each piece of evidence is enough. The last one is a peer that only an announcement names.
	const restore = `quorate restore monday.zip $CONFIG --sole-member`
	s.run(`rm -r .config; quorate context add partner --node http://$(jq -r .node.listen partner/quorate.json)`)
	s.fails(`quorate restore monday.zip --config trial/quorate.json --sole-member`, `the node at .* shows set 2`)
	s.run(`mv corp/state/node/data grown; mv corp/state/node/data.member-set .
		rm -rf .config corp/state/renewed-policy*`)
	s.refuses(restore, `the service's database shows set 2`)
	s.run(`rm corp/state/service.db; mkdir corp/state/node/data; cp grown/addresses corp/state/node/data`)
	s.run(`cp -a corp kept; `+restore+`; test -e corp/state/node/data/rejoin; rm -r corp; mv kept corp`,
		`none is lost`)
	partner.stop()
	s.run(`rm -r corp/state/node/data; mv old-data corp/state/node/data; mv data.member-set corp/state/node`)
	s.refuses(restore, `data.member-set shows set 2`)
	corp = logged("corp")
	s.eventually(`cat corp.log`, `refusing to sign.*data.member-set shows set 2`)
	corp.kill()

	// The guide's command for such a backup leaves a node that recovers from its peers, although the peer is silent.
	blocks := blocksOf(t, "backups.md", "Restore")
	withPeer := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, "--peer") })
	s.run(`rm -r corp; `+blocks[withPeer]+
		`test -e corp/state/node/data/rejoin; jq -r .node.peers.partner corp/quorate.json; rm -r corp`,
		`none is lost`, `node.partner.example:8441`)

	// A backup with two members needs no governance key, but the two cannot elect a leader without a plan.
	s.run(`quorate restore tuesday.zip $CONFIG`, `run quorate node continue plan`)
	partner, corp = logged("partner"), logged("corp")
	s.eventually(`cat corp.log`, `run quorate node continue plan`)
	s.eventually(`curl -s $(jq -r .monitor initial.json)/readyz`, `run quorate node continue plan`)
	corp.stop()
	partner.stop()
	s.run(`quorate node continue export --config partner/quorate.json partner.zip
		quorate node continue plan $CONFIG --source partner.zip --member corp --member partner plan
		quorate sign --offline --yes --signer safe/governance.key --signer partner/offline/governance.key plan
		quorate node continue execute $CONFIG --source partner.zip plan
		quorate node continue execute --config partner/quorate.json plan`)
	logged("partner")
	logged("corp")
	s.eventually(`quorate cert status www.pem`, `verdict: good`)
	s.eventually(`quorate gov member list; curl -fsS $(jq -r .node.listen initial.json)/readyz`, `member set 2`)
}

// TestRestoreAsks answers the question for a sole member at a terminal.
func TestRestoreAsks(t *testing.T) {
	testtier.Peer(t, "script")
	s := newInstallation(t, "")
	answer := func(text, flags string) string {
		return `echo ` + text + ` | script -qec "quorate restore monday.zip $CONFIG ` + flags + `" /dev/null`
	}
	s.run(`quorate backup monday.zip $CONFIG; rm -r corp/state`)
	s.refuses(answer("n", ""), `(?s)LOST: all log entries.*no other member has joined.*cancelled`)
	s.refuses(answer("y", "--yes"), `pass --sole-member`)
	s.run(answer("y", ""), `Restored corp`)
}

// TestFirstCRLOfLostDevice loses a device's publication, so that the ledger refuses to take its certificate again.
func TestFirstCRLOfLostDevice(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "--operator --vendor")
	running := s.serveInstallation()
	s.run(`quorate backup monday.zip $CONFIG; HTTP=$(jq -r .http.url initial.json)
		quorate device new --org corp --serial CORP-A --out A
		quorate cert submit --signer safe/line.key A/cert.pem
		openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out A/new.key; cmp_ir A
		quorate cert revoke --signer safe/admin.key A/cert.pem`)
	s.eventually(`quorate serve audit list --action certificate.revoke`, `certificate:[0-9a-f]+ +ok`)
	running.stop()
	s.run(`rm -r corp/state/node/data; quorate restore monday.zip $CONFIG --sole-member; first_crl A/op.pem`)
	running = s.serveInstallation()
	s.eventually(`quorate serve audit list --action certificate.issue | grep 'certificate.issue' | grep -vw ok`, ``)
	running.stop()
	s.run(`first_crl A/op.pem`)
}

// TestLostRevocationKeepsItsReason loses revocations whose certificates the log still has.
func TestLostRevocationKeepsItsReason(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "")
	running := s.serveInstallation()
	s.run(`issue stolen; issue old; quorate backup monday.zip $CONFIG
		acme stolen revoke --keep --reason 1; acme old revoke --keep --reason 4`)
	running.stop()
	s.run(`rm -r corp/state/node/data; quorate restore monday.zip $CONFIG --sole-member`)
	s.run(`first_crl stolen.pem`, `Reason: keyCompromise`)
	s.serveInstallation()
	for name, why := range map[string]string{"stolen": "keyCompromise", "old": "superseded"} {
		s.eventually(`quorate cert status `+name+`.pem || true`, `verdict: revoked`)
		s.run(`quorate cert status `+name+`.pem || true`, why)
	}
}

// TestRestoreApplicant restores a backup from before the vote. The machine is lost at each stage of joining.
func TestRestoreApplicant(t *testing.T) {
	testtier.Soak(t)
	const (
		partner = ` --config partner/quorate.json`
		at      = `export QUORATE_CONFIG=$PWD/partner-home/contexts.json; `
		join    = at + `quorate join partner --yes --signer partner-safe/admin.key`
		admit   = `quorate gov propose --yes --signer safe/governance.key \
			--confirmed $(grep -o 'partner=[0-9a-f]*' applied | head -1) application`
	)
	for _, stage := range []string{"applicant", "candidate", "member"} {
		t.Run(stage, func(t *testing.T) {
			s := newInstallation(t, "")
			founder := s.serveInstallation()
			s.run(fmt.Sprintf(`members=$(quorate gov member list --json | jq -r .fingerprint); `+at+`
				quorate join partner --node http://localhost:$(jq -r '.node.listen | split(":")[-1]' initial.json) \
					--confirmed corp=$members --org partner --host localhost --port %d --operator \
					--namespace dns:partner.example --yes | tee applied
				cp partner/application .; cp -r partner/offline partner-safe
				quorate backup monday.zip`+partner, freeRange()))
			if stage != "applicant" {
				s.run(admit + "\n" + join)
			}
			if stage == "member" {
				lost := s.start("quorate", "serve", "--config", "partner/quorate.json")
				s.eventually(`quorate gov member list`, `member set 2`)
				s.run(`issue before`)
				lost.kill()
			}
			s.run(at + `rm -r partner partner-home; quorate restore monday.zip --yes` + partner + `
				test -s partner/state/service.db`)
			if stage == "applicant" {
				s.run(join)
				s.run(admit)
			}
			if stage == "member" { // One of two members cannot recover from the other.
				founder.stop()
				s.run(`quorate node continue export $CONFIG corp.zip
					quorate node continue plan $CONFIG --member corp --member partner main.plan
					for keys in safe partner-safe; do
						quorate sign --offline --yes --signer $keys/governance.key main.plan
					done
					quorate node continue execute $CONFIG main.plan
					quorate node continue execute --source corp.zip main.plan` + partner)
				s.run(`trap 'kill $(jobs -p); wait' EXIT
					quorate serve $CONFIG > corp.log 2>&1 &
					quorate serve` + partner + ` > partner.log 2>&1 &
					until grep -q '^ready' corp.log; do kill -0 %1 %2; sleep 0.1; done
					issue after; ` + join + `; jq -e .organisation.id partner/quorate.json`)
				return
			}
			s.run(join)
			s.start("quorate", "serve", "--config", "partner/quorate.json")
			s.eventually(`quorate gov member list`, `member set 2`)
			s.run(`issue after; ` + at + `quorate serve admin recover admin` + partner + `; quorate serve admin show`)
		})
	}
}

// TestNoPlainSecretsOffline gives a protected directory to the commands that cannot use its passphrase.
func TestNoPlainSecretsOffline(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "--vendor")
	const (
		lot = `quorate batch new --org corp --range CORP-1..CORP-2 --signer safe/line.key --out lot.batch ` +
			`--key-archive corp/offline/keys.tar`
		rotate = `quorate contract sealed key rotate --signer safe/line.key --keys corp/offline`
	)
	refused := func(prefix, why string) {
		s.run(`listing > before`)
		for _, command := range []string{lot, rotate, rotate + "/ring"} {
			s.fails(prefix+command, `would not be encrypted, but `+why)
		}
		s.run(`listing | diff before -; test ! -e lot.batch; test ! -e corp/offline/ring`)
	}
	s.run(lot + `; rm lot.batch corp/offline/keys.tar; echo secret > passphrase`)
	refused(`QUORATE_KEY_PASSPHRASE_FILE=passphrase `, `a passphrase`)
	s.run(`openssl pkcs8 -topk8 -in safe/admin.key -passout file:passphrase -out corp/offline/admin.key`)
	refused(``, `.*admin.key is`)
	s.run(lot + ` --passphrase-file passphrase`)
}

// TestReplaceOnPostgres follows the guide for a sole member whose database goes back.
func TestReplaceOnPostgres(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "pg_dump")
	s, commands := newInstallation(t, ""), blocksOf(t, "backups.md", "PostgreSQL")
	s.setenv("DATABASE", storetest.Postgres(t))
	s.run(guide(t, "Move to PostgreSQL")[0])
	running := s.serveInstallation()
	s.run(`issue www; issue late; quorate serve admin add mallory --role admins --out mallory.json
		quorate backup monday.zip $CONFIG; acme www revoke --keep; ` + commands[0] +
		`acme late revoke --keep; quorate serve admin remove mallory`)
	running.stop()

	// Only the log has the second revocation. After the loss of the machine, only the dump has the first.
	for _, round := range [][2]string{{"true", "late"}, {"rm -r corp .config", "www"}} {
		s.run(round[0]+"\n"+commands[1]+commands[2], `all admins are removed`)
		s.run(`first_crl ` + round[1] + `.pem`)
		running = s.serveInstallation()
		s.fails(`quorate serve admin show --service mallory.json`, `admin-token-refused`)
		s.run(`issue after-` + round[1])
		running.stop()
	}
}

func TestRestoreVendor(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "--vendor")
	running := s.serveInstallation()
	const publish = `publish() { quorate device new --org corp --serial CORP-$1 --out $1
		quorate cert submit --signer safe/line.key $1/cert.pem; }; `
	s.run(publish + `publish A; quorate backup monday.zip $CONFIG`)
	running.kill()
	s.plainly(`rm -r corp .config; `+blocksOf(t, "backups.md", "Restore")[1],
		`LOST: all log entries`, `The context corp`)
	s.serveInstallation()
	s.run(publish+`publish B; quorate cert status A/cert.pem`, `verdict: good`)
}

// TestServiceGrows follows the guide to PostgreSQL, and then to a node that runs apart.
func TestServiceGrows(t *testing.T) {
	testtier.Soak(t)
	s := newInstallation(t, "")
	s.setenv("DATABASE", storetest.Postgres(t)+"&password=hunter2")
	move := strings.TrimSpace(guide(t, "Move to PostgreSQL")[0])
	running := s.serveInstallation()
	s.run(`issue www; credential unused; quorate person enrol --id alice --name "Alice Wang"
		quorate serve admin add bob --role audit --out bob.json`)
	s.fails(move, `database-in-use`)
	running.stop()
	s.refuses(`DATABASE=postgres://u:hunter2@127.0.0.1:1/d; `+move, `database-not-moved`)
	if out := s.run(move); strings.Contains(out, "hunter2") {
		t.Errorf("the output has the password: %s", out)
	}
	s.run(`diff initial.json corp/quorate.json | grep -c '^>' || true; stat -c %a corp/quorate.json
		rm corp/state/service.db.before-postgres`, `^1\n600$`)
	s.fails(move, `in PostgreSQL already`)

	running = s.serveInstallation()
	s.run(`acme unused run; cp www.pem old.pem; acme www renew --days 9999 --no-random-sleep; acme www revoke --keep
		quorate cert status old.pem; quorate person show id:alice; quorate serve audit verify --service bob.json
		quorate serve audit list`, `Alice Wang`, `verified up to`, `database.move`)
	s.fails(`quorate serve audit list | grep restore.`, ``)
	s.run(`quorate backup monday.zip $CONFIG`, `use pg_dump`)
	running.stop()
	s.plainly(`quorate restore monday.zip $CONFIG --sole-member`, `The database is in PostgreSQL`)
	const elsewhere = `quorate restore monday.zip --config new/quorate.json --signer safe/governance.key --sole-member`
	s.fails(elsewhere, `with --database`)
	s.plainly(elsewhere+` --database "$DATABASE"; rm -r new`, `The database is in PostgreSQL`)

	var first struct {
		Node struct {
			Listen string
			Peers  string `json:"listen_peers"`
		}
	}
	testkit.Check(t, json.Unmarshal(testkit.Must(os.ReadFile(s.path("initial.json"))), &first))
	split := guide(t, "Run the node on its own machine")
	s.run(strings.NewReplacer("node.corp.example:8440", first.Node.Listen, ":8440", first.Node.Listen,
		"node.corp.example:8441", first.Node.Peers, "127.0.0.1:8449", freeAddress(t)).Replace(split[0]))
	for line := range strings.Lines(split[1]) {
		s.start("quorate", strings.Fields(line)[1:]...)
	}
	s.run(`issue apart`, `verdict: good`)
	s.eventually(`statuses www.pem`, revoked)
}
