package integration

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets/secretstest"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/reason"
)

// A fixture is a Service with op-one's CA on a real ledger. A test controls its clock, its key and its ledger access.
type fixture struct {
	*enroll.Service
	t    *testing.T
	net  *operatorstest.Net
	db   *store.DB
	cfg  enroll.Config
	stop func()

	ahead        atomic.Int64 // nanoseconds by which the clock is ahead
	signatures   atomic.Int64
	transactions atomic.Int64
	down         atomic.Bool  // device lookups fail
	lose         atomic.Int32 // one of the constants below
	beforeSign   func()
	keyGone      atomic.Bool // the CA's key fails
}

const (
	loseRequest = 1 // a transaction does not reach the ledger
	loseAnswer  = 2 // the ledger's answer does not reach the service
)

type countingKey struct {
	crypto.Signer
	f *fixture
}

func (k countingKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if k.f.beforeSign != nil {
		k.f.beforeSign()
	}
	if k.f.keyGone.Load() {
		return nil, keystore.ErrUnavailable
	}
	k.f.signatures.Add(1)
	return k.Signer.Sign(random, digest, opts)
}

type faultyLedger struct {
	*client.Client
	operator *client.Operator
	f        *fixture
}

func (l faultyLedger) Devices(ctx context.Context, ids []ledger.Hash) ([]*client.Device, error) {
	if l.f.down.Load() {
		return nil, reason.New(reason.Busy, "no room")
	}
	return l.Client.Devices(ctx, ids)
}

func (l faultyLedger) Issue(ctx context.Context, items []client.Issuance) ([]client.Outcome, error) {
	lose := l.f.lose.Load()
	if lose == loseRequest {
		return nil, client.ErrNoNode
	}
	l.f.transactions.Add(1)
	out, err := l.operator.Issue(ctx, items)
	if lose == loseAnswer {
		return nil, client.ErrNoNode
	}
	return out, err
}

func (l faultyLedger) Revoke(ctx context.Context, items []client.Revocation) ([]client.Changed, error) {
	if l.f.lose.Load() == loseRequest {
		return nil, ledger.ErrBusy
	}
	return l.operator.Revoke(ctx, items)
}

func newFixture(t *testing.T) *fixture { return newFixtureOn(t, storetest.SQLite(t)) }

func newFixtureOn(t *testing.T, db *store.DB) *fixture {
	f := &fixture{t: t, net: operatorstest.StartWithoutLogin(t, 1), db: db}
	op := f.net.OpOne
	// That service has another database, so it would take all certificates of this one for lost ones.
	testkit.Must(op.Env.DB.Exec(`CREATE TRIGGER suspect_nobody BEFORE INSERT ON enroll_suspects
		BEGIN SELECT RAISE(IGNORE); END`))
	chain := op.Env.Issuer.Chain()
	key, err := keystore.Open(op.Env.Path(op.Config.CA.Key))
	testkit.Check(t, err)
	ca, err := authority.New(authority.Config{
		Chain:        chain,
		Key:          countingKey{key, f},
		Organization: "Operator One",
		HomeDomain:   op.Config.CA.HomeDomain,
		DeviceDomain: op.Config.CA.DeviceDomain,
		OCSPURLs:     []string{"http://ca.example/ocsp"},
		IssuerURL:    "http://ca.example/ca.der",
		CRL:          crl.Layout{BaseURL: "http://ca.example/crl"},
	})
	testkit.Check(t, err)
	l := faultyLedger{f.net.Client, &client.Operator{
		Client: f.net.Client, Signer: op.Env.ServiceKey, CA: ledger.Sum(chain[0].Raw), Now: time.Now,
	}, f}
	f.cfg = enroll.Config{
		Operator: op.Env.Organisation.ID, CAs: oneCA(ca), Ledger: l, Publisher: l, Mirror: op.Env.Mirror, DB: f.db,
		Secrets: secretstest.Open(t, f.db), Hosts: func() []string { return []string{"ca.op-one.example"} },
		Now: func() time.Time { return time.Now().Add(time.Duration(f.ahead.Load())) },
	}
	f.start()
	return f
}

// start runs a new instance on the fixture's database.
func (f *fixture) start() {
	s, err := enroll.New(f.cfg)
	testkit.Check(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	f.Service, f.stop = s, func() { cancel(); wg.Wait() }
	f.t.Cleanup(f.stop)
}

func (f *fixture) request(c *enroll.Client, names ...string) enroll.Request {
	return enroll.Request{
		ID: "test/" + rand.Text(), Client: c, Names: enroll.Names{DNS: names}, PublicKey: newKey(f.t, elliptic.P256()),
		Evidence: []byte("proof"),
	}
}

func (f *fixture) issue(req enroll.Request) *x509.Certificate {
	f.t.Helper()
	issued, err := f.Issue(f.t.Context(), req)
	testkit.Check(f.t, err)
	return issued.Certificate
}

func (f *fixture) authenticate(cert *x509.Certificate) *enroll.Client {
	f.t.Helper()
	c, err := f.Authenticate(f.t.Context(), cert)
	testkit.Check(f.t, err)
	return c
}

// device returns the identity certificate of a new device that op-one holds.
func (f *fixture) device(serial string) *x509.Certificate {
	return parse(f.t, f.net.Deliver(f.t, serial, f.net.OpOne))
}

// status returns what the ledger says about a certificate, which must be published.
func (f *fixture) status(cert *x509.Certificate) ledger.Status {
	f.t.Helper()
	found, err := f.net.Client.Find(f.t.Context(), cert.Raw)
	testkit.Check(f.t, err)
	verified, err := f.net.Client.VerifiedStatus(f.t.Context(), found.LogIndex)
	testkit.Check(f.t, err)
	return verified.Status
}

func (f *fixture) change(identity *x509.Certificate, action ledger.Action, why uint64) {
	f.net.Operate(f.t, ledger.OpStatus, ledger.StatusChange{Action: action, Scope: ledger.ScopeKey,
		Target: ledger.Sum(identity.RawSubjectPublicKeyInfo), Reason: why}, f.net.Admins(f.t, "acme-cells")...)
}

func (f *fixture) eventually(what string, done func() bool) {
	f.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for tick := time.Tick(20 * time.Millisecond); !done(); <-tick {
		if time.Now().After(deadline) {
			f.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// outcome waits until a request is no longer pending.
func (f *fixture) outcome(id string) (issued *enroll.Issued, err error) {
	f.eventually("the request ends", func() bool {
		issued, err = f.Result(f.t.Context(), id)
		return !errors.Is(err, enroll.ErrPending)
	})
	return issued, err
}

func TestIssueAndRenew(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	identity := f.device("ACME-1")
	sameKey := f.request(f.authenticate(identity))
	sameKey.PublicKey = identity.PublicKey
	gateway := f.request(nil, "segw.op-one.example")
	gateway.Template = "gateway"
	nf := f.request(nil, "amf.5gc.mnc001.mcc001.3gppnetwork.org")
	nf.Names.NFInstanceID, nf.Names.NFTypes = "4ace9d34-2c69-4f99-92d5-a73a3fe8e23b", []string{"AMF"}
	for _, test := range []struct {
		req  enroll.Request
		want string
	}{
		{f.request(f.authenticate(identity), "ignored.op-one.example"), "acme-1.acme-cells.devices.op-one.example"},
		{sameKey, "acme-1.acme-cells.devices.op-one.example"},
		{f.request(nil, "*.web.op-one.example"), "*.web.op-one.example"},
		{gateway, "segw.op-one.example"},
		{nf, "amf.5gc.mnc001.mcc001.3gppnetwork.org"},
	} {
		first := f.issue(test.req)
		if len(first.DNSNames) != 1 || first.DNSNames[0] != test.want || f.status(first) != ledger.Good {
			t.Errorf("got %v, %s; want %s, good", first.DNSNames, f.status(first), test.want)
		}
		if test.req.Client == nil {
			_, err := f.Issue(t.Context(), f.request(f.authenticate(first)))
			if code, _ := reason.CodeOf(err); code != reason.TemplateNotAllowed {
				t.Errorf("renewing %s without proving the name again: got %v", test.want, err)
			}
			continue
		}
		describe := func(c *x509.Certificate) string {
			return fmt.Sprint(c.Subject, c.DNSNames, c.URIs, c.ExtKeyUsage, c.UnknownExtKeyUsage)
		}
		second := f.issue(f.request(f.authenticate(first), "other.op-one.example"))
		if describe(second) != describe(first) {
			t.Errorf("the renewal of %s is %s", describe(first), describe(second))
		}
	}
}

// A rival has published the key first, and another operator holds the rival's copy.
func TestUnprovenDeviceEnrols(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	key := newKey(t, elliptic.P256())
	copied := f.net.PublishUnproven(t, "bolt-sensors", "iot", "BOLT-1", key, "op-two")
	own := f.net.PublishUnproven(t, "acme-cells", "small-cell", "ACME-1", key, "op-one")
	certificate := func(d *client.Device) *x509.Certificate {
		cert, err := x509.ParseCertificate(d.Certificates[0].DER)
		testkit.Check(t, err)
		return cert
	}
	byKey, err := f.AuthenticateKey(t.Context(), key)
	testkit.Check(t, err)
	var issued []*x509.Certificate
	for _, c := range []*enroll.Client{f.authenticate(certificate(own)), byKey} {
		req := f.request(c)
		req.PublicKey = key
		issued = append(issued, f.issue(req))
	}
	_, err = f.Authenticate(t.Context(), certificate(copied))
	if code, _ := reason.CodeOf(err); code != reason.DeviceNotHeld {
		t.Errorf("the rival's certificate: got %v, want device-not-held", err)
	}
	blocklist := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: copied.Key, Reason: ledger.KeyCompromise,
	}
	f.net.Operate(t, ledger.OpStatus, blocklist, f.net.Admins(t, "bolt-sensors")...)
	for _, cert := range append(issued, f.issue(f.request(f.authenticate(issued[0])))) {
		if cert.Subject.SerialNumber != "ACME-1" || f.status(cert) != ledger.Good {
			t.Errorf("got a certificate for %s that is %s", cert.Subject, f.status(cert))
		}
	}
}

func TestRefusalsSignNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	good, revoked, suspended := f.device("ACME-1"), f.device("ACME-2"), f.device("ACME-3")
	ofRevoked := f.issue(f.request(f.authenticate(revoked)))
	f.change(revoked, ledger.Revoke, ledger.Unspecified)
	f.change(suspended, ledger.Suspend, ledger.CertificateHold)
	forged := *good
	forged.Raw = append([]byte{0}, good.Raw...)
	expired := *good
	expired.NotAfter = good.NotBefore.Add(-time.Second)
	used := f.request(nil, "www.op-one.example")
	f.issue(used)

	ctx := t.Context()
	authenticate := func(cert *x509.Certificate) error { return second(f.Authenticate(ctx, cert)) }
	issue := func(edit func(*enroll.Request), names ...string) error {
		req := f.request(nil, names...)
		edit(&req)
		return second(f.Issue(ctx, req))
	}
	asIs := func(*enroll.Request) {}
	before := f.signatures.Load()
	for name, test := range map[string]struct {
		err  error
		want reason.Code
	}{
		"unpublished key": {second(f.AuthenticateKey(ctx, newKey(t, elliptic.P256()))),
			reason.ClientNotPublished},
		"unpublished certificate": {authenticate(&forged), reason.ClientNotPublished},
		"expired certificate":     {authenticate(&expired), reason.ClientExpired},
		"revoked device":          {authenticate(revoked), reason.ClientRevoked},
		"revoked device's key":    {second(f.AuthenticateKey(ctx, revoked.PublicKey)), reason.ClientRevoked},
		"its old certificate":     {authenticate(ofRevoked), reason.ClientRevoked},
		"suspended device":        {authenticate(suspended), reason.ClientSuspended},
		"still at the vendor":     {authenticate(parse(t, f.net.Publish(t, "ACME-4"))), reason.DeviceNotHeld},
		"at another operator": {authenticate(parse(t, f.net.Deliver(t, "ACME-5", f.net.OpTwo))),
			reason.DeviceNotHeld},
		"another's name":       {issue(asIs, "www.op-two.example"), reason.NameNotAllowed},
		"name with our suffix": {issue(asIs, "shop-one.example"), reason.NameNotAllowed},
		"another's PLMN":       {issue(asIs, "amf.5gc.mnc002.mcc001.3gppnetwork.org"), reason.NameNotAllowed},
		"device's name":        {issue(asIs, "acme-1.acme-cells.devices.op-one.example"), reason.NameNotAllowed},
		"wildcard for devices": {issue(asIs, "*.acme-cells.devices.op-one.example"), reason.NameNotAllowed},
		"device template":      {issue(func(r *enroll.Request) { r.Template = "iot" }), reason.TemplateNotAllowed},
		"weak key": {issue(func(r *enroll.Request) { r.PublicKey = newKey(t, elliptic.P224()) }, "www.op-one.example"),
			reason.KeyNotAccepted},
		"a device's key": {issue(func(r *enroll.Request) { r.PublicKey = good.PublicKey }, "www.op-one.example"),
			reason.KeyNotAccepted},
		"replay": {second(f.Issue(ctx, used)), reason.RequestReplayed},
	} {
		if code, _ := reason.CodeOf(test.err); code != test.want {
			t.Errorf("%s: got %v, want %s", name, test.err, test.want)
		}
	}
	f.down.Store(true)
	for _, err := range []error{authenticate(good), issue(asIs, "www.op-one.example")} {
		if _, refusal := reason.CodeOf(err); refusal || !errors.Is(err, enroll.ErrUnavailable) {
			t.Errorf("with the ledger down: got %v, want only ErrUnavailable", err)
		}
	}
	if n := f.signatures.Load() - before; n != 0 {
		t.Errorf("the CA signed %d certificates", n)
	}
}

func TestConcurrentRequests(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const distinct, copies = 8, 8
	before := f.signatures.Load()
	var issued, replayed atomic.Int64
	var wg sync.WaitGroup
	for range distinct {
		req := f.request(nil, "www.op-one.example")
		for range copies {
			wg.Go(func() {
				_, err := f.Issue(t.Context(), req)
				if code, _ := reason.CodeOf(err); code == reason.RequestReplayed {
					replayed.Add(1)
				} else if err == nil {
					issued.Add(1)
				}
			})
		}
	}
	wg.Wait()
	signed := f.signatures.Load() - before
	if issued.Load() != distinct || signed != distinct || replayed.Load() != distinct*(copies-1) {
		t.Errorf("%d issued, %d signed, %d replayed", issued.Load(), signed, replayed.Load())
	}
}

func TestAnotherInstanceFinishes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for _, lose := range []int32{loseRequest, loseAnswer} {
		req := f.request(nil, "www.op-one.example")
		req.State = []byte("state")
		before := f.signatures.Load()
		f.lose.Store(lose)
		if issued, err := f.Issue(t.Context(), req); issued != nil || !errors.Is(err, enroll.ErrPending) {
			t.Fatalf("Issue = %v, %v; want ErrPending", issued, err)
		}
		if issued, err := f.Result(t.Context(), req.ID); !errors.Is(err, enroll.ErrPending) ||
			issued.Certificate != nil ||
			string(issued.State) != "state" {
			t.Fatalf("Result = %v, %v; want only the state, and ErrPending", issued, err)
		}
		f.stop()
		f.lose.Store(0)
		f.ahead.Add(int64(time.Minute))
		f.start()
		issued, err := f.outcome(req.ID)
		testkit.Check(t, err)
		if signed := f.signatures.Load() - before; f.status(issued.Certificate) != ledger.Good || signed != 1 {
			t.Errorf("the certificate is %s after %d signatures", f.status(issued.Certificate), signed)
		}
	}
}

// An instance that stalls before it has signed loses the request, and must not publish it when it wakes up.
func TestStalledRequestIsAbandoned(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	req := f.request(nil, "www.op-one.example")
	f.beforeSign = func() {
		f.ahead.Add(int64(2 * time.Minute))
		_, _ = f.outcome(req.ID)
	}
	_, err := f.Issue(t.Context(), req)
	if code, _ := reason.CodeOf(err); code != reason.RequestAbandoned || f.transactions.Load() != 0 {
		t.Errorf("got %v after %d transactions", err, f.transactions.Load())
	}
}

// An EST or SCEP client repeats the same request, which must succeed as soon as the CA's module has returned.
func TestRepetitionAfterTheKeyReturns(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	req := f.request(f.authenticate(f.device("ACME-1")))
	series := enroll.Series{Issuer: f.Service, Name: "est/a", Now: time.Now()}
	f.keyGone.Store(true)
	_, err := series.Issue(t.Context(), req)
	if code, _ := reason.CodeOf(err); code != reason.RequestAbandoned {
		t.Fatalf("without the key: %v", err)
	}
	f.keyGone.Store(false)
	_, err = series.Issue(t.Context(), req)
	testkit.Check(t, err)
}

// The ledger has the last word if a device changes after it has authenticated.
func TestLedgerRefuses(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	identity := f.device("ACME-1")
	req := f.request(f.authenticate(identity))
	f.change(identity, ledger.Revoke, ledger.Unspecified)
	_, err := f.Issue(t.Context(), req)
	code, refused := reason.CodeOf(err)
	issued, later := f.Result(t.Context(), req.ID)
	if again, _ := reason.CodeOf(later); !refused || again != code || issued.Certificate != nil {
		t.Errorf("Issue: %v; Result: %v, %v", err, issued, later)
	}
}

func TestUnconfirmedIsRevoked(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	confirmed, silent := f.request(nil, "a.op-one.example"), f.request(nil, "b.op-one.example")
	confirmed.ConfirmWithin, silent.ConfirmWithin = 5*time.Minute, 5*time.Minute
	kept, lost := f.issue(confirmed), f.issue(silent)
	testkit.Check(t, f.Confirm(t.Context(), confirmed.ID))
	for id, want := range map[string]bool{confirmed.ID: false, silent.ID: true} {
		if issued, err := f.Result(t.Context(), id); err != nil || issued.Unconfirmed != want {
			t.Errorf("request %s: got %+v, %v; want Unconfirmed = %t", id, issued, err, want)
		}
	}
	f.ahead.Add(int64(6 * time.Minute))
	f.eventually("the certificate is revoked", func() bool { return f.status(lost) == ledger.Revoked })
	if f.status(kept) != ledger.Good {
		t.Error("the confirmed certificate was revoked")
	}
	if code, _ := reason.CodeOf(f.Confirm(t.Context(), silent.ID)); code != reason.CertificateAlreadyRevoked {
		t.Errorf("a late confirmation got %s", code)
	}
}

func TestRevoke(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	owner, other := f.authenticate(f.device("ACME-1")), f.authenticate(f.device("ACME-2"))
	ofDevice, ofServer := f.issue(f.request(owner)), f.issue(f.request(nil, "www.op-one.example"))
	server := f.authenticate(ofServer)
	for i, step := range []struct {
		by   *enroll.Client
		cert *x509.Certificate
		why  int
		want reason.Code
	}{
		{other, ofDevice, 0, reason.NotOwnCertificate},
		{server, ofDevice, 0, reason.NotOwnCertificate},
		{owner, ofServer, 0, reason.NotOwnCertificate},
		{owner, ofDevice, 6, reason.RevocationReasonRefused},
		{owner, ofDevice, 1, reason.Accepted},
		{nil, ofDevice, 0, reason.CertificateAlreadyRevoked},
		{server, ofServer, 4, reason.Accepted},
	} {
		err := f.Revoke(t.Context(), step.by, step.cert.SerialNumber, step.why)
		if code, refused := reason.CodeOf(err); err != nil && !refused || code != step.want {
			t.Fatalf("step %d: got %v, want %s", i, err, step.want)
		}
		if err == nil && f.status(step.cert) != ledger.Revoked {
			t.Fatalf("step %d: the ledger does not show the revocation", i)
		}
	}
}

func TestFollowsRevocations(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	single, before := f.device("ACME-1"), f.device("ACME-2")
	stolen := f.net.Deliver(t, "ACME-3", f.net.OpOne)
	ofSingle, ofBefore := f.issue(f.request(f.authenticate(single))), f.issue(f.request(f.authenticate(before)))
	ofStolen := f.issue(f.request(f.authenticate(parse(t, stolen))))

	f.change(single, ledger.Revoke, ledger.Unspecified)
	f.eventually("the journal knows the revocation", func() bool {
		issued, err := f.Certificate(t.Context(), ofSingle.SerialNumber)
		testkit.Check(t, err)
		return issued.Revoked
	})

	// The bulk revocation happens while no instance runs.
	f.stop()
	line := f.net.Signer(t, "acme-cells", "line.key").KeyID()
	f.net.Operate(t, ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: stolen.LogIndex, Reason: ledger.Unspecified,
	}, f.net.Admins(t, "acme-cells")...)
	f.start()
	f.eventually("the certificate is revoked", func() bool { return f.status(ofStolen) == ledger.Revoked })
	if f.status(ofBefore) != ledger.Good {
		t.Error("the certificate of a device from before the theft was revoked")
	}
}

func parse(t *testing.T, d devnettest.Device) *x509.Certificate {
	cert, err := x509.ParseCertificate(d.DER)
	testkit.Check(t, err)
	return cert
}

func newKey(t testing.TB, curve elliptic.Curve) crypto.PublicKey {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	testkit.Check(t, err)
	return key.Public()
}

func second[T any](_ T, err error) error { return err }

// oneCA returns the CAs of an operator that has a single issuing CA.
func oneCA(a *authority.Authority) func() *enroll.CAs {
	chain := a.Chain()
	cas := &enroll.CAs{
		Default: a,
		Chains:  map[ledger.Hash][]*x509.Certificate{ledger.Sum(chain[0].Raw): chain},
		Trust:   enroll.Trust{Certificates: chain},

		Importable: [][]*x509.Certificate{chain},
	}
	return func() *enroll.CAs { return cas }
}
