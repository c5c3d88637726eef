package stepca

import (
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"

	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/db"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestPlanWarnsOfCMPSigner(t *testing.T) {
	f := newFixture(t, oneACME)
	c := f.sign("web", "www.corp.example", func(c *x509.Certificate) { c.Subject.CommonName = "Quorate CMP RA" })
	text := strings.Join(f.plan(c, f.sign("web", "mail.corp.example")).Describe(), "\n")
	if strings.Count(text, "can pose as") != 1 || !strings.Contains(text, "Certificate "+c.SerialNumber.Text(16)) {
		t.Errorf("the plan is:\n%s", text)
	}
}

func TestImportWarnsOfCMPSigner(t *testing.T) {
	testtier.Slow(t)
	f := newFixture(t, oneACME)
	f.useDatabase("bbolt", filepath.Join(f.dir, "db"))
	c := f.sign("web", "www.corp.example", func(c *x509.Certificate) { c.Subject.CommonName = "Quorate CMP RA" })
	f.write(func(tables *db.DB, _ *acmedb.DB) { testkit.Check(t, tables.StoreCertificate(c.Certificate)) })
	if _, report := f.takeOver(); !strings.Contains(strings.Join(report.Describe(), "\n"), "can pose as") {
		t.Errorf("the report is %+v", report)
	}
}
