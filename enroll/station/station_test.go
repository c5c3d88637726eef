package station

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A factory is a station of acme-cells, with a link to a consortium that the test can cut.
type factory struct {
	*Station
	t      *testing.T
	net    *devnettest.Net
	cfg    Config
	token  string
	online atomic.Bool
	ahead  atomic.Int64 // how far the clocks of the station and the consortium are ahead, in nanoseconds
	skew   atomic.Int64 // how far the station's clock is wrong
}

// newFactory returns a factory that is offline and has not started. Its CA is registered.
func newFactory(t *testing.T) *factory {
	t.Parallel()
	f := &factory{t: t}
	f.net = devnettest.StartWithClock(t, 1, f.now)
	proxy := testkit.Proxy(testkit.Must(url.Parse(f.net.Nodes[0])))
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !f.online.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	f.cfg = Config{
		Settings: daemon.Settings{Dir: t.TempDir()}, Listen: "127.0.0.1:0", State: "state", Nodes: []string{link.URL},
		Policy: f.net.Policy, Organisation: "acme-cells",
		LineKey: filepath.Join(f.net.Dir, "orgs", "acme-cells", "line.key"), SerialPrefix: "ACME-",
		DNSSuffix: "acme-cells.example", BatchAge: "0s",
	}
	f.register(f.newCA("first"))
	f.token = testkit.Must(f.clients().Add(t.Context(), "supervisor", RoleSupervisor))[0].Token
	return f
}

func (f *factory) now() time.Time { return time.Now().Add(time.Duration(f.ahead.Load())) }

func (f *factory) clients() *Clients {
	clients := testkit.Must(OpenClients(&f.cfg))
	f.t.Cleanup(func() { clients.Close() })
	return clients
}

// start starts the station, and stops a running one first.
func (f *factory) start() {
	if f.Station != nil {
		testkit.Must(0, f.Stop())
	}
	cfg := f.cfg
	s := testkit.Must(Start(&cfg, daemon.Options{
		Now: func() time.Time { return f.now().Add(time.Duration(f.skew.Load())) },
	}))
	f.t.Cleanup(func() { s.Stop() })
	f.Station = s
}

// newCA puts a new CA into the configuration, and returns its registration.
func (f *factory) newCA(name string) ledger.CA { return f.newCAWithSubject(name, nil) }

// newCAWithSubject is like newCA. A subject in DER replaces the common name.
func (f *factory) newCAWithSubject(name string, subject []byte) ledger.CA {
	f.cfg.CA, f.cfg.CAKey = f.cfg.Path(name+".pem"), f.cfg.Path(name+".key")
	f.cfg.OCSPURL = "http://ocsp.acme.example/ocsp"
	key := testkit.Must(keystore.Create(f.cfg.CAKey, profile.P256))
	t := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().AddDate(-1, 0, 0),
		NotAfter: time.Now().AddDate(5, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		RawSubject: subject,
	}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, t, t, key.Public(), key))
	testkit.Must(0, ca.WriteCertificate(f.cfg.CA, der))
	signer, _, _ := input.SignerOf(key)
	line := f.registration()
	return ledger.CA{Owner: line.Owner, Certificate: der, Alg: signer.Alg(), Coverage: line.Coverage,
		Possession: testkit.Must(signer.SignCOSE(ledger.CAMessage(line.Owner, der)))}
}

// newLineKey registers a line key with a daily quota, and puts it into the configuration.
func (f *factory) newLineKey(name string, quota uint64) {
	line := f.registration()
	f.cfg.LineKey = f.cfg.Path(name + ".key")
	signer, spki, _ := input.SignerOf(testkit.Must(keystore.Create(f.cfg.LineKey, profile.P256)))
	line.SPKI, line.Alg, line.QuotaDay, line.Expires = spki, signer.Alg(), quota,
		ledger.MillisOf(f.now().AddDate(1, 0, 0))
	line.Possession = testkit.Must(signer.SignCOSE(ledger.PossessionMessage(line.Owner, spki)))
	f.administer(ledger.OpLineKey, line)
}

func (f *factory) registration() ledger.LineKey {
	return *testkit.Must(f.net.Client.Registry().EndorsingKey(f.t.Context(),
		f.net.Signer(f.t, "acme-cells", "line.key").KeyID())).Line
}

func (f *factory) register(registration ledger.CA) { f.administer(ledger.OpCA, registration) }

func (f *factory) administer(op ledger.Op, args any) {
	f.t.Helper()
	bodies := [][]byte{ledger.EncodeBody(op, args)}
	code := testkit.Must(f.net.Client.Operate(f.t.Context(), bodies, ledger.EachAlone, f.now(),
		f.net.AdminKeys(f.t, "acme-cells")...)).Verdicts[0].Code
	if !code.OK() {
		f.t.Fatalf("%s: %s", op, code)
	}
}

// call posts in to a route, or gets it if in is nil. It fails the test unless the result has the wanted code.
func call[Out any](f *factory, path string, in any, want reason.Code) (out Out) {
	f.t.Helper()
	req := httptest.NewRequest(http.MethodPost, "/v1/"+path, bytes.NewReader(testkit.Must(json.Marshal(in))))
	if in == nil {
		req = httptest.NewRequest(http.MethodGet, "/v1/"+path, nil)
	}
	req.Header.Set("Authorization", "Bearer "+f.token)
	w := httptest.NewRecorder()
	f.Handler.ServeHTTP(w, req)
	var refusal problem.Details
	if w.Code == http.StatusOK {
		testkit.Must(0, json.Unmarshal(w.Body.Bytes(), &out))
	} else if testkit.Must(0, json.Unmarshal(w.Body.Bytes(), &refusal)); refusal.Detail == "" {
		f.t.Errorf("%s: the refusal has no detail: %s", path, w.Body)
	}
	if refusal.Code != want {
		f.t.Errorf("%s: got %s, want %s", path, w.Body, want)
	}
	return out
}

func (f *factory) send(in Request, want reason.Code) Answer {
	f.t.Helper()
	return call[Answer](f, "certificates", in, want)
}

func (f *factory) eventually(what string, done func() bool) {
	f.t.Helper()
	for deadline := time.After(time.Minute); !done(); {
		select {
		case <-deadline:
			f.t.Fatalf("timed out until %s; the status is %+v", what, call[Status](f, "status", nil, reason.Accepted))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// await waits until a device has a state.
func (f *factory) await(serial, state string) (r Record) {
	f.t.Helper()
	f.eventually(serial+" is "+state, func() bool {
		r = call[Record](f, "certificates/show", Device{serial}, reason.Accepted)
		return r.State == state
	})
	return r
}

func (f *factory) awaitUploadError(text string) {
	f.t.Helper()
	f.eventually("the status says "+text, func() bool {
		return strings.Contains(call[Status](f, "status", nil, reason.Accepted).UploadError, text)
	})
}

// gauge returns the series of a metric whose labels include a value.
func (f *factory) gauge(name, label string) (sum float64) {
	for _, family := range testkit.Must(f.Metrics.Gather()) {
		for _, m := range family.Metric {
			if family.GetName() == name && strings.Contains(fmt.Sprint(m.Label), label) {
				sum += m.Gauge.GetValue()
			}
		}
	}
	return sum
}

func newKey() crypto.Signer { return testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)) }

func csr(serial string, key crypto.Signer, names ...string) Request {
	t := &x509.CertificateRequest{Subject: pkix.Name{SerialNumber: serial}, DNSNames: names}
	return Request{
		CSR: base64.StdEncoding.EncodeToString(testkit.Must(x509.CreateCertificateRequest(rand.Reader, t, key))),
	}
}

func selfIssued(serial string, key crypto.Signer) Request {
	p, _ := profile.ByName("small-cell")
	return Request{
		Certificate: string(ca.EncodeCertificate(testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
			Profile: p, Key: key, Serial: serial, DNSNames: []string{strings.ToLower(serial) + ".acme-cells.example"},
			NotBefore: time.Now(), Rand: rand.Reader,
		})))),
	}
}

func named(serial string, in Request) Request {
	in.Serial = serial
	return in
}

func derOf(a Answer) []byte { return testkit.Must(ca.DecodeCertificate([]byte(a.Certificate))) }

// TestUnreadableCAName checks that no device gets a certificate that the station then refuses to upload.
func TestUnreadableCAName(t *testing.T) {
	f := newFactory(t)
	// The common name is a PrintableString with an underscore.
	f.register(f.newCAWithSubject("odd", []byte("\x30\x0e\x31\x0c\x30\x0a\x06\x03\x55\x04\x03\x13\x03a_b")))
	f.start()
	f.send(csr("ACME-1", newKey()), reason.UnreadableByTLS)

	f.cfg.AllowUnreadable = true
	f.start()
	f.send(csr("ACME-1", newKey()), reason.Accepted)

	f.cfg.AllowUnreadable = false
	f.start()
	f.online.Store(true)
	f.await("ACME-1", "published")
}

// TestOffline starts a station without a ledger, and checks that it publishes everything once the link is back.
func TestOffline(t *testing.T) {
	f := newFactory(t)
	f.cfg.BatchSize, f.cfg.BatchAge = 2, "1m"
	f.start()
	key, own := newKey(), selfIssued("ACME-2", newKey())
	answers := make([]Answer, 8)
	var fixtures sync.WaitGroup
	for i := range answers {
		fixtures.Go(func() { answers[i] = f.send(csr("ACME-1", key), reason.Accepted) })
	}
	fixtures.Wait()
	first, second := answers[0], f.send(own, reason.Accepted)
	f.send(named("ACME-3", csr("0123C0FFEE", newKey())), reason.Accepted)
	f.await("ACME-2", "batched")
	f.await("ACME-3", "queued")
	f.awaitUploadError("no node")
	if f.gauge("quorate_station_certificates", "batched") != 2 ||
		f.gauge("quorate_station_backlog_timestamp_seconds", "") == 0 {
		t.Error("the metrics do not show the backlog")
	}

	f.start()
	for _, again := range append(answers, f.send(csr("ACME-1", key), reason.Accepted)) {
		if again != first {
			t.Errorf("a repeated request got %v, want %v", again, first)
		}
	}
	if again := f.send(own, reason.Accepted); again != second || again.Certificate != own.Certificate {
		t.Errorf("a repeated certificate got %v", again)
	}
	f.online.Store(true)
	for serial, want := range map[string]uint64{"ACME-1": ledger.PossessionAttested, "ACME-2": ledger.PossessionSelf} {
		r := f.await(serial, "published")
		if _, err := verify.Receipt(f.net.Client.Trust(), []byte(r.Receipt), derOf(r.Answer)); err != nil {
			t.Errorf("the receipt of %s: %v", serial, err)
		}
		found := testkit.Must(f.net.Client.Find(t.Context(), derOf(r.Answer)))
		// The line's statement must not reserve the key against other organisations.
		e := found.Effects
		if e.Possession != want || r.Possession != ledger.PossessionName(want) || e.Unproven != (serial == "ACME-1") ||
			found.LogIndex != r.LogIndex {
			t.Errorf("%s: the log has %+v, and the station has %+v", serial, e, r)
		}
	}
	f.ahead.Add(int64(61 * time.Second))
	f.await("ACME-3", "published")
	if f.gauge("quorate_station_backlog_timestamp_seconds", "") != 0 {
		t.Error("the metrics still show a backlog")
	}
	page := call[admin.Page[Record]](f, "certificates/list", Search{PageRequest: admin.PageRequest{Limit: 2}},
		reason.Accepted)
	rest := call[admin.Page[Record]](f, "certificates/list",
		Search{admin.PageRequest{After: page.Next}, "published", "supervisor"}, reason.Accepted)
	if len(page.Items) != 2 || len(rest.Items) != 1 || rest.Items[0].Serial != "ACME-3" {
		t.Errorf("the pages are %+v and %+v", page, rest)
	}
}

func TestRefusals(t *testing.T) {
	f := newFactory(t)
	f.start()
	key := newKey()
	f.send(csr("ACME-1", key), reason.Accepted)
	forged := testkit.Must(base64.StdEncoding.DecodeString(csr("ACME-8", newKey()).CSR))
	for _, c := range []struct {
		in   Request
		want reason.Code
	}{
		{Request{}, reason.BadRequest},
		{Request{CSR: "not a request"}, reason.RequestMalformed},
		{Request{Certificate: csr("ACME-2", newKey()).CSR}, reason.NotACertificate},
		{Request{CSR: base64.StdEncoding.EncodeToString(bytes.Replace(forged, []byte("ACME-8"), []byte("ACME-9"), 1))},
			reason.BadProofOfPossession},
		{csr("OTHER-1", newKey()), reason.SerialNotOwned},
		{selfIssued("OTHER-1", newKey()), reason.SerialNotOwned},
		{csr("ACME-2", newKey(), "www.op-one.example"), reason.NameNotOwned},
		{named("ACME-3", csr("ACME-2", newKey())), reason.SerialDiffers},
		{named("ACME-3", selfIssued("ACME-2", newKey())), reason.SerialDiffers},
		{csr("ACME-1", newKey()), reason.DuplicateSerial},
		{selfIssued("ACME-1", key), reason.DuplicateSerial},
	} {
		f.send(c.in, c.want)
	}
	if page := call[admin.Page[Record]](f, "certificates/list", Search{}, reason.Accepted); len(page.Items) != 1 {
		t.Errorf("the station stored a refused request: %+v", page)
	}

	// SQLite reports a full disk when it reaches this limit.
	testkit.Must(f.db.Exec(`PRAGMA max_page_count = 1`))
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf("%040d.acme-cells.example", i))
	}
	large := csr("ACME-4", newKey(), names...)
	f.send(large, reason.NotStored)
	f.send(csr("ACME-1", key), reason.Accepted)
	testkit.Must(f.db.Exec(`PRAGMA max_page_count = 1000000`))
	f.send(large, reason.Accepted)

	f.skew.Store(int64(6 * 365 * 24 * time.Hour))
	f.send(csr("ACME-5", newKey()), reason.CANotActive)
	f.cfg.CA, f.cfg.CAKey, f.cfg.OCSPURL = "", "", ""
	f.start() // The trust policy has expired too.
	f.send(csr("ACME-5", newKey()), reason.NoIssuingKey)
	f.send(selfIssued("ACME-5", newKey()), reason.Accepted)
	f.awaitUploadError(reason.PolicyExpired.String())
}

func TestClients(t *testing.T) {
	f := newFactory(t)
	f.start()
	ctx, clients := t.Context(), f.clients()
	f.token = testkit.Must(clients.Add(ctx, "fixture", RoleLine))[0].Token
	if _, err := clients.Add(ctx, "fixture", RoleSupervisor); err == nil {
		t.Error("a client was added twice")
	}
	f.send(csr("ACME-1", newKey()), reason.Accepted)
	call[Record](f, "certificates/remove", Device{"ACME-1"}, reason.AdminRoleMissing)
	next := testkit.Must(clients.Rotate(ctx, "fixture"))[0].Token
	f.send(csr("ACME-2", newKey()), reason.StationTokenRefused)
	f.token = next
	description := testkit.Must(openapi3.NewLoader().LoadFromData(call[json.RawMessage](f, "openapi.json", nil,
		reason.Accepted)))
	if err := description.Validate(ctx); err != nil || description.Paths.Find("/v1/certificates") == nil {
		t.Errorf("the OpenAPI description is incomplete or invalid: %v", err)
	}
	testkit.Must(clients.Remove(ctx, "fixture"))
	f.send(csr("ACME-2", newKey()), reason.StationTokenRefused)
	all := testkit.Must(clients.List(ctx))
	if len(all) != 1 || all[0] != (Client{Name: "supervisor", Role: RoleSupervisor}) {
		t.Errorf("the clients are %v", all)
	}
	f.cfg.Listen = "0.0.0.0:0"
	if err := f.cfg.Check(); err == nil || !strings.Contains(err.Error(), "tls is required") {
		t.Errorf("a public address without TLS: %v", err)
	}
}

// TestRepeatedKey repeats the keys of a queued, a batched and a published device.
func TestRepeatedKey(t *testing.T) {
	f := newFactory(t)
	f.cfg.BatchSize, f.cfg.BatchAge = 2, "1h"
	f.start()
	queued, batched, published := newKey(), newKey(), newKey()
	f.send(csr("ACME-1", queued), reason.Accepted)
	f.send(csr("ACME-11", queued), reason.DuplicateKey)
	f.send(csr("ACME-1", queued), reason.DuplicateKey)
	f.await("ACME-1", "held")

	withheld := f.send(csr("ACME-2", batched), reason.Accepted)
	f.send(csr("ACME-3", published), reason.Accepted)
	old := f.await("ACME-2", "batched").Batch
	f.send(selfIssued("ACME-12", batched), reason.DuplicateKey)
	f.await("ACME-3", "queued")
	f.online.Store(true)

	// A supervisor frees the first serial for a new key, but the repeated key stays blocked.
	call[Record](f, "certificates/remove", Device{"ACME-1"}, reason.Accepted)
	f.send(csr("ACME-1", queued), reason.DuplicateKey)
	f.send(csr("ACME-1", newKey()), reason.Accepted)
	f.await("ACME-1", "published")
	if _, err := f.net.Client.Find(t.Context(), derOf(withheld)); err == nil {
		t.Error("a certificate with a repeated key was published")
	}
	if _, err := os.Stat(f.batchPath(old, ".batch")); err == nil {
		t.Error("the batch file with the repeated key still exists")
	}
	f.send(csr("ACME-13", published), reason.DuplicateKey)
	r := f.await("ACME-3", "revoke")
	if r.LogIndex == 0 || !strings.Contains(r.Detail, "ACME-13") ||
		f.gauge("quorate_station_certificates", "revoke") != 2 {
		t.Errorf("the published device is not reported for revocation: %+v", r)
	}
}

// TestReplayedRequest has a stolen token send the CSRs of a published and a batched device under other serials.
func TestReplayedRequest(t *testing.T) {
	f := newFactory(t)
	f.start()
	supervisor, thief := f.token, testkit.Must(f.clients().Add(t.Context(), "thief", RoleLine))[0].Token
	for serial, state := range map[string]string{"ACME-1": "batched", "ACME-2": "published"} {
		f.online.Store(state == "published")
		request := csr("0123C0FFEE", newKey())
		first := f.send(named(serial, request), reason.Accepted)
		f.await(serial, state)
		f.token = thief
		f.send(named("ACME-9", request), reason.DuplicateKey)
		call[Record](f, "certificates/release", Device{serial}, reason.AdminRoleMissing)
		if r := f.await(serial, "revoke"); !strings.Contains(r.Detail, "client thief") {
			t.Errorf("the detail does not name the client: %s", r.Detail)
		}
		f.token = supervisor
		call[Record](f, "certificates/release", Device{serial}, reason.Accepted)
		f.online.Store(true)
		if f.await(serial, "published").Receipt == "" || f.send(named(serial, request), reason.Accepted) != first {
			t.Errorf("%s has no receipt or another certificate after its release", serial)
		}
	}
}

// TestRevokedBatch checks that neither a new line key nor a retry publishes the rest of a batch that the admins
// revoked.
func TestRevokedBatch(t *testing.T) {
	f := newFactory(t)
	f.cfg.BatchSize, f.cfg.BatchAge = 2, "1h"
	f.newLineKey("small", 1)
	f.online.Store(true)
	f.start()
	f.send(selfIssued("ACME-1", newKey()), reason.Accepted)
	rest := f.send(selfIssued("ACME-2", newKey()), reason.Accepted)
	f.awaitUploadError(reason.QuotaDay.String())
	id := testkit.Must(ledger.ParseBatchID(f.await("ACME-2", "batched").Batch))
	f.administer(ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeBatch, Target: id[:]})
	f.send(selfIssued("ACME-3", newKey()), reason.Accepted)
	f.newLineKey("large", 100)
	f.cfg.BatchAge = "0s"
	f.start()
	// The first refusal does not depend on any node's answer, so no node can prevent it by hiding the revocation.
	for _, want := range []reason.Code{reason.BatchUnfinished, reason.BatchRevoked, reason.BatchRevoked} {
		if r := f.await("ACME-2", "refused"); r.Code != want {
			t.Errorf("the rest of the revoked batch: %+v", r)
		}
		f.await("ACME-3", "published")
		call[Status](f, "certificates/retry", struct{}{}, reason.Accepted)
	}
	if _, err := f.net.Client.Find(t.Context(), derOf(rest)); err == nil {
		t.Error("the rest of the revoked batch was published")
	}
}

// TestRotation replaces the line key and the CA while batches wait, and loses a batch file.
func TestRotation(t *testing.T) {
	f := newFactory(t)
	f.start()
	key := newKey()
	first := f.send(csr("ACME-1", key), reason.Accepted)
	old := f.await("ACME-1", "batched").Batch
	f.newLineKey("small", 1)
	second := f.newCA("second")
	f.start()
	if again := f.send(csr("ACME-1", key), reason.Accepted); again != first {
		t.Errorf("after the rotation, a repeated request got %v", again)
	}
	f.send(csr("ACME-2", newKey()), reason.Accepted)
	testkit.Must(0, os.Remove(f.batchPath(f.await("ACME-2", "batched").Batch, ".batch")))
	f.online.Store(true)
	if f.await("ACME-1", "published").Batch == old {
		t.Error("the old line key's batch was uploaded")
	}
	if r := f.await("ACME-2", "refused"); r.Code != reason.IssuerNotRegistered {
		t.Errorf("a certificate of an unregistered CA: %+v", r)
	}
	f.register(second)
	call[Status](f, "certificates/retry", struct{}{}, reason.Accepted)
	f.await("ACME-2", "published")
	for _, kind := range []string{"line_key", "vendor_ca", "trust_policy"} {
		if f.gauge("quorate_expiry_timestamp_seconds", kind) == 0 {
			t.Errorf("the station reports no expiry of the kind %s", kind)
		}
	}

	// The quota postpones a batch until a supervisor has the next line key sign its rest.
	f.send(selfIssued("ACME-3", newKey()), reason.Accepted)
	f.send(selfIssued("ACME-4", newKey()), reason.Accepted)
	f.awaitUploadError(reason.QuotaDay.String())
	f.await("ACME-4", "batched")
	f.newLineKey("large", 100)
	f.start()
	f.await("ACME-4", "refused")
	call[Status](f, "certificates/retry", struct{}{}, reason.Accepted)
	for _, serial := range []string{"ACME-3", "ACME-4"} {
		if f.await(serial, "published").Receipt == "" {
			t.Errorf("%s has no receipt", serial)
		}
	}
}

// TestClock checks that a wrong clock spoils no certificate and deletes nothing, and that old batches are removed.
func TestClock(t *testing.T) {
	const day = int64(24 * time.Hour)
	f := newFactory(t)
	f.cfg.KeepDays = 1
	f.online.Store(true)
	f.start()
	f.send(csr("ACME-1", newKey()), reason.Accepted)
	old := f.await("ACME-1", "published").Batch
	f.skew.Store(-2 * day)
	f.start()
	f.send(csr("ACME-2", newKey()), reason.ClockWrong)
	f.skew.Store(10 * day)
	f.send(csr("ACME-2", newKey()), reason.Accepted)
	f.awaitUploadError("the station's clock says")
	testkit.Must(0, f.removeOld(t.Context()))
	f.await("ACME-1", "published")

	f.skew.Store(0)
	f.ahead.Store(2 * day)
	f.register(f.newCA("next")) // This makes a block at the new time.
	f.await("ACME-2", "published")
	testkit.Must(0, f.removeOld(t.Context()))
	call[Record](f, "certificates/show", Device{"ACME-1"}, reason.NotFound)
	files := testkit.Must(filepath.Glob(f.batchPath(old, ".*")))
	if len(files) > 0 || f.await("ACME-2", "published").Receipt == "" {
		t.Errorf("the old batch left %v, or the new one lost its receipts", files)
	}
}
