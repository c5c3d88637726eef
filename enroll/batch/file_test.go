package batch

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func newKey() crypto.Signer { return testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)) }

func signedBy(key crypto.Signer) WriterConfig {
	signer, spki, err := input.SignerOf(key)
	return WriterConfig{Organisation: "acme-cells", LineKey: testkit.Must(signer, err), SPKI: spki}
}

func template() ca.SelfIssueConfig {
	p, _ := profile.ByName("small-cell")
	return ca.SelfIssueConfig{
		Profile: p, Organisation: "acme-cells", NotBefore: time.Now().Truncate(time.Second), Rand: rand.Reader,
	}
}

func item(serial string, key crypto.Signer) Item {
	cfg := template()
	cfg.Serial, cfg.Key, cfg.DNSNames = serial, key, []string{strings.ToLower(serial) + ".acme-cells.example"}
	return Item{Serial: serial, DER: testkit.Must(ca.SelfIssue(cfg))}
}

// encode returns a batch file with the given slices.
func encode(t testing.TB, cfg WriterConfig, parts ...[]Item) []byte {
	var file bytes.Buffer
	w := testkit.Must(NewWriter(&file, cfg))
	for _, items := range parts {
		for _, it := range items {
			testkit.Check(t, w.Add(it, 1, nil))
		}
		testkit.Check(t, w.flush(w.open[0]))
	}
	testkit.Check(t, w.Close())
	return file.Bytes()
}

func open(data []byte) *File { return testkit.Must(Open(bytes.NewReader(data))) }

// tally collects results as "serial code".
type tally []string

func (l *tally) add(r Result) error {
	*l = append(*l, r.Serial+" "+r.Code.String())
	return nil
}

// expect compares the results, and forgets them.
func (l *tally) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(*l, want) {
		t.Errorf("results:\n%s\nwant:\n%s", strings.Join(*l, "\n"), strings.Join(want, "\n"))
	}
	*l = nil
}

func TestOpenRefusesAnyChange(t *testing.T) {
	data := encode(t, signedBy(newKey()), []Item{item("ACME-1", newKey())}, []Item{item("ACME-2", newKey())})
	f := open(data)
	refused := func(what string, changed []byte, want reason.Code) {
		t.Helper()
		_, err := Open(bytes.NewReader(changed))
		if code, _ := reason.CodeOf(err); code != want {
			t.Fatalf("%s: %v, want %s", what, err, want)
		}
	}
	for i := 0; i < len(data); i += 7 {
		refused(fmt.Sprint("cut at ", i), data[:i], reason.BadBatchFile)
		flipped := bytes.Clone(data)
		flipped[i] ^= 0x80
		refused(fmt.Sprint("flipped at ", i), flipped, reason.BadBatchFile)
	}
	refused("extended", append(bytes.Clone(data), 0), reason.BadBatchFile)
	refused("without a slice", slices.Concat(data[:f.extents[0].offset], data[f.extents[1].offset:]),
		reason.BatchSignature)
}

func TestMake(t *testing.T) {
	rows := testkit.Must(ReadCSV(strings.NewReader("\ufeffLot,Serial,DNS\r\n7,ACME-1,\r\n" +
		"7,ACME-2,a.acme-cells.example B.acme-cells.example\n\n7,ACME-1,\n7,\"ACME-3\n7,,\n7, ACME-4\n")))
	var file, keys bytes.Buffer
	var got tally
	w := testkit.Must(NewWriter(&file, signedBy(newKey())))
	testkit.Check(t, Make(t.Context(), w, rows, MakeConfig{
		Template: template(), KeyKind: profile.P256, DNSSuffix: "acme-cells.example", KeyArchive: &keys,
	}, got.add))
	testkit.Check(t, w.Close())
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "ACME-1 duplicate-serial", "line 6 unreadable-item",
		"line 7 unreadable-item", "ACME-4 accepted")

	archive := tar.NewReader(&keys)
	next := func(name string) []byte {
		if h := testkit.Must(archive.Next()); h.Name != name {
			t.Fatalf("the archive has %s, want %s", h.Name, name)
		}
		block, _ := pem.Decode(testkit.Must(io.ReadAll(archive)))
		return block.Bytes
	}
	var names []string
	for it, err := range open(file.Bytes()).Items() {
		testkit.Check(t, err)
		key := testkit.Must(x509.ParsePKCS8PrivateKey(next(it.Serial + "/key.pem")))
		cert := testkit.Must(x509.ParseCertificate(next(it.Serial + "/cert.pem")))
		if !bytes.Equal(cert.Raw, it.DER) ||
			!bytes.Equal(testkit.Must(ca.SPKI(key.(crypto.Signer).Public())), cert.RawSubjectPublicKeyInfo) {
			t.Errorf("%s: the archive does not match the batch", it.Serial)
		}
		names = append(names, cert.DNSNames...)
	}
	if got := strings.ReplaceAll(strings.Join(names, " "), ".acme-cells.example", ""); got != "acme-1 a b acme-4" {
		t.Errorf("DNS names: %s", got)
	}
	if _, err := archive.Next(); err != io.EOF {
		t.Errorf("after the last device: %v", err)
	}
}

func TestMakeSignsWithEveryKindOfKey(t *testing.T) {
	for _, kind := range []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA} {
		cfg := MakeConfig{Template: template(), KeyKind: kind, DNSSuffix: "acme-cells.example"}
		if err := ca.CheckWithX509(testkit.Must(cfg.device(Row{Serial: "ACME-1"})).der); err != nil {
			t.Errorf("%v: %v", kind, err)
		}
	}
}

func TestParseRange(t *testing.T) {
	for text, want := range map[string]string{
		"A-08..A-10": "A-08 A-09 A-10",
		"A-9..10":    "A-9 A-10",
		"7..7":       "7",
		"A-2..A-1":   "",
		"A-1..B-2":   "",
		"A..A":       "",
		"A-1":        "",
	} {
		var got []string
		if rows, err := ParseRange(text); err == nil {
			for row := range rows.All {
				got = append(got, row.Serial)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestImporter(t *testing.T) {
	cert := func(n int) []byte { return ca.EncodeCertificate(item(fmt.Sprint("ACME-", n), newKey()).DER) }
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	testkit.Must(z.Write(testkit.Must(archive("ACME-6", testkit.Must(x509.MarshalPKCS8PrivateKey(newKey())),
		item("ACME-6", newKey()).DER, time.Unix(1e9, 0)))))
	testkit.Check(t, z.Close())
	first := cert(1)
	t.Chdir(t.TempDir())
	for name, data := range map[string][]byte{
		"a.pem": first,
		"b.der": item("ACME-2", newKey()).DER,
		"c.pem": cert(0)[:300],
		"d.pem": first,
		"e.pem": nil,
		"f/stream.pem": slices.Concat(cert(3), cert(0)[:300], cert(4), cert(0)[300:],
			bytes.Repeat([]byte("text\n"), 30_000), cert(5)),
		"g.tar.gz":  packed.Bytes(),
		"notes.txt": []byte("lot 7"),
	} {
		testkit.Check(t, os.MkdirAll(filepath.Dir(name), 0o700))
		testkit.Check(t, os.WriteFile(name, data, 0o600))
	}
	cfg := signedBy(newKey())
	var got tally
	add := func() (*Importer, *File) {
		var file bytes.Buffer
		w := testkit.Must(NewWriter(&file, cfg))
		im := testkit.Must(NewImporter(w, ImporterConfig{Profile: 1, Known: cfg.Extend}, got.add))
		testkit.Check(t, im.AddPath(t.Context(), "."))
		testkit.Check(t, w.Close())
		return im, open(file.Bytes())
	}
	im, f := add()
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "c.pem:1 unreadable-item", "e.pem unreadable-item",
		"ACME-3 accepted", "f/stream.pem:2 unreadable-item",
		"ACME-4 accepted", "f/stream.pem:4 unreadable-item", "ACME-5 accepted", "ACME-6 accepted")
	if im.Ignored != 2 || im.Repeated != 1 {
		t.Errorf("%d ignored and %d repeated, want 2 and 1", im.Ignored, im.Repeated)
	}

	cfg.Extend = f
	testkit.Check(t, os.WriteFile("c.pem", cert(7), 0o600))
	if _, longer := add(); longer.ID() != f.ID() || longer.Len() != 7 {
		t.Errorf("the extended batch is %s with %d items, want %s with 7", longer.ID(), longer.Len(), f.ID())
	}
	other := signedBy(newKey())
	other.Extend = f
	if _, err := NewWriter(io.Discard, other); err == nil {
		t.Error("another line key extended the batch")
	}
}

func TestCheck(t *testing.T) {
	shared, forged := newKey(), item("ACME-4", newKey())
	forged.DER[len(forged.DER)-1] ^= 1
	weak := item("ACME-5", testkit.Must(ca.GenerateKey(profile.Ed25519, rand.Reader)))
	// the neutral point, written into the DER
	copy(testkit.Must(profile.Parse(weak.DER)).KeyBits, append([]byte{1}, make([]byte, 31)...))
	f := open(encode(t, signedBy(newKey()), []Item{item("ACME-1", shared), item("ACME-2", newKey())},
		[]Item{item("ACME-2", newKey()), item("ACME-3", shared), forged, weak, item("ACME-6", newKey())}))
	var got tally
	testkit.Check(t, f.Check(t.Context(), time.Now(), got.add))
	got.expect(t, "ACME-1 duplicate-key", "ACME-2 accepted", "ACME-2 duplicate-serial", "ACME-3 duplicate-key",
		"ACME-4 "+reason.SelfSignature.String(), "ACME-5 "+reason.KeyWeak.String(), "ACME-6 accepted")
}

// FuzzFiles gives the same bytes to every parser of the package.
func TestSerialsComeFromTheCertificates(t *testing.T) {
	it := item("ACME-1", newKey())
	it.Serial = "ACME-2"
	for got, err := range open(encode(t, signedBy(newKey()), []Item{it})).Items() {
		if err != nil || got.Serial != "ACME-1" {
			t.Errorf("a mislabelled item has the serial %q, error %v", got.Serial, err)
		}
	}
	rec := journalRecord{Results: []Result{{Serial: it.Serial}}}
	testkit.Check(t, rec.pack([]Receipt{{Certificate: it.DER}}))
	if err := rec.find(map[string]bool{it.Serial: true}, func(string, Receipt) error { return nil }); err == nil {
		t.Error("the receipt of ACME-1 was returned for ACME-2")
	}
}

func FuzzFiles(f *testing.F) {
	it := item("ACME-1", newKey())
	rec := &journalRecord{Results: []Result{{Serial: "ACME-1"}}}
	testkit.Check(f, rec.pack([]Receipt{{Certificate: it.DER}}))
	cfg := signedBy(newKey())
	f.Add(encode(f, cfg, []Item{it}))
	f.Add(slices.Concat([]byte(receiptsMagic), make([]byte, receiptsHead-len(receiptsMagic)),
		testkit.Must(encodeFrame(rec))))
	f.Add(bytes.Repeat(ca.EncodeCertificate(it.DER), 2))
	f.Add([]byte("serial;dns\n\"A\";b c\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var got tally
		_, _ = Measure(bytes.NewReader(data))
		SlicesAnswered(bytes.NewReader(data))
		if b, err := Open(bytes.NewReader(data)); err == nil {
			_ = b.Check(t.Context(), time.Now(), got.add)
		}
		_ = FindReceipts(bytes.NewReader(data), []string{"ACME-1"}, func(string, Receipt) error { return nil })
		if rows, err := ReadCSV(bytes.NewReader(data)); err == nil {
			for range rows.All {
			}
		}
		im := testkit.Must(NewImporter(testkit.Must(NewWriter(io.Discard, cfg)), ImporterConfig{Profile: 1}, got.add))
		testkit.Check(t, im.AddStream(t.Context(), "fuzz", bytes.NewReader(data)))
	})
}
