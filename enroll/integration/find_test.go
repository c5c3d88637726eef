package integration

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// among returns the certificates that are among the records.
func among(records []enroll.Record, certs ...*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(certs, func(cert *x509.Certificate) bool {
		serial := cert.SerialNumber.Text(16)
		return !slices.ContainsFunc(records, func(r enroll.Record) bool { return r.Serial == serial })
	})
}

func testFind(f *fixture) {
	_, holder := f.holder(allow("www.berlin.op-one.example"))
	server := f.issue(f.request(holder, "www.berlin.op-one.example"))
	cell := f.issue(f.request(f.authenticate(f.device("ACME-FIND-77" + rand.Text()[:8]))))
	old := f.importOld(f.signOld("mail.bonn.op-one.example"), "", "")
	for want, texts := range map[*x509.Certificate][]string{
		server: {"www", "WWW.berl", "berlin", "serv", server.SerialNumber.Text(16)[:12],
			strings.ReplaceAll(fmt.Sprintf("00 % X", server.SerialNumber.Bytes()), " ", ":")},
		cell: {"acme-find", "FIND-7"},
		old:  {"mail", "bonn.op", old.SerialNumber.Text(16)[:12]},
		nil:  {"erlin", "%", "\x00\xff"},
	} {
		for _, text := range texts {
			found := among(testkit.Must(f.Find(f.t.Context(), text, 20)), server, cell, old)
			if want == nil && len(found) > 0 || want != nil && !slices.Equal(found, []*x509.Certificate{want}) {
				f.t.Errorf("%q finds %d certificates, or the wrong one", text, len(found))
			}
		}
	}
	testkit.Check(f.t, f.Revoke(f.t.Context(), nil, server.SerialNumber, 0))
	for text, want := range map[string][]*x509.Certificate{
		"VAL": {cell, old}, "revoked": {server}, "imported": {old}, "revoking": nil, "expired": nil, "1999-": nil,
		"20": {server, cell, old},
	} {
		found := among(testkit.Must(f.Find(f.t.Context(), text, 999)), server, cell, old)
		if !slices.Equal(found, want) {
			f.t.Errorf("%q finds %d certificates, or the wrong ones", text, len(found))
		}
	}
	whole := enroll.CertificateFilter{Name: "berlin.op-one.example"}
	if found := testkit.Must(f.Search(f.t.Context(), whole, "", 9)); len(found) > 0 {
		f.t.Errorf("a whole name finds %+v", found)
	}
}

func testUnrenewed(f *fixture) {
	const name = "vpn.op-one.example"
	var all []*x509.Certificate
	add := func(cert *x509.Certificate) *x509.Certificate {
		all = append(all, cert)
		return cert
	}
	unrenewed := func(after string, want ...*x509.Certificate) {
		f.t.Helper()
		found := testkit.Must(f.Search(f.t.Context(), enroll.CertificateFilter{Unrenewed: true}, "", 100))
		if got := among(found, slices.Clone(all)...); !slices.Equal(got, want) {
			f.t.Errorf("after %s, the list has %+v", after, found)
		}
	}
	lasting := func(d time.Duration) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.NotAfter = time.Now().Add(d) }
	}
	other := add(f.importOld(f.signOld("other.op-one.example"), "", ""))
	second := add(f.importOld(f.signOld(name, lasting(2*time.Hour)), "", ""))
	first := add(f.importOld(f.signOld(name, lasting(time.Hour)), "", ""))
	unrenewed("an import in reverse order", other, second)

	_, holder := f.holder(allow(name))
	issued := add(f.issue(f.request(holder, name)))
	unrenewed("a renewal", other, issued)
	testkit.Check(f.t, f.Revoke(f.t.Context(), nil, issued.SerialNumber, 0))
	unrenewed("the revocation of the renewal", other, second)
	f.importRevocation(second, 0)
	unrenewed("the revocation of its predecessor", other, first)
}

func testDue(f *fixture) {
	_, holder := f.holder(allow("manual.due.op-one.example"))
	manual := f.issue(f.request(holder, "manual.due.op-one.example"))
	first := f.issue(f.request(f.authenticate(f.device("ACME-DUE-" + rand.Text()[:8]))))
	renewed := f.issue(f.request(f.authenticate(first)))
	old := f.importOld(f.signOld("old.due.op-one.example"), "", "")
	oldByACME := f.importOld(f.signOld("acme.due.op-one.example"), "", "")
	testkit.Must(f.db.Exec(`UPDATE imported_certificates SET account = 'a' WHERE serial = $1`,
		oldByACME.SerialNumber.Text(16)))
	listed := func(cert *x509.Certificate, lifeLeft time.Duration) bool {
		at := cert.NotAfter.Add(-cert.NotAfter.Sub(cert.NotBefore) / 100 * lifeLeft)
		filter := enroll.CertificateFilter{Serial: cert.SerialNumber.Text(16), DueBy: at}
		return len(testkit.Must(f.Search(f.t.Context(), filter, "", 1))) == 1
	}
	for cert, automatic := range map[*x509.Certificate]bool{manual: false, old: false, renewed: true, oldByACME: true} {
		if listed(cert, 26) == automatic || !listed(cert, 24) {
			f.t.Errorf("%s is due at the wrong time", cert.DNSNames)
		}
	}
}
