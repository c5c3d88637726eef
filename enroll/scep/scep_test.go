package scep

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/smallstep/pkcs7"
	smallscep "github.com/smallstep/scep"
	"github.com/smallstep/scep/x509util"

	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const (
	challenge = enrolltest.CredentialID + ":" + enrolltest.CredentialSecret
	hostName  = "gw." + enrolltest.Namespace
)

// testKeys are shared by all tests, because RSA keys are slow to generate. The first is the RA's.
var testKeys = sync.OnceValue(func() (keys [3]*rsa.PrivateKey) {
	for i := range keys {
		keys[i] = testkit.Must(rsa.GenerateKey(rand.Reader, 2048))
	}
	return keys
})

type fixture struct {
	*enrolltest.Issuer
	t   testing.TB
	now time.Time
	ca  *enrolltest.Issuer // signs the RAs
	cfg KeyringConfig
}

func newFixture(t testing.TB) *fixture {
	f, db := &fixture{Issuer: enrolltest.New(t), t: t, now: time.Now()}, storetest.SQLite(t)
	f.ca = f.Issuer
	f.cfg = KeyringConfig{DB: db, Secrets: secretstest.Open(t, db), CA: func() Signer { return raSigner{f.ca, f.now} },
		Now: func() time.Time { return f.now }}
	return f
}

type raSigner struct {
	*enrolltest.Issuer
	now time.Time
}

func (s raSigner) SignRA(key crypto.PublicKey, validity time.Duration) (*x509.Certificate, error) {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "SCEP RA"}, NotBefore: s.now.Add(-time.Minute),
		NotAfter: s.now.Add(validity), KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageEmailProtection}, BasicConstraintsValid: true}
	return x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, template, s.CA, key, s.Key)))
}

// keyring returns a new keyring, as another instance of the service would have.
func (f *fixture) keyring() *Keyring { return &Keyring{cfg: f.cfg, unused: testKeys()[0]} }

func (f *fixture) ra() *x509.Certificate {
	return testkit.Must(f.keyring().RAs(f.t.Context()))[0].Certificate
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	testkit.Must(NewHandler(Config{Issuer: f.Issuer, RAs: f.keyring().RAs, Now: f.cfg.Now})).ServeHTTP(w, r)
}

func selfSigned(key crypto.Signer) *x509.Certificate {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "new"}, NotAfter: time.Now().Add(time.Hour)}
	return testkit.Must(x509.ParseCertificate(testkit.Must(x509.CreateCertificate(rand.Reader, template, template,
		key.Public(), key))))
}

// A draft is a request that a test can change before it is signed.
type draft struct {
	messageType smallscep.MessageType
	envelope    []byte
	signer      *x509.Certificate
	key         crypto.Signer
}

func newCSR(key crypto.Signer, name, challenge string) []byte {
	return testkit.Must(x509util.CreateCertificateRequest(rand.Reader, &x509util.CertificateRequest{
		ChallengePassword:  challenge,
		CertificateRequest: x509.CertificateRequest{Subject: pkix.Name{CommonName: name}},
	}, key))
}

func (f *fixture) newRequest(name, challenge string) *draft {
	key := testKeys()[1]
	return &draft{smallscep.PKCSReq, testkit.Must(encrypt(newCSR(key, name, challenge), f.ra())), selfSigned(key), key}
}

func (d *draft) encode() []byte {
	signed := testkit.Must(pkcs7.NewSignedData(d.envelope))
	if err := signed.AddSigner(d.signer, d.key, pkcs7.SignerInfoConfig{ExtraSignedAttributes: []pkcs7.Attribute{
		{Type: oidMessageType, Value: d.messageType},
		{Type: oidTransactionID, Value: "1"},
		{Type: oidSenderNonce, Value: randomBytes(16)},
	}}); err != nil {
		panic(err)
	}
	return testkit.Must(signed.Finish())
}

func (f *fixture) post(der []byte) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest("POST", Path+"?operation=PKIOperation", bytes.NewReader(der)))
	return w
}

// outcome describes a response as "issued", "pending", "failure FAILINFO TEXT" or "STATUS TEXT".
func (d *draft) outcome(w *httptest.ResponseRecorder) (string, *x509.Certificate) {
	if w.Code != http.StatusOK {
		return fmt.Sprint(w.Code, " ", w.Body), nil
	}
	m := testkit.Must(smallscep.ParsePKIMessage(w.Body.Bytes()))
	switch m.PKIStatus {
	case smallscep.PENDING:
		return "pending", nil
	case smallscep.FAILURE:
		var text string
		testkit.Must(0, testkit.Must(pkcs7.Parse(m.Raw)).UnmarshalSignedAttribute(oidFailInfoText, &text))
		return "failure " + string(m.FailInfo) + " " + text, nil
	}
	testkit.Must(0, m.DecryptPKIEnvelope(d.signer, d.key))
	return "issued", m.Certificate
}

func (f *fixture) expect(d *draft, want string) *x509.Certificate {
	f.t.Helper()
	got, cert := d.outcome(f.post(d.encode()))
	if !strings.HasPrefix(got, want) {
		f.t.Fatalf("got %q, want %q", got, want)
	}
	return cert
}

func TestEnrolAndRenew(t *testing.T) {
	f := newFixture(t)
	d := f.newRequest(hostName, challenge)
	f.SetPending(true)
	f.expect(d, "pending")
	f.expect(&draft{smallscep.CertPoll, nil, selfSigned(d.key), d.key}, "pending")
	f.SetPending(false)
	f.expect(&draft{smallscep.CertPoll, nil, selfSigned(testKeys()[2]), testKeys()[2]}, "failure 4 transaction-unknown")
	first := f.expect(&draft{smallscep.CertPoll, nil, selfSigned(d.key), d.key}, "issued")
	if !f.expect(d, "issued").Equal(first) || !slices.Equal(first.DNSNames, []string{hostName}) {
		t.Errorf("the certificate has the names %v, or a repetition got another", first.DNSNames)
	}
	if bytes.Contains(f.Record(first).Request.Evidence, []byte(enrolltest.CredentialSecret)) {
		t.Error("the journal has the challenge")
	}

	next := testKeys()[2]
	renewal := &draft{smallscep.RenewalReq,
		testkit.Must(encrypt(newCSR(next, "other.op-one.example", "stale"), f.ra())), first, d.key}
	captured := renewal.encode()
	got, second := renewal.outcome(f.post(captured))
	if got != "issued" || !next.PublicKey.Equal(second.PublicKey) || !slices.Equal(second.DNSNames, first.DNSNames) {
		t.Fatalf("the renewal got %q, or another key or name", got)
	}
	f.now = f.now.Add(enroll.RepeatWindow + time.Minute)
	if got, _ := renewal.outcome(f.post(captured)); !strings.HasPrefix(got, "failure 2 request-replayed") {
		t.Errorf("a late replay got %q", got)
	}
	f.expect(renewal, "issued")
	testkit.Must(0, f.Revoke(t.Context(), nil, first.SerialNumber, 0))
	f.expect(renewal, "failure 2 client-revoked")
}

func TestRefusals(t *testing.T) {
	f := newFixture(t)
	f.expect(f.newRequest(hostName, enrolltest.CredentialID+":wrong"), "failure 2 credential-refused")
	f.expect(f.newRequest(hostName, ""), "failure 1 client-unauthenticated")
	f.expect(f.newRequest("www.other.example", challenge), "failure 2 name-not-allowed")
	d := f.newRequest(hostName, challenge)
	f.expect(&draft{smallscep.GetCRL, nil, d.signer, d.key}, "failure 2 request-unsupported")
	f.expect(&draft{d.messageType, d.envelope, d.signer, testKeys()[2]}, "400 client-unauthenticated")
	f.expect(&draft{d.messageType, d.envelope, selfSigned(f.Key), f.Key}, "400 key-not-accepted")
	f.expect(&draft{d.messageType, make([]byte, maxMessageSize), d.signer, d.key}, "413 request-too-large")
	f.SetUnavailable(true)
	f.expect(d, "503 ledger-unavailable")
	f.SetUnavailable(false)
	f.Refuse(reason.New(reason.IssuanceLimitReached, ""))
	f.expect(d, "failure 2 issuance-limit-reached")
	f.Refuse(reason.New(reason.KeyRevokedAsCompromised, ""))
	f.expect(d, "failure 0 key-revoked-as-compromised")
	if n := f.Signed(); n != 0 {
		t.Errorf("%d certificates were signed", n)
	}
}

// TestNoOracle signs another client's envelope, intact and with damage to each of its layers. All answers must be
// alike.
func TestNoOracle(t *testing.T) {
	f := newFixture(t)
	victim, key := f.newRequest(hostName, challenge).envelope, testKeys()[2]
	send := func(envelope []byte) string {
		d := &draft{smallscep.PKCSReq, envelope, selfSigned(key), key}
		got, _ := d.outcome(f.post(d.encode()))
		return got
	}
	want := send(victim)
	if !strings.HasPrefix(want, "failure 1 ") {
		t.Fatalf("another client's envelope got %q", want)
	}
	for part, offset := range map[string]int{
		"RSA padding": 200,
		"CBC padding": len(victim) - 17,
		"signature":   len(victim) - 64,
	} {
		damaged := bytes.Clone(victim)
		damaged[offset] ^= 0x40
		if got := send(damaged); got != want {
			t.Errorf("damage to the %s got %q, want %q", part, got, want)
		}
	}
}

func TestGet(t *testing.T) {
	f := newFixture(t)
	d, w := f.newRequest(hostName, challenge), httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest("GET",
		Path+"?operation=PKIOperation&message="+base64.StdEncoding.EncodeToString(d.encode()), nil))
	if got, _ := d.outcome(w); got != "issued" {
		t.Errorf("a GET with unescaped base64 got %q", got)
	}
}

func TestRARenewsItself(t *testing.T) {
	f := newFixture(t)
	first, old := f.ra(), f.newRequest(hostName, challenge)
	if f.now = f.now.Add(raValidity/2 - time.Hour); !f.ra().Equal(first) {
		t.Error("the RA was replaced early")
	}
	f.now = f.now.Add(time.Hour)
	second := f.ra()
	signer := testkit.Must(pkcs7.Parse(f.post(old.encode()).Body.Bytes())).GetOnlySigner()
	if second.Equal(first) || !signer.Equal(first) {
		t.Error("the RA was not replaced, or the old one did not answer its client")
	}
	f.expect(old, "issued")

	f.ca = enrolltest.New(t)
	if err := f.ra().CheckSignatureFrom(f.ca.CA); err != nil {
		t.Errorf("the RA did not follow the default CA: %v", err)
	}
	if f.ca = f.Issuer; !f.ra().Equal(second) {
		t.Error("an instance with the former default CA created another RA")
	}

	f.now = first.NotAfter
	if slices.ContainsFunc(testkit.Must(f.keyring().RAs(t.Context())), func(ra RA) bool {
		return ra.Certificate.Equal(first)
	}) {
		t.Error("an expired RA is still in use")
	}
	var rows int
	var stored []byte
	testkit.Must(0, f.cfg.DB.QueryRow(`SELECT COUNT(*), MAX(private_key) FROM scep_authorities`).Scan(&rows, &stored))
	if rows != 3 || bytes.Contains(stored, testKeys()[0].D.Bytes()) {
		t.Errorf("the database has %d RAs, want 3, or a key is not encrypted", rows)
	}
}

// FuzzHandler sends an input as a message, as a signed envelope or as an encrypted request. It uses only one of these
// layers for each input, because the inner ones need slow RSA operations.
func FuzzHandler(f *testing.F) {
	fx := newFixture(f)
	d, ras := fx.newRequest(hostName, challenge), testkit.Must(fx.keyring().RAs(f.Context()))
	handler := testkit.Must(NewHandler(Config{
		Issuer: fx.Issuer, Now: fx.cfg.Now, RAs: func(context.Context) ([]RA, error) { return ras, nil },
	}))
	for layers := range uint8(3) {
		f.Add(layers, d.encode())
		f.Add(layers, d.envelope)
		f.Add(layers, newCSR(d.key, hostName, challenge))
	}
	f.Fuzz(func(t *testing.T, layers uint8, data []byte) {
		if layers == 2 {
			data = testkit.Must(encrypt(data, ras[0].Certificate))
		}
		if layers == 1 || layers == 2 {
			data = (&draft{d.messageType, data, d.signer, d.key}).encode()
		}
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("POST", Path+"?operation=PKIOperation", bytes.NewReader(data)))
		if w.Code >= 500 {
			t.Fatalf("got %d %q", w.Code, w.Body)
		}
	})
}
