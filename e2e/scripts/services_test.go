//go:build e2e

package scripts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

// addsservice DIR CONSORTIUM ORG runs the first `quorate join` for the service of an operator of `quorate up`. The
// consortium's only member must be ca-a.
func scriptAddsService(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 3 {
		ts.Fatalf("usage: addsservice DIR CONSORTIUM ORG")
	}
	dir, consortium, org := args[0], ts.MkAbs(args[1]), args[2]
	policy, err := input.ReadPolicy(filepath.Join(consortium, "policy"))
	ts.Check(err)
	_, admin, err := input.ReadSigner(filepath.Join(consortium, "orgs", org, "admin-1.key"))
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(dir+".pub"), input.EncodePublic(admin), 0o600))
	port, err := freeport.Range(installation.PortCount)
	ts.Check(err)
	// The saved context must not become the default of the script's other commands.
	program("env")(ts, neg, []string{"QUORATE_CONFIG=" + ts.MkAbs(dir+".contexts/config.json"),
		"quorate", "join", dir, "--org", org, "--operator", "--admin", dir + ".pub", "--service-host", "localhost",
		"--port", strconv.Itoa(port), fmt.Sprintf("--confirmed=ca-a=%x", policy.Fingerprint())})
}

// operatorShell has the functions with which an operator's machine uses the service in the folder f.
const operatorShell = `
export QUORATE_CONFIG=$PWD/own/config.json
eventually() { for _ in $(seq 300); do "$@" && return; sleep 0.2; done; return 1; }
says() { pattern=$1; shift; "$@" >said 2>&1 || true; grep -Eq "$pattern" said || { tail -n 1 said; return 1; }; }
fingerprint() { quorate gov member list | grep -oP 'fingerprint \K\w{64}'; }

# issue NAME gets NAME.pem by CMP.
issue() {
	quorate authority credential add --allow $1 --json >credential.json &&
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1.key &&
	openssl cmp -cmd ir -server localhost:8442/.well-known/cmp -ref "$(jq -r .id credential.json)" \
		-secret "pass:$(jq -r .secret credential.json)" -newkey $1.key -subject /CN=$1 -certout $1.pem
}
revoke() { quorate authority certificate revoke --yes $(openssl x509 -in $1.pem -noout -serial | cut -d= -f2); }
ocsp() { openssl ocsp -issuer f/state/chain.pem -cert $1.pem -CAfile f/root.pem -url http://localhost:8442/ocsp; }
crl() {
	curl -fsS "$(openssl x509 -in $1.pem -noout -text | grep -o 'http://.*\.crl')" | openssl crl -inform DER -out crl.pem &&
	openssl verify -crl_check -CRLfile crl.pem -CAfile f/root.pem -untrusted f/state/chain.pem $1.pem
}
`

const serveOperator = "quorate serve --config f/quorate.json"

// newOperators returns machines in their own namespaces. On ca-a, the operator corp has founded a ledger.
func newOperators(t *testing.T, prepare string) *walkThrough {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"ip", "unshare", "nsenter", "openssl", "curl", "jq"} {
		testtier.Peer(t, peer)
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root, for network namespaces")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	w := &walkThrough{t: t, ctx: ctx, root: t.TempDir()}
	t.Cleanup(func() {
		if log, _ := os.ReadFile(filepath.Join(w.root, "ca-a.log")); t.Failed() {
			t.Logf("%.6000s", log)
		}
	})
	w.isolate()
	w.must("ca-a", operatorShell+prepare+`
		quorate init f --dns corp.example --host ca-a.example
		jq '.node.listen = ":8440" | .outbound.allow = ["10.77.0.0/24"]' f/quorate.json >edited
		cat edited >f/quorate.json`)
	w.start("ca-a", serveOperator)
	w.await("ca-a", "ready ")
	return w
}

// admit lets an operator on a machine apply to the sole member corp, which approves. The operator then registers its
// service, and starts its daemon.
func (w *walkThrough) admit(machine, org, flags string) {
	w.must("ca-a", operatorShell+"fingerprint >fingerprint")
	w.copy(filepath.Join(w.dir("ca-a"), "fingerprint"), w.dir(machine))
	w.must(machine, operatorShell+`quorate join f --node http://ca-a.example:8440 --confirmed corp=$(cat fingerprint) \
		--operator --org `+org+` --namespace dns:`+org+`.example `+flags+`
		says 'No proposal has' quorate join f`)
	w.copy(filepath.Join(w.dir(machine), "f/application"), w.dir("ca-a"))
	w.must("ca-a", operatorShell+"quorate gov propose --signer f/offline/governance.key --yes application")
	w.must(machine, operatorShell+"says 'Registered the issuing CA' quorate join f --yes")
	w.start(machine, serveOperator)
	w.await(machine, "ready https")
	w.must(machine, operatorShell+fmt.Sprintf("issue www.%s.example; says good ocsp www.%[1]s.example", org))
}

// TestRemovedFounderKeepsItsCA lets an operator join without a node, and another with one. The members then remove the
// founder, whose service must go on with the node that the other member announces.
func TestRemovedFounderKeepsItsCA(t *testing.T) {
	w := newOperators(t, "")
	w.admit("op-one", "op-one", "--service-host op-one.example")
	w.admit("ca-b", "partner", "--host ca-b.example --delay 0s")
	w.must("ca-a", operatorShell+`eventually issue old.corp.example
		quorate gov member remove --signer f/offline/governance.key --approve corp | grep -oP '^proposed\D+\K\d+' >index`)
	w.copy(filepath.Join(w.dir("ca-a"), "index"), w.dir("ca-b"))
	w.must("ca-b", operatorShell+"quorate gov approve --signer f/offline/governance.key $(cat index)")
	w.await("ca-a", "the node has stopped")
	w.must("ca-a", operatorShell+`eventually says OK crl old.corp.example
		eventually says '"ready":true.*"node":"the node has stopped' curl -sS localhost:8442/readyz
		eventually says good ocsp old.corp.example
		revoke old.corp.example
		eventually says 'certificate revoked' crl old.corp.example
		says revoked ocsp old.corp.example`)

	w.kill("ca-a", serveOperator)()
	w.must("ca-a", operatorShell+`eventually says '"ready":true.*"node":"the node has stopped' curl -sS localhost:8442/readyz
		issue new.corp.example; eventually says good ocsp new.corp.example`)
}

// TestServiceOutlivesAFullDisk fills the disk that a member's node shares with its service, to the last byte.
func TestServiceOutlivesAFullDisk(t *testing.T) {
	w := newOperators(t, "mkdir f; mount -t tmpfs -o size=96m none f")
	w.must("ca-a", operatorShell+`issue www.corp.example; eventually says OK crl www.corp.example
		cat /dev/zero >f/ballast || true
		issue late.corp.example || true
		eventually says '"disk":"the disk has less.*"node":"the node has stopped' curl -sS localhost:8442/readyz
		says OK crl www.corp.example
		rm f/ballast`)
	w.kill("ca-a", serveOperator)()
	w.must("ca-a", operatorShell+`eventually says '"node":"ok"' curl -sS localhost:8442/readyz
		eventually issue new.corp.example; says good ocsp www.corp.example`)
}

// TestPassphrase protects the keys of a founder and of an applicant at a terminal, and then uses each of them.
func TestPassphrase(t *testing.T) {
	testtier.Peer(t, "script")
	port := testkit.Must(freeport.Range(installation.PortCount))
	followAlone(t, `
typed() { printf "$1" | script -qec "$2" /dev/null; }
port=$(cut -d: -f2 <<<:8440)
touch init.out
typed 'open sesame\nopen\nopen sesame\nopen sesame\n' \
	"quorate init corp --dns corp.example --host localhost --vendor --operator --port $port" | grep 'passphrases differ'
[ $(grep -l 'BEGIN ENCRYPTED PRIVATE KEY' corp/offline/*.key | wc -l) = 4 ]
openssl pkey -in corp/offline/root.key -passin 'pass:open sesame' -noout
serve corp/quorate.json
fails QUORATE_KEY_PASSPHRASE_FILE quorate org update --add dns:lab.example --signer corp/offline/governance.key
typed 'open sesame\n' 'quorate org update --add dns:lab.example --yes --signer corp/offline/governance.key'

typed 'other\nother\ny\n' "quorate join op --node http://127.0.0.1:$port --org op --operator --namespace dns:op.example \
	--service-host localhost --port `+strconv.Itoa(port)+` \
	--confirmed corp=$(quorate gov member list | grep -oP 'fingerprint \K\w{64}')"
[ $(grep -l 'BEGIN ENCRYPTED PRIVATE KEY' op/offline/*.key | wc -l) = 2 ]
echo 'open sesame' >passphrase
export QUORATE_KEY_PASSPHRASE_FILE=passphrase
quorate gov propose --signer corp/offline/governance.key --yes op/application
fails 'cannot be decrypted' quorate join op
typed 'other\n' 'env -u QUORATE_KEY_PASSPHRASE_FILE quorate join op' | grep 'Registered the issuing CA'

quorate authority root crl --root corp/root.pem --root-key corp/offline/root.key corp/offline/root.crl
quorate device new --org corp --serial CORP-1 --dns one.corp.example --out one
quorate cert submit --signer corp/offline/line.key one/cert.pem
quorate cert revoke --signer corp/offline/admin.key one/cert.pem`)
}
