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

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func TestRepeatedKeysInSeveralPasses(t *testing.T) {
	a, b, c := newKey(), newKey(), newKey()
	f := open(encode(t, signedBy(newKey()), []Item{item("ACME-1", a), item("ACME-2", b), item("ACME-3", c)},
		[]Item{item("ACME-2", b), {Serial: "junk", DER: []byte{1}}, {Serial: "more junk", DER: []byte{2}}},
		[]Item{item("ACME-1", a), item("ACME-4", a)}))
	for _, perPass := range []int{1, 3, keysPerPass} {
		got := testkit.Must(f.repeatedKeys(t.Context(), nil, perPass))
		if want := []bool{true, false, false, false, false, false, true, true}; !slices.Equal(got, want) {
			t.Errorf("%d keys in a pass: %v, want %v", perPass, got, want)
		}
	}
}

func TestSubmitHoldsBackSharedKeys(t *testing.T) {
	x := newFactory(t)
	repeated, shipped, early, foreign := newKey(), newKey(), newKey(), newKey()
	var got tally
	testkit.Must(x.Submit(t.Context(), open(encode(t, x.line, []Item{item("ACME-0", shipped)})),
		x.receipts+"0", got.add))
	other := signedBy(testkit.Must(keystore.Open(filepath.Join(x.Dir, "orgs", "bolt-sensors", "line.key"))))
	cfg := template()
	cfg.Profile, _ = profile.ByName("iot")
	cfg.Serial, cfg.Key = "BOLT-1", foreign
	var bolt bytes.Buffer
	w := testkit.Must(NewWriter(&bolt, other))
	testkit.Check(t,
		errors.Join(w.Add(Item{DER: testkit.Must(ca.SelfIssue(cfg))}, uint64(cfg.Profile.ID), nil), w.Close()))
	testkit.Must((&Submitter{Client: x.Net.Client, Uploader: other.LineKey, Now: time.Now}).Submit(t.Context(),
		open(bolt.Bytes()), x.receipts+"1", got.add))
	first := open(encode(t, x.line, []Item{item("ACME-1", early)}))
	testkit.Must(x.Submit(t.Context(), first, x.receipts, got.add))
	got.expect(t, "ACME-0 accepted", "BOLT-1 accepted", "ACME-1 accepted")

	// The batch grows after its first slice was published.
	x.line.Extend = first
	held := item("ACME-2", repeated)
	f := open(encode(t, x.line, []Item{
		held, item("ACME-3", newKey()), item("ACME-4", shipped), item("ACME-5", foreign),
	},
		[]Item{item("ACME-6", repeated), item("ACME-7", early)}))
	details := map[string]string{}
	sink := func(r Result) error {
		details[r.Serial] = r.Detail
		return got.add(r)
	}
	want := []string{"ACME-1 duplicate-key", "ACME-2 duplicate-key", "ACME-3 accepted", "ACME-4 key-of-another-device",
		"ACME-5 key-of-another-owner", "ACME-6 duplicate-key", "ACME-7 duplicate-key"}
	testkit.Must(x.DryRun(t.Context(), f, sink))
	got.expect(t, want...)
	testkit.Must(x.Submit(t.Context(), f, x.receipts, sink))
	got.expect(t, want...)
	for serial, advice := range map[string]string{
		"ACME-1": "revoke.offer acme-cells/ACME-1",
		"ACME-7": "revoke.offer acme-cells/ACME-1",
		"ACME-4": "revoke.offer acme-cells/ACME-0",
		"ACME-5": "bolt-sensors/BOLT-1; tell bolt-sensors",
	} {
		if !strings.Contains(details[serial], advice) {
			t.Errorf("%s: %q lacks %q", serial, details[serial], advice)
		}
	}
	if _, err := x.Net.Client.DeviceOf(t.Context(), held.DER); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("the first board with a repeated key: %v", err)
	}
	offer := testkit.Must(f.Transactions(t.Context(), x.Net.Client, func(Result) error { return nil }))
	if _, m, _ := ledger.ParseBody(offer[1][0]); !m.(*ledger.Manifest).Holds(1) || m.(*ledger.Manifest).Holds(2) {
		t.Errorf("an offer of the batch has the manifest %+v", m)
	}

	var file bytes.Buffer
	testkit.Check(t, f.Drop(t.Context(), &file, t.TempDir(), x.line.LineKey,
		Selection{"ACME-4": false, "ACME-6": false, "ACME-9": false}, got.add))
	got.expect(t, "ACME-1 accepted", "ACME-2 accepted", "ACME-4 accepted", "ACME-6 accepted", "ACME-7 accepted",
		"ACME-9 "+reason.NotInBatch.String())
	testkit.Must(x.Submit(t.Context(), open(file.Bytes()), x.receipts, got.add))
	got.expect(t, "ACME-3 accepted", "ACME-5 key-of-another-owner")
}

// issuedBatch returns a function that writes a batch with new keys and CA-issued certificates, one slice for each
// serial.
func (x *factory) issuedBatch(t *testing.T) func(serials ...string) *File {
	return x.identifiedBatch(t, ledger.Identifier{})
}

// identifiedBatch is like issuedBatch for a CA with an identifier. Such a batch has one slice.
func (x *factory) identifiedBatch(t *testing.T, id ledger.Identifier) func(serials ...string) *File {
	key := newKey()
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Acme CA"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	root = testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, root, root,
		key.Public(), key))))
	line, signer := x.registration(t), signedBy(key).LineKey
	x.administer(t, ledger.OpCA, ledger.CA{
		Owner: line.Owner, Certificate: root.Raw, Coverage: line.Coverage, Identifier: id, Alg: signer.Alg(),
		Possession: testkit.Must(signer.SignCOSE(ledger.CAMessage(line.Owner, root.Raw))),
	})
	return func(serials ...string) *File {
		var file bytes.Buffer
		w := testkit.Must(NewWriter(&file, x.line))
		for _, serial := range serials {
			der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
				Subject:   pkix.Name{SerialNumber: serial},
				NotBefore: root.NotBefore,
				NotAfter:  root.NotAfter,
				KeyUsage:  x509.KeyUsageDigitalSignature,
				DNSNames:  []string{"a.acme-cells.example"},
			}, root, newKey().Public(), key))
			testkit.Check(t, w.AddAttested(Item{Serial: serial, DER: der}, 1, root.Raw))
			if id.Source == ledger.FromNames {
				testkit.Check(t, w.flush(w.open[0]))
			}
		}
		testkit.Check(t, w.Close())
		return open(file.Bytes())
	}
}

func TestPartOfALotWithOneSubject(t *testing.T) {
	x := newFactory(t)
	f := x.identifiedBatch(t, ledger.Identifier{Source: ledger.FromKey, Prefix: "ACME-"})("Plug", "Plug", "Plug")
	ctx := t.Context()
	var devices []string
	var keys []ledger.Hash
	testkit.Must(x.Submit(ctx, f, x.receipts, func(r Result) error { devices = append(devices, r.Device); return nil }))
	for it := range f.Items() {
		keys = append(keys, keyOf(it.DER))
	}
	var got tally
	sent, receipts := 0, bytes.NewReader(testkit.Must(os.ReadFile(x.receipts)))
	recall := func(only Selection) error {
		boards := NewBoards(x.Net.Client, x.registration(t).Owner, only)
		if err := boards.AddFile(ctx, f); err != nil {
			return err
		}
		bodies, err := NewRecall(boards, ledger.Unspecified).Plan(ctx, got.add)
		sent += len(bodies)
		return err
	}
	var file bytes.Buffer
	for i, err := range []error{
		recall(Selection{"Plug": false}),
		f.Drop(ctx, &file, t.TempDir(), x.line.LineKey, Selection{"Plug": false}, got.add),
		FindReceipts(receipts, []string{"Plug"}, func(string, Receipt) error { return nil }),
	} {
		if code, _ := reason.CodeOf(err); code != reason.DuplicateSerial || sent != 0 {
			t.Errorf("command %d with the shared subject: %v, and %d revocations", i, err, sent)
		}
	}
	third := fmt.Sprintf("%x", keys[2])
	testkit.Check(t, recall(Selection{devices[1]: false, third: false}))
	got.expect(t, devices[1]+" accepted", devices[2]+" accepted")
	testkit.Check(t, f.Drop(ctx, &file, t.TempDir(), x.line.LineKey, Selection{third: false}, got.add))
	got.expect(t, "Plug accepted")
	var found ledger.Hash
	testkit.Check(t, FindReceipts(receipts, devices[1:2], func(_ string, r Receipt) error {
		found = keyOf(r.Certificate)
		return nil
	}))
	if left := open(file.Bytes()).Len(); sent != 2 || left != 2 || found != keys[1] {
		t.Errorf("%d revocations, %d items left, and the receipt of key %x", sent, left, found)
	}
}

func TestRework(t *testing.T) {
	x := newFactory(t)
	c, ctx := x.Net.Client, t.Context()
	selfIssued := func(serials ...string) *File {
		return open(encode(t, x.line, items(serials[0]), items(serials[1:]...)))
	}
	for prefix, lot := range map[string]func(...string) *File{"ACME-S": selfIssued, "ACME-C": x.issuedBatch(t)} {
		var got tally
		a, b, fresh, receipts := prefix+"1", prefix+"2", prefix+"3", x.receipts+prefix
		first, second, third := lot(a, b), lot(a, b, fresh), lot(a, b)
		testkit.Must(x.Submit(ctx, first, receipts+"1", got.add))
		testkit.Must(x.DryRun(ctx, second, got.add))
		got.expect(t, a+" accepted", b+" accepted", a+" device-has-another-key", b+" device-has-another-key",
			fresh+" accepted")

		review := testkit.Must(second.Review(ctx, c, got.add))
		if got.expect(t, a+" accepted", b+" accepted", fresh+" accepted"); review.Replaced != 2 {
			t.Errorf("the review is %+v", review)
		}
		x.administer(t, ledger.OpRework, review.Approval)
		x.administer(t, ledger.OpRework, testkit.Must(third.Review(ctx, c, func(Result) error { return nil })).Approval)
		testkit.Must(x.DryRun(ctx, second, got.add))
		got.expect(t, a+" accepted", b+" accepted", fresh+" accepted")
		for range 2 { // The second run has lost its receipts.
			testkit.Must(x.Submit(ctx, second, receipts, got.add))
			got.expect(t, a+" accepted", b+" accepted", fresh+" accepted")
			testkit.Check(t, FindReceipts(bytes.NewReader(testkit.Must(os.ReadFile(receipts))),
				[]string{a}, func(_ string, r Receipt) error {
					if d := testkit.Must(c.DeviceOf(ctx, r.Certificate)); d.Status != ledger.Good {
						t.Errorf("%s is %s after the rework", a, d.Status)
					}
					_, err := verify.Receipt(c.Trust(), r.Proof, r.Certificate)
					return err
				}))
			testkit.Check(t, os.Remove(receipts))
		}
		testkit.Must(x.Submit(ctx, third, receipts, got.add))
		got.expect(t, a+" lifecycle-changed", b+" lifecycle-changed")

		history, err := c.History(ctx, ledger.Device(review.Owner, ledger.DeviceSerial, a), 0)
		if err != nil || len(history.Lifecycle) != 1 {
			t.Errorf("the history of %s: %+v, %v", a, history, err)
		}
		id := second.ID()
		x.administer(t, ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeBatch, Target: id[:]})
		for _, f := range []*File{first, second} {
			for it := range f.Items() {
				if d := testkit.Must(c.DeviceOf(ctx, it.DER)); d.Status != ledger.Revoked {
					t.Errorf("%s is %s after the recall", it.Serial, d.Status)
				}
			}
		}
	}
}

// TestSubjectsThatHideTheDevice has a CA that identifies devices by another attribute than the one that labels the
// items.
func TestSubjectsThatHideTheDevice(t *testing.T) {
	x, key := newFactory(t), newKey()
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "Acme CA"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	root = testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, root, root,
		key.Public(), key))))
	line, signer := x.registration(t), signedBy(key).LineKey
	x.administer(t, ledger.OpCA, ledger.CA{
		Owner:       line.Owner,
		Certificate: root.Raw,
		Coverage:    line.Coverage,
		Alg:         signer.Alg(),
		Possession:  testkit.Must(signer.SignCOSE(ledger.CAMessage(line.Owner, root.Raw))),
		Identifier:  ledger.Identifier{Source: ledger.FromAttribute, Attribute: "OU"},
	})
	withOneKey := func(units ...string) *File {
		var file bytes.Buffer
		w, public := testkit.Must(NewWriter(&file, x.line)), newKey().Public()
		for _, unit := range units {
			der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
				Subject:   pkix.Name{SerialNumber: "ACME-SCRAP", OrganizationalUnit: []string{unit}},
				NotBefore: root.NotBefore,
				NotAfter:  root.NotAfter,
				KeyUsage:  x509.KeyUsageDigitalSignature,
				DNSNames:  []string{"a.acme-cells.example"},
			}, root, public, key))
			testkit.Check(t, w.Add(Item{DER: der}, 1, root.Raw))
		}
		testkit.Check(t, w.Close())
		return open(file.Bytes())
	}
	var got tally
	testkit.Must(x.Submit(t.Context(), withOneKey("ACME-1"), x.receipts+"1", got.add))
	testkit.Must(x.Submit(t.Context(), withOneKey("ACME-2", "ACME-3"), x.receipts+"2", got.add))
	got.expect(t, "ACME-SCRAP accepted", "ACME-SCRAP duplicate-key", "ACME-SCRAP duplicate-key")
	testkit.Must(withOneKey("ACME-1").Review(t.Context(), x.Net.Client, got.add))
	got.expect(t, "ACME-1 accepted")

	// Without its identifier, the CA's devices would all seem to be the one device ACME-SCRAP.
	x.Submitter.Client = x.AtLiar(t, record.KindCA, func(value []byte) []byte {
		var registration record.CA
		testkit.Check(t, ledger.Decode(value, &registration))
		registration.Identifier = ledger.Identifier{}
		return ledger.Encode(registration)
	})
	testkit.Must(x.Submit(t.Context(), withOneKey("ACME-4"), x.receipts+"3", got.add))
	got.expect(t, "ACME-SCRAP accepted")
	_, err := x.Submit(t.Context(), withOneKey("ACME-5", "ACME-6"), x.receipts+"4", got.add)
	if !errors.Is(err, client.ErrNoNode) {
		t.Errorf("an announced node has decided whether a key is repeated: %v", err)
	}
	got.expect(t)
	if err := NewBoards(x.Submitter.Client, line.Owner, nil).AddFile(t.Context(), withOneKey("ACME-7")); err == nil {
		t.Error("an announced node has chosen the serials for a recall")
	}
}

func TestReviewOfSoldDevices(t *testing.T) {
	var r Review
	sold := client.Device{Holder: ledger.OrgID{1}, Activation: ledger.Good}
	independent := sold
	independent.Independent = true
	got := []reason.Code{
		r.add("A", &sold, false).Code,
		r.add("B", &sold, true).Code,
		r.add("C", &independent, false).Code,
		r.add("D", &client.Device{}, true).Code,
	}
	want := []reason.Code{reason.Accepted, reason.ReworkUnproven, reason.ActivationIndependent, reason.Accepted}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if r.Replaced != 4 || r.Sold != 3 || r.Activated != 3 {
		t.Errorf("the review is %+v", r)
	}
}

func TestSelectRefusesWhatItCannotRead(t *testing.T) {
	if only, err := Select(testkit.Must(ReadCSV(strings.NewReader("serial\nACME-1\n\"ACME-2\n")))); err == nil {
		t.Errorf("a damaged list gives %v", only)
	}
	if only := testkit.Must(Select(testkit.Must(ReadCSV(strings.NewReader("serial\n"))))); only.take("ACME-1") {
		t.Error("an empty list selects the whole batch")
	}
}
