package offer

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

var expiry = time.Date(2030, 1, 10, 0, 0, 0, 0, time.UTC)

func testKey(seed byte) (ledger.Signer, []byte) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
	signer, spki, err := input.SignerOf(key)
	if err != nil {
		panic(err)
	}
	return signer, spki
}

func id(seed byte) ledger.Hash {
	signer, _ := testKey(seed)
	return signer.KeyID()
}

func ids(seeds ...byte) (out []ledger.Hash) {
	for _, seed := range seeds {
		out = append(out, id(seed))
	}
	return out
}

func retirement(n uint64) []byte {
	return ledger.EncodeBody(ledger.OpRetire, ledger.Retire{Previous: n})
}

func newFile(t testing.TB, terms Terms, bodies ...[]byte) *File {
	t.Helper()
	if CanRevive(bodies) {
		terms.Before = 1
	}
	f, err := New(terms, Split(bodies, terms.Mode, len(terms.Signers))...)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func wantCode(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if got, _ := reason.CodeOf(err); got != want || (err == nil) != (want == reason.Accepted) {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func TestEveryTransactionIsSignedAndVerified(t *testing.T) {
	var bodies [][]byte
	for n := range uint64(ledger.MaxOperations + 1) {
		bodies = append(bodies, retirement(n))
	}
	f := newFile(t, Terms{Expires: expiry, Signers: ids(1, 2)}, bodies...)
	key, spki := testKey(1)
	if err := f.Sign(key); err != nil {
		t.Fatal(err)
	}
	f, err := Parse(f.Format())
	if err != nil || len(f.parts) != 2 || len(f.Operations) != len(bodies) || !slices.Equal(f.Missing(), ids(2)) {
		t.Fatalf("the file did not survive being written: %v", err)
	}
	d := &Directory{keys: map[ledger.Hash]*record.RegisteredKey{id(1): {SPKI: spki}}}
	wantCode(t, "genuine", d.verify(f), reason.Accepted)
	wantCode(t, "unknown signer", new(Directory).verify(f), reason.NotAuthenticated)
	f.parts[1].Signatures()[0].Bytes[0] ^= 1
	wantCode(t, "altered signature", d.verify(f), reason.BadSignature)
}

func TestParseRefuses(t *testing.T) {
	file := func(tx ledger.Tx, body []byte, signers ...byte) []byte {
		return ledger.NewOffer(tx, [][]byte{body}, ids(signers...)).Format()
	}
	good, atomic := file(ledger.Tx{}, retirement(1), 1), file(ledger.Tx{Mode: ledger.AllOrNothing}, retirement(1), 1)
	swapped := ledger.NewOffer(ledger.Tx{}, [][]byte{retirement(1)}, ids(1))
	swapped.Bodies[0] = retirement(2)
	for name, test := range map[string]struct {
		data []byte
		want reason.Code
	}{
		"nothing":          {nil, reason.Malformed},
		"a description":    {slices.Concat([]byte("This is harmless.\n"), good), reason.Malformed},
		"trailing text":    {slices.Concat(good, []byte("x")), reason.Malformed},
		"another expiry":   {slices.Concat(good, file(ledger.Tx{Expires: 1}, retirement(1), 1)), reason.Malformed},
		"another channel":  {slices.Concat(good, file(ledger.Tx{Channel: id(9)}, retirement(1), 1)), reason.Malformed},
		"other signers":    {slices.Concat(good, file(ledger.Tx{}, retirement(1), 2)), reason.Malformed},
		"two atomic parts": {slices.Concat(atomic, atomic), reason.Malformed},
		"an unsigned body": {swapped.Format(), reason.BodyMismatch},
		"a vote": {file(ledger.Tx{}, ledger.EncodeBody(ledger.OpVote, ledger.Vote{Choice: ledger.Approve}),
			1), reason.OfferUnsupported},
	} {
		_, err := Parse(test.data)
		wantCode(t, name, err, test.want)
	}
}

func TestTimes(t *testing.T) {
	f := newFile(t, Terms{Expires: expiry, Signers: ids(1)}, retirement(1))
	wantCode(t, "signing a week ahead", f.CheckExpiry(expiry.AddDate(0, 0, -7)), reason.Accepted)
	wantCode(t, "signing at the expiry", f.CheckExpiry(expiry), reason.Expired)
	wantCode(t, "submitting 25 hours ahead", CheckWindow(expiry, expiry.Add(-25*time.Hour)), reason.OfferTooEarly)
	wantCode(t, "submitting 23 hours ahead", CheckWindow(expiry, expiry.Add(-23*time.Hour)), reason.Accepted)
}

func TestSigners(t *testing.T) {
	const service, governance, device = 7, 8, 9
	vendor, operator := ledger.OrgID{1}, ledger.OrgID{2}
	d := &Directory{keys: map[ledger.Hash]*record.RegisteredKey{
		id(service):    {Owner: operator, Line: &ledger.LineKey{}},
		id(governance): {Role: record.KeyRoleGovernance},
	}}
	register := func(org ledger.OrgID, name string, required uint64, seeds ...byte) {
		o := client.Organisation{ID: org}
		o.Name, o.AdminM = name, required
		for _, seed := range seeds {
			_, spki := testKey(seed)
			o.AdminKeys, d.keys[id(seed)] = append(o.AdminKeys, spki), &record.RegisteredKey{Owner: org}
		}
		d.orgs = append(d.orgs, o)
	}
	register(vendor, "acme-cells", 2, 1, 2, 3)
	register(operator, "op-one", 1, 4, 5)
	one, both := []ledger.OrgID{vendor}, []ledger.OrgID{vendor, operator}
	const oneOfTwo = "acme-cells requires 2 admin signatures; 1 was given."
	for name, test := range map[string]struct {
		signing, cosigners []ledger.Hash
		parties            []ledger.OrgID
		want               []ledger.Hash
		shortfall          string
	}{
		"one admin":      {ids(3), nil, one, ids(3, 1), oneOfTwo},
		"no known party": {ids(3), nil, nil, ids(3, 1), oneOfTwo},
		"a chosen admin": {ids(3), ids(2), one, ids(3, 2), oneOfTwo},
		"enough admins":  {ids(2, 3), nil, one, ids(2, 3), ""},
		"two parties":    {ids(1, 2), nil, both, ids(1, 2, 4), "op-one requires 1 admin signature; 0 were given."},
		"a service key": {ids(1), ids(service), both, ids(1, service, 2),
			oneOfTwo + " op-one requires 1 admin signature; 0 were given."},
		"governance keys":  {ids(governance), nil, one, ids(governance), ""},
		"the device's key": {ids(service), ids(device), one, ids(service, device), ""},
	} {
		if got := d.ChooseSigners(test.signing, test.cosigners, test.parties); !slices.Equal(got, test.want) {
			t.Errorf("%s: chose %x, want %x", name, got, test.want)
		}
		if got := d.Shortfall(test.signing, test.parties); got != test.shortfall {
			t.Errorf("%s: shortfall is %q, want %q", name, got, test.shortfall)
		}
	}
}

func FuzzParse(f *testing.F) {
	bodies := [][]byte{
		retirement(1),
		ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey}),
		ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
			Scope: ledger.ScopeOrganisation, Target: make([]byte, 16),
		}),
		ledger.EncodeBody(ledger.OpAppoint, ledger.Appoint{Contract: "parking", Role: "sensor"}),
	}
	terms := Terms{Expires: expiry, Signers: ids(1, 2)}
	for _, body := range bodies {
		f.Add(body)
		f.Add(newFile(f, terms, body).Format())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		// Changing a file rarely keeps the digests of its operations right, so also try the input as an operation.
		for _, text := range [][]byte{data, ledger.NewOffer(ledger.Tx{}, [][]byte{data}, terms.Signers).Format()} {
			file, err := Parse(text)
			if err != nil {
				continue
			}
			if !bytes.Equal(file.Format(), text) {
				t.Fatal("the file has bytes that Parse ignored")
			}
			for _, x := range file.Review(&Directory{}) {
				if x.Summary == "" {
					t.Fatal("an operation has no description")
				}
			}
		}
	})
}
