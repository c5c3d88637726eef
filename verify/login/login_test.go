package login

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const did = "did:quorate:test:person:000102030405060708090a0b0c0d0e0f"

func codeOf(err error) reason.Code {
	code, _ := reason.CodeOf(err)
	return code
}

func newCard() (crypto.Signer, Key) {
	signer := testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	return signer, testkit.Must(CardKey(signer))
}

// TestApprovalMessage pins the message that apps in other languages build from docs/guides/operator/persons.md.
func TestApprovalMessage(t *testing.T) {
	a := Approval{
		Issuer: "i", ClientID: "c", AppOrigin: "o", AppName: "a", RequestID: "r", Nonce: "n",
		Scopes: []string{"b", "a"}, Expires: 256,
	}
	a.BindingMessage = "m"
	fields := "8b" + "6169" + "6163" + "616f" + "6161" + "6172" + "616e" +
		"8261616162" + "80" + "190100" + "40" + "616d"
	want := "quorate/person/approval/1\n" + string(testkit.Must(hex.DecodeString(fields)))
	if got := a.Message(); string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

type assertion struct {
	kind, origin, rpID string
	message            []byte
	flags              byte
}

func (a assertion) sign(signer crypto.Signer) Signature {
	s := Signature{
		AuthenticatorData: append(Challenge([]byte(a.rpID)), a.flags, 0, 0, 0, 1),
		ClientDataJSON: fmt.Appendf(nil, `{"type":%q,"challenge":%q,"origin":%q}`,
			a.kind, base64.RawURLEncoding.EncodeToString(Challenge(a.message)), a.origin),
	}
	hash := crypto.SHA256
	if _, ok := signer.(ed25519.PrivateKey); ok {
		hash = 0
	}
	s.Value = testkit.Must(crypto.SignMessage(signer, rand.Reader,
		slices.Concat(s.AuthenticatorData, Challenge(s.ClientDataJSON)), hash))
	return s
}

func TestPasskeys(t *testing.T) {
	p256, _ := newCard()
	stranger, _ := newCard()
	good := assertion{"webauthn.get", "https://login.op.example:8443", "op.example", []byte("approval"), 0x05}
	for _, signer := range []crypto.Signer{
		p256, ed25519.NewKeyFromSeed(NewSalt()), testkit.Must(rsa.GenerateKey(rand.Reader, 2048)),
	} {
		key := Key{Kind: Passkey, SPKI: testkit.Must(x509.MarshalPKIXPublicKey(signer.Public())), RPID: "op.example"}
		if err := key.Verify(good.message, good.sign(signer)); err != nil {
			t.Errorf("%T: %v", signer, err)
		}
		if key.Verify(good.message, good.sign(stranger)) == nil {
			t.Errorf("%T: accepted another key's assertion", signer)
		}
		for name, change := range map[string]func(*assertion){
			"a registration":  func(a *assertion) { a.kind = "webauthn.create" },
			"another origin":  func(a *assertion) { a.origin = "https://evilop.example" },
			"plain HTTP":      func(a *assertion) { a.origin = "http://op.example" },
			"another site":    func(a *assertion) { a.rpID = "evil.example" },
			"another message": func(a *assertion) { a.message = []byte("other") },
			"no presence":     func(a *assertion) { a.flags = 0 },
		} {
			bad := good
			change(&bad)
			if err := key.Verify(good.message, bad.sign(signer)); codeOf(err) != reason.BadPersonSignature {
				t.Errorf("%T, %s: %v", signer, name, err)
			}
		}
	}
}

func TestPin(t *testing.T) {
	a, keyA := newCard()
	b, keyB := newCard()
	_, keyC := newCard()
	operator, _ := newCard()
	endorse := func(by crypto.Signer, key Key) Endorsement { return *testkit.Must(Endorse(by, did, 1, key)) }
	forged := endorse(operator, keyB)
	forged.By = keyA
	for name, c := range map[string]struct {
		did   string
		key   Key
		chain []Endorsement
		want  reason.Code
	}{
		"the pinned key":             {did, keyA, nil, reason.Accepted},
		"one step":                   {did, keyB, []Endorsement{endorse(a, keyB)}, reason.Accepted},
		"two steps":                  {did, keyC, []Endorsement{endorse(a, keyB), endorse(b, keyC)}, reason.Accepted},
		"no endorsement":             {did, keyB, nil, reason.KeyChangeUnsigned},
		"the operator's endorsement": {did, keyB, []Endorsement{endorse(operator, keyB)}, reason.KeyChangeUnsigned},
		"a forged endorsement":       {did, keyB, []Endorsement{forged}, reason.KeyChangeUnsigned},
		"of another key":             {did, keyC, []Endorsement{endorse(a, keyB)}, reason.KeyChangeUnsigned},
		"a gap": {did, keyC, []Endorsement{endorse(a, keyB), endorse(operator, keyC)},
			reason.KeyChangeUnsigned},
		"for another person": {did, keyB, []Endorsement{*testkit.Must(Endorse(a, did+"0", 1, keyB))},
			reason.KeyChangeUnsigned},
		"as another person": {did + "0", keyA, nil, reason.NotThePinnedPerson},
	} {
		pin, err := Pin{did, []string{keyA.ID()}, 1}.advance(&Proof{
			DID: c.did, SignedApproval: SignedApproval{Key: c.key}, Endorsements: c.chain,
		}, 3)
		if codeOf(err) != c.want || err == nil && !slices.Contains(pin.Keys, c.key.ID()) {
			t.Errorf("%s: got %v, %v", name, pin, err)
		}
	}
}

func FuzzProof(f *testing.F) {
	_, key := newCard()
	spki := base64.StdEncoding.EncodeToString(key.SPKI)
	f.Add(fmt.Appendf(nil,
		`{"did":%q,"key":{"kind":"passkey","rp_id":"a","spki":%q},"endorsements":[{}],"opening":{"others":[""]}}`,
		did, spki))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := ParseProof(data)
		if err != nil {
			return
		}
		PersonID(p.DID)
		Pin{DID: p.DID}.advance(p, 3)
		if p.Verify(time.Unix(0, 0)) == nil && p.Opening.Verify(p.DID, p.Key, make([]byte, 32)) == nil {
			t.Error("accepted a forged proof")
		}
	})
}

func TestMalformedProof(t *testing.T) {
	for _, data := range []string{"", "[]", "{}" + strings.Repeat(" ", MaxProof)} {
		if _, err := ParseProof([]byte(data)); codeOf(err) != reason.BadLoginProof {
			t.Errorf("%.10q: got %v, want bad-login-proof", data, err)
		}
	}
}

func TestPinDropsRemovedKeys(t *testing.T) {
	a, keyA := newCard()
	_, keyB := newCard()
	_, keyC := newCard()
	_, planted := newCard()
	byA := func(key Key) []Endorsement { return []Endorsement{*testkit.Must(Endorse(a, did, 1, key))} }
	// The person has removed A, after it endorsed B and C. The proof still names A, but the commitment does not contain
	// it.
	p := &Proof{DID: did, SignedApproval: SignedApproval{Key: keyB}, Endorsements: byA(keyB),
		OtherKeys: []OtherKey{{Key: keyA}, {Key: keyC, Endorsements: byA(keyC)}, {Key: planted}}}
	p.Opening.Others = [][]byte{new(Opening).Digest(did, keyC), new(Opening).Digest(did, planted)}
	pin := testkit.Must(Pin{did, []string{keyA.ID()}, 1}.advance(p, 3))
	if !slices.Equal(pin.Keys, []string{keyB.ID(), keyC.ID()}) {
		t.Errorf("the pin has %v, want B and C", pin.Keys)
	}
	for _, key := range []Key{keyA, planted} {
		_, err := pin.advance(&Proof{DID: did, SignedApproval: SignedApproval{Key: key}, Endorsements: byA(key)}, 4)
		if codeOf(err) != reason.KeyChangeUnsigned {
			t.Errorf("the removed key still counts: %v", err)
		}
	}
}

// TestPinRefusesOldEndorsements plays an operator that has obtained B, which the person endorsed and later removed.
func TestPinRefusesOldEndorsements(t *testing.T) {
	a, keyA := newCard()
	b, keyB := newCard()
	_, keyC := newCard()
	with := func(key Key, chain ...Endorsement) *Proof {
		return &Proof{DID: did, SignedApproval: SignedApproval{Key: key}, Endorsements: chain}
	}
	old := *testkit.Must(Endorse(a, did, 1, keyB))
	pin := testkit.Must(Pin{did, []string{keyA.ID(), keyB.ID()}, 2}.advance(with(keyA), 3))
	for _, p := range []*Proof{with(keyB, old), with(keyC, old, *testkit.Must(Endorse(b, did, 3, keyC)))} {
		if _, err := pin.advance(p, 4); codeOf(err) != reason.KeyChangeUnsigned {
			t.Errorf("the removed key still counts: %v", err)
		}
	}
	testkit.Must(pin.advance(with(keyB, *testkit.Must(Endorse(a, did, 3, keyB))), 4))
}
