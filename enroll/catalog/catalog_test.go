package catalog_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// A fixture has two instances on one database. Changes go to the first, and lookups to the second.
type fixture struct {
	*catalog.Catalog
	other *catalog.Catalog
	t     *testing.T
	db    *store.DB
	now   time.Time
}

func newFixture(t *testing.T, db *store.DB) *fixture {
	f := &fixture{t: t, db: db, now: time.Now()}
	key := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	cfg := authority.CAConfig{Key: key, CommonName: "Root", Organization: "One", Now: f.now, Validity: 1000 * time.Hour}
	root := testkit.Must(authority.NewRoot(cfg))
	cfg.CommonName = "Issuing CA"
	a := testkit.Must(authority.New(authority.Config{
		Chain:        []*x509.Certificate{testkit.Must(authority.NewIssuingCA(cfg, root, key)), root},
		Key:          key,
		Organization: "One",
		DeviceDomain: "devices.one.example",
		OCSPURLs:     []string{"http://ca.example/ocsp"},
		IssuerURL:    "http://ca.example/ca.der",
		CRL:          crl.Layout{BaseURL: "http://ca.example/crl"},
	}))
	owned := func(_ context.Context, _ authority.Request, d *authority.Draft) error {
		for _, host := range d.Hosts() {
			if !strings.HasSuffix(host, ".one.example") {
				return d.Locate(host, reason.New(reason.NameNotAllowed, "%s is foreign", host))
			}
		}
		return nil
	}
	config := catalog.Config{
		DB: db, CA: func() *authority.Authority { return a }, Check: owned, Now: func() time.Time { return f.now },
	}
	f.Catalog, f.other = catalog.New(config), catalog.New(config)
	return f
}

// ran returns a template for small cells whose second line has the given DNS name.
func ran(name string) authority.Definition {
	return authority.Definition{Name: "ran", Kind: authority.SmallCell,
		Text: "{\n" + `"dnsNames": ["` + name + `"], "keyUsage": ["digitalSignature"], "extKeyUsage": ["clientAuth"]}`}
}

func (f *fixture) load(text string, opts catalog.ImportOptions) error {
	opts.File = "cells.csv"
	_, err := catalog.Import(f.t.Context(), f.Catalog, catalog.ReadCSV(strings.NewReader(text), opts.File), opts)
	return err
}

func (f *fixture) ok(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) refused(err error, code reason.Code, text string) {
	f.t.Helper()
	if got, _ := reason.CodeOf(err); got != code || !strings.Contains(err.Error(), text) {
		f.t.Errorf("got %v, want %s with %q", err, code, text)
	}
}

// named checks the first DNS name that a small cell gets from the other instance.
func (f *fixture) named(serial, want string) {
	f.t.Helper()
	req := testkit.Must(f.other.Request(f.t.Context(), "acme", serial, "small-cell"))
	if got := testkit.Must(f.other.Draft(f.t.Context(), req)).DNSNames[0]; got != want {
		f.t.Errorf("%s is named %s, want %s", serial, got, want)
	}
}

func (f *fixture) stored(want int) {
	f.t.Helper()
	f.ok(f.Sweep(f.t.Context()))
	var got int
	if f.ok(f.db.QueryRow(`SELECT COUNT(*) FROM inventory_rows`).Scan(&got)); got != want {
		f.t.Errorf("the database has %d rows, want %d", got, want)
	}
}

func postgres(t *testing.T) *store.DB {
	db := testkit.Must(servicedb.Open(t.Context(), storetest.Postgres(t)))
	t.Cleanup(func() { db.Close() })
	return db
}

func TestSQLite(t *testing.T) { testCatalog(newFixture(t, storetest.SQLite(t))) }

func TestPostgres(t *testing.T) {
	testtier.Slow(t)
	testCatalog(newFixture(t, postgres(t)))
}

func testCatalog(f *fixture) {
	testInventory(f)
	testTemplates(f)
}

func testInventory(f *fixture) {
	ctx, plain := f.t.Context(), catalog.ImportOptions{}
	const header = "vendor,serial,dns,ip\n"
	f.ok(f.load("\ufeff"+header+"acme,A,a.one.example,10.0.0.1\r\nacme,B,b.one.example,\n", plain))
	f.named("A", "a.one.example")
	f.named("C", "c.acme.devices.one.example")

	for _, bad := range []string{
		"acme,D,d.two.example,", "acme,D,d.one.example,8.8.8.8", "acme,D,,10.0.0.256", "acme,D,*.one.example,",
		"acme,D,c.acme.devices.one.example,", "acme,D,b.one.example,", "acme,D,,10.0.0.1", "acme,D,new.one.example,",
		"acme,A2,,", "acme,,,", "ac.me,D,,", "acme,D", `acme,D,"x"", ""y",`, `acme,D,"`,
	} {
		f.refused(f.load(header+"acme,A2,new.one.example,\n"+bad+"\n", plain), reason.InventoryInvalid, "cells.csv:3: ")
	}
	f.refused(f.load("vendor,serial,template\nacme,D,server\n", plain), reason.InventoryInvalid, "cells.csv:2: ")
	f.refused(f.load("vendor,serial,template\nacme,D,none\n", plain), reason.InventoryInvalid, "cells.csv:2: ")
	f.refused(f.load("vendor,host name\n", plain), reason.InventoryInvalid, "cells.csv:1: ")
	f.ok(f.load(header+"acme,A2,new.one.example,\n", catalog.ImportOptions{DryRun: true}))
	_, err := f.other.Row(ctx, "acme/A2")
	f.refused(err, reason.NotInInventory, "acme/A2")

	// Two devices swap their names in one import.
	f.ok(f.load(header+"acme,A,b.one.example,\nacme,B,a.one.example,\n", plain))
	f.named("A", "b.one.example")

	// An unfinished import has no effect. Another one takes its name, so it cannot finish.
	row := catalog.Row{Vendor: "acme", Serial: "A", Attributes: map[string]string{"dns": "late.one.example"}, Line: 7}
	late := testkit.Must(f.Advance(ctx, catalog.Part{Rows: []catalog.Row{row}}))
	abandoned := testkit.Must(f.Advance(ctx, catalog.Part{Rows: []catalog.Row{row}}))
	f.named("A", "b.one.example")
	testkit.Must(f.UpdateRow(ctx, catalog.RowChange{Device: "acme/C", Set: row.Attributes}))
	_, err = f.other.Advance(ctx, catalog.Part{Import: late.Import, Finish: true})
	f.refused(err, reason.InventoryInvalid, ":7: late.one.example belongs to the device acme/C")
	f.stored(4)
	f.now = f.now.Add(2 * time.Hour)
	f.stored(3)
	_, err = f.Advance(ctx, catalog.Part{Import: abandoned.Import, Finish: true})
	f.refused(err, reason.InventoryInvalid, "has ended")

	testkit.Must(f.UpdateRow(ctx, catalog.RowChange{Device: "acme/C", Set: map[string]string{"zone": "north"}}))
	f.named("C", "late.one.example")
	f.ok(f.RemoveRow(ctx, "acme/C")) // The older row, which is not swept yet, must not come back.
	f.named("C", "c.acme.devices.one.example")
	if rows := testkit.Must(f.Rows(ctx, "acme/A", 10)); len(rows) != 1 || rows[0].Serial != "B" {
		f.t.Errorf("the rows after A are %v", rows)
	}
	f.ok(f.load(header+"acme,D,a.one.example,\n", catalog.ImportOptions{Replace: true}))
	f.named("B", "b.acme.devices.one.example")
	f.stored(1)
}

func testTemplates(f *fixture) {
	ctx := f.t.Context()
	f.refused(f.Add(ctx, ran("{{ .Inventory.host }}.two.example"), "ran.tpl"), reason.TemplateInvalid, "ran.tpl:2: ")
	f.refused(f.Add(ctx,
		ran(`a.one.example"], "basicConstraints": {"isCA": true}, "ipAddresses": ["{{ .Inventory.x }}`), "ran.tpl"),
		reason.TemplateInvalid, "ran.tpl:2: basicConstraints")
	f.ok(f.Add(ctx, ran("{{ .Inventory.host }}.ran.one.example"), "ran.tpl"))
	f.refused(f.Add(ctx, ran("a.one.example"), ""), reason.TemplateExists, "ran")
	builtin := testkit.Must(f.Template(ctx, "server")).Definition
	f.refused(f.Add(ctx, builtin, ""), reason.TemplateExists, "server")
	f.refused(f.Update(ctx, builtin, ""), reason.TemplateInUse, "built in")
	builtin.Name = "copy"
	f.ok(f.Add(ctx, builtin, ""))
	f.refused(f.SetDefault(ctx, "small-cell", "copy"), reason.TemplateNotAllowed, "not for devices")

	const header = "vendor,serial,template,host\n"
	f.refused(f.load(header+"acme,E,ran,e\nacme,F,ran,e\n", catalog.ImportOptions{}), reason.InventoryInvalid,
		"cells.csv:3: e.ran.one.example is also on line 2")
	f.ok(f.load(header+"acme,E,ran,e\n", catalog.ImportOptions{}))
	f.named("E", "e.ran.one.example")
	f.refused(f.Update(ctx, ran("{{ .Inventory.typo }}.one.example"), "new.tpl"), reason.TemplateInvalid,
		"acme/E: new.tpl:2:")
	f.ok(f.Update(ctx, ran("{{ .Device.Serial | lower }}.new.one.example"), "new.tpl"))
	f.named("E", "e.new.one.example")

	f.refused(f.Remove(ctx, "ran"), reason.TemplateInUse, "acme/E")
	f.ok(f.SetDefault(ctx, "small-cell", "ran"))
	f.named("G", "g.new.one.example")
	f.ok(f.RemoveRow(ctx, "acme/E"))
	f.refused(f.Remove(ctx, "ran"), reason.TemplateInUse, "small-cell")
	f.ok(f.SetDefault(ctx, "small-cell", "small-cell"))
	f.ok(f.Remove(ctx, "ran"))
	_, err := f.other.Program(ctx, "ran")
	f.refused(err, reason.TemplateNotFound, "ran")
	if all := testkit.Must(f.Templates(ctx, "", 100)); len(all) != len(authority.Templates())+1 {
		f.t.Errorf("the templates are %v", all)
	}
}

// TestLargeImport imports several pages, and a million rows in the soak.
func TestLargeImport(t *testing.T) {
	count, databases := 4500, map[string]*store.DB{"SQLite": storetest.SQLite(t)}
	if testtier.Long() {
		count, databases["PostgreSQL"] = 1000000, postgres(t)
	}
	var file strings.Builder
	file.WriteString("vendor,serial,dns,ip,zone\n")
	for i := range count {
		fmt.Fprintf(&file, "acme,S-%d,cell-%[1]d.one.example,10.%d.%d.%d,north\n", i, i>>16, i>>8&255, i&255)
	}
	for name, db := range databases {
		f, start := newFixture(t, db), time.Now()
		f.ok(f.load(file.String(), catalog.ImportOptions{}))
		t.Logf("%s: imported %d rows in %v", name, count, time.Since(start))
		start = time.Now()
		f.named("S-4321", "cell-4321.one.example")
		f.refused(f.load("vendor,serial,ip\nacme,X,10.0.0.9\n", catalog.ImportOptions{}),
			reason.InventoryInvalid, "acme/S-9")
		testkit.Must(f.Rows(t.Context(), "acme/S-3", 10))
		t.Logf("%s: a lookup, a change and a list took %v", name, time.Since(start))
		f.stored(count)
	}
}

func FuzzReadCSV(f *testing.F) {
	f.Add("vendor,serial,dns\nacme,A,a.example\n")
	f.Fuzz(func(t *testing.T, text string) {
		for row, err := range catalog.ReadCSV(strings.NewReader(text), "f") {
			if code, _ := reason.CodeOf(err); err != nil && code != reason.InventoryInvalid {
				t.Errorf("the error %v has no code", err)
			}
			for _, value := range row.Attributes {
				if strings.ContainsAny(value, "\"\\\n") {
					t.Errorf("the value %q was accepted", value)
				}
			}
		}
	})
}
