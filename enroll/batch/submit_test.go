package batch

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// factory is acme-cells in a running consortium.
type factory struct {
	*devnettest.Net
	*Submitter
	line     WriterConfig
	receipts string
}

func newFactory(t *testing.T) *factory {
	n := devnettest.Start(t, 1)
	return &factory{n, &Submitter{Client: n.Client, Uploader: n.Signer(t, "acme-cells", "service.key"), Now: time.Now},
		signedBy(testkit.Must(keystore.Open(filepath.Join(n.Dir, "orgs", "acme-cells", "line.key")))),
		filepath.Join(t.TempDir(), "receipts")}
}

// administer submits an operation that the admins of acme-cells sign.
func (x *factory) administer(t *testing.T, op ledger.Op, args any) {
	t.Helper()
	res := testkit.Must(x.Net.Client.Operate(t.Context(), [][]byte{ledger.EncodeBody(op, args)}, ledger.EachAlone,
		time.Now(), x.AdminKeys(t, "acme-cells")...))
	if code := res.Verdicts[0].Code; code != reason.Accepted {
		t.Fatalf("%s: %s", op, code)
	}
}

// registration returns a copy of the registration of the line key.
func (x *factory) registration(t *testing.T) ledger.LineKey {
	return *testkit.Must(x.Net.Client.Registry().EndorsingKey(t.Context(), x.line.LineKey.KeyID())).Line
}

func items(serials ...string) (out []Item) {
	for _, s := range serials {
		out = append(out, item(s, newKey()))
	}
	return out
}

func TestSubmitResumes(t *testing.T) {
	x := newFactory(t)
	earlier := Item{Serial: "ACME-0", DER: x.Publish(t, "ACME-0").DER}
	f := open(encode(t, x.line, items("ACME-1", "OTHER-1", "ACME-2"), append(items("ACME-3"), earlier),
		items("ACME-4")))
	run := func() (all []Result) {
		testkit.Must(x.Submit(t.Context(), f, x.receipts, func(r Result) error {
			all = append(all, r)
			return nil
		}))
		return all
	}
	stop := errors.New("stop")
	if _, err := x.Submit(t.Context(), f, x.receipts, func(Result) error { return stop }); !errors.Is(err, stop) {
		t.Fatal(err)
	}
	want := run()
	var got tally
	testkit.Check(t, Sink(got.add).all(want))
	got.expect(t, "ACME-1 accepted", "OTHER-1 serial-not-owned", "ACME-2 accepted", "ACME-3 accepted",
		"ACME-0 already-published", "ACME-4 accepted")
	if !strings.Contains(want[1].Detail, "OTHER-1") {
		t.Errorf("the refusal does not name the serial: %q", want[1].Detail)
	}

	size := testkit.Must(os.Stat(x.receipts)).Size()
	for _, cut := range []int64{size, size - 9, size / 2, 5} {
		testkit.Check(t, os.Truncate(x.receipts, cut))
		if again := run(); !slices.Equal(again, want) {
			t.Errorf("after a cut at %d: %v, want %v", cut, again, want)
		}
		proved := 0
		err := FindReceipts(bytes.NewReader(testkit.Must(os.ReadFile(x.receipts))),
			[]string{"ACME-0", "ACME-1", "OTHER-1", "ACME-2", "ACME-3", "ACME-4"},
			func(serial string, r Receipt) error {
				if testkit.Must(x509.ParseCertificate(r.Certificate)).Subject.SerialNumber == serial {
					proved++
				}
				_, err := verify.Receipt(testkit.Must(input.ReadPolicy(x.Policy)), r.Proof, r.Certificate)
				return err
			})
		if err != nil || proved != 5 {
			t.Errorf("after a cut at %d: %d receipts, %v", cut, proved, err)
		}
	}
	before := testkit.Must(os.ReadFile(x.receipts))
	_, err := x.Submit(t.Context(), open(encode(t, x.line, items("ACME-9"))), x.receipts, got.add)
	if err == nil || !bytes.Equal(before, testkit.Must(os.ReadFile(x.receipts))) {
		t.Errorf("another batch used the receipts file: %v", err)
	}
}

func TestDryRunCountsTheWholeBatch(t *testing.T) {
	x := newFactory(t)
	line, small := x.registration(t), signedBy(newKey())
	line.SPKI, line.Alg, line.QuotaTotal, line.QuotaDay = small.SPKI, small.LineKey.Alg(), 3, 3
	line.Possession = testkit.Must(small.LineKey.SignCOSE(ledger.PossessionMessage(line.Owner, line.SPKI)))
	x.administer(t, ledger.OpLineKey, line)
	var got tally
	testkit.Must(x.Submit(t.Context(), open(encode(t, small, items("ACME-0"))), x.receipts+"0", got.add))
	got.expect(t, "ACME-0 accepted")

	f := open(encode(t, small, items("ACME-1", "ACME-2"), items("ACME-1", "ACME-3"), items("OTHER-1", "ACME-4")))
	short := testkit.Must(x.DryRun(t.Context(), f, got.add))
	quota := " " + reason.QuotaDay.String()
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "ACME-1 duplicate-serial", "ACME-3"+quota,
		"OTHER-1 serial-not-owned", "ACME-4"+quota)
	if len(short) != 2 || !short[1].OfLineKey || short[1].Daily || short[1].Missing() != 2 {
		t.Errorf("shortfalls of the dry run: %v", short)
	}
	short = testkit.Must(x.Submit(t.Context(), open(encode(t, small, items("ACME-1", "ACME-2", "ACME-3", "ACME-4"))),
		x.receipts, got.add))
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "ACME-3"+quota, "ACME-4"+quota)
	if len(short) != 2 || short[1].Missing() != 2 {
		t.Errorf("shortfalls: %v", short)
	}
}

// TestRestOfBatchStaysOffTheLog checks that the items beyond a quota do not use up the organisation's allowance.
func TestRestOfBatchStaysOffTheLog(t *testing.T) {
	t.Parallel()
	x := newFactory(t)
	line, small := x.registration(t), signedBy(newKey())
	line.SPKI, line.Alg, line.QuotaDay = small.SPKI, small.LineKey.Alg(), 1
	line.Possession = testkit.Must(small.LineKey.SignCOSE(ledger.PossessionMessage(line.Owner, line.SPKI)))
	x.administer(t, ledger.OpLineKey, line)
	var got tally
	testkit.Must(x.Submit(t.Context(), open(encode(t, small, items("ACME-0"))), x.receipts+"0", got.add))
	got.expect(t, "ACME-0 accepted")

	const beyond = 10 * inFlight
	var parts [][]Item
	var want []string
	for i := range beyond {
		serial := fmt.Sprintf("ACME-%d", 100+i)
		parts, want = append(parts, items(serial)), append(want, serial+" "+reason.QuotaDay.String())
	}
	parts = append(parts, []Item{{Serial: "ACME-1", DER: x.Publish(t, "ACME-1").DER}})
	size := func() uint64 {
		_, head, err := x.Net.Client.Checkpoint(t.Context())
		testkit.Check(t, err)
		return head.Size
	}
	before := size()
	short := testkit.Must(x.Submit(t.Context(), open(encode(t, small, parts...)), x.receipts, got.add))
	got.expect(t, append(want, "ACME-1 already-published")...)
	if len(short) != 1 || short[0].Missing() != beyond {
		t.Errorf("shortfalls: %v", short)
	}
	if added := size() - before; added >= beyond {
		t.Errorf("%d refused slices added %d log entries", beyond, added)
	}
}

func TestCertificatesOfACA(t *testing.T) {
	x := newFactory(t)
	key := newKey()
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Acme CA"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	root = testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, root, root,
		key.Public(), key))))
	line, signer := x.registration(t), signedBy(key).LineKey
	x.administer(t, ledger.OpCA, ledger.CA{
		Owner:       line.Owner,
		Certificate: root.Raw,
		Coverage:    line.Coverage,
		Alg:         signer.Alg(),
		Possession:  testkit.Must(signer.SignCOSE(ledger.CAMessage(line.Owner, root.Raw))),
	})
	issued := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{SerialNumber: "ACME-1"},
		NotBefore:    root.NotBefore,
		NotAfter:     root.NotAfter,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		DNSNames:     []string{"a.acme-cells.example"},
	}, root, newKey().Public(), key))

	var file bytes.Buffer
	var got tally
	w := testkit.Must(NewWriter(&file, x.line))
	im := testkit.Must(NewImporter(w, ImporterConfig{Profile: 1, CAs: [][]byte{root.Raw}}, got.add))
	for _, der := range [][]byte{issued, item("ACME-2", newKey()).DER} {
		testkit.Check(t, im.AddStream(t.Context(), "cert", bytes.NewReader(der)))
	}
	testkit.Check(t, w.Close())
	f := open(file.Bytes())
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted")
	testkit.Check(t, f.Check(t.Context(), time.Now(), got.add))
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted")
	testkit.Must(x.Submit(t.Context(), f, x.receipts, got.add))
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted")

	id := f.ID()
	x.administer(t, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeBatch, Target: id[:]})
	if d := testkit.Must(x.Net.Client.DeviceOf(t.Context(), issued)); d.Status != ledger.Revoked {
		t.Errorf("after the batch was revoked, its certificate is %s", d.Status)
	}
}

func TestTransfer(t *testing.T) {
	x := newFactory(t)
	c, ctx := x.Net.Client, t.Context()
	f := open(encode(t, x.line, items("ACME-1", "OTHER-1"), items("ACME-2")))
	testkit.Must(x.Submit(ctx, f, x.receipts, func(Result) error { return nil }))
	admins, taker := x.AdminKeys(t, "acme-cells"), x.Signer(t, "op-one", "service.key")
	cfg := TransferConfig{
		Client: c,
		From:   x.registration(t).Owner,
		To:     testkit.Must(c.Registry().Key(ctx, taker.KeyID())).Owner,
	}
	var got tally
	bodies := testkit.Must(Transfers(ctx, f, cfg, got.add))
	got.expect(t, "ACME-1 accepted", "OTHER-1 unknown-certificate", "ACME-2 accepted")
	testkit.Must(c.Operate(ctx, bodies, ledger.EachAlone, time.Now(), admins[0], admins[1], taker))
	testkit.Must(Transfers(ctx, f, cfg, got.add))
	got.expect(t, "ACME-1 not-the-holder", "OTHER-1 unknown-certificate", "ACME-2 not-the-holder")
}
