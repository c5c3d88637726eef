package credential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func errOf[T any](_ T, err error) error { return err }

// expect checks an error's reason code. reason.Accepted stands for no error.
func expect(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if code, ok := reason.CodeOf(err); code != want || err != nil && !ok {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func newKey() *ecdsa.PrivateKey { return testkit.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func noon() time.Time { return time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC) }

// A draft has the parts of a presentation, so that a test can change one and still sign the rest correctly.
type draft struct {
	payload
	issuer, holder *ecdsa.PrivateKey
	typ            jose.ContentType
	disclosures    []string
	binding        keyBinding
}

func newDraft() *draft {
	d := &draft{issuer: newKey(), holder: newKey(), typ: credentialJWT,
		payload: payload{Type: Type, IssuedAt: noon().Unix() - 3600, Expires: noon().Unix() + 3600},
		binding: keyBinding{IssuedAt: noon().Unix(), Audience: "gate", Nonce: "n"}}
	d.Confirmation.Key, d.Status.List = &jose.JSONWebKey{Key: d.holder.Public()}, &statusReference{}
	d.add(`["salt","age_over_18",false]`)
	return d
}

// add adds a disclosure that the issuer signs.
func (d *draft) add(text string) {
	d.disclosures = append(d.disclosures, encode([]byte(text)))
	d.Digests = append(d.Digests, digest(encode([]byte(text))))
}

func (d *draft) sign() string {
	text := testkit.Must(signJWT(d.issuer, d.typ, d.payload)) + "~" + strings.Join(d.disclosures, "~") + "~"
	if d.binding.Hash == "" {
		d.binding.Hash = digest(text)
	}
	return text + testkit.Must(signJWT(d.holder, keyBindingJWT, d.binding))
}

func verifyText(text string, issuer *ecdsa.PublicKey) (map[string]any, error) {
	s, err := parseSDJWT(text)
	if err != nil {
		return nil, err
	}
	claims, _, err := s.verify(issuer, "gate", noon())
	return claims, err
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*draft)
		want   reason.Code
	}{
		{"unchanged", func(*draft) {}, reason.Accepted},
		{"altered disclosure", func(d *draft) { d.disclosures[0] = encode([]byte(`["salt","age_over_18",true]`)) },
			reason.BadDisclosure},
		{"repeated disclosure", func(d *draft) { d.disclosures = append(d.disclosures, d.disclosures[0]) },
			reason.BadDisclosure},
		{"repeated digest", func(d *draft) { d.Digests = append(d.Digests, d.Digests[0]) }, reason.BadDisclosure},
		{"second value of a claim", func(d *draft) { d.add(`["other","age_over_18",true]`) }, reason.BadDisclosure},
		{"disclosed expiry", func(d *draft) { d.add(`["salt","exp",9999999999]`) }, reason.BadDisclosure},
		{"claim named _sd", func(d *draft) { d.add(`["salt","_sd",[]]`) }, reason.BadDisclosure},
		{"array element as a claim", func(d *draft) { d.add(`["salt",1]`) }, reason.BadDisclosure},
		{"another issuer", func(d *draft) { d.issuer = newKey() }, reason.BadPresentation},
		{"another kind of JWT", func(d *draft) { d.typ = statusListJWT }, reason.BadPresentation},
		{"another type", func(d *draft) { d.Type = "urn:other" }, reason.BadPresentation},
		{"another hash", func(d *draft) { d.Algorithm = "sha-1" }, reason.BadPresentation},
		{"no status", func(d *draft) { d.Status.List = nil }, reason.BadPresentation},
		{"no holder", func(d *draft) { d.Confirmation.Key = nil }, reason.BadPresentation},
		{"expired", func(d *draft) { d.Expires = noon().Unix() }, reason.CredentialExpired},
		{"not valid yet", func(d *draft) { d.NotBefore = noon().Unix() + 600 }, reason.CredentialExpired},
		{"stolen credential", func(d *draft) { d.holder = newKey() }, reason.BadKeyBinding},
		{"other disclosures signed", func(d *draft) { d.binding.Hash = digest("") }, reason.BadKeyBinding},
		{"another verifier", func(d *draft) { d.binding.Audience = "bank" }, reason.BadKeyBinding},
		{"old key binding", func(d *draft) { d.binding.IssuedAt -= 600 }, reason.BadKeyBinding},
		{"future key binding", func(d *draft) { d.binding.IssuedAt += 600 }, reason.BadKeyBinding},
	} {
		d := newDraft()
		issuer := &d.issuer.PublicKey
		c.change(d)
		expect(t, c.name, errOf(verifyText(d.sign(), issuer)), c.want)
	}
	d := newDraft()
	text := d.sign()
	expect(t, "no key binding", errOf(verifyText(text[:strings.LastIndex(text, "~")+1], &d.issuer.PublicKey)),
		reason.BadKeyBinding)
}

func FuzzPresentation(f *testing.F) {
	d := newDraft()
	f.Add(d.sign(), `["salt","address",{"_sd":["a"],"lines":[{"...":"b"},1]}]`)
	f.Fuzz(func(t *testing.T, text, disclosure string) {
		if claims, err := verifyText(text, &d.issuer.PublicKey); err == nil && claims["age_over_18"] != false {
			t.Errorf("accepted the claims %v", claims)
		}
		signed := newDraft()
		signed.add(disclosure)
		claims, err := verifyText(signed.sign(), &signed.issuer.PublicKey)
		if err == nil && claims["age_over_18"] != false {
			t.Errorf("a disclosure replaced a claim: %v", claims)
		}
	})
}

func FuzzStatusList(f *testing.F) {
	list := statusList{0xb9, 0xa3}
	f.Add(list.compress(), int64(1))
	f.Fuzz(func(t *testing.T, compressed string, index int64) {
		got, err := openStatusList(compressed, list.digest())
		if err == nil && sha256.Sum256(got) != sha256.Sum256(list) {
			t.Errorf("accepted the list %x", got)
		}
		if got.check(index) == nil && (index < 1 || index > 14) {
			t.Errorf("entry %d is valid", index)
		}
	})
}

func TestSelectClaims(t *testing.T) {
	type claims = map[string]any
	for _, c := range []struct {
		have  claims
		names []string
		want  claims // nil for a refusal
	}{
		{claims{"birthdate": "2012-05-01", "exp": 1}, nil, claims{"birthdate": "2012-05-01", "age_over_18": true}},
		{claims{"birthdate": "2012-05-02"}, []string{"age_over_18", "age_over_16"},
			claims{"age_over_18": false, "age_over_16": true}},
		{claims{"age_over_18": true}, []string{"age_over_18", "phone_number"}, claims{
			"age_over_18": true, "phone_number": "+8613800000001",
		}},
		{claims{"birthdate": "0000-05-01"}, []string{"age_over_18"}, nil},
		{claims{"status": "gold"}, []string{"status"}, nil},
	} {
		got, err := selectClaims(&person.Record{Phone: "+8613800000001", Claims: c.have}, c.names,
			noon().Truncate(oneDay))
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v of %v: got %v, %v", c.names, c.have, got, err)
		}
	}
}

func TestNonceWorksOnce(t *testing.T) {
	dir := NonceDir(t.TempDir())
	nonce, expires, err := dir.New(noon())
	expect(t, "creating", err, reason.Accepted)
	expect(t, "after its expiry", dir.Use(nonce, expires), reason.NonceNotPending)
	expect(t, "as a path", dir.Use(nonce+"/../"+nonce, noon()), reason.NonceNotPending)
	var uses atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if dir.Use(nonce, noon()) == nil {
				uses.Add(1)
			}
		})
	}
	if wg.Wait(); uses.Load() != 1 {
		t.Errorf("the nonce worked %d times", uses.Load())
	}
	for _, now := range []time.Time{noon(), expires, expires} {
		_, _, err = dir.New(now)
		expect(t, "creating", err, reason.Accepted)
	}
	if files := testkit.Must(os.ReadDir(string(dir))); len(files) != 2 {
		t.Errorf("%d files are left, want the 2 unexpired ones", len(files))
	}
}
