package imported

import (
	"crypto/x509"
	"encoding/asn1"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestWarnings(t *testing.T) {
	f := newFixture(t, storetest.SQLite(t))
	named := func(c *x509.Certificate) { c.Subject.CommonName = "quorate  CMP RA" }
	usage := func(c *x509.Certificate) { c.UnknownExtKeyUsage = []asn1.ObjectIdentifier{authority.OIDCMCRA} }
	expired := func(c *x509.Certificate) { c.NotAfter = start() }
	items := []Item{certificate(f.ca.sign(1, named)), certificate(f.ca.sign(2, named, expired))}
	for range pageRows { // The findings come from two parts.
		items = append(items, f.ca.revocation("1", 1, 0))
	}
	items = append(items, certificate(f.ca.sign(3, usage)), certificate(f.ca.sign(4)))
	for _, dryRun := range []bool{true, false, false} {
		got := testkit.Must(Import(t.Context(), f, stream(items...), Options{DryRun: dryRun})).Warnings
		if len(got) != 2 || !strings.HasPrefix(got[0], "Certificate 1 ") || !strings.Contains(got[1], "Revoke it") {
			t.Errorf("the warnings are %q", got)
		}
	}
}

func TestUncheckedCredentialReplacesNone(t *testing.T) {
	f := newFixture(t, storetest.SQLite(t))
	der := f.ca.sign(1)
	f.add(certificate(der))
	testkit.Must(f.db.Exec(`UPDATE imported_certificates SET credential = 'first'`))
	item := testkit.Must(checkItem(Item{Certificate: &Certificate{DER: der, Credential: "second"}}, f.cfg.Chains()))
	testkit.Check(t, f.review(t.Context(), &item, new(Findings)))
	if item.Certificate.Credential != "" {
		t.Error("the import would replace the credential, although it cannot know whether the new one works")
	}
}
