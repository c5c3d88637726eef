package stepca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	stepacme "github.com/smallstep/certificates/acme"
	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/authority/provisioner"
	"github.com/smallstep/certificates/db"
	"go.step.sm/crypto/jose"
	"go.step.sm/crypto/minica"
	"go.step.sm/crypto/pemutil"
	"go.step.sm/crypto/x509util"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// A fixture is a STEPPATH whose database smallstep's own packages write.
type fixture struct {
	t      testing.TB
	dir    string
	ca     *minica.CA
	config map[string]any
	db     *db.Config
}

// newFixture writes a step-ca with the JSON of its section "authority". Its paths are those of another machine.
func newFixture(t testing.TB, authority string) *fixture {
	f := &fixture{t: t, dir: t.TempDir(), ca: testkit.Must(minica.New())}
	for _, dir := range []string{"certs", "config", "secrets"} {
		testkit.Check(t, os.Mkdir(filepath.Join(f.dir, dir), 0o700))
	}
	save := func(value any, path string, options ...pemutil.Options) string {
		testkit.Must(pemutil.Serialize(value, append(options, pemutil.ToFile(filepath.Join(f.dir, path), 0o600))...))
		return "/no/such/home/" + path
	}
	f.config = map[string]any{
		"root":     save(f.ca.Root, "certs/root_ca.crt"),
		"crt":      save(f.ca.Intermediate, "certs/intermediate_ca.crt"),
		"key":      save(f.ca.Signer, "secrets/intermediate_ca_key", pemutil.WithPassword([]byte("secret"))),
		"password": "secret",
		"address":  ":9000",
		"dnsNames": []string{"localhost", "ca.corp.example"},
	}
	f.set("authority", json.RawMessage(authority))
	return f
}

func (f *fixture) set(field string, value any) {
	f.config[field] = value
	testkit.Check(f.t,
		os.WriteFile(filepath.Join(f.dir, "config", "ca.json"), testkit.Must(json.Marshal(f.config)), 0o600))
}

func (f *fixture) useDatabase(kind, source string) {
	f.db = &db.Config{Type: kind, DataSource: source}
	f.set("db", f.db)
}

// write opens the database as step-ca does, for the time of a call.
func (f *fixture) write(change func(*db.DB, *acmedb.DB)) {
	tables := testkit.Must(db.New(f.db)).(*db.DB)
	change(tables, testkit.Must(acmedb.New(tables.DB)))
	testkit.Check(f.t, tables.Shutdown())
}

func (f *fixture) read() *Source {
	f.t.Helper()
	s, err := Read(f.t.Context(), f.dir)
	testkit.Check(f.t, err)
	return s
}

// sign returns a certificate of a provisioner for one day. Spaces separate the names.
func (f *fixture) sign(from, names string, edits ...func(*x509.Certificate)) Certificate {
	now := time.Now()
	template := &x509.Certificate{
		Subject:         pkix.Name{CommonName: strings.Fields(names)[0]},
		PublicKey:       enrolltest.NewKey(f.t).Public(),
		NotBefore:       now.Add(-time.Minute),
		NotAfter:        now.Add(24 * time.Hour),
		ExtKeyUsage:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		ExtraExtensions: []pkix.Extension{testkit.Must((&provisioner.Extension{Name: from}).ToExtension())},
	}
	template.DNSNames, template.IPAddresses, template.EmailAddresses, template.URIs =
		x509util.SplitSANs(strings.Fields(names))
	for _, edit := range edits {
		edit(template)
	}
	return Certificate{Certificate: testkit.Must(f.ca.Sign(template)), Origin: Origin{ProvisionerName: from}}
}

// addAccount stores a valid account of an ACME provisioner in ca.json.
func (f *fixture) addAccount(tables *acmedb.DB, from string) *stepacme.Account {
	a := &stepacme.Account{
		Key:             &jose.JSONWebKey{Key: enrolltest.NewKey(f.t).Public()},
		Status:          stepacme.StatusValid,
		ProvisionerID:   "acme/" + from,
		ProvisionerName: from,
	}
	testkit.Check(f.t, tables.CreateAccount(f.t.Context(), a))
	return a
}

// files returns the content of every file in the directory.
func (f *fixture) files() map[string]string {
	all := map[string]string{}
	testkit.Check(f.t, filepath.WalkDir(f.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			all[path] = string(testkit.Must(os.ReadFile(path)))
		}
		return err
	}))
	return all
}
