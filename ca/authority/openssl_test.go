//go:build e2e

package authority_test

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestIssuingCAUnderOpenSSL(t *testing.T) {
	openssl, dir, cfg := testtier.Peer(t, "openssl"), t.TempDir(), newConfig(profile.P256)
	csr := pem.EncodeToMemory(&pem.Block{
		Type:  "CERTIFICATE REQUEST",
		Bytes: testkit.Must(authority.NewCSR(caConfig("Issuing CA", cfg.Key, 0))),
	})
	if err := os.WriteFile(filepath.Join(dir, "ca.csr"), csr, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{
		"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -keyout root.key -out root.pem -days 10 " +
			"-subj /CN=Existing",
		"x509 -req -in ca.csr -CA root.pem -CAkey root.key -copy_extensions copy -days 20 -out ca.pem",
	} {
		cmd := exec.Command(openssl, strings.Fields(args)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("openssl %s: %v\n%s", args, err, out)
		}
	}
	for i, name := range []string{"ca.pem", "root.pem"} {
		cfg.Chain[i] = testkit.Must(x509.ParseCertificate(testkit.Must(ca.ReadCertificate(filepath.Join(dir, name)))))
	}
	cfg.Now = nil
	cert := testkit.Must(testkit.Must(authority.New(cfg)).Sign(request(authority.Server, newKey(profile.P256))))
	if !cert.NotAfter.Equal(cfg.Chain[1].NotAfter) {
		t.Errorf("the certificate ends at %v and the root at %v", cert.NotAfter, cfg.Chain[1].NotAfter)
	}
}
