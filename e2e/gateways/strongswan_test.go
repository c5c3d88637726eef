//go:build e2e

package gateways

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

// newIPsecSite returns the site of a security gateway with enrolled cells, and the words that run a command on a cell.
// The consortium runs in the security gateway's namespace.
func newIPsecSite(t *testing.T) (s *site, onCell string) {
	testtier.Soak(t)
	if err := ipseclab.Available(); err != nil {
		testtier.Missing(t, "the IPsec lab ("+err.Error()+")")
	}
	s = newSite(t, "lego", "python3", "nft")
	lab, err := ipseclab.Start(s.dir)
	testkit.Check(t, err)
	t.Cleanup(func() {
		lab.Close()
		if log, _ := os.ReadFile(filepath.Join(lab.Gateway.Dir, "charon.log")); t.Failed() {
			t.Logf("the security gateway's log ends with:\n%s", log[max(0, len(log)-8000):])
		}
	})
	s.lab = lab
	s.enter, s.replacements = lab.Gateway.Enter(), []string{"/run/charon.vici", lab.Gateway.Socket}
	s.replacements = append(s.replacements, "127.0.0.1:8451", "127.0.0.1:82")                 // for askReady
	s.write("hosts", "127.0.0.1 localhost\n"+ipseclab.CoreAddress+" laptop.op-one.example\n") // for a challenge
	s.enter = append(s.enter, "unshare", "--mount", "sh", "-c", `mount --bind hosts /etc/hosts && exec "$@"`, "sh")
	s.up("--members", "1")
	s.run(`install_files; deliver GOOD SUSPENDED REVOKED; enrol GOOD SUSPENDED REVOKED; manufacture UNPUBLISHED`)

	s.install("strongswan/charon.conf", "charon.conf")
	lab.Gateway.Settings = s.run(`cat charon.conf`)
	s.install("strongswan/status-proxy.conf", "status-proxy.conf")
	lab.Gateway.Env = strings.Fields(s.run(`sed -n 's/^Environment=//p' status-proxy.conf`))
	testkit.Check(t, lab.Gateway.RestartCharon())
	s.install("strongswan/swanctl.conf", "segw/swanctl.conf")
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	s.run(`enrol_system SEGW segw.op-one.example gateway
		cp SEGW/op.pem segw/x509/segw.pem; cp SEGW/op.key segw/private/segw.key
		for host in segw cell; do
			cp $OP_ONE_CA $host/x509ca/root.pem
			openssl x509 -in etc/quorate/op-one-chain.pem -out $host/x509ca/issuer.pem
		done
		swanctl --load-all`)
	s.gateway("strongswan")
	s.write("www/index.html", "through the tunnel")
	s.background("python3", "-m", "http.server", "--bind", ipseclab.CoreAddress, "--directory", "www", "8080")
	return s, strings.Join(lab.Cell.Enter(), " ")
}

// TestCellRenews renews a cell's certificate by CMP and revokes the old one. Nobody initiates the tunnel again.
func TestCellRenews(t *testing.T) {
	s, onCell := newIPsecSite(t)
	const cmp = `openssl cmp -server $OP_ONE_HTTP/.well-known/cmp -trusted $OP_ONE_CA -cert old.pem -key old.key `
	renew :=
		`mv GOOD/op.pem old.pem; mv GOOD/op.key old.key; openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out GOOD/op.key
		` + cmp + `-cmd kur -newkey GOOD/op.key -certout GOOD/op.pem; `
	load := `cp GOOD/op.pem cell/x509/cell.pem; cp GOOD/op.key cell/private/cell.key; ` + onCell +
		` swanctl --load-all; `
	revoke := cmp + `-cmd rr -oldcert old.pem -revreason 4; `
	traffic := onCell + ` curl -sS -m 0.5 http://` + ipseclab.CoreAddress + `:8080/`
	// tunnel waits for a working tunnel other than the given one, and returns its id.
	tunnel := func(old string) string {
		t.Helper()
		begin := time.Now()
		s.eventually(`sas=$(swanctl --list-sas); [[ $sas = *ESTABLISHED* && $sas != *"`+old+` "* ]]; `+traffic,
			`^through the tunnel ok$`)
		if took := time.Since(begin); took > 8*time.Second { // Dead peer detection would take minutes.
			t.Errorf("the tunnel was back only after %v", took)
		} else {
			t.Logf("the tunnel works after %v", took)
		}
		return s.run(`swanctl --list-sas | grep -o '^cells: #[0-9]*,' | head -n 1`)
	}
	s.run(load)
	id := tunnel("none")
	s.run(renew + load)
	id = tunnel(id)
	s.run(revoke)
	id = tunnel(id)

	// The gateway ends the SA once more, in case strongSwan had not yet heard of the revocation. The next one lasts.
	s.eventually(`[[ $(swanctl --list-sas) != *"`+id+` "* ]]`, `ok$`)
	id = tunnel(id)
	s.eventually(`swanctl --list-sas`, id+`.*established \d\ds ago`)

	// A cell that revokes first is refused until it has loaded the new certificate.
	s.run(renew + revoke)
	s.eventually(`swanctl --list-sas`, `^ ok$`)
	s.run(load)
	tunnel(id)
}

// TestCellComesBack has the security gateway refuse a good cell for each cause in turn, and then ends the cause. Only
// the recipe's files act on the cell. A loop stands in for the recipe's timer, which TestSystemd runs.
func TestCellComesBack(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.install("strongswan/cell-reconnect.service", "cell-reconnect.service")
	s.run(`sed -n 's/^ExecStart=//p' cell-reconnect.service > reconnect
		cp GOOD/op.pem cell/x509/cell.pem; cp GOOD/op.key cell/private/cell.key; ` + onCell + ` swanctl --load-all`)
	s.background("bash", "-c", `while sleep 2; do `+onCell+` sh reconnect; done >& /dev/null`)
	traffic := onCell + ` curl -sS -m 0.5 http://` + ipseclab.CoreAddress + `:8080/`
	s.eventually(traffic, `^through the tunnel ok$`)

	script := func(text string) func() { return func() { s.run(text) } }
	// The cell must authenticate again to meet a change at the security gateway.
	const reload = `swanctl --load-all --clear; swanctl --terminate --ike cells --force`
	spoil := func(edit string) func() { return script(`sed -i.good '` + edit + `' segw/swanctl.conf; ` + reload) }
	repair := script(`mv segw/swanctl.conf.good segw/swanctl.conf; swanctl --load-all`)
	for _, cause := range []struct {
		name       string
		begin, end func()
		refusal    string // in the cell's log
	}{
		{"the cell is suspended", script(`quorate cert suspend $VENDOR GOOD/cert.pem`),
			script(`quorate cert resume $VENDOR GOOD/cert.pem`), "AUTHENTICATION_FAILED"},
		{"the rules refuse the cell", script(`sed -i.good s/small-cell/operator/ etc/quorate/gateway.json`),
			script(`mv etc/quorate/gateway.json{.good,}`), "received DELETE"},
		{"the connection is not loaded", spoil(`s/version = 2/version = 1/`), repair, "NO_PROPOSAL_CHOSEN"},
		{"there is no address for the cell", spoil(`/pools = cells/d`), repair, "INTERNAL_ADDRESS_FAILURE"},
		{"the core network is not offered", spoil(`s/10.1.0.0/10.9.0.0/`), repair, "TS_UNACCEPTABLE"},
		{"the gateway is down", func() {
			s.killGateway()
			s.run(reload)
		}, func() { s.gateway("strongswan") }, "AUTHENTICATION_FAILED"},
		{"charon is back before the CA", func() {
			testkit.Check(t, s.consortiumProcess.Signal(syscall.SIGTERM))
			testkit.Must(s.consortiumProcess.Wait())
			s.write("q/env", "") // The consortium has removed it, but every script reads it.
			testkit.Check(t, s.lab.Gateway.RestartCharon())
			s.run(`swanctl --load-all`)
		}, func() { s.up() }, "AUTHENTICATION_FAILED"},
	} {
		t.Log(cause.name)
		s.run(`: > cell/charon.log`)
		cause.begin()
		s.eventually(`cat cell/charon.log`, cause.refusal)
		cause.end()
		s.eventually(traffic, `^through the tunnel ok$`)
	}

	// The unit leaves a working tunnel alone, and does not add a second one.
	s.eventually(onCell+` swanctl --list-sas`, `established \d\ds ago`)
	s.expect(onCell+` swanctl --list-sas | grep -c INSTALLED`, `^1 ok$`)
}

// TestStrongSwan takes small cells from the factory to an IPsec tunnel with the operator's security gateway, and then
// withdraws them.
func TestStrongSwan(t *testing.T) {
	s, onCell := newIPsecSite(t)
	// This test initiates each tunnel itself, to see the result.
	s.replacements = append(s.replacements, "_action = start", "_action = none")
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	c := client{script: onCell + ` swanctl --terminate --ike operator --force || true
		cp $CERT cell/x509/cell.pem; cp $KEY cell/private/cell.key
		` + onCell + ` swanctl --load-all --clear
		` + onCell + ` swanctl --initiate --child core --timeout 20`,
		admitted: `initiate completed successfully.* ok$`, refused: `AUTHENTICATION_FAILED.* failed$`}
	traffic := onCell + ` curl -sS -m 2 http://` + ipseclab.CoreAddress + `:8080/`
	connects := func(script string) {
		t.Helper()
		s.expect(script, c.admitted)
		s.eventually(traffic, `^through the tunnel ok$`)
	}
	isCutOff := func(script string) {
		t.Helper()
		s.eventually(`swanctl --list-sas`, `^ ok$`)
		s.expect(traffic, `failed$`)
		s.expect(script, c.refused)
	}
	isCutOff(c.selfIssued("UNPUBLISHED"))

	connects(c.as("REVOKED"))
	s.run(`quorate cert revoke $VENDOR REVOKED/cert.pem`)
	isCutOff(c.as("REVOKED"))

	// This cell identifies itself by its DNS name. The others use their subject.
	byName := `sed -i '/certs = cell.pem/a id = acme-suspended.acme-cells.devices.op-one.example' cell/swanctl.conf; `
	connects(byName + c.as("SUSPENDED"))
	s.run(`quorate cert suspend $VENDOR SUSPENDED/cert.pem`)
	isCutOff(c.as("SUSPENDED"))

	// A good cell keeps its tunnel over several checks of all SAs, and when another one is revoked.
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	connects(c.as("GOOD"))
	s.eventually(`swanctl --list-sas`, `ACME-GOOD.*established ([4-9]|\d\d+)s ago`)
	s.run(`quorate cert revoke $VENDOR SUSPENDED/cert.pem`)
	s.eventually(`swanctl --list-sas`, `ACME-GOOD.*established \d\d+s ago`)
	s.expect(traffic, `^through the tunnel ok$`)
}

// TestOnlyIPsecCertificates shows each side a good certificate that is not meant for a tunnel.
func TestOnlyIPsecCertificates(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.replacements = append(s.replacements, "_action = start", "_action = none")
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	c := client{script: `cp $CERT cell/x509/cell.pem; cp $KEY cell/private/cell.key
		` + onCell + ` swanctl --load-all --clear
		` + onCell + ` swanctl --initiate --child core --timeout 20`}
	const noPolicy = `constraint requires cert policy`

	// Even the template of a gateway gives no tunnel to a client that has only passed a challenge.
	s.run(`quorate authority credential add --open --template gateway --challenge-name '*.op-one.example' \
			--challenge-network 10.1.0.0/24
		LEGO_CA_CERTIFICATES=$OP_ONE_CA lego --server $OP_ONE_URL/acme/open/directory --email a@op-one.example -a \
			--http -d laptop.op-one.example run --no-bundle
		mkdir OPEN; cp .lego/certificates/laptop.op-one.example.{crt,key} OPEN; mv OPEN/*.crt OPEN/op.pem
		mv OPEN/*.key OPEN/op.key
		enrol_system WEB segw.op-one.example server`)
	for _, holder := range []string{"OPEN", "WEB"} {
		s.run(`: > segw/charon.log`)
		s.expect(c.as(holder), `AUTHENTICATION_FAILED.* failed$`)
		s.expect(`cat segw/charon.log`, noPolicy)
	}

	// A web server's certificate for the same name does not pass for the security gateway.
	s.run(`cp WEB/op.pem segw/x509/segw.pem; cp WEB/op.key segw/private/segw.key; swanctl --load-all --clear`)
	s.expect(c.as("GOOD"), noPolicy+`.* failed$`)
}

// probe sends 1,000 datagrams to the core network in ten seconds, and prints how many were answered. With an argument,
// it is the server that answers them.
const probe = `import socket, sys, time
core, s = ("` + ipseclab.CoreAddress + `", 7), socket.socket(type=socket.SOCK_DGRAM)
if sys.argv[1:]:
    s.bind(core)
    while True:
        try: s.sendto(*s.recvfrom(9))
        except OSError: pass
s.setblocking(False)
answered = 0
for _ in range(1000):
    try:
        s.sendto(b"x", core)
        time.sleep(0.01)
        while s.recv(9): answered += 1
    except BlockingIOError: pass
    except OSError: time.sleep(0.01)
print(answered)
`

// TestRefusedPeerReconnects lets a peer reconnect for ever with an IPsec certificate that the rules refuse. It logs the
// figures of the guide.
func TestRefusedPeerReconnects(t *testing.T) {
	s, onCell := newIPsecSite(t)
	s.replacements = append(s.replacements, "_action = start", "_action = none")
	s.write("probe.py", probe)
	s.background("python3", "probe.py", "serve")
	// An admitted cell shows that the probe works.
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	s.run(`cp GOOD/op.pem cell/x509/cell.pem; cp GOOD/op.key cell/private/cell.key
		` + onCell + ` sh -c 'swanctl --load-all && swanctl --initiate --child core --timeout 20'`)
	s.expect(onCell+` python3 probe.py`, `^[1-9]\d* ok$`)
	s.run(onCell + ` swanctl --terminate --ike operator --force`)

	s.run(`enrol_system OTHER other.op-one.example gateway
		cp OTHER/op.pem cell/x509/cell.pem; cp OTHER/op.key cell/private/cell.key`)
	subject := strings.TrimPrefix(s.run(`openssl x509 -in OTHER/op.pem -noout -subject -nameopt sep_comma_plus_space`),
		"subject=")
	keyID := s.run(`openssl x509 -in OTHER/op.pem -noout -ext subjectKeyIdentifier | tail -n 1 | tr -d ' :'`)
	// strongSwan matches each identity to the certificate. The gateway cannot match the last.
	for _, identity := range []string{subject, strings.Replace(subject, "other", "OTHER", 1), "keyid:#" + keyID} {
		s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
		s.run(`: > segw/charon.log; sed -i '/certs = cell.pem/a id = "` + identity + `"' cell/swanctl.conf
			` + onCell + ` swanctl --load-all --clear`)
		// The peer does not wait to hear that its tunnel has ended. It opens the next one.
		_, stop := s.background("bash", "-c", `while :; do `+onCell+` swanctl --initiate --child core --timeout 5
			sleep 0.1; `+onCell+` swanctl --terminate --ike operator --force; done >& /dev/null`)
		const terminated = `grep -ac 'vici terminate' segw/charon.log`
		s.eventually(terminated, `^([2-9]|\d\d+) ok$`)
		s.run(`: > segw/charon.log`)
		t.Logf("%s: the core answered %s of 1,000 datagrams, in %s tunnels", identity,
			s.run(onCell+` python3 probe.py`), s.run(terminated))
		stop()
		s.eventually(onCell+` swanctl --terminate --ike operator --force >& /dev/null || true; swanctl --list-sas`,
			`^ ok$`)
	}
}
