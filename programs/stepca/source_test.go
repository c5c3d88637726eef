package stepca

import (
	"crypto/x509"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	stepacme "github.com/smallstep/certificates/acme"
	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	stepauthority "github.com/smallstep/certificates/authority"
	"github.com/smallstep/certificates/authority/admin"
	admindb "github.com/smallstep/certificates/authority/admin/db/nosql"
	"github.com/smallstep/certificates/authority/provisioner"
	"github.com/smallstep/certificates/db"
	"github.com/smallstep/linkedca"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const oneACME = `{"provisioners": [{"type": "ACME", "name": "web"}]}`

func TestReadDatabases(t *testing.T) {
	for _, kind := range []string{"badger", "badgerv2", "bbolt"} {
		t.Run(kind, func(t *testing.T) {
			f := newFixture(t, oneACME)
			f.useDatabase(kind, filepath.Join(f.dir, "db"))
			testRead(f)
		})
	}
}

func TestReadPostgres(t *testing.T) {
	testtier.Slow(t)
	f := newFixture(t, oneACME)
	f.useDatabase("postgresql", storetest.Postgres(t))
	testRead(f)
	d := testkit.Must(stepPath(f.dir).openReadOnly(*f.db))
	defer d.Close()
	if err := d.Set([]byte("x509_certs"), []byte("1"), nil); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("a write got %v", err)
	}
}

// testRead reads a database while step-ca has it open.
func testRead(f *fixture) {
	t, ctx, cert := f.t, f.t.Context(), f.sign("web", "www.corp.example")
	f.write(func(tables *db.DB, acme *acmedb.DB) {
		account, revoked := f.addAccount(acme, "web"), time.Unix(1e9, 0).UTC()
		testkit.Check(t, tables.StoreCertificateChain(&provisioner.ACME{Name: "web"}, cert.Certificate))
		testkit.Check(t,
			acme.CreateCertificate(ctx, &stepacme.Certificate{AccountID: account.ID, Leaf: cert.Certificate}))
		testkit.Check(t, tables.Revoke(&db.RevokedCertificateInfo{Serial: "77", ReasonCode: 1, RevokedAt: revoked}))
		testkit.Check(t, tables.StoreCRL(&db.CertificateRevocationListInfo{Number: 41}))
		unused := testkit.Must(acme.CreateExternalAccountKey(ctx, "acme/web", ""))
		used := testkit.Must(acme.CreateExternalAccountKey(ctx, "acme/web", ""))
		testkit.Check(t, used.BindTo(account))
		testkit.Check(t, acme.UpdateExternalAccountKey(ctx, "acme/web", used))

		before, s := f.files(), f.read()
		if !maps.Equal(before, f.files()) {
			t.Error("reading has changed the directory")
		}
		if len(s.Certificates) != 1 || len(s.Accounts) != 1 || len(s.Revocations) != 1 || len(s.Bindings) != 1 {
			t.Fatalf("the records are %+v", s.Records)
		}
		if c := s.Certificates[0]; !c.Equal(cert.Certificate) || c.Origin != (Origin{"acme/web", "web"}) ||
			c.Account != account.ID {
			t.Errorf("the certificate is from %v and the account %q", c.Origin, c.Account)
		}
		if a := s.Accounts[0]; a.ID != account.ID || a.Status != "valid" || s.provisionerOfAccount(a.Origin) != 0 {
			t.Errorf("the account is %+v", a)
		}
		if r := s.Revocations[0]; r.Serial.Int64() != 77 || r.Reason != 1 || !r.Time.Equal(revoked) {
			t.Errorf("the revocation is %+v", r)
		}
		if b := s.Bindings[0]; b.ID != unused.ID || !slices.Equal(b.Key, unused.HmacKey) || s.CRLNumber.Int64() != 41 {
			t.Errorf("the binding key is %s, and the CRL number %v", b.ID, s.CRLNumber)
		}
		if !slices.EqualFunc(s.Chain, []*x509.Certificate{f.ca.Intermediate, f.ca.Root}, (*x509.Certificate).Equal) {
			t.Error("the chain is not the intermediate and the root")
		}
	})
}

func TestReadAdministered(t *testing.T) {
	f := newFixture(t, `{"enableAdmin": true, "provisioners": [{"type": "ACME", "name": "ignored"}],
		"claims": {"disableRenewal": true}}`)
	f.useDatabase("bbolt", filepath.Join(f.dir, "db"))
	f.write(func(tables *db.DB, _ *acmedb.DB) {
		store := testkit.Must(admindb.New(tables.DB, admin.DefaultAuthorityID))
		for _, name := range []string{"kept", "deleted"} {
			p := testkit.Must(stepauthority.ProvisionerToLinkedca(&provisioner.ACME{
				Name:       name,
				RequireEAB: true,
				Challenges: []provisioner.ACMEChallenge{provisioner.DNS_01},
				Options: &provisioner.Options{Webhooks: []*provisioner.Webhook{
					{Name: "ask", Kind: "AUTHORIZING", CertType: "X509"},
				}},
			}))
			testkit.Check(t, store.CreateProvisioner(t.Context(), p))
			if name == "deleted" {
				testkit.Check(t, store.DeleteProvisioner(t.Context(), p.Id))
			}
		}
		testkit.Check(t, store.CreateAuthorityPolicy(t.Context(), &linkedca.Policy{
			X509: &linkedca.X509Policy{Allow: &linkedca.X509Names{Dns: []string{"*.corp.example"}}},
		}))
	})
	s := f.read()
	if len(s.Provisioners) != 1 {
		t.Fatalf("the provisioners are %+v", s.Provisioners)
	}
	if p := s.Provisioners[0]; p.Name != "kept" || !p.RequiresBinding || p.Renews || len(p.Webhooks) != 1 ||
		!slices.Equal(p.Challenges, []string{"dns-01"}) {
		t.Errorf("the provisioner is %+v", p)
	}
	if !slices.Equal(s.Policy.GetAllowedNameOptions().DNSDomains, []string{"*.corp.example"}) {
		t.Errorf("the policy is %+v", s.Policy)
	}
}

func TestReadRefusals(t *testing.T) {
	type object = map[string]any
	for want, change := range map[string]object{
		"not badger, bbolt or postgresql": {"db": object{"type": "mysql"}},
		"correct db.dataSource":           {"db": object{"type": "badgerv2", "dataSource": "missing"}},
		"MANIFEST":                        {"db": object{"type": "badgerv2", "dataSource": "certs"}},
		"linked CA":                       {"authority": object{"deploymentType": "linked"}},
		"registration authority":          {"authority": object{"type": "stepcas"}},
		"no root in ca.json":              {"root": []string{}},
		"libkmsp11.so":                    {"kms": object{"type": "cloudkms"}, "key": "projects/p/locations/l"},
		"aws-kms-pkcs11":                  {"kms": object{"type": "awskms"}, "key": "awskms:key-id=1"},
		"passphrase":                      {"password": "wrong"},
	} {
		f := newFixture(t, oneACME)
		for field, value := range change {
			f.set(field, value)
		}
		s, err := Read(t.Context(), f.dir)
		if err == nil {
			_, err = s.OpenKey(time.Now())
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", change, err, want)
		}
	}
}

func TestJoinPKCS11(t *testing.T) {
	const token, key = "pkcs11:module-path=/lib/p.so;token=ca", "pkcs11:id=7331;object=intermediate"
	const joined = token + ";id=7331;object=intermediate"
	for _, test := range [][3]string{
		{token, "", joined},
		{token, "a&b", joined + "?pin-value=a%26b"},
		{token + "?pin-source=/pin", "ignored", joined + "?pin-source=/pin"},
	} {
		if got, err := joinPKCS11(test[0], key, test[1]); got != test[2] || err != nil {
			t.Errorf("got %q and %v, want %q", got, err, test[2])
		}
	}
}
