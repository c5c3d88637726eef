package stepca

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	stepacme "github.com/smallstep/certificates/acme"
	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/db"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
)

// takeOver creates an installation from the fixture, and returns its service.
func (f *fixture) takeOver() (*operator.Config, *Report) {
	s := f.read()
	takeover := &Takeover{
		Source: s,
		Plan:   testkit.Must(NewPlan(s, Options{Now: time.Now()})),
		Key:    testkit.Must(s.OpenKey(time.Now())),
		Now:    time.Now,
	}
	cfg := installation.CreateConfig{Dir: filepath.Join(f.t.TempDir(), "corp")}
	takeover.Configure(&cfg)
	_, err := installation.Create(f.t.Context(), cfg)
	testkit.Check(f.t, err)
	return testkit.Must(installation.ReadService(filepath.Join(cfg.Dir, installation.ConfigName))), takeover.Imported
}

// TestThereAndBack covers the settings that are not step-ca's defaults. e2e/scripts has the real programs.
func TestThereAndBack(t *testing.T) {
	testtier.Slow(t)
	const provisioners = `{"provisioners": [{"type": "ACME", "name": "bound", "requireEAB": true,
		"claims": {"allowRenewalAfterExpiry": true}},
		{"type": "ACME", "name": "web", "claims": {"disableRenewal": true}}, {"type": "X5C", "name": "hosts"%s}]}`
	ctx, f := t.Context(), newFixture(t, fmt.Sprintf(provisioners, ""))
	f.useDatabase("bbolt", filepath.Join(f.dir, "db"))
	bound, web, host := f.sign("bound", "a.corp.example"), f.sign("web", "b.corp.example"), f.sign("hosts", "nas")
	expired := f.sign("bound", "c.corp.example", func(c *x509.Certificate) { c.NotAfter = c.NotBefore })
	var account *stepacme.Account
	f.write(func(tables *db.DB, acme *acmedb.DB) {
		for _, c := range []Certificate{bound, web, host, expired} {
			testkit.Check(t, tables.StoreCertificate(c.Certificate))
		}
		account = f.addAccount(acme, "bound")
		f.addAccount(acme, "web")
		f.addAccount(acme, "removed")
		testkit.Must(acme.CreateExternalAccountKey(ctx, "acme/bound", ""))
	})
	service, report := f.takeOver()
	if report.Certificates != 4 || report.Accounts != 2 || len(report.Changes)+len(report.Stranded) != 0 {
		t.Errorf("the first import is %+v", report)
	}
	inspect := func(look func(d operator.Database, credentialOf func(Certificate) string)) {
		testkit.Check(t, operator.Locally(ctx, service, time.Now, audittrail.Event{Action: "test"},
			func(d operator.Database) error {
				look(d, func(c Certificate) string {
					return testkit.Must(imported.New(imported.Config{DB: d.DB}).Find(ctx, c.SerialNumber))[0].Credential
				})
				return nil
			}))
	}

	// Before the switch, one provisioner gets a restriction, and another issues a new name.
	f.set("authority", json.RawMessage(fmt.Sprintf(provisioners, `, "options": {"webhooks": [{"name": "ask"}]}`)))
	f.write(func(tables *db.DB, _ *acmedb.DB) {
		testkit.Check(t, tables.StoreCertificate(f.sign("web", "new.other.example").Certificate))
		testkit.Check(t, tables.Revoke(&db.RevokedCertificateInfo{Serial: "77", ReasonCode: 8, RevokedAt: time.Now()}))
	})
	report = testkit.Must(Import(ctx, f.read(), service, time.Now))
	if text := strings.Join(report.Describe(), "\n"); report.Certificates != 1 || report.Revocations != 1 ||
		len(report.Changes) != 1 || len(report.Stranded) != 2 || !strings.Contains(text, "allow new.other.example") {
		t.Errorf("the second import is %+v", report)
	}
	inspect(func(d operator.Database, credentialOf func(Certificate) string) {
		if c := testkit.Must(d.Credentials.Get(ctx, credentialOf(web))); c.Directory != "web" || c.SelfRenewal {
			t.Errorf("the credential of a provisioner that disables renewal is %+v", c)
		}
		if c := testkit.Must(d.Credentials.Get(ctx, credentialOf(host))); c.Status != enroll.CredentialDisabled {
			t.Errorf("the credential of a changed provisioner is %s", c.Status)
		}
		testkit.Must(d.Credentials.Revoke(ctx, credentialOf(bound), true))
	})

	for _, want := range []HandedBack{{Revocations: 2, Accounts: 1, Bindings: 1}, {}} {
		want.Reopened = []string{"bound", "hosts"}
		if got := testkit.Must(HandBack(ctx, f.dir, service, time.Now)); !reflect.DeepEqual(*got, want) {
			t.Errorf("handed back %+v, want %+v", got, want)
		}
	}
	f.write(func(tables *db.DB, acme *acmedb.DB) {
		if !testkit.Must(tables.IsRevoked(bound.SerialNumber.String())) ||
			!testkit.Must(tables.IsRevoked(expired.SerialNumber.String())) ||
			testkit.Must(tables.IsRevoked(web.SerialNumber.String())) ||
			testkit.Must(acme.GetAccount(ctx, account.ID)).IsValid() {
			t.Error("step-ca does not have exactly Quorate's revocations")
		}
	})

	other := newFixture(t, oneACME)
	_, err1 := Import(ctx, other.read(), service, time.Now)
	_, err2 := HandBack(ctx, other.dir, service, time.Now)
	if text := fmt.Sprint(err1, err2); strings.Count(text, "another key") != 2 {
		t.Errorf("another step-ca got %s", text)
	}
}
