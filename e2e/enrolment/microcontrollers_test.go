//go:build e2e

package enrolment

import (
	"os"
	"regexp"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestMicrocontrollers runs the factory guide's commands, which publish certificates from Mbed TLS and wolfSSL.
func TestMicrocontrollers(t *testing.T) {
	t.Parallel()
	testtier.Peer(t, "cc")
	for _, header := range []string{"/usr/include/mbedtls/x509_crt.h", "/usr/include/wolfssl/options.h"} {
		if _, err := os.Stat(header); err != nil {
			testtier.Missing(t, header)
		}
	}
	s, _ := newShell(t, "--members", "1", "--no-services")
	testkit.Check(t, os.CopyFS(s.dir, os.DirFS("../../docs/guides/factory/microcontrollers")))
	guide := testkit.Must(os.ReadFile(s.path("README.md")))
	s.run(string(regexp.MustCompile("(?s)```sh\n(.*?)```").FindSubmatch(guide)[1]), `2 published, 0 refused`)
	// Each program has saved the key of its certificate.
	s.run(`for n in 1 2; do
		cmp <(openssl pkey -in $n.key -pubout) <(openssl x509 -in certs/$n.der -noout -pubkey)
	done`)
}
