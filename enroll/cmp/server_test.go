package cmp

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"math/big"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

type fixture struct {
	t       testing.TB
	issuer  *enrolltest.Issuer
	handler http.Handler
	client  *Client
}

// newFixture starts a server that makes a new handler for every message, as if each reached another instance.
func newFixture(t testing.TB, options ...func(*Config)) *fixture {
	issuer := enrolltest.New(t)
	key := enrolltest.NewKey(t)
	cfg := Config{Issuer: issuer, Signer: signer(key, issuer.CMPSigner(key.Public())...), PollInterval: time.Second}
	for _, option := range options {
		option(&cfg)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		testkit.Must(NewHandler(cfg)).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	client := &Client{URL: server.URL + Path, Roots: x509.NewCertPool()}
	client.Roots.AddCert(issuer.Root)
	return &fixture{t, issuer, testkit.Must(NewHandler(cfg)), client}
}

// signer returns a Config.Signer that never changes.
func signer(key crypto.Signer, chain ...*x509.Certificate) func() (crypto.Signer, [][]*x509.Certificate, error) {
	return func() (crypto.Signer, [][]*x509.Certificate, error) { return key, [][]*x509.Certificate{chain}, nil }
}

type publishingIssuer struct{ *enrolltest.Issuer }

func (i publishingIssuer) Result(ctx context.Context, id string) (*enroll.Issued, error) {
	defer i.SetPending(false)
	return i.Issuer.Result(ctx, id)
}

func publishAfterOnePoll(c *Config) { c.Issuer = publishingIssuer{c.Issuer.(*enrolltest.Issuer)} }

// A draft is a request that a test can change before it is signed.
type draft struct {
	header
	bodyType int
	body     any
	cert     *x509.Certificate
	key      crypto.Signer
	tamper   func(*pkiMessage) // runs after signing
}

func newIR(d *enrolltest.Device) *draft {
	body := []certReqMsg{*testkit.Must(newCertReqMsg(d.Certificate.RawSubject, d.Key))}
	return &draft{header: newHeader(time.Now()), bodyType: bodyIR, body: body, cert: d.Certificate, key: d.Key}
}

// then returns the request that follows a response. Like a 3GPP base station, it omits extraCerts.
func (d *draft) then(response *message, bodyType int, body any) *draft {
	return &draft{d.next(response, time.Now()), bodyType, body, d.cert, d.key,
		func(m *pkiMessage) { m.ExtraCerts = nil }}
}

func (d *draft) request() *certReqMsg { return &d.body.([]certReqMsg)[0] }

func (d *draft) encode() []byte {
	der := testkit.Must(protect(d.header, d.bodyType, d.body, d.key, []*x509.Certificate{d.cert}))
	if d.tamper == nil {
		return der
	}
	m := testkit.Must(parseMessage(der)).pkiMessage
	d.tamper(&m)
	return testkit.Must(asn1.Marshal(m))
}

func (f *fixture) send(d *draft) *message {
	return testkit.Must(f.client.exchange(f.t.Context(), d.encode()))
}

// post is like send, but does not verify the response.
func (f *fixture) post(der []byte) *message {
	r, w := httptest.NewRequest("POST", Path, bytes.NewReader(der)), httptest.NewRecorder()
	r.Header.Set("Content-Type", contentType)
	f.handler.ServeHTTP(w, r)
	return testkit.Must(parseMessage(w.Body.Bytes()))
}

func responseOf(m *message) certResponse {
	var content certRepMessage
	testkit.Must(asn1.Unmarshal(m.Body.Bytes, &content))
	return content.Responses[0]
}

func certificateOf(m *message) *x509.Certificate {
	return testkit.Must(x509.ParseCertificate(responseOf(m).KeyPair.Certificate.Bytes))
}

func statusOf(m *message) statusInfo {
	switch m.Body.Tag {
	case bodyError:
		var content errorContent
		testkit.Must(asn1.Unmarshal(m.Body.Bytes, &content))
		return content.Status
	case bodyRP:
		var content revRepContent
		testkit.Must(asn1.Unmarshal(m.Body.Bytes, &content))
		return content.Statuses[0]
	case bodyIP, bodyCP, bodyKUP:
		return responseOf(m).Status
	}
	return statusInfo{}
}

func wantRefusal(t *testing.T, m *message, code reason.Code, bit failBit) {
	t.Helper()
	status := statusOf(m)
	got, _ := reason.CodeOf(status.err())
	if status.Status != statusRejection || got != code || status.FailInfo.At(int(bit)) != 1 {
		t.Errorf("got %v with failInfo %x, want %v with bit %d", status.err(), status.FailInfo.Bytes, code, bit)
	}
}

func TestRefusals(t *testing.T) {
	f := newFixture(t)
	other := f.issuer.AddDevice(enrolltest.Good)
	as := func(status enrolltest.Status) func(*draft) {
		return func(d *draft) { *d = *newIR(f.issuer.AddDevice(status)) }
	}
	for _, tt := range []struct {
		name   string
		change func(*draft)
		code   reason.Code
		bit    failBit
	}{
		{"unpublished", as(enrolltest.Unpublished), reason.ClientNotPublished, signerNotTrusted},
		{"revoked", as(enrolltest.Revoked), reason.ClientRevoked, certRevoked},
		{"suspended", as(enrolltest.Suspended), reason.ClientSuspended, signerNotTrusted},
		{"held by another", as(enrolltest.HeldByAnother), reason.DeviceNotHeld, notAuthorized},
		{"another device's certificate", func(d *draft) { d.cert = other.Certificate }, reason.ClientUnauthenticated,
			badMessageCheck},
		{"unsigned", func(d *draft) { d.tamper = func(m *pkiMessage) { m.Protection = asn1.BitString{} } },
			reason.ClientUnauthenticated, badMessageCheck},
		{"no extraCerts", func(d *draft) { d.tamper = func(m *pkiMessage) { m.ExtraCerts = nil } },
			reason.ClientUnauthenticated, badMessageCheck},
		{"body replaced", func(d *draft) {
			d.tamper = func(m *pkiMessage) { m.Body = tagged(bodyIR, testkit.Must(asn1.Marshal(newIR(other).body))) }
		}, reason.ClientUnauthenticated, badMessageCheck},
		{"proof by another key", func(d *draft) { d.request().Request = newIR(other).request().Request },
			reason.BadProofOfPossession, badPOP},
		{"raVerified", func(d *draft) { d.request().Proof.FullBytes = []byte{0x80, 0} },
			reason.BadProofOfPossession, badPOP},
		{"poposkInput of another sender", func(d *draft) { d.signInput(other.Certificate.RawSubject) },
			reason.BadProofOfPossession, badPOP},
		{"forged CSR", func(d *draft) {
			csr := testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, d.key))
			csr[len(csr)-1] ^= 1
			d.bodyType, d.body = bodyP10CR, asn1.RawValue{FullBytes: csr}
		}, reason.BadProofOfPossession, badPOP},
		{"weak key", func(d *draft) {
			*d.request() = *testkit.Must(newCertReqMsg(d.cert.RawSubject,
				testkit.Must(rsa.GenerateKey(rand.Reader, 1024))))
		}, reason.KeyNotAccepted, badCertTemplate},
		{"two requests", func(d *draft) { d.body = []certReqMsg{*d.request(), *d.request()} },
			reason.RequestUnsupported, badRequest},
		{"malformed body", func(d *draft) { d.body = 7 }, reason.RequestMalformed, badDataFormat},
		{"oversized", func(d *draft) { d.body = make([]byte, maxMessageSize) }, reason.RequestTooLarge, badRequest},
		{"key recovery", func(d *draft) { d.bodyType = 9 }, reason.RequestUnsupported, badRequest},
		{"kur by the identity", func(d *draft) { d.bodyType = bodyKUR }, reason.CertificateNotIssued, badCertID},
		{"unknown genm", func(d *draft) { d.bodyType, d.body = bodyGenM, []typeAndValue{{Type: oidCRLReason}} },
			reason.RequestUnsupported, badRequest},
		{"unknown transaction", func(d *draft) { d.bodyType, d.body = bodyPollReq, []pollRequest{{}} },
			reason.TransactionUnknown, badRequest},
		{"old", func(d *draft) { d.MessageTime = d.MessageTime.Add(-time.Hour) }, reason.RequestReplayed, badTime},
		{"from the future", func(d *draft) { d.MessageTime = d.MessageTime.Add(time.Hour) },
			reason.RequestReplayed, badTime},
		{"short nonce", func(d *draft) { d.SenderNonce = d.SenderNonce[:8] }, reason.RequestMalformed, badSenderNonce},
		{"no transactionID", func(d *draft) { d.TransactionID = nil }, reason.RequestMalformed, badDataFormat},
		{"version 1", func(d *draft) { d.Version = 1 }, reason.RequestUnsupported, unsupportedVersion},
		{"ledger down", func(*draft) { f.issuer.SetUnavailable(true) }, reason.LedgerUnavailable, systemUnavail},
	} {
		t.Run(tt.name, func(t *testing.T) {
			defer f.issuer.SetUnavailable(false)
			d := newIR(f.issuer.AddDevice(enrolltest.Good))
			tt.change(d)
			wantRefusal(t, f.send(d), tt.code, tt.bit)
			if n := f.issuer.Signed(); n != 0 {
				t.Errorf("%d certificates were signed", n)
			}
		})
	}
}

// signInput replaces the proof of possession by one over a poposkInput with the given sender.
func (d *draft) signInput(sender []byte) {
	alg := testkit.Must(algorithmFor(d.key.Public()))
	input := testkit.Must(asn1.Marshal(popoSigningKeyInput{
		tagged(0, testkit.Must(asn1.Marshal(tagged(tagDirectoryName, sender)))),
		asn1.RawValue{FullBytes: d.cert.RawSubjectPublicKeyInfo},
	}))
	proof := popoSigningKey{Algorithm: alg.identifier(), Signature: testkit.Must(alg.sign(d.key, input))}
	proof.Input.FullBytes = append([]byte{0xa0}, input[1:]...)
	d.request().Proof.FullBytes = testkit.Must(asn1.MarshalWithParams(proof, "tag:1"))
}

// TestBaseStation uses what TS 33.310 allows beyond RFC 9483, and then replays the request.
func TestBaseStation(t *testing.T) {
	f := newFixture(t)
	d := newIR(f.issuer.AddVendorDevice(enrolltest.Good))
	d.MessageTime, d.TransactionID = time.Time{}, d.TransactionID[:8]
	d.signInput(d.cert.RawSubject)
	d.tamper = func(m *pkiMessage) { m.ExtraCerts = rawCertificates([]*x509.Certificate{f.issuer.Root, d.cert}) }
	if status := statusOf(f.send(d)); !status.granted() {
		t.Fatal(status.err())
	}
	wantRefusal(t, f.send(d), reason.RequestReplayed, transactionIDInUse)
	if n := f.issuer.Signed(); n != 1 {
		t.Errorf("%d certificates were signed, want 1", n)
	}
}

func TestConfirmation(t *testing.T) {
	f := newFixture(t)
	other := f.issuer.AddDevice(enrolltest.Good)
	status := func(d *draft) *certStatus { return &d.body.([]certStatus)[0] }
	for _, tt := range []struct {
		name               string
		change             func(*draft)
		code               reason.Code
		bit                failBit
		confirmed, revoked bool
	}{
		{name: "accepted", change: func(*draft) {}, confirmed: true},
		{name: "rejected", change: func(d *draft) { status(d).Status.Status = statusRejection }, revoked: true},
		{name: "empty", change: func(d *draft) { d.body = []certStatus{} }, revoked: true},
		{
			name:    "error message",
			change:  func(d *draft) { d.bodyType, d.body = bodyError, errorContent{} },
			revoked: true,
		},
		{
			name: "wrong hash", change: func(d *draft) { status(d).CertHash[0] ^= 1 },
			code: reason.CertificateNotIssued, bit: badCertID,
		},
		{
			name: "wrong nonce", change: func(d *draft) { d.RecipNonce[0] ^= 1 }, code: reason.RequestMalformed,
			bit: badRecipientNonce,
		},
		{
			name: "rejected by another device",
			code: reason.ClientUnauthenticated,
			bit:  badMessageCheck,
			change: func(d *draft) {
				d.cert, d.key, d.tamper, d.body = other.Certificate, other.Key, nil, []certStatus{}
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ir := newIR(f.issuer.AddDevice(enrolltest.Good))
			ip := f.send(ir)
			cert := certificateOf(ip)
			hash := sha256.Sum256(cert.Raw)
			conf := ir.then(ip, bodyCertConf, []certStatus{{CertHash: hash[:]}})
			tt.change(conf)
			if m := f.send(conf); tt.code != 0 {
				wantRefusal(t, m, tt.code, tt.bit)
			} else if m.Body.Tag != bodyPKIConf {
				t.Errorf("got %v, want pkiconf", statusOf(m).err())
			}
			if tt.confirmed { // The key may be stolen later.
				wantRefusal(t, f.send(ir.then(ip, bodyCertConf, []certStatus{})), reason.RequestMalformed, badRequest)
				f.send(ir.then(ip, bodyError, errorContent{}))
			}
			if r := f.issuer.Record(cert); r.Confirmed != tt.confirmed || r.Revoked != tt.revoked {
				t.Errorf("confirmed = %v, revoked = %v; want %v, %v", r.Confirmed, r.Revoked, tt.confirmed, tt.revoked)
			}
		})
	}
}

func TestOtherDevicesCertificate(t *testing.T) {
	f := newFixture(t)
	victim := certificateOf(f.send(newIR(f.issuer.AddDevice(enrolltest.Good))))
	device := f.issuer.AddDevice(enrolltest.Good)
	own := certificateOf(f.send(newIR(device)))
	rr := func(issuer []byte, serial *big.Int) *message {
		d := newIR(device)
		d.bodyType, d.body = bodyRR, []revDetails{{Template: certTemplate{Serial: serial, Issuer: tagged(3, issuer)}}}
		return f.send(d)
	}
	wantRefusal(t, rr(victim.RawIssuer, victim.SerialNumber), reason.NotOwnCertificate, notAuthorized)
	wantRefusal(t, rr(own.RawIssuer, big.NewInt(1)), reason.CertificateNotIssued, badCertID)
	wantRefusal(t, rr(own.RawSubject, own.SerialNumber), reason.CertificateNotIssued, badCertID)
	if f.issuer.Record(victim).Revoked || f.issuer.Record(own).Revoked {
		t.Error("a refused rr revoked a certificate")
	}
}

func TestAbandonedWhilePolling(t *testing.T) {
	f := newFixture(t)
	f.issuer.SetPending(true)
	ir := newIR(f.issuer.AddDevice(enrolltest.Good))
	ip := f.send(ir)
	if r := responseOf(ip); r.Status.Status != statusWaiting || r.KeyPair.Certificate.Bytes != nil {
		t.Fatalf("got %+v, want status waiting and no certificate", r)
	}
	wantRefusal(t, f.send(ir.then(ip, bodyCertConf, []certStatus{})), reason.RequestMalformed, badRequest)
	f.issuer.Abandon()
	wantRefusal(t, f.send(ir.then(ip, bodyPollReq, []pollRequest{{}})), reason.RequestAbandoned, systemUnavail)
}

func TestRepeatsAreLimited(t *testing.T) {
	f := newFixture(t)
	ir := newIR(f.issuer.AddDevice(enrolltest.Good))
	poll := ir.then(f.send(ir), bodyPollReq, []pollRequest{{}}).encode()
	for range maxRepeats {
		certificateOf(f.post(poll))
	}
	wantRefusal(t, f.post(poll), reason.RequestReplayed, transactionIDInUse)
}

func TestCACertificates(t *testing.T) {
	f := newFixture(t)
	d := newIR(f.issuer.AddDevice(enrolltest.Good))
	d.bodyType, d.body = bodyGenM, []typeAndValue{{Type: oidCACerts}}
	answer := testkit.Must(unmarshalOne[typeAndValue](f.send(d).Body.Bytes, "GenRepContent"))
	certs := testkit.Must(x509.ParseCertificates(answer.Value.Bytes))
	if len(certs) != 2 || !certs[0].Equal(f.issuer.CA) || !certs[1].Equal(f.issuer.Root) {
		t.Errorf("got %d certificates, want the issuing CA and the root", len(certs))
	}
}

type brokenIssuer struct{ Issuer }

func (brokenIssuer) Issue(context.Context, enroll.Request) (*enroll.Issued, error) {
	return nil, errors.New("password=secret")
}

func TestInternalErrorIsHidden(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Issuer = brokenIssuer{c.Issuer} })
	m := f.send(newIR(f.issuer.AddDevice(enrolltest.Good)))
	wantRefusal(t, m, reason.ServiceFailed, systemFailure)
	if bytes.Contains(m.der, []byte("secret")) {
		t.Error("the response has the text of the internal error")
	}
}

func TestClient(t *testing.T) {
	f := newFixture(t, publishAfterOnePoll)
	d, key := f.issuer.AddDevice(enrolltest.Good), enrolltest.NewKey(t)
	f.issuer.SetPending(true)
	cert, err := f.client.Enroll(t.Context(), d.Certificate, d.Key, key)
	if err != nil || !certifies(cert, key.Public()) {
		t.Fatalf("Enroll with polling: %v", err)
	}
	stranger := &Client{URL: f.client.URL, Roots: newFixture(t).client.Roots}
	if _, err := stranger.Enroll(t.Context(), d.Certificate, d.Key, key); err == nil {
		t.Error("Enroll accepted a response from under another root")
	}
	f.issuer.SetStatus(d, enrolltest.Revoked)
	_, err = f.client.Enroll(t.Context(), cert, key, key)
	if code, _ := reason.CodeOf(err); code != reason.ClientRevoked {
		t.Errorf("Enroll for a revoked device: %v", err)
	}
}

func TestClientRefusesADeviceAsSigner(t *testing.T) {
	f := newFixture(t)
	d := f.issuer.AddDevice(enrolltest.Good)
	cert := certificateOf(f.send(newIR(d)))
	impostor := newFixture(t, func(c *Config) { c.Issuer, c.Signer = f.issuer, signer(d.Key, cert, f.issuer.CA) })
	impostor.client.Roots = f.client.Roots
	_, err := impostor.client.Enroll(t.Context(), d.Certificate, d.Key, d.Key)
	if err == nil || !strings.Contains(err.Error(), "registration authority") {
		t.Errorf("got %v, want a refusal of the signer", err)
	}
}

// FuzzHandler sends each input as a whole message, and as a correctly signed body so that it reaches the body parsers.
func FuzzHandler(f *testing.F) {
	fx := newFixture(f, func(c *Config) {
		c.CRL = func(context.Context, string) ([]byte, error) { return nil, reason.New(reason.RequestUnsupported, "") }
	})
	source := tagged(0, testkit.Must(asn1.Marshal(tagged(0, []byte("\x86\x01u")))))
	f.Add(uint8(bodyGenM), testkit.Must(asn1.Marshal([]typeAndValue{{oidCRLStatusList,
		asn1.RawValue{FullBytes: testkit.Must(asn1.Marshal([]crlStatus{{Source: source}}))}}})))
	device := fx.issuer.AddDevice(enrolltest.Good)
	ir := newIR(device)
	ip := fx.send(ir)
	f.Add(uint8(bodyIR), ir.encode())
	f.Add(uint8(bodyP10CR),
		testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, device.Key)))
	for bodyType, body := range map[uint8]any{
		bodyIR: ir.body, bodyCertConf: []certStatus{{CertHash: []byte{1}}}, bodyPollReq: []pollRequest{{}},
		bodyGenM: []typeAndValue{{Type: oidCACerts}},
		bodyRR: []revDetails{
			{Template: certTemplate{Serial: big.NewInt(1), Issuer: tagged(3, fx.issuer.CA.RawSubject)}},
		},
	} {
		f.Add(bodyType, testkit.Must(asn1.Marshal(body)))
	}
	f.Fuzz(func(t *testing.T, bodyType uint8, data []byte) {
		d := ir.then(ip, int(bodyType), asn1.RawValue{FullBytes: data})
		d.tamper = nil
		for _, der := range [][]byte{data, d.encode()} {
			if code, _ := reason.CodeOf(statusOf(fx.post(der)).err()); code == reason.ServiceFailed {
				t.Fatal("the input caused an internal failure")
			}
		}
	})
}

func TestNothingIsIssuedWithoutASigner(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.Signer = func() (crypto.Signer, [][]*x509.Certificate, error) { return nil, nil, errors.New("no module") }
	})
	d := f.issuer.AddDevice(enrolltest.Good)
	_, err := f.client.Enroll(t.Context(), d.Certificate, d.Key, d.Key)
	if err == nil || !strings.Contains(err.Error(), "503") || f.issuer.Signed() != 0 {
		t.Errorf("got %v and %d certificates, want status 503 and none", err, f.issuer.Signed())
	}
}

func TestSignerUnderTwoRoots(t *testing.T) {
	key := enrolltest.NewKey(t)
	chains := make([][]*x509.Certificate, 2)
	f := newFixture(t, func(c *Config) {
		chains[0] = []*x509.Certificate{{Raw: []byte{0x30, 0}, RawSubject: []byte{0x30, 0}, RawIssuer: []byte("new")}}
		chains[1] = c.Issuer.(*enrolltest.Issuer).CMPSigner(key.Public())
		c.Signer = func() (crypto.Signer, [][]*x509.Certificate, error) { return key, chains, nil }
	})
	check := func(what string, d *draft, first int) *message {
		m := f.post(d.encode())
		has := func(raw asn1.RawValue) bool { return bytes.Equal(raw.FullBytes, chains[1-first][0].Raw) }
		if !bytes.Equal(m.ExtraCerts[0].FullBytes, chains[first][0].Raw) || !slices.ContainsFunc(m.ExtraCerts, has) {
			t.Errorf("%s: the response must have both chains, and chain %d first", what, first)
		}
		return m
	}
	device := f.issuer.AddDevice(enrolltest.Good)
	own := certificateOf(check("an identity", newIR(device), 0))
	named, renewal := newIR(device), newIR(device)
	named.Recipient = tagged(tagDirectoryName, f.issuer.CA.RawSubject)
	check("a request that names the old CA", named, 1)
	renewal.cert = own
	check("a certificate from the old CA", renewal, 1)
}
