package issuers

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
)

func TestCheckRootCRLs(t *testing.T) {
	const service = "http://ca.example"
	now, root := time.Now(), &x509.Certificate{Raw: []byte("root")}
	for _, c := range []struct {
		name, url string
		crl       *x509.RevocationList
		retired   bool
		want      string
	}{
		{"current", service + "/crl/root.crl", &x509.RevocationList{NextUpdate: now.Add(time.Hour)}, false, "<nil>"},
		{"expired", service + "/crl/root.crl", &x509.RevocationList{NextUpdate: now.Add(-time.Hour)}, false, "expired"},
		{"missing", service + "/crl/root.crl", nil, false, "has no CRL"},
		{"served elsewhere", service + ".org/root.crl", nil, false, "<nil>"},
		{"retired issuer", service + "/crl/root.crl", nil, true, "<nil>"},
	} {
		issuer := &Issuer{
			Chain:     []*x509.Certificate{{CRLDistributionPoints: []string{c.url}}, root},
			issuerRow: issuerRow{precedence: 1, retired: c.retired},
			notAfter:  now.Add(time.Hour),
		}
		s := State{Issuers: []*Issuer{issuer}, Roots: []*Root{{ID: ca.ID(root), Certificate: root, CRL: c.crl}}}
		if got := fmt.Sprint(s.CheckRootCRLs(service, now)); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
