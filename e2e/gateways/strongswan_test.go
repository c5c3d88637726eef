//go:build e2e

package gateways

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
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
	s = newSite(t, "lego", "python3")
	lab, err := ipseclab.Start(s.dir)
	testkit.Check(t, err)
	t.Cleanup(func() {
		lab.Close()
		if log, _ := os.ReadFile(filepath.Join(lab.Gateway.Dir, "charon.log")); t.Failed() {
			t.Logf("the security gateway's log:\n%s", log)
		}
	})
	s.enter, s.replacements = lab.Gateway.Enter(), []string{"/run/charon.vici", lab.Gateway.Socket}
	s.up("--members", "1")
	s.run(`install_files; deliver GOOD SUSPENDED REVOKED; enrol GOOD SUSPENDED REVOKED; manufacture UNPUBLISHED`)

	var credential struct{ ID, Secret string }
	testkit.Check(t,
		json.Unmarshal([]byte(s.run(`quorate authority credential add --allow segw.op-one.example `+
			`--template gateway --json`)), &credential))
	s.install("strongswan/swanctl.conf", "segw/swanctl.conf")
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	s.run(`LEGO_CA_CERTIFICATES=$OP_ONE_CA lego --server $OP_ONE_URL/acme/directory --email ops@op-one.example --accept-tos \
			--eab --kid=` + credential.ID + ` --hmac=` + credential.Secret +
		` --http -d segw.op-one.example run --no-bundle
		openssl x509 -in .lego/certificates/segw.op-one.example.crt -out segw/x509/segw.pem
		cp .lego/certificates/segw.op-one.example.key segw/private/segw.key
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
	s.run(`quorate cert resume $VENDOR SUSPENDED/cert.pem`)
	s.eventually(c.as("SUSPENDED"), c.admitted)

	// A good cell keeps its tunnel when another one is revoked, and beyond the time that an unknown identity is given.
	s.install("strongswan/cell-swanctl.conf", "cell/swanctl.conf")
	connects(c.as("GOOD"))
	s.eventually(`swanctl --list-sas`, `ACME-GOOD.*established ([4-9]|\d\d+)s ago`)
	s.run(`quorate cert revoke $VENDOR SUSPENDED/cert.pem`)
	s.eventually(`swanctl --list-sas`, `ACME-GOOD.*established \d\d+s ago`)
	s.expect(traffic, `^through the tunnel ok$`)
}
