package imported

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

func start() time.Time { return time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC) }

// An oldCA signs what the tests import.
type oldCA struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func newCA(name string) oldCA {
	_, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: start().AddDate(-1, 0, 0),
		NotAfter: start().AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return oldCA{testkit.Must(x509.ParseCertificate(der)), key}
}

func (c oldCA) sign(serial int64, edits ...func(*x509.Certificate)) []byte {
	key := make(ed25519.PublicKey, ed25519.PublicKeySize)
	rand.Read(key)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), DNSNames: []string{fmt.Sprintf("host-%d.example", serial)},
		NotBefore: start().AddDate(0, -1, 0), NotAfter: start().AddDate(0, 1, 0),
	}
	for _, edit := range edits {
		edit(template)
	}
	return testkit.Must(x509.CreateCertificate(rand.Reader, template, c.cert, key, c.key))
}

func (c oldCA) crl(number *big.Int, entries ...x509.RevocationListEntry) []byte {
	return testkit.Must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: number, ThisUpdate: start(), NextUpdate: start().Add(time.Hour), RevokedCertificateEntries: entries,
	}, c.cert, c.key))
}

func (c oldCA) revocation(serial string, daysAgo, crlReason int) Item {
	return Item{Revocation: &Revocation{
		Issuer: IssuerKey(c.cert), Serial: serial, Time: start().AddDate(0, 0, -daysAgo), Reason: crlReason,
	}}
}

func certificate(der []byte) Item { return Item{Certificate: &Certificate{DER: der}} }

func stream(items ...Item) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

type fixture struct {
	*Store
	t       *testing.T
	db      *store.DB
	ca, ca2 oldCA
	now     time.Time
}

func newFixture(t *testing.T, db *store.DB) *fixture {
	f := &fixture{t: t, db: db, ca: newCA("Old CA"), ca2: newCA("Second CA"), now: start()}
	f.Store = New(Config{
		DB:     db,
		Chains: func() [][]*x509.Certificate { return [][]*x509.Certificate{{f.ca.cert}, {f.ca2.cert}} },
		Now:    func() time.Time { return f.now },
	})
	return f
}

func (f *fixture) add(items ...Item) Progress {
	f.t.Helper()
	p, err := Import(f.t.Context(), f, stream(items...), Options{})
	testkit.Check(f.t, err)
	return p
}

func (f *fixture) rows(tables ...string) (total int) {
	for _, table := range tables {
		total += testkit.Must(store.Collect(f.t.Context(), f.db, store.Single[int], `SELECT COUNT(*) FROM `+table))[0]
	}
	return total
}

func storeTests() map[string]func(*fixture) {
	return map[string]func(*fixture){
		"repeat": testRepeat, "refusals": testRefusals, "interruption": testInterruption, "CRL": testCRL,
		"search": testSearch, "locations": testLocations,
	}
}

func TestStore(t *testing.T) {
	for name, test := range storeTests() {
		t.Run(name, func(t *testing.T) { test(newFixture(t, storetest.SQLite(t))) })
	}
}

func TestStoreInPostgreSQL(t *testing.T) {
	testtier.Slow(t)
	db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
	defer db.Close()
	for name, test := range storeTests() {
		testkit.Must(db.Exec(`TRUNCATE imports, import_items, imported_certificates, imported_terms,
			imported_revocations, imported_crls, imported_urls`))
		t.Run(name, func(t *testing.T) { test(newFixture(t, db)) })
	}
}

func testRepeat(f *fixture) {
	one := certificate(f.ca.sign(1))
	items := []Item{
		one, one, certificate(f.ca2.sign(1)), certificate(f.ca.cert.Raw), f.ca.revocation("01", 3, 6),
		f.ca.revocation("FF", 3, 4),
	}
	if p := f.add(items...); p.Certificates != 2 || p.Revocations != 2 {
		f.t.Errorf("the first import: got %+v", p)
	}
	if p := f.add(items...); p.Certificates+p.Revocations+p.Attached != 0 {
		f.t.Errorf("the second import: got %+v", p)
	}
	if p := f.add(Item{Certificate: &Certificate{DER: one.Certificate.DER, Account: "a"}}); p.Attached != 1 {
		f.t.Errorf("with an account: got %+v", p)
	}
	// A hold gives way to a revocation, and that only to keyCompromise. The earliest date stays.
	for _, step := range []struct{ reason, want int }{{4, 4}, {6, 4}, {5, 4}, {1, 1}, {0, 1}} {
		f.add(one, f.ca.revocation("1", 1, step.reason))
		for _, r := range testkit.Must(f.Find(f.t.Context(), big.NewInt(1))) {
			first, want := r.Issuer == IssuerKey(f.ca.cert), *f.ca.revocation("1", 3, step.want).Revocation
			if first != (r.Revocation != nil) || first && (r.Account != "a" || *r.Revocation != want) {
				f.t.Errorf("after reason %d: got %+v with %+v", step.reason, r, r.Revocation)
			}
		}
	}
	f.now = start().AddDate(1, 0, 0)
	testkit.Check(f.t, f.Purge(f.t.Context(), f.now))
	if f.rows("imported_certificates", "imported_terms") != 0 || f.rows("imported_revocations") != 2 {
		f.t.Error("a purge must delete the expired certificates and keep the revocations")
	}
}

func testRefusals(f *fixture) {
	f.add(certificate(f.ca.sign(1)))
	good := []Item{f.ca.revocation("1", 1, 1), certificate(f.ca.sign(2))}
	for i := range pageRows { // The bad item is in the second part.
		good = append(good, f.ca.revocation(fmt.Sprint(100+i), 1, 0))
	}
	tooLarge := new(big.Int).Add(crl.MaxImportedNumber(), big.NewInt(1)).Text(16)
	for _, test := range []struct {
		bad  Item
		want string
	}{
		{certificate(newCA("Old CA").sign(3)), "none of the service's issuers has signed certificate 3"},
		{certificate(f.ca.sign(1)), "another certificate has the serial number 1"},
		{certificate(f.ca.sign(2)), "another certificate has the serial number 2"},
		{certificate([]byte("text")), "cannot read the certificate"},
		{Item{Certificate: &Certificate{DER: f.ca.sign(3), Credential: "x"}}, `there is no credential "x"`},
		{newCA("Old CA").revocation("3", 1, 0), "none of the service's issuers has the key"},
		{f.ca.revocation("3", 1, 8), "not a reason to revoke"},
		{f.ca.revocation("x", 1, 0), "not a serial number"},
		{Item{CRLNumber: &CRLNumber{IssuerKey(f.ca.cert), tooLarge}}, "leaves no room"},
		{Item{}, "an item must be"},
	} {
		test.bad.Source = "bad.pem"
		_, err := Import(f.t.Context(), f, stream(append(slices.Clip(good), test.bad)...), Options{})
		if code, _ := reason.CodeOf(err); code != reason.BadRequest || !strings.Contains(err.Error(), "bad.pem: ") ||
			!strings.Contains(err.Error(), test.want) {
			f.t.Errorf("got %v, want %q", err, test.want)
		}
	}
	testkit.Must(Import(f.t.Context(), f, stream(good...), Options{DryRun: true}))
	testkit.Check(f.t, f.Sweep(f.t.Context()))
	if f.rows("imported_certificates") != 1 || f.rows("imported_revocations", "import_items") != 0 {
		f.t.Error("a refused import or a dry run has left rows behind")
	}
}

func testInterruption(f *fixture) {
	ctx := f.t.Context()
	abandoned := testkit.Must(f.Advance(ctx, Part{Items: []Item{certificate(f.ca.sign(1))}}))
	committed := testkit.Must(f.Advance(ctx, Part{Items: []Item{certificate(f.ca.sign(2))}}))
	testkit.Check(f.t, f.end(ctx, committed.Import, "committed"))
	f.now = f.now.Add(2 * openLease)
	testkit.Check(f.t, errors.Join(f.Sweep(ctx), f.Sweep(ctx)))
	if _, err := f.Advance(ctx, Part{Import: abandoned.Import, Finish: true}); err == nil {
		f.t.Error("an abandoned import was committed")
	}
	if len(testkit.Must(f.Find(ctx, big.NewInt(2)))) != 1 || f.rows("imported_certificates", "import_items") != 1 {
		f.t.Error("a sweep must finish a committed import and delete an abandoned one")
	}
}

type ledgerState crl.State

func (s *ledgerState) State() (*crl.State, error) { return (*crl.State)(s), nil }

func testCRL(f *fixture) {
	signer := testkit.Must(crl.NewSigner(crl.SignerConfig{CA: f.ca.cert, Key: f.ca.key}))
	tracker := f.NewTracker(IssuerKey(f.ca.cert), &ledgerState{
		BlockTime: uint64(start().UnixMilli()), AsOf: start(),
		Entries: []crl.Entry{{Serial: big.NewInt(99), NotAfter: start(), Since: start()}},
	})
	last := crl.MaxImportedNumber()
	next := func() []crl.Entry {
		der := testkit.Must(signer.Sign(testkit.Must(tracker.State()), 0))
		list := testkit.Must(crl.Read(der, []*x509.Certificate{f.ca.cert}))
		if list.Number.Cmp(last) <= 0 {
			f.t.Errorf("the CRL number %x follows %x", list.Number, last)
		}
		last = list.Number
		return list.Entries
	}
	stolen := f.ca.revocation("a", 400, 1)
	stolen.Revocation.InvalidSince = start().AddDate(-2, 0, 0)
	expired := func(c *x509.Certificate) { c.NotAfter = start().AddDate(0, 0, -20) }
	f.add(stolen, certificate(f.ca.sign(10, expired)), certificate(f.ca.sign(11)), f.ca2.revocation("c", 1, 0),
		Item{CRLNumber: &CRLNumber{IssuerKey(f.ca.cert), last.Text(16)}},
		Item{CRLNumber: &CRLNumber{IssuerKey(f.ca.cert), "5"}})
	if got, r := next(), stolen.Revocation; len(got) != 2 || !got[1].Since.Equal(r.Time) || got[1].Reason != 1 ||
		!got[1].InvalidSince.Equal(r.InvalidSince) {
		f.t.Errorf("got the entries %+v", got)
	}
	record := testkit.Must(f.Find(f.t.Context(), big.NewInt(11)))[0]
	testkit.Check(f.t, store.Transact(f.t.Context(), f.db, func(t *store.Tx) error {
		record.Revoke(t, 4, start())
		return nil
	}))
	if got := next(); len(got) != 3 || got[2].Reason != 4 {
		f.t.Errorf("after a revocation: got the entries %+v", got)
	}
	if p := f.add(f.ca.revocation("b", 0, 4)); p.Revocations != 0 {
		f.t.Error("a copy of the service's own revocation counts as a late one")
	}
}

func TestCRLKeepsItsDateWithoutDatabase(t *testing.T) {
	f, state := newFixture(t, storetest.SQLite(t)), &ledgerState{AsOf: start()}
	f.add(f.ca.revocation("1", 1, 0))
	moved, other := f.NewTracker(IssuerKey(f.ca.cert), state), f.NewTracker(IssuerKey(f.ca2.cert), state)
	testkit.Check(t, errors.Join(moved.Refresh(), other.Refresh(), f.db.Close()))
	f.now, state.AsOf = start().Add(time.Hour), start().Add(time.Hour)
	if got := testkit.Must(moved.State()); !got.AsOf.Equal(start()) || len(got.Imported.Entries) != 1 {
		t.Errorf("an issuer with imports: got %+v", got)
	}
	if got := testkit.Must(other.State()); !got.AsOf.Equal(f.now) {
		t.Errorf("an issuer without imports: got %+v", got)
	}
	if got, err := f.NewTracker(IssuerKey(f.ca.cert), state).State(); got != nil || err == nil {
		t.Errorf("before the first read: got %+v, %v", got, err)
	}
}

// A restored database reaches the same revision again with another revocation.
func TestCRLAfterARestore(t *testing.T) {
	f := newFixture(t, storetest.SQLite(t))
	tracker := f.NewTracker(IssuerKey(f.ca.cert), &ledgerState{AsOf: start()})
	f.add(f.ca.revocation("1", 1, 0))
	testkit.Check(t, tracker.Refresh())
	_, err := f.db.Exec(`UPDATE imported_revocations SET serial = '2'; UPDATE audit_state SET accepted = 7`)
	testkit.Check(t, err)
	if got := testkit.Must(tracker.State()).Imported.Entries; len(got) != 1 || got[0].Serial.Int64() != 2 {
		t.Errorf("got the entries %+v, want only the serial number 2", got)
	}
}

func testSearch(f *fixture) {
	ordered := Item{Certificate: &Certificate{DER: f.ca.sign(3), Account: "a"}}
	early := func(c *x509.Certificate) { c.NotAfter = start() }
	f.add(certificate(f.ca.sign(1)), certificate(f.ca2.sign(1)), certificate(f.ca.sign(2, early)), ordered,
		f.ca.revocation("3", 1, 0))
	for want, filter := range map[string]Filter{
		"2 1 1 3": {},
		"1 1":     {Name: "HOST-1.example"},
		"2 1 1":   {Revoked: new(false)},
		"3":       {Account: "a", Revoked: new(true)},
		"2 1 3":   {Issuer: IssuerKey(f.ca.cert)},
		"1":       {Serial: "1", Name: "host-1.example", Issuer: IssuerKey(f.ca2.cert)},
		"2":       {ExpiresBefore: start().Add(time.Hour)},
		"":        {Credential: "none"},
	} {
		var got []string
		for len(got) < 5 {
			page := testkit.Must(f.Search(f.t.Context(), filter, 1))
			if len(page) == 0 {
				break
			}
			cert := page[0].Certificate
			filter.After = Position{cert.NotAfter.UnixMilli(), cert.SerialNumber.Text(16), page[0].Issuer}
			got = append(got, filter.After.Serial)
		}
		if strings.Join(got, " ") != want {
			f.t.Errorf("%+v: got %q, want %q", filter, got, want)
		}
	}
}

// A page costs the same at any size if the database enters an index at the cursor and sorts nothing.
func TestSearchUsesIndexes(t *testing.T) {
	db := storetest.SQLite(t)
	for _, f := range []Filter{
		{}, {Name: "a"}, {Name: "a", Credential: "c", Issuer: "i", Revoked: new(true)}, {Credential: "c", Issuer: "i"},
		{Account: "a"}, {Issuer: "i", Revoked: new(false)}, {Revoked: new(true)}, {ExpiresBefore: start()},
	} {
		from, where, args := f.query(100)
		steps := testkit.Must(store.Collect(t.Context(), db, func(step *string) []any {
			return []any{new(int), new(int), new(int), step}
		}, `EXPLAIN QUERY PLAN SELECT c.certificate FROM `+from+` WHERE `+where, args...))
		if plan := strings.Join(steps, "; "); !strings.Contains(steps[0], "(not_after,serial") ||
			strings.Contains(plan, "SCAN") || strings.Contains(plan, "TEMP B-TREE") {
			t.Errorf("%+v: %s", f, plan)
		}
	}
}

func testLocations(f *fixture) {
	f.add(certificate(f.ca.sign(1, func(c *x509.Certificate) {
		c.OCSPServer = []string{"http://pki.example/v1/pki/ocsp/"}
		c.CRLDistributionPoints = []string{"http://pki.example/Old%20CA.crl", "ldap:///CN=Old CA"}
		c.IssuingCertificateURL = []string{"http://pki.example/v1/pki/ca"}
	})))
	if got := testkit.Must(f.Locations(f.t.Context())); len(got) != 4 {
		f.t.Errorf("got the locations %v", got)
	}
	for path, want := range map[string]Kind{
		"/v1/pki/ocsp": KindOCSP, "/v1/pki/ocsp/MEI//w": KindOCSP, "/Old CA.crl": KindCRL, "/v1/pki/ca": KindIssuer,
		"/v1/pki/ocsp2": "", "/v1/pki/ca/x": "", "/CN=Old CA": "", "/\x00\xff": "",
	} {
		if got := append(testkit.Must(f.Locate(f.t.Context(), path)), Location{}); got[0].Kind != want {
			f.t.Errorf("%q: got %v, want %q", path, got, want)
		}
	}
}

func encodeCRL(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
}

func TestReadFiles(t *testing.T) {
	c := newCA("Old CA")
	cert := string(ca.EncodeCertificate(c.sign(1)))
	list := c.crl(big.NewInt(7), x509.RevocationListEntry{SerialNumber: big.NewInt(1), RevocationTime: start()})
	text := encodeCRL(list)
	for _, test := range []struct{ content, want string }{
		{"Certificate:\n    Data:\n" + cert + cert, "certificate certificate "},
		{string(c.sign(1)), "certificate "},
		{string(list), "number revocation "},
		{"\uFEFF" + text + text, "number revocation number revocation "},
		{strings.Repeat("x", 10_000) + "\n" + text, "number revocation "},
		{"", "neither a certificate nor a CRL"},
		{cert + cert[:200], "block 2"},
		{cert + text, "not a certificate"},
		{text + cert, "is not a CRL"},
		{text + text[:100], "damaged"},
		{string(list[:len(list)-1]), "not a CRL"},
		{encodeCRL(newCA("Old CA").crl(big.NewInt(1))), "verifies the signature"},
		{strings.ReplaceAll(cert, "CERTIFICATE", "PRIVATE KEY"), "not a certificate"},
	} {
		dir := t.TempDir()
		testkit.Check(t, errors.Join(os.Mkdir(filepath.Join(dir, "sub"), 0o700),
			os.WriteFile(filepath.Join(dir, ".hidden"), nil, 0o600),
			os.WriteFile(filepath.Join(dir, "sub", "file"), []byte(test.content), 0o600)))
		got := ""
		for item, err := range ReadFiles(Files{Paths: []string{dir}, Issuers: []*x509.Certificate{c.cert}}) {
			switch {
			case err != nil:
				got = err.Error()
			case item.Certificate != nil:
				got += "certificate "
			case item.Revocation != nil:
				got += "revocation "
			default:
				got += "number "
			}
		}
		refused := strings.Contains(got, filepath.Join("sub", "file")) && strings.Contains(got, test.want)
		if got != test.want && !refused {
			t.Errorf("%.40q: got %q, want %q", test.content, got, test.want)
		}
	}
}

func FuzzReadFile(f *testing.F) {
	c := newCA("Old CA")
	list := c.crl(big.NewInt(7), x509.RevocationListEntry{SerialNumber: big.NewInt(10), RevocationTime: start()})
	f.Add(list)
	f.Add([]byte(encodeCRL(list)))
	f.Add(ca.EncodeCertificate(c.sign(10)))
	f.Fuzz(func(t *testing.T, content []byte) {
		r := newFileReader(Files{Issuers: []*x509.Certificate{c.cert}}, func(item Item) bool {
			checked, err := checkItem(item, [][]*x509.Certificate{{c.cert}})
			serial := cmp.Or(checked.Revocation, &Revocation{Serial: checked.serial}).Serial
			if err == nil && serial != "" && serial != "a" {
				t.Errorf("accepted the serial number %s, which the CA did not sign", serial)
			}
			return true
		})
		_ = r.readFile("file", strings.NewReader(string(content))) // Most inputs are refused.
	})
}
