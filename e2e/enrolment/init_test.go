//go:build e2e

package enrolment

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestExistingCA puts the issuing CA under a CA that OpenSSL runs, as the guide says.
func TestExistingCA(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	guide := harness.Section(t, "../../docs/guides/operator/README.md", "### Use an existing CA as the root")
	s.run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout corp.key -subj /CN=Corp -days 3000 \
			-out corp.pem -addext keyUsage=critical,keyCertSign,cRLSign
		` + harness.Blocks(guide, "sh")[0])
	s.fails(`join_service --chain chain.pem`, `add --ca-key`)
	s.fails(`join_service --ca-key ca.key --chain corp.pem`, `ca-not-usable`)
	s.run(`join_service --ca-key ca.key --chain chain.pem; test ! -e svc/offline/root.key; rm ca.key`)
	s.fails(`quorate serve --config svc/quorate.json`, `not registered yet; after the vote, run: quorate join`)
	s.run(`quorate join svc`, `Your admins must still register the service`)
	s.fails(`quorate join svc --signer q/orgs/op-one/admin-1.key`, `op-one requires 2 admin signatures; 1 was given`)

	// A crash before the last write leaves the registrations on the ledger, and the next run needs no keys.
	s.run(`cp -p svc/quorate.json before; quorate join svc $OPERATOR; mv svc/quorate.json after; mv before svc/quorate.json
		quorate join svc; quorate join svc; cmp after svc/quorate.json`)
	s.run(`stat -c %a svc/quorate.json svc/state/{admin-tls,secret,ca,service}.key | sort -u`, `^600$`)

	service := s.serve()
	s.setenv("CA", "corp.pem")
	s.run(`deliver A; cmp_ir A; quorate authority credential add --allow www.op-one.example; statuses A/op.pem`, good)
	service.stop()
}

// TestPKCS11 keeps the CA keys in SoftHSM2. It is a soak test because it needs a second build of the binary, with cgo.
func TestPKCS11(t *testing.T) {
	testtier.Soak(t)
	const module = "/usr/lib/softhsm/libsofthsm2.so"
	testtier.Peer(t, "softhsm2-util")
	testtier.Peer(t, "gcc")
	if _, err := os.Stat(module); err != nil {
		testtier.Missing(t, module)
	}
	s, _ := newShell(t, "--members", "1", "--no-services")
	t.Setenv("CGO_ENABLED", "1")
	testkit.Check(t, harness.Build("quorate", s.path("quorate-pkcs11"), "pkcs11"))
	s.useOwnService()
	s.setenv("SOFTHSM2_CONF", s.path("softhsm2.conf"))
	s.setenv("TOKEN", "pkcs11:module-path="+module+";token=q")
	s.run(`mkdir tokens; echo "directories.tokendir = $PWD/tokens" > softhsm2.conf; echo s3cret > pin
		softhsm2-util --init-token --free --label q --pin s3cret --so-pin 654321
		QUORATE=./quorate-pkcs11 create_service --root-key "$TOKEN;id=01;object=root?pin-source=$PWD/pin" \
			--ca-key "$TOKEN;id=02;object=ca?pin-source=$PWD/pin"
		test ! -e svc/state/ca.key; test ! -e svc/offline/root.key`)
	service := s.start(s.path("quorate-pkcs11"), "serve", "--config", "svc/quorate.json")
	s.run(`deliver A; cmp_ir A; statuses A/op.pem`, good)
	service.stop()
}
