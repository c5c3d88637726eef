package ledger_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// offerSigners returns three keys in unsorted order.
func offerSigners(t testing.TB) (out []ledger.Signer, ids []ledger.Hash) {
	t.Helper()
	for i := range 3 {
		key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(40 + i)}, 32))
		s, err := ledger.NewSigner(key, ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey)))
		testkit.Check(t, err)
		out, ids = append(out, s), append(ids, s.KeyID())
	}
	return out, ids
}

func newOffer(t testing.TB) (*ledger.Offer, []ledger.Signer) {
	t.Helper()
	signers, ids := offerSigners(t)
	body := ledger.EncodeBody(ledger.OpReturn, &ledger.Return{Target: ledger.Hash{1}, Previous: 9})
	return ledger.NewOffer(ledger.Tx{Channel: ledger.Hash{2}, Expires: 1000, Nonce: [16]byte{3}},
		[][]byte{body, body}, ids), signers
}

// TestOffer checks that an offer becomes the offered transaction when it is passed around as a file and signed in any
// order.
func TestOffer(t *testing.T) {
	o, signers := newOffer(t)
	for i, s := range []ledger.Signer{signers[2], signers[0], signers[2], signers[1]} {
		if _, err := o.Submission(); err == nil {
			t.Error("got a transaction without all signatures")
		}
		testkit.Check(t, o.Sign(s))
		back, err := ledger.ParseOffer(o.Format())
		testkit.Check(t, err)
		if want := []int{2, 1, 1, 0}[i]; len(back.Missing()) != want || len(back.Signatures()) != 3-want {
			t.Errorf("after %d signatures: %d missing", i+1, len(back.Missing()))
		}
		o = back
	}
	got, err := o.Submission()
	testkit.Check(t, err)
	p, err := ledger.ParseSubmission(got.Encode(), ledger.ForLedger)
	testkit.Check(t, err)
	want, err := ledger.SignTx(o.Tx, o.Bodies, ledger.ForLedger, signers...)
	testkit.Check(t, err)
	if !bytes.Equal(got.Encode(), want.Encode()) || p.ID != o.Tx.ID() {
		t.Error("the transaction differs from one that was signed in one step")
	}
	stranger := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{50}, 32))
	s, err := ledger.NewSigner(stranger, ledger.Ed25519SPKI(stranger.Public().(ed25519.PublicKey)))
	testkit.Check(t, err)
	if err := o.Sign(s); err == nil {
		t.Error("a key that the offer does not name could sign it")
	}
}

func TestOfferForm(t *testing.T) {
	o, signers := newOffer(t)
	testkit.Check(t, o.Sign(signers[0]))
	testkit.Check(t, o.Sign(signers[1]))
	good := o.Format()
	block, _ := pem.Decode(good)
	var w []cbor.RawMessage
	testkit.Check(t, cbor.Unmarshal(block.Bytes, &w))
	var signatures []cbor.RawMessage
	testkit.Check(t, cbor.Unmarshal(w[3], &signatures))
	if _, err := ledger.ParseOffer(good); err != nil || len(signatures) != 2 {
		t.Fatal(err)
	}
	with := func(i int, part any) []byte {
		parts := []any{w[0], w[1], w[2], w[3]}
		parts[i] = part
		return pem.EncodeToMemory(&pem.Block{Type: "QUORATE OFFER", Bytes: ledger.Encode(parts)})
	}
	tx := func(change func(*ledger.Tx)) []byte {
		x := o.Tx
		change(&x)
		return with(1, ledger.Encode(&x))
	}
	large := bytes.Repeat([]byte{1}, ledger.MaxBody)
	for name, file := range map[string][]byte{
		"nothing":         nil,
		"the block alone": block.Bytes,
		"text before":     append([]byte("Dear Sir,\n"), good...),
		"text after":      append(bytes.Clone(good), "Yours\n"...),
		"another label":   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes}),
		"a header": pem.EncodeToMemory(&pem.Block{
			Type: "QUORATE OFFER", Headers: map[string]string{"A": "b"}, Bytes: block.Bytes,
		}),
		"other lines":           []byte(strings.Replace(string(good), "\n", "\r\n", 1)),
		"version 2":             with(0, 2),
		"no payload":            with(1, []byte{}),
		"no bodies":             with(2, [][]byte{}),
		"a missing body":        with(2, o.Bodies[:1]),
		"another body":          with(2, [][]byte{o.Bodies[0], {1}}),
		"a body too large":      with(2, [][]byte{o.Bodies[0], append(large, 1)}),
		"signatures swapped":    with(3, []any{signatures[1], signatures[0]}),
		"a signature twice":     with(3, []any{signatures[0], signatures[0]}),
		"no list of signatures": with(3, 1),
		"a signature by an unknown key": with(3, []any{
			[]any{ledger.Encode(map[int]any{1: -8, 4: make([]byte, 32)}), map[int]int{}, make([]byte, 64)},
		}),
		"an unknown algorithm": with(3, []any{
			[]any{ledger.Encode(map[int]any{1: -7000, 4: o.Tx.Signers[0]}), map[int]int{}, make([]byte, 64)},
		}),
		"a short signature": with(3, []any{
			[]any{ledger.Encode(map[int]any{1: -8, 4: o.Tx.Signers[0]}), map[int]int{}, make([]byte, 63)},
		}),
		"a wrong transaction version": tx(func(x *ledger.Tx) { x.Version = 2 }),
		"a wrong transaction mode":    tx(func(x *ledger.Tx) { x.Mode = 2 }),
		"no signers":                  tx(func(x *ledger.Tx) { x.Signers = []ledger.Hash{} }),
		"signers out of order": tx(func(x *ledger.Tx) {
			x.Signers = []ledger.Hash{x.Signers[2], x.Signers[1], x.Signers[0]}
		}),
		"the digest of another body":      tx(func(x *ledger.Tx) { x.Bodies = []ledger.Hash{x.Bodies[0], {}} }),
		"larger than a file may be":       bytes.Repeat([]byte{'A'}, ledger.MaxOfferFile+1),
		"larger than a submission may be": tooLarge(t),
		"a repeated signature":            with(3, []any{signatures[0], signatures[1], signatures[1]}),
	} {
		_, err := ledger.ParseOffer(file)
		code, ok := reason.CodeOf(err)
		if !ok || code != reason.Malformed && code != reason.TooLarge && code != reason.BodyMismatch {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// tooLarge returns an offer whose bodies do not fit in a submission.
func tooLarge(t *testing.T) []byte {
	_, ids := offerSigners(t)
	var bodies [][]byte
	for range ledger.MaxSubmission/ledger.MaxBody + 1 {
		bodies = append(bodies, make([]byte, ledger.MaxBody))
	}
	return ledger.NewOffer(ledger.Tx{Expires: 1}, bodies, ids).Format()
}

func FuzzParseOffer(f *testing.F) {
	o, signers := newOffer(f)
	f.Add(o.Format())
	testkit.Check(f, o.Sign(signers[1]))
	f.Add(o.Format())
	testkit.Check(f, o.Sign(signers[0]))
	testkit.Check(f, o.Sign(signers[2]))
	f.Add(o.Format())
	f.Fuzz(func(t *testing.T, file []byte) {
		o, err := ledger.ParseOffer(file)
		if err != nil {
			return
		}
		sameBytes(t, o.Format(), file)
		if n := len(o.Missing()); n+len(o.Signatures()) != len(o.Tx.Signers) {
			t.Error("signatures")
		}
		if s, err := o.Submission(); err == nil {
			if _, err := ledger.ParseSubmission(s.Encode(), ledger.ForLedger); err != nil {
				t.Errorf("a complete offer does not give a valid submission: %v", err)
			}
		} else if len(o.Missing()) == 0 {
			t.Errorf("nothing is missing: %v", err)
		}
	})
}
