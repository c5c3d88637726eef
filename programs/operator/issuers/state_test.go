package issuers

import (
	"crypto/x509"
	"errors"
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
		{"future", service + "/crl/root.crl", &x509.RevocationList{ThisUpdate: now.Add(time.Hour)}, false, "not valid before"},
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

// TestFutureIssuer checks that an issuer neither serves before its start nor keeps the service unready. Gateways must
// keep it, because this instance's clock may be the wrong one.
func TestFutureIssuer(t *testing.T) {
	now, root := time.Now(), &x509.Certificate{Raw: []byte("root")}
	issuer := &Issuer{
		Chain:     []*x509.Certificate{root},
		NotBefore: now.Add(time.Hour),
		Err:       errors.New("no key"),
		issuerRow: issuerRow{precedence: 1},
		notAfter:  now.Add(2 * time.Hour),
	}
	var s Set
	s.state.Store(&State{Issuers: []*Issuer{issuer}, Roots: []*Root{{ID: ca.ID(root), endorsed: true}}, at: now})
	if issuer.Serves(now) || !issuer.Serves(issuer.NotBefore) {
		t.Error("the issuer does not begin to serve at its start")
	}
	if err := s.CheckKeys(); err != nil {
		t.Error(err)
	}
	if got := fmt.Sprint(s.Check(t.Context())); !strings.Contains(got, "not valid before") {
		t.Errorf("the warning is %s", got)
	}
	if len(s.State().Directory().Chains) != 1 {
		t.Error("the directory omits the issuer")
	}
}
