package server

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
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
)

// emptyLedger has a first block, nothing published, and a checkpoint as fresh as the clock.
type emptyLedger struct {
	ledger.Reader
	now func() time.Time
}

func (l emptyLedger) Head(context.Context) (ledger.Head, error) {
	return ledger.Head{Time: l.now()}, nil
}

func (l emptyLedger) Records(_ context.Context, kind ledger.RecordKind, prefix, _ []byte) iter.Seq2[ledger.Record, error] {
	return func(yield func(ledger.Record, error) bool) {
		if kind == ledger.RecordHeight {
			yield(ledger.Record{Key: prefix, Value: ledger.Encode(ledger.BlockRecord{Time: 1_600_000_000_000})}, nil)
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
	c := &Config{Member: "ca-a", Responder: filepath.Join(x.dir, "responder.pem"), keys: &nodeKeys{Responder: key, more: &nodeKeys{}}}
	now := func() time.Time { return x.time }
	x.responder = &responder{cfg: MemberConfig{Keys: c.keys, Certificate: c.certificate, ocsp: ocsp, Log: bootstrap.QuietLog()}, from: []ocspChannel{{"main", emptyLedger{now: now}, x.dir}}, now: now}
	return x
}

func (x *renewal) start() {
	x.t.Helper()
	var err error
	if x.responder, err = newResponder(x.cfg, x.from, x.now, new(ocsp.Answered)); err != nil {
		x.t.Fatal(err)
	}
}

// certificate is the one that the responder tells.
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

// TestResponderRenews: a responder certificate lives for a week, and is replaced by one over the same key, in the file
// too, while the node runs. When that fails the old one stays in use.
func TestResponderRenews(t *testing.T) {
	x := newRenewal(t, OCSPConfig{})
	x.start()
	begin, first := x.time, x.certificate()
	if life := first.NotAfter.Sub(begin); life > 8*24*time.Hour || life < 24*time.Hour {
		t.Errorf("it lives for %v", life)
	}
	for x.time.Before(begin.Add(3 * 24 * time.Hour)) {
		x.time = x.time.Add(5 * time.Hour)
		if !x.certificate().Equal(first) {
			t.Fatalf("replaced after %v", x.time.Sub(begin))
		}
	}
	last := first
	for x.time.Before(begin.Add(60 * 24 * time.Hour)) {
		x.time = x.time.Add(7 * time.Hour)
		c := x.certificate()
		if c.NotBefore.After(x.time) || c.NotAfter.Sub(x.time) < 3*24*time.Hour {
			t.Fatalf("on %v it is valid until %v", x.time, c.NotAfter)
		}
		if !bytes.Equal(c.RawSubjectPublicKeyInfo, first.RawSubjectPublicKeyInfo) {
			t.Fatal("over another key")
		}
		if !c.Equal(last) {
			onDisk, err := ca.ReadCertificate(filepath.Join(x.dir, "responder.pem"))
			if err != nil || !bytes.Equal(onDisk, c.Raw) {
				t.Fatalf("not in its file: %v", err)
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
			t.Error("what could not be renewed is gone")
		}
	}
	if got, _ := os.ReadFile(filepath.Join(x.dir, "responder.pem")); string(got) != "somebody's" {
		t.Error("somebody's file is gone")
	}
}

// operatorCA is a registered CA of a renewal's node, which gives it responder certificates as given.pem.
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
	c := &operatorCA{renewal: newRenewal(t, OCSPConfig{Issuers: []ocspIssuer{{Certificate: "ca.pem", Responder: "given.pem"}}}), key: key}
	c.own = c.parse(c.issue(1, key.Public(), 1000*time.Hour, "Operator CA"))
	c.write("ca.pem", ca.EncodeCertificate(c.own.Raw))
	return c
}

// issue makes a certificate that began an hour ago; the first is the CA's own.
func (c *operatorCA) issue(serial int64, public crypto.PublicKey, life time.Duration, name string) []byte {
	c.t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotBefore: c.time.Add(-time.Hour), NotAfter: c.time.Add(life),
		IsCA: c.own == nil, BasicConstraintsValid: true, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning}}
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

// give gives the node a responder certificate.
func (c *operatorCA) give(serial int64, life time.Duration) {
	c.t.Helper()
	c.write("given.pem", ca.EncodeCertificate(c.issue(serial, c.cfg.Keys.Responder.Public(), life, "OCSP")))
}

// demand asks about a certificate of the CA that nobody published.
func (c *operatorCA) demand(unauthorized bool) {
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
			c.t.Errorf("%s: answered %x", path, w.Body)
		}
		if !unauthorized {
			if got, err := xocsp.ParseResponse(w.Body.Bytes(), nil); err != nil || got.Status != xocsp.Unknown {
				c.t.Errorf("%s: %+v, %v", path, got, err)
			}
		}
	}
}

// TestResponderRenewsBesideABadIssuer: what a CA's script broke keeps the node from renewing neither its own
// certificate nor the answers about that CA's.
func TestResponderRenewsBesideABadIssuer(t *testing.T) {
	c := newOperatorCA(t)
	c.give(3, 60*24*time.Hour)
	c.start()
	begin, first := c.time, c.certificate()
	for _, broken := range [][]byte{[]byte("rubbish"), ca.EncodeCertificate(first.Raw)} {
		c.write("given.pem", broken)
		before := c.certificate()
		for c.time = c.time.Add(time.Hour); c.certificate().Equal(before); c.time = c.time.Add(time.Hour) {
			if c.time.After(begin.Add(30 * 24 * time.Hour)) {
				t.Fatal("its own certificate is not renewed")
			}
		}
		c.demand(false)
	}
}

// TestAnswersCounted: /metrics has what users were answered, and goes on counting when certificates are renewed.
func TestAnswersCounted(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.demand(true)
	c.give(3, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.demand(false)
	c.demand(false)
	w := httptest.NewRecorder()
	metricsOf(c.responder).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{`{outcome="good"} 0`, `{outcome="unauthorized"} 2`, `{outcome="unknown"} 4`} {
		if !strings.Contains(w.Body.String(), "\nquorate_ocsp_answers_total"+want+"\n") {
			t.Errorf("no %s in\n%s", want, w.Body)
		}
	}
}

// TestResponderOfAChannel: below /ocsp each channel answers alone, by POST, as of its own state.
func TestResponderOfAChannel(t *testing.T) {
	x := newRenewal(t, OCSPConfig{})
	behind := func() time.Time { return x.time.Add(-5 * time.Minute) }
	x.from = append(x.from, ocspChannel{"b2b", emptyLedger{now: behind}, x.dir})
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
	for path, want := range map[string]time.Time{"/ocsp": behind(), "/ocsp/main": x.time, "/ocsp/b2b": behind(), "/ocsp/other": {}} {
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
			t.Errorf("%s: %+v, %v; want one of %v", path, got, err, want)
		}
	}
}

// TestResponderOfACA: what a registered CA gives is taken up while the node runs; before, and when it is over, the
// answer is unauthorized, about that CA's certificates alone.
func TestResponderOfACA(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.demand(true)
	c.give(3, 48*time.Hour)
	c.demand(true) // not looked at yet
	c.time = c.time.Add(61 * time.Minute)
	c.demand(false)
	c.time = c.time.Add(47 * time.Hour)
	c.demand(true)
	c.give(4, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.demand(false)
	// Rubbish in its place: what is there stays in use.
	c.write("given.pem", []byte("rubbish"))
	c.time = c.time.Add(2 * time.Hour)
	c.demand(false)
}

// TestResponderOfACAEnds: in the last quarter of what a registered CA gave, and after it, every hourly look says so,
// whatever became of its file. One that is gone takes nothing away before the end.
func TestResponderOfACAEnds(t *testing.T) {
	c := newOperatorCA(t)
	var said bytes.Buffer
	c.cfg.Log = slog.New(slog.NewTextHandler(&said, nil))
	warned := func(want string) {
		t.Helper()
		var got []string
		for line := range strings.Lines(said.String()) {
			if strings.Contains(line, "level=WARN") && strings.Contains(line, `"a CA's responder certificate expires soon or is not valid" ca="CN=Operator CA"`) {
				got = append(got, line[strings.Index(line, "notAfter="):])
			}
		}
		said.Reset()
		if strings.Join(got, "") != want {
			t.Errorf("at %v it says %q, want %q", c.time, got, want)
		}
	}
	c.give(3, 39*time.Hour) // of 40
	c.start()
	ends := func() string { return "notAfter=" + c.time.Add(39*time.Hour).Format("2006-01-02T15:04:05.000Z") + "\n" }
	end := ends()
	warned("")
	later := func(d time.Duration, unauthorized bool, want string) {
		t.Helper()
		c.time = c.time.Add(d)
		c.demand(unauthorized)
		c.demand(unauthorized) // said once an hour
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
	c.give(4, 39*time.Hour)
	later(2*time.Hour, false, "")
	c.time = c.time.Add(10 * time.Hour)
	c.give(5, 39*time.Hour) // begins in nine hours
	end = ends()
	c.time = c.time.Add(-10 * time.Hour)
	later(2*time.Hour, true, end)
}

// startBy starts the responder anew, by another key.
func (c *operatorCA) startBy(key crypto.Signer) {
	c.t.Helper()
	c.cfg.Keys.Responder = key
	if err := os.Remove(filepath.Join(c.dir, "responder.pem")); err != nil {
		c.t.Fatal(err)
	}
	c.start()
}

// TestResponderKeyChanges: when the member set gives the member another responder key, what a CA gave over the old one
// is none: the answers about that CA's certificates alone are unauthorized, until it gives another.
func TestResponderKeyChanges(t *testing.T) {
	c := newOperatorCA(t)
	c.give(3, 48*time.Hour)
	c.start()
	c.demand(false)
	next, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c.startBy(next)
	c.demand(true)
	c.give(4, 48*time.Hour)
	c.time = c.time.Add(61 * time.Minute)
	c.demand(false)
}
