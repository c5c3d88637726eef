//go:build e2e

package enrolment

import (
	"os"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestExistingCA puts the issuing CA under a CA that OpenSSL runs.
func TestExistingCA(t *testing.T) {
	s, _ := newShell(t, "--members", "1", "--no-services")
	s.useOwnService()
	s.run(`quorate $INIT --csr
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout corp.key -subj /CN=Corp -days 900 -out corp.pem \
			-addext keyUsage=critical,keyCertSign,cRLSign
		openssl x509 -req -in svc/ca.csr -CA corp.pem -CAkey corp.key -copy_extensions copy -days 800 -out issued.pem
		cat issued.pem corp.pem > chain.pem`)
	s.fails(`quorate $INIT $OPERATOR`, `waiting for its certificate`)
	s.fails(`quorate $INIT $OPERATOR --chain corp.pem`, `ca-not-usable`)
	s.fails(`quorate $INIT --signer q/orgs/op-one/admin-1.key --chain chain.pem`,
		`op-one requires 2 admin signatures; 1 was given`)
	s.run(`quorate $INIT $OPERATOR --chain chain.pem; test ! -e svc/root.key`)
	s.fails(`quorate $INIT $OPERATOR --chain chain.pem`, `exists already`)
	s.run(`stat -c %a svc/{service.json,admin.json,admin-tls.key,secret.key,ca.key,service.key} | sort -u`, `^600$`)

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
		./quorate-pkcs11 $INIT $OPERATOR --root-key "$TOKEN;id=01;object=root?pin-source=$PWD/pin" \
			--ca-key "$TOKEN;id=02;object=ca?pin-source=$PWD/pin"
		test ! -e svc/ca.key; test ! -e svc/root.key`)
	service := s.start(s.path("quorate-pkcs11"), "serve", "--config", "svc/service.json")
	s.run(`deliver A; cmp_ir A; statuses A/op.pem`, good)
	service.stop()
}
