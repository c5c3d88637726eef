package authority_test

import (
	"crypto/rand"
	"fmt"
	"math/big"
	"strings"
	"testing"

	zx509 "github.com/zmap/zcrypto/x509"
	"github.com/zmap/zlint/v3"
	"github.com/zmap/zlint/v3/lint"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
)

// TestLint runs zlint's RFC lints on every kind of certificate and CRL that Quorate generates.
func TestLint(t *testing.T) {
	var sources lint.SourceList
	for _, s := range lint.GlobalRegistry().Sources() {
		if strings.HasPrefix(string(s), "RFC") {
			sources = append(sources, s)
		}
	}
	registry := testkit.Must(lint.GlobalRegistry().Filter(lint.FilterOptions{IncludeSources: sources}))
	report := func(what string, results *zlint.ResultSet) {
		passed := 0
		for name, r := range results.Results {
			if r.Status >= lint.Error {
				t.Errorf("%s: %s %s", what, name, r.Details)
			} else if r.Status == lint.Pass {
				passed++
			}
		}
		if passed == 0 {
			t.Errorf("%s: no lint applied", what)
		}
	}
	certificate := func(what string, der []byte) {
		report(what, zlint.LintCertificateEx(testkit.Must(zx509.ParseCertificate(der)), registry))
	}
	for _, kind := range []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA} {
		key, cfg := newKey(kind), newConfig(kind)
		certificate(fmt.Sprint(kind, " root"), testkit.Must(authority.NewRoot(caConfig("Root", key, day))).Raw)
		certificate(fmt.Sprint(kind, " issuing CA"), cfg.Chain[0].Raw)
		responder := newKey(profile.P256)
		certificate(fmt.Sprint(kind, " responder"),
			testkit.Must(ocsp.DelegatedResponder(cfg.Chain[0], cfg.Key, responder.Public(), "responder", now,
				now.Add(day), rand.Reader)))

		state := &crl.State{Size: 9, AsOf: now}
		for i, why := range []int{0, ledger.KeyCompromise, ledger.CertificateHold} {
			state.Entries = append(state.Entries, crl.Entry{
				Serial: big.NewInt(int64(16 << i)), NotAfter: now, Since: now, Reason: why,
			})
		}
		for _, layout := range []crl.Layout{{}, cfg.CRL} {
			signer := testkit.Must(crl.NewSigner(crl.SignerConfig{CA: cfg.Chain[0], Key: cfg.Key, Layout: layout}))
			for _, shard := range []int{0, layout.Count() - 1} {
				report(fmt.Sprint(kind, " CRL"),
					zlint.LintRevocationListEx(testkit.Must(zx509.ParseRevocationList(testkit.Must(signer.Sign(state,
						shard)))), registry))
			}
		}

		a := testkit.Must(authority.New(newConfig(profile.P256)))
		certificate(fmt.Sprint(kind, " listener"),
			testkit.Must(a.SignListener(key.Public(), []string{"localhost", "127.0.0.1"}, day)).Raw)
		certificate(fmt.Sprint(kind, " CMP signer"), testkit.Must(a.SignCMPSigner(key.Public(), day)).Raw)
		for _, template := range authority.Templates() {
			if a.CheckKey(request(template, key)) != nil {
				continue
			}
			req := request(template, key)
			certificate(fmt.Sprint(kind, " ", template), testkit.Must(a.Sign(req)).Raw)
			if template.IsDevice() {
				req.Serial = strings.Repeat("a:", 32)
				certificate(fmt.Sprint(kind, " long serial"), testkit.Must(a.Sign(req)).Raw)
			}
			p, _ := profile.ByID(template.Profile())
			self := ca.SelfIssueConfig{
				Profile: p, Key: key, Serial: "ACME-1", Organisation: home, DNSNames: []string{"a.example"},
				NotBefore: now, Rand: rand.Reader,
			}
			switch p.ID {
			case profile.NF:
				self.Serial, self.Country, self.Instance, self.NFTypes = "", "DE", instance, []string{"AMF"}
			case profile.IoT:
				self.DNSNames, self.HardwareType = nil, "1.3.6.1.4.1.32473.1"
			}
			certificate(fmt.Sprint(kind, " self-issued ", p.Name), testkit.Must(ca.SelfIssue(self)))
		}
	}
	own := newKey(profile.P256)
	certificate("a member's own responder",
		testkit.Must(ocsp.SelfSignedResponder(own, "responder", now, now.Add(day), rand.Reader)))
}
