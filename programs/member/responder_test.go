package member

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"iter"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// emptyLedger has a genesis block, no publications, and a checkpoint that is always fresh.
type emptyLedger struct {
	record.Reader
	now func() time.Time
}

func (l emptyLedger) Head(context.Context) (ledger.Head, error) {
	return ledger.Head{Time: l.now()}, nil
}

func (l emptyLedger) Records(_ context.Context, kind record.Kind, prefix, _ []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		if kind == record.KindHeight {
			yield(record.Record{Key: prefix, Value: ledger.Encode(record.Block{Time: 1_600_000_000_000})}, nil)
		}
	}
}

// renewal is a member's responder, its files, and a clock that the test sets.
type renewal struct {
	*responder
	t    *testing.T
	dir  string
	time time.Time
}

func newRenewal(t *testing.T, ocsp OCSPConfig) *renewal {
	t.Helper()
	x := &renewal{t: t, dir: t.TempDir(), time: time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC)}
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if err := ocsp.check(x.dir); err != nil {
		t.Fatal(err)
	}
	c := &Config{
		Member:    "ca-a",
		Responder: filepath.Join(x.dir, "responder.pem"),
		keys:      &nodeKeys{Responder: key},
	}
	now := func() time.Time { return x.time }
	x.responder = &responder{
		cfg:  MemberConfig{Keys: c.keys, Certificate: c.certificate, ocsp: ocsp, Log: bootstrap.QuietLog()},
		from: ocspChannel{"main", emptyLedger{now: now}, x.dir},
		now:  now,
	}
	return x
}

func (x *renewal) start() {
	x.t.Helper()
	var err error
	if x.responder, err = newResponder(x.cfg, x.from, x.now, new(ocsp.Answered)); err != nil {
		x.t.Fatal(err)
	}
}

// certificate returns the certificate that the responder serves.
func (x *renewal) certificate() *x509.Certificate {
	x.t.Helper()
	w := httptest.NewRecorder()
	x.ServeHTTP(w, httptest.NewRequest("GET", "/ocsp/responder.pem", nil))
	block, _ := pem.Decode(w.Body.Bytes())
	if block == nil {
		x.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return x.parse(block.Bytes)
}

func (x *renewal) parse(der []byte) *x509.Certificate {
	x.t.Helper()
	c, err := x509.ParseCertificate(der)
	if err != nil {
		x.t.Fatal(err)
	}
	return c
}

// TestResponderRenews checks that a running node replaces its responder certificate, in use and on disk, with a new one
// for the same key. If that fails, the old one stays in use.
func TestResponderRenews(t *testing.T) {
	x := newRenewal(t, OCSPConfig{})
	x.start()
	begin, first := x.time, x.certificate()
	if lifetime := first.NotAfter.Sub(begin); lifetime > 8*24*time.Hour || lifetime < 24*time.Hour {
		t.Errorf("the certificate is valid for %v", lifetime)
	}
	for x.time.Before(begin.Add(3 * 24 * time.Hour)) {
		x.time = x.time.Add(5 * time.Hour)
		if !x.certificate().Equal(first) {
			t.Fatalf("the certificate was replaced after %v", x.time.Sub(begin))
		}
	}
	last := first
	for x.time.Before(begin.Add(60 * 24 * time.Hour)) {
		x.time = x.time.Add(7 * time.Hour)
		c := x.certificate()
		if c.NotBefore.After(x.time) || c.NotAfter.Sub(x.time) < 3*24*time.Hour {
			t.Fatalf("on %v, the certificate is valid until %v", x.time, c.NotAfter)
		}
		if !bytes.Equal(c.RawSubjectPublicKeyInfo, first.RawSubjectPublicKeyInfo) {
			t.Fatal("the new certificate is for a different key")
		}
		if !c.Equal(last) {
			onDisk, err := ca.ReadCertificate(filepath.Join(x.dir, "responder.pem"))
			if err != nil || !bytes.Equal(onDisk, c.Raw) {
				t.Fatalf("the new certificate is not in its file: %v", err)
			}
		}
		last = c
	}
	if err := os.WriteFile(filepath.Join(x.dir, "responder.pem"), []byte("somebody's"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		x.time = x.time.Add(24 * time.Hour)
		if !x.certificate().Equal(last) {
			t.Error("the certificate changed although the renewal failed")
		}
	}
	if got, _ := os.ReadFile(filepath.Join(x.dir, "responder.pem")); string(got) != "somebody's" {
		t.Error("a foreign file was overwritten")
	}
}

// operatorCA is a registered CA that delegates to the node through the file given.pem.
type operatorCA struct {
	*renewal
	key crypto.Signer
	own *x509.Certificate
}

func newOperatorCA(t *testing.T) *operatorCA {
	t.Helper()
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &operatorCA{
		renewal: newRenewal(t, OCSPConfig{Issuers: []ocspIssuer{{Certificate: "ca.pem", Responder: "given.pem"}}}),
		key:     key,
	}
	c.own = c.parse(c.issue(1, key.Public(), 1000*time.Hour, "Operator CA"))
	c.write("ca.pem", ca.EncodeCertificate(c.own.Raw))
	return c
}

// issue returns a certificate that is valid from an hour ago. The first one is the CA's own.
func (c *operatorCA) issue(serial int64, public crypto.PublicKey, lifetime time.Duration, name string) []byte {
	c.t.Helper()
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(serial),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             c.time.Add(-time.Hour),
		NotAfter:              c.time.Add(lifetime),
		IsCA:                  c.own == nil,
		BasicConstraintsValid: true,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning},
	}
	parent := c.own
	if parent == nil {
		parent = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, c.key)
	if err != nil {
		c.t.Fatal(err)
	}
	return der
}

func (c *operatorCA) write(name string, data []byte) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), data, 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// delegate writes a new responder certificate to given.pem.
func (c *operatorCA) delegate(serial int64, lifetime time.Duration) {
	c.t.Helper()
	c.write("given.pem", ca.EncodeCertificate(c.issue(serial, c.cfg.Keys.Responder.Public(), lifetime, "OCSP")))
}

// expect requests the status of an unpublished certificate of the CA, and checks whether the response is unauthorized.
func (c *operatorCA) expect(unauthorized bool) {
	c.t.Helper()
	id, err := ocsp.NewCertID(crypto.SHA256, c.issue(7, c.key.Public(), time.Hour, "gateway"), c.own.Raw)
	if err != nil {
		c.t.Fatal(err)
	}
	request, err := ocsp.NewRequest(nil, id)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, path := range []string{"/ocsp", "/ocsp/main"} {
		post := httptest.NewRequest("POST", path, bytes.NewReader(request.Raw))
		post.Header.Set("Content-Type", "application/ocsp-request")
		w := httptest.NewRecorder()
		c.ServeHTTP(w, post)
		if unauthorized != (w.Body.String() == "\x30\x03\x0a\x01\x06") {
			c.t.Errorf("%s: got the response %x", path, w.Body)
		}
		if !unauthorized {
			if got, err := xocsp.ParseResponse(w.Body.Bytes(), nil); err != nil || got.Status != xocsp.Unknown {
				c.t.Errorf("%s: %+v, %v", path, got, err)
			}
		}
	}
}

// TestResponderRenewsBesideABadIssuer checks that a broken delegation file affects neither the renewal of the node's
// own certificate nor the delegation in use.
func TestResponderRenewsBesideABadIssuer(t *testing.T) {
	c := newOperatorCA(t)
	c.delegate(3, 60*24*time.Hour)
	c.start()
	begin, first := c.time, c.certificate()
	for _, broken := range [][]byte{[]byte("rubbish"), ca.EncodeCertificate(first.Raw)} {
		c.write("given.pem", broken)
		before := c.certificate()
		for c.time = c.time.Add(time.Hour); c.certificate().Equal(before); c.time = c.time.Add(time.Hour) {
			if c.time.After(begin.Add(30 * 24 * time.Hour)) {
				t.Fatal("the node's own certificate was not renewed")
			}
		}
		c.expect(false)
	}
}

// TestAnswersCounted checks that the metrics count responses by outcome, across certificate renewals.
func TestAnswersCounted(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.expect(true)
	c.delegate(3, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.expect(false)
	c.expect(false)
	w := httptest.NewRecorder()
	metricsOf(c.responder).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{`{outcome="good"} 0`, `{outcome="unauthorized"} 2`, `{outcome="unknown"} 4`} {
		if !strings.Contains(w.Body.String(), "\nquorate_ocsp_answers_total"+want+"\n") {
			t.Errorf("%s is missing from\n%s", want, w.Body)
		}
	}
}

// TestResponderOfAChannel checks that the responder answers below /ocsp only for its own channel's name.
func TestResponderOfAChannel(t *testing.T) {
	x := newRenewal(t, OCSPConfig{})
	x.start()
	cert := x.certificate()
	id, err := ocsp.NewCertID(crypto.SHA256, cert.Raw, cert.Raw)
	if err != nil {
		t.Fatal(err)
	}
	request, err := ocsp.NewRequest(nil, id)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]time.Time{"/ocsp": x.time, "/ocsp/main": x.time, "/ocsp/other": {}} {
		post := httptest.NewRequest("POST", path, bytes.NewReader(request.Raw))
		post.Header.Set("Content-Type", "application/ocsp-request")
		w := httptest.NewRecorder()
		x.ServeHTTP(w, post)
		if want.IsZero() {
			if w.Code != http.StatusNotFound {
				t.Errorf("%s: HTTP %d", path, w.Code)
			}
			continue
		}
		if got, err := xocsp.ParseResponse(w.Body.Bytes(), nil); err != nil || !got.ThisUpdate.Equal(want) {
			t.Errorf("%s: %+v, %v; want thisUpdate %v", path, got, err, want)
		}
	}
}

// TestResponderOfACA checks that a running node loads a CA's delegation. Before that, and after it expires, requests
// for that CA's certificates are unauthorized.
func TestResponderOfACA(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.expect(true)
	c.delegate(3, 48*time.Hour)
	c.expect(true) // not loaded yet
	c.time = c.time.Add(61 * time.Minute)
	c.expect(false)
	c.time = c.time.Add(47 * time.Hour)
	c.expect(true)
	c.delegate(4, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.expect(false)
	// If the file becomes invalid, the current delegation stays in use.
	c.write("given.pem", []byte("rubbish"))
	c.time = c.time.Add(2 * time.Hour)
	c.expect(false)
}

// TestDelegationExpiryWarning checks that every hourly reload warns from the last quarter of a delegation's lifetime
// on, whatever happens to its file. A missing file does not end the delegation early.
func TestDelegationExpiryWarning(t *testing.T) {
	c := newOperatorCA(t)
	var logged bytes.Buffer
	c.cfg.Log = slog.New(slog.NewTextHandler(&logged, nil))
	warned := func(want string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(logged.String()) {
			if strings.Contains(line, "level=WARN") &&
				strings.Contains(line,
					`"a CA's responder certificate expires soon or is not valid" ca="CN=Operator CA"`) {
				got = append(got, line[strings.Index(line, "notAfter="):])
			}
		}
		logged.Reset()
		if strings.Join(got, "") != want {
			t.Errorf("at %v, the log has %q, want %q", c.time, got, want)
		}
	}
	c.delegate(3, 39*time.Hour) // of a lifetime of 40 hours
	c.start()
	ends := func() string { return "notAfter=" + c.time.Add(39*time.Hour).Format("2006-01-02T15:04:05.000Z") + "\n" }
	end := ends()
	warned("")
	later := func(d time.Duration, unauthorized bool, want string) {
		t.Helper()
		c.time = c.time.Add(d)
		c.expect(unauthorized)
		c.expect(unauthorized) // the warning is logged once an hour
		warned(want)
	}
	later(29*time.Hour, false, "")
	if err := os.Remove(filepath.Join(c.dir, "given.pem")); err != nil {
		t.Fatal(err)
	}
	later(2*time.Hour, false, end)
	later(2*time.Hour, false, end)
	c.write("given.pem", []byte("rubbish"))
	later(2*time.Hour, false, end)
	later(5*time.Hour, true, end)
	c.delegate(4, 39*time.Hour)
	later(2*time.Hour, false, "")
	c.time = c.time.Add(10 * time.Hour)
	c.delegate(5, 39*time.Hour) // valid from nine hours later
	end = ends()
	c.time = c.time.Add(-10 * time.Hour)
	later(2*time.Hour, true, end)
}

// restartWith restarts the responder with another key.
func (c *operatorCA) restartWith(key crypto.Signer) {
	c.t.Helper()
	c.cfg.Keys.Responder = key
	if err := os.Remove(filepath.Join(c.dir, "responder.pem")); err != nil {
		c.t.Fatal(err)
	}
	c.start()
}

// TestResponderKeyChanges checks that a delegation for the previous responder key is ignored, so that requests for that
// CA's certificates are unauthorized until it delegates again.
func TestResponderKeyChanges(t *testing.T) {
	c := newOperatorCA(t)
	c.delegate(3, 48*time.Hour)
	c.start()
	c.expect(false)
	next, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c.restartWith(next)
	c.expect(true)
	c.delegate(4, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.expect(false)
}
