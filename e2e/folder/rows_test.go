//go:build e2e && linux && (amd64 || arm64)

package folder

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	datalayout "github.com/quorate-pki/quorate/ledger/layout"
)

// A row is a command in one situation. Its scripts use the functions of testdata/shell.sh.
type row struct {
	name    string
	fresh   bool         // the row starts without a folder, and not with that of setUpOperator
	prepare func(*world) // runs once, on a plain folder
	begin   func(*world) // runs in each cell, once the folder has its layout
	running []string     // the folders whose daemons run during the command
	run     string
	atomic  bool         // the guide says that a failure changes nothing
	staged  bool         // the command is killed in each of its stages, and not just at some points
	done    string       // matches the error of a second run if the first one has done all the work
	check   func(*world) // checks what the guides say about the result

	neverKilled bool
	byRoot      bool   // root runs the command on each layout
	refusal     string // if set, the command must fail with this text, and change nothing
}

const (
	initOperator = "quorate init $F --dns corp.example --host localhost --vendor --operator --port 8440"
	joinOperator = "quorate join $F $HOST --yes --org corp --operator --service-host localhost --namespace dns:corp.example"
	joinReplica  = "quorate join $F $HOST --replica"
	restore      = "quorate restore monday.zip $CONFIG --sole-member --yes"
	unite        = "quorate unite $F --yes"
	request      = "quorate authority issuer request $CONFIG --key $F/state/ca-2.key --name CA2 --out ca-2.csr"
	signRequest  = "quorate authority root sign $ROOT --http-url $HTTP --out ca-2.pem ca-2.csr"
	addIssuer    = "quorate authority issuer add $CONFIG --key $F/state/ca-2.key --chain ca-2.pem $ADMIN"
	plan         = "quorate node continue plan $CONFIG --member host --member corp main.plan"
	execute      = "quorate node continue execute --yes main.plan $CONFIG"
	signPlan     = `quorate sign --offline --yes $GOVERNANCE --signer host/offline/governance.key main.plan
		quorate node continue execute --yes main.plan --config host/quorate.json`
)

var rows = []row{
	{
		name: "init", fresh: true, atomic: true, done: "exists already",
		run:   initOperator,
		check: steps(ensureContext(8440), serving("publish 1; issue new; quorate backup new.zip $CONFIG")),
	},
	{
		name: "init_vendor", fresh: true, atomic: true, staged: true, done: "exists already",
		run:   "quorate init $F --dns corp.example --vendor --host localhost",
		check: serving("QUORATE_NODE=http://127.0.0.1:8440 QUORATE_POLICY=$F/state/policy publish 1"),
	},
	{
		name: "join_member", fresh: true, atomic: true, running: []string{host}, done: "has an application",
		run:   "quorate join $F $HOST --yes --org corp --host localhost",
		check: steps(script("admit join"), serving("eventually prints 'is a member' quorate join $F")),
	},
	{
		name: "join_vendor", fresh: true, atomic: true, done: "has an application",
		running: []string{host},
		run:     "quorate join $F $HOST --yes --org corp --vendor --namespace serial:CORP- --namespace dns:corp.example",
		check: script(`export QUORATE_NODE=http://127.0.0.1:8540 QUORATE_POLICY=$F/state/policy
			admit join; quorate org key register $ADMIN $F/offline/line.key; publish 1`),
	},
	{
		name: "join_operator", fresh: true, atomic: true, running: []string{host}, done: "has an application",
		run:   joinOperator,
		check: steps(ensureContext(8540), script("admit join; quorate join $F"), serving("issue new")),
	},
	{
		name: "join_again", fresh: true, running: []string{host},
		prepare: atHost(joinOperator + "; admit join"),
		run:     "quorate join $F",
		check:   serving("issue new"),
	},
	{
		name: "join_replica", fresh: true, atomic: true, running: []string{host}, done: "exists already",
		run:   joinReplica,
		check: serving("eventually at_host org list --node http://127.0.0.1:8440"),
	},
	{name: "serve", run: "serve_once", check: serving("works"), neverKilled: true}, // e2e/faults kills daemons.

	{
		name: "backup", running: []string{corp}, done: "exists",
		run:   "quorate backup $F/monday.zip $CONFIG",
		check: steps(script("mv $F/monday.zip .; lose $F; "+restore), serving("works")),
	},
	{
		name:    "backup_without_key",
		prepare: script("mv $F/state/ca.key ."),
		run:     "quorate backup $F/monday.zip $CONFIG",
		refusal: "ca.key",
	},
	{
		name:    "backup_with_empty_key",
		prepare: script(": >$F/state/secret.key"),
		run:     "quorate backup $F/monday.zip $CONFIG",
		refusal: "secret.key",
	},
	{
		name:    "restore_over_link",
		begin:   script("mv $F/state/service.db .; echo damaged >service.db; ln -s $PWD/service.db $F/state"),
		run:     restore,
		refusal: "service.db",
	},
	{
		name:    "init_on_used_disk",
		begin:   script("lose $F"),
		run:     initOperator,
		refusal: "offline/admin.key",
	},
	{
		name: "restore", atomic: true, staged: true,
		begin: script("lose $F; rm -r .config"),
		run:   restore,
		check: serving("works; publish 2"),
	},
	{
		name: "restore_node", atomic: true, staged: true,
		prepare: serving("quorate authority credential add --allow tuesday.corp.example"),
		begin:   script("lose $F/state/node"),
		run:     restore,
		check:   serving("works; prints tuesday quorate authority credential list --json"),
	},
	{
		name: "restore_database", atomic: true, staged: true,
		prepare: serving("publish 2; quorate cert revoke $ADMIN shipped/CORP-22.pem"),
		begin:   script("echo damaged >$F/state/service.db"),
		run:     restore,
		check: serving(`works; prints revoked quorate cert status shipped/CORP-22.pem
			grep -x damaged $F/state/service.db.*`),
	},
	{
		name: "restore_replica", fresh: true, atomic: true, running: []string{host},
		prepare: steps(atHost(joinReplica), serving("quorate backup monday.zip $CONFIG")),
		begin:   script("lose $F"),
		run:     "quorate restore monday.zip $CONFIG --yes",
		check:   serving("eventually at_host org list --node http://127.0.0.1:8440"),
	},

	{
		name: "unite_apply", running: []string{host, corp},
		prepare: endApplicant,
		run:     unite + " $HOST",
		check:   steps(script("admit unite; "+unite), serving("works; has_united")),
	},
	{
		name: "unite", running: []string{host},
		prepare: applies(""),
		run:     unite,
		check:   steps(checkOldNodeGone, serving("works; has_united")),
	},
	{
		name: "unite_member", staged: true, running: []string{host},
		prepare: applies("--host localhost"),
		run:     unite,
		check: steps(checkOldNodeGone,
			serving("eventually prints 'is a member' quorate join $F; works; has_united")),
	},
	{
		name: "unite_without_directory", running: []string{host},
		prepare: steps(applies(""), interruptUniting, script("rm -r $F/uniting")),
		run:     unite,
		check:   steps(checkOldNodeGone, serving("works; has_united")),
	},
	{
		name: "unite_from_backup", running: []string{host},
		prepare: steps(applies(""), interruptUniting, script("lose $F; rm -r .config; "+restore),
			serving(unite+" $HOST")),
		run:   unite,
		check: steps(checkOldNodeGone, serving("works; has_united")),
	},
	{
		name: "unite_vendor", fresh: true, running: []string{host},
		prepare: steps(setUpVendor, applies("")),
		begin:   encryptKeys,
		run:     unite,
		check:   steps(checkOldNodeGone, script("has_devices; has_united")),
	},

	{name: "check", run: "quorate node check $CONFIG", check: serving("works")},
	{name: "retry", prepare: halt, run: "quorate node retry $CONFIG", check: serving("works")},
	{
		name: "reset-clock", staged: true, done: "nothing-changes",
		prepare: runAhead,
		run:     "quorate node reset-clock $CONFIG $GOVERNANCE --yes",
		check:   serving("works"),
	},
	{
		name: "export", done: "exists",
		run:   "quorate node continue export $CONFIG $F/log.zip",
		check: steps(script("mv $F/log.zip .; lose $F; "+restore+" --source log.zip"), serving("works")),
	},
	{
		name:    "plan",
		prepare: becomeMember,
		run:     plan,
		check:   steps(script(signPlan+"; "+execute), bothServing),
	},
	{
		name:    "plan_check",
		prepare: steps(becomeMember, script(plan)),
		run:     "quorate node continue check $CONFIG main.plan",
		check:   steps(script(signPlan+"; "+execute), bothServing),
	},
	{
		name: "plan_execute", staged: true, done: "if it has applied this plan",
		prepare: steps(becomeMember, script(plan+"; "+signPlan)),
		run:     execute,
		check:   bothServing,
	},
	{
		name: "rotate", running: []string{corp},
		prepare: script("cp -r $F/state/node/keys old-keys"),
		run:     "quorate gov member rotate $CONFIG $GOVERNANCE --yes",
		check:   serving("publish 2; eventually has_new_keys; works"),
	},

	{
		name:  "admin_recover",
		run:   "quorate serve admin recover alice $CONFIG --out $F/offline/alice.json",
		check: serving("export QUORATE_SERVICE=$F/offline/alice.json; works"),
	},
	{
		name:  "secret_add",
		run:   "quorate serve secret add $CONFIG",
		check: serving("test $(wc -l <$F/state/secret.key) -ge 2; quorate serve secret rotate; works"),
	},
	{
		name:    "secret_remove",
		prepare: steps(script("quorate serve secret add $CONFIG"), serving("quorate serve secret rotate")),
		run:     "quorate serve secret remove $CONFIG --yes",
		check:   serving("test $(wc -l <$F/state/secret.key) = 1; works"),
	},
	{
		name: "clone", running: []string{"first"},
		prepare: script("cp -a $F first; rm -r $F/state/mirror"),
		run:     "quorate serve clone $CONFIG",
		check:   steps((*world).stopAll, script("ls $F/state/mirror/*"), serving("works")),
	},
	{
		// TestMove in daemon/store/servicedb repeats a run that has stopped after its copy.
		name: "move-database", neverKilled: true,
		begin: startPostgres,
		run:   `quorate serve move-database $CONFIG --database "$DATABASE"`,
		check: serving("works; test -s $F/state/service.db.before-postgres; test ! -e $F/state/service.db"),
	},
	{name: "issuer_request", run: request, check: serving(signRequest + "; " + addIssuer + "; works")},
	{
		name: "issuer_add", running: []string{corp},
		prepare: script(request + "; " + signRequest),
		run:     addIssuer,
		check:   serving("works; prints 'active.*active' quorate org ca list"),
	},
	{
		name: "issuer_add_with_module", byRoot: true,
		prepare: script(request + "; " + signRequest + "; echo 'pkcs11:id=1?module-path=/evil.so' >$F/state/ca-2.key"),
		run:     addIssuer,
		refusal: "another user can change it",
	},
	{
		name: "root_crl", atomic: true,
		run:   "quorate authority root crl $ROOT $F/offline/root.crl",
		check: serving("quorate authority root install $F/offline/root.crl; works"),
	},
	{
		name:  "root_rotate",
		run:   "quorate authority root rotate $ROOT --http-url $HTTP --name Root2 $F/offline/root-2",
		check: serving("quorate authority root install $F/offline/root-2{.pem,.crl,-cross.pem}; works"),
	},
	{
		name: "policy_fetch", running: []string{corp},
		run:   "quorate policy fetch --confirmed corp=$(quorate gov member list | fingerprint) --out $F/state/policy",
		check: serving("works"),
	},
	{
		name: "policy_update", running: []string{corp},
		run:   "quorate policy update --node http://127.0.0.1:8440 --policy $F/state/policy",
		check: serving("works"),
	},
}

// withoutRow has the commands that take --config or a folder, but that no row names, each with the reason.
var withoutRow = map[string]string{
	"serve":                        "its row runs it through serve_once",
	"node":                         "it runs a part of serve",
	"gateway":                      "a gateway has no folder",
	"slice gate":                   "a gate has no folder",
	"batch station":                "a station has no folder",
	"batch station client add":     "a station has no folder",
	"batch station client list":    "a station has no folder",
	"batch station client remove":  "a station has no folder",
	"batch station client rotate":  "a station has no folder",
	"authority certificate import": "it needs a step-ca, and changes only the database",
	"authority certificate export": "it changes a step-ca",
}

// TestEveryCommand notices a new command that works on a folder.
func TestEveryCommand(t *testing.T) {
	reference := string(testkit.Must(os.ReadFile("../../docs/reference/commands.md")))
	found := 0
	for _, section := range regexp.MustCompile(`\n#+ `).Split(reference, -1) {
		title, text, _ := strings.Cut(section, "\n")
		name, ours := strings.CutPrefix(title, "quorate ")
		if !ours || !strings.Contains(text, "- `--config ") && !strings.Contains(text, "`"+title+" DIR") {
			continue
		}
		found++
		hasRow := slices.ContainsFunc(rows, func(r row) bool { return strings.HasPrefix(r.run, title+" ") })
		if !hasRow && withoutRow[name] == "" {
			t.Errorf("%s takes a folder or its configuration, but the table has no row for it", title)
		}
	}
	if found <= len(withoutRow) {
		t.Errorf("the reference shows only %d such commands; has its format changed?", found)
	}
}

func steps(all ...func(*world)) func(*world) {
	return func(w *world) {
		for _, step := range all {
			step(w)
		}
	}
}

func script(text string) func(*world) {
	return func(w *world) { w.must(text) }
}

// serving starts the folder's daemon, and runs a script.
func serving(text string) func(*world) {
	return func(w *world) {
		w.start(corp)
		w.must(text)
	}
}

// atHost starts the other organisation's daemon, and runs a script.
func atHost(text string) func(*world) {
	return func(w *world) {
		w.start(host)
		w.must(text)
	}
}

func bothServing(w *world) {
	w.start(host, corp)
	w.must("works")
}

func setUpHost(w *world) {
	w.must("at_host init host --dns host.example --vendor --host localhost --port 8540")
	w.start(host)
	w.must("at_host gov member list | fingerprint >host.fingerprint")
}

// found creates the folder of a sole member, with a good device and a revoked one.
func found(w *world, command string) {
	w.must(command)
	w.start(corp)
	w.must("publish 1; quorate cert revoke $ADMIN shipped/CORP-12.pem; cp $F/state/node/keys/log.key old-log.key")
}

func setUpVendor(w *world) { found(w, "quorate init $F --dns corp.example --vendor --host localhost") }

// setUpOperator also gives the folder a CA, with a good certificate and a revoked one, and takes a backup.
func setUpOperator(w *world) {
	found(w, initOperator)
	w.must(`quorate authority issuer list --json | field id >issuer
		issue good; issue stolen; quorate cert revoke $ADMIN stolen.pem; has_certificates
		quorate backup monday.zip $CONFIG`)
}

// ensureContext saves a context for the node at a port, if the command was killed before it could do that.
func ensureContext(port int) func(*world) {
	return script(fmt.Sprintf(`[ -e .config/quorate/config.json ] ||
		quorate context add corp --node http://127.0.0.1:%d --policy $F/state/policy --service $F/offline/admin.json`, port))
}

// applies has the folder's organisation apply to unite with the host, which approves.
func applies(flags string) func(*world) {
	return func(w *world) {
		w.start(host, corp)
		w.must(unite + " $HOST " + flags + "; admit unite")
		w.stop(corp)
	}
}

// endApplicant has the folder admit another organisation, and end it before it has published anything.
func endApplicant(w *world) {
	w.start(corp)
	w.must(`confirmed=corp=$(quorate gov member list | fingerprint)
		quorate join gone --node http://127.0.0.1:8440 --confirmed $confirmed --org gone --vendor \
			--namespace serial:GONE- >applied
		quorate gov propose $GOVERNANCE --confirmed $(grep -m1 -oE 'gone=[0-9a-f]{64}' applied) gone/application
		echo '{"operations": [{"organisation-change": {"organisation": "gone", "state": "ended"}}]}' >end.json
		quorate gov propose $GOVERNANCE --yes end.json`)
}

// interruptUniting kills the command after it has registered its first keys on the new ledger.
func interruptUniting(w *world) {
	c := &cell{world: w, row: row{run: unite}}
	const point = "post /v1/main/transactions 5"
	if _, err := c.execute(owner, func(reached string) bool { return reached != point }); err == nil {
		w.t.Fatalf("uniting has ended before the point %q", point)
	}
}

// becomeMember makes the folder one of two members, and stops both.
func becomeMember(w *world) {
	applies("--host localhost")(w)
	w.must(unite)
	w.start(corp)
	w.must("eventually prints 'is a member' quorate join $F; publish 3")
	w.stopAll()
}

// checkOldNodeGone checks that the folder has no key with which somebody could continue the ledger that it has left.
func checkOldNodeGone(w *world) {
	w.must(`if grep -RlF --exclude-dir lost+found -e "$(sed -n 2p old-log.key)" $F; then false; fi`)
}

// encryptKeys gives the offline keys a passphrase.
func encryptKeys(w *world) {
	w.must(`echo 'a long passphrase' >passphrase
		for key in $F/offline/*.key; do
			openssl pkcs8 -topk8 -v2 aes-256-cbc -passout file:passphrase -in $key -out encrypted
			cat encrypted >$key
		done`)
	w.env = append(w.env, "QUORATE_KEY_PASSPHRASE_FILE="+w.path("passphrase"))
}

// halt leaves the record of a node that has crashed twice in one block.
func halt(w *world) {
	crashed := datalayout.Attempt{Height: 1000, Count: 2}
	testkit.Check(w.t, os.WriteFile(w.path(corp, "state/node/data", datalayout.Executing), crashed.Encode(), 0o600))
}

// runAhead runs the daemon with a clock that is a month ahead.
func runAhead(w *world) {
	program := filepath.Join(w.site, "ahead", "quorate")
	testkit.Check(w.t, harness.BuildWithClock("quorate", program))
	clock := harness.Clock(w.path("clock"))
	clock.Set(w.t, 30*24*time.Hour)
	w.env = append(w.env, clock.Env(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
	w.start(corp)
	w.must("publish 3")
}

// startPostgres starts an empty database that the owner can reach.
func startPostgres(w *world) {
	database := storetest.Postgres(w.t)
	socket := testkit.Must(url.Parse(database)).Query().Get("host")
	testkit.Check(w.t, os.Chmod(socket, 0o711))
	w.env = append(w.env, "DATABASE="+database)
}
