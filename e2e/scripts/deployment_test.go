//go:build e2e

package scripts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const (
	nodeURLs = "http://ca-a.example:8440,http://ca-b.example:8440,http://ca-c.example:8440,http://ca-d.example:8440"
	// onLedger starts the scripts of every machine that has the trust policy.
	onLedger = "export QUORATE_NODE=" + nodeURLs + " QUORATE_POLICY=policy; "
	asAdmin  = "export QUORATE_SERVICE=admin.json; "

	runNode     = "quorate serve --config ca/quorate.json"
	runService  = "quorate serve --config op/quorate.json"
	runGateway  = "quorate gateway --config gateway.json"
	runDatabase = `setpriv --reuid postgres --regid postgres --clear-groups --pdeathsig QUIT /usr/lib/postgresql/*/bin/postgres \
		-D /mnt/data -k /mnt -h 0.0.0.0`
)

// TestDeployment runs four members, an operator with two instances on PostgreSQL behind HAProxy, a vendor and a
// gateway, each on a host of its own. Clients work while links are cut and processes are killed.
func TestDeployment(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{
		"ip", "unshare", "nsenter", "setpriv", "haproxy", "openssl", "curl", "jq", "pg_ctlcluster",
	} {
		testtier.Peer(t, peer)
	}
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root, for network namespaces")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	t.Cleanup(cancel)
	d := &deployment{walkThrough: &walkThrough{t: t, ctx: ctx, root: t.TempDir()}, acknowledged: map[string][]string{}}
	t.Cleanup(d.showLogs)
	d.isolate()
	page, err := os.ReadFile(memberGuide)
	d.check(err)
	d.follow(string(page))
	d.admitOperator()
	d.startOperator()
	d.startGateway()

	stop := d.startClients()
	all := []string{"publish", "enrol", "revoke", "login"}
	d.during("no fault", func() {}, all...)
	d.during("a member is killed", d.kill("ca-a", runNode), all...)
	d.during("a member is cut off", d.cut("ca-b"), all...)
	d.during("an instance is killed", d.kill("instance-1", runService), all...)
	d.during("an instance is cut off", d.cut("instance-2"), all...)
	d.during("the database crashes", d.crashDatabase(), "publish", "revoke")
	d.during("no quorum can be reached", d.cut("ca-c", "ca-d"), "failure")
	d.during("the gateway is killed", d.kill("gateway", runGateway), all...)
	d.hide("gateway", "ca-a", "ca-b", "ca-c")
	d.during("the gateway reaches one node", func() {}, all...)
	stop()

	d.checkNothingIsLost()
	d.checkKeysStayedHome()
}

// A deployment is the hosts and the results that their clients have received.
type deployment struct {
	*walkThrough

	mu sync.Mutex
	// the names of devices or logins, by operation; "failure" has the outputs of the others
	acknowledged map[string][]string
}

func (d *deployment) send(from, pattern, to string) {
	d.copy(filepath.Join(d.dir(from), pattern), d.dir(to))
}

// admitOperator follows the steps of the member guide for a vendor, with the operator's role.
func (d *deployment) admitOperator() {
	d.must("op-one", `export QUORATE_CONFIG=$PWD/own/config.json
		quorate join op --node `+nodeURLs+` --org op-one --operator --profile server \
		--service-host ca.op-one.example --port 8440 \
		--namespace dns:op-one.example --confirmed ca-b=`+d.fingerprint+" --confirmed ca-c="+d.fingerprint)
	d.send("op-one", "op/application", "ca-a")
	d.send("ca-a", "policy", "op-one")
	d.send("ca-a", "policy", "new-cells")
	out := d.must("ca-a", onLedger+"quorate gov propose --signer ca/offline/governance.key --approve --yes application")
	index := regexp.MustCompile(`(?mi)^proposed\D+(\d+)`).FindStringSubmatch(out)[1]
	for _, member := range []string{"ca-b", "ca-c"} {
		d.must(member, "quorate gov approve --signer ca/offline/governance.key "+index)
	}
}

// balancerConfig is the configuration in the operator's guide.
func (d *deployment) balancerConfig() string {
	config, err := os.ReadFile("../../docs/guides/operator/haproxy.cfg")
	d.check(err)
	return string(config)
}

// startOperator follows "With several instances" and "Switch on login" in the operator's guide.
func (d *deployment) startOperator() {
	d.must("database", `mount -t tmpfs none /mnt; chown postgres /mnt; cd /mnt
		runuser -u postgres -- /usr/lib/postgresql/*/bin/initdb --no-locale --encoding UTF8 --auth trust --username quorate -D data
		echo "host all all 10.77.0.0/24 trust" >>data/pg_hba.conf`)
	d.start("database", runDatabase)
	d.await("database", "ready to accept connections")
	d.must("op-one", `quorate join op
		quorate serve move-database --config op/quorate.json --database postgres://quorate@database.example/postgres
		rm op/state/service.db*; mv own/contexts/op-one/admin.json .
		jq '.trusted_proxies = {"`+addressOf("balancer")+
		`": "proxy-protocol"} | .monitor = ":8449" | .components.login =
			{listen: ":8444", url: "https://login.op-one.example:8444", issuer: "https://login.op-one.example:8444", phone_app: true}' \
			op/quorate.json >edited
		cat edited >op/quorate.json`)
	for _, instance := range []string{"instance-1", "instance-2"} {
		d.must("switch", "tar c -C ../op-one --exclude offline op admin.json policy | tar xp -C ../"+instance)
		d.start(instance, runService)
	}
	d.await("instance-1", "ready https")
	d.await("instance-2", "ready https")
	d.check(os.WriteFile(filepath.Join(d.dir("balancer"), "haproxy.cfg"), []byte(d.balancerConfig()), 0o644))
	d.start("balancer", "haproxy -db -f haproxy.cfg")

	// The vendor's host also plays the devices, the app and the subscriber's phone.
	d.send("op-one", "op/root.pem", "new-cells")
	d.must("instance-1", asAdmin+`quorate person enrol --phone +8613800000001 --card alice.card
		quorate app register --name Shop --redirect https://shop.example/cb --exempt --ciba --json >app.json`)
	d.must("switch", "mv ../instance-1/alice.card ../instance-1/app.json ../new-cells")
}

func (d *deployment) startGateway() {
	d.send("ca-a", "policy", "gateway")
	d.must("gateway", `jq -n '{nodes: ("`+nodeURLs+
		`" | split(",")), policy: "policy", state: "state", rules: [{vendors: ["new-cells"]}],
		forward_auth: {format: "caddy", listen: "127.0.0.1:8450"}}' >gateway.json`)
	d.start("gateway", runGateway)
	d.await("gateway", "ready")
}

// crashDatabase ends PostgreSQL without a checkpoint, so that it must recover from its log.
func (d *deployment) crashDatabase() (restart func()) {
	d.must("database", "kill -QUIT $(head -1 /mnt/data/postmaster.pid)")
	_ = d.daemons["database"].Wait() // The exit status does not matter.
	return func() { d.start("database", runDatabase) }
}

// attempt runs a script for a client, and records its outcome.
func (d *deployment) attempt(operation, name, machine, script string) bool {
	ctx, cancel := context.WithTimeout(d.ctx, 20*time.Second)
	defer cancel()
	out, err := d.shell(ctx, machine, onLedger+strings.ReplaceAll(script, "$NAME", name)).CombinedOutput()
	if err != nil {
		operation, name = "failure", fmt.Sprintf("%s %s: %v: %s", operation, name, err, out)
		d.t.Log(name)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.acknowledged[operation] = append(d.acknowledged[operation], name)
	return err == nil
}

func (d *deployment) done(operation string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.acknowledged[operation])
}

// startClients starts one client for devices and one for logins. The function that it returns stops them.
func (d *deployment) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(d.ctx)
	var wg sync.WaitGroup
	for _, client := range []func(int){d.liveOneDevice, d.signIn} {
		wg.Go(func() {
			for n, pace := 0, time.Tick(time.Second); ctx.Err() == nil; <-pace {
				n++
				client(n)
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	d.t.Cleanup(stop)
	return stop
}

// liveOneDevice publishes a device, hands it to the operator and enrols it. It revokes every second one.
func (d *deployment) liveOneDevice(n int) {
	name := fmt.Sprint("NEW-1", n)
	if !d.attempt("publish", name, "new-cells", `quorate device new --org new-cells --serial $NAME --out $NAME
		quorate cert submit --signer cells/offline/line.key $NAME/cert.pem`) {
		return
	}
	_ = d.attempt("offer", name, "new-cells",
		`quorate device transfer --to op-one --offer $NAME/offer --signer cells/offline/admin.key $NAME/cert.pem`) &&
		d.attempt("deliver", name, "switch", `cp ../new-cells/$NAME/offer ../op-one`) &&
		d.attempt("accept", name, "op-one", `quorate device accept --signer op/offline/admin.key offer`) &&
		d.attempt("enrol", name, "new-cells",
			`cd $NAME; openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out op.key
			openssl cmp -cmd ir -server http://ca.op-one.example:8442/.well-known/cmp -trusted ../root.pem -msg_timeout 10 \
				-cert cert.pem -key key.pem -extracerts cert.pem -newkey op.key -subject /CN=x -certout op.pem`)
	if n%2 == 0 {
		d.attempt("revoke", name, "new-cells",
			`touch $NAME/doomed; quorate cert revoke --signer cells/offline/admin.key $NAME/cert.pem`)
	}
}

// asApp defines the shell function app, which calls an endpoint of the login service.
const asApp = `export SSL_CERT_FILE=root.pem; ISSUER=https://login.op-one.example:8444
	call() { curl -sS -m 10 --fail-with-body --cacert root.pem "$@"; }
	endpoint() { call $ISSUER/.well-known/openid-configuration | jq -r .$1_endpoint; }
	app() { call -u "$(jq -r '.client_id + ":" + .client_secret' app.json)" "$(endpoint $1)" "${@:2}"; }
`

// signIn signs the subscriber in by CIBA.
func (d *deployment) signIn(n int) {
	d.attempt("login", fmt.Sprint("login-", n), "new-cells", asApp+`
		while quorate phone approve --issuer $ISSUER --card alice.card --yes --wait 1ms; do :; done # Finish abandoned requests.
		id=$(app backchannel_authentication -d scope=openid --data-urlencode login_hint=tel:+8613800000001 | tee /dev/stderr | jq -r .auth_req_id)
		quorate phone approve --issuer $ISSUER --card alice.card --yes
		app token -d grant_type=urn:openid:params:grant-type:ciba -d auth_req_id=$id | tee $NAME.json`)
}

// during keeps a fault until each operation has been acknowledged twice more, and then repairs it.
func (d *deployment) during(fault string, repair func(), operations ...string) {
	d.t.Log("fault:", fault)
	before := map[string]int{}
	for _, operation := range operations {
		before[operation] = len(d.done(operation))
	}
	for _, operation := range operations {
		d.eventually(operation+" while "+fault, func() bool { return len(d.done(operation)) >= before[operation]+2 })
	}
	repair()
	for _, host := range []string{"ca-a", "ca-b", "ca-c", "ca-d", "instance-1", "instance-2"} {
		port := map[bool]string{true: "8440", false: "8449"}[strings.HasPrefix(host, "ca-")]
		d.eventually(host+" is ready after "+fault, func() bool {
			return d.shell(d.ctx, host, "curl -fs -m 5 http://localhost:"+port+"/readyz").Run() == nil
		})
	}
}

func (d *deployment) eventually(what string, done func() bool) {
	d.t.Helper()
	deadline := time.Now().Add(3 * harness.Patience)
	for tick := time.Tick(200 * time.Millisecond); !done(); <-tick {
		if time.Now().After(deadline) {
			d.t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func (d *deployment) checkNothingIsLost() {
	enrolled, revoked := d.done("enrol"), d.done("revoke")
	d.t.Logf("acknowledged: %d publications, %d enrolments, %d revocations and %d logins; %d failures",
		len(d.done("publish")), len(enrolled), len(revoked), len(d.done("login")), len(d.done("failure")))
	trail := d.must("instance-2",
		asAdmin+onLedger+"quorate serve audit verify; quorate serve audit export trail.jsonl; cat trail.jsonl")
	for _, name := range d.done("publish") {
		files := []string{name + "/cert.pem"}
		if slices.Contains(enrolled, name) {
			files = append(files, name+"/op.pem")
			serial := d.must("new-cells", "openssl x509 -noout -serial -in "+files[1]+" | cut -d= -f2")
			if serial = strings.ToLower(strings.TrimSpace(serial)); !strings.Contains(trail, "certificate:"+serial) {
				d.t.Errorf("the audit trail lacks the certificate of %s", name)
			}
		}
		_, err := os.Stat(filepath.Join(d.dir("new-cells"), name, "doomed"))
		for _, file := range files {
			switch {
			case slices.Contains(revoked, name):
				d.checkCertificate(file, "revoked", "403")
			case err != nil:
				d.checkCertificate(file, "good", "200")
			}
		}
	}
	if got, want := strings.Count(trail, `"person.login"`), len(d.done("login")); got < want {
		d.t.Errorf("the audit trail has %d records for %d logins", got, want)
	}
	for _, login := range d.done("login")[len(d.done("login"))*3/4:] { // Older access tokens may have expired.
		d.must("new-cells",
			asApp+`call -H "Authorization: Bearer $(jq -r .access_token `+login+`.json)" $(endpoint userinfo)`)
	}
}

// checkCertificate waits until the ledger and the gateway give the expected answers.
func (d *deployment) checkCertificate(file, status, answer string) {
	out := d.must("new-cells", onLedger+"quorate cert status "+file+" || true")
	if !strings.Contains(out, "verdict: "+status) {
		d.t.Errorf("%s should be %s:\n%s", file, status, out)
	}
	cert := d.must("new-cells", "openssl x509 -outform DER -in "+file+" | openssl base64 -A")
	d.eventually("the gateway answers "+answer+" for "+file, func() bool {
		return d.must("gateway", "curl -s -o /dev/null -w '%{http_code}' -H 'X-Client-Certificate: "+cert+
			"' http://127.0.0.1:8450") == answer
	})
}

// checkKeysStayedHome allows copies of a private key only in the directory of the operator's service.
func (d *deployment) checkKeysStayedHome() {
	holders := d.keyHolders()
	for _, paths := range holders {
		if len(paths) > 1 &&
			slices.ContainsFunc(paths, func(path string) bool { return !strings.Contains(path, "/op/state/") }) {
			d.t.Errorf("one private key is in %v", paths)
		}
	}
	if len(holders) < 4*7 {
		d.t.Errorf("the search found only %d private keys", len(holders))
	}
}

func (d *deployment) showLogs() {
	for _, host := range hosts {
		if log, _ := os.ReadFile(filepath.Join(d.root, host+".log")); d.t.Failed() && len(log) > 0 {
			d.t.Logf("the log of %s ends with:\n%s", host, log[max(len(log)-3000, 0):])
		}
	}
}
