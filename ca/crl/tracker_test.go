package crl_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// A vendor is acme-cells in a running consortium.
type vendor struct {
	t       *testing.T
	net     *devnettest.Net
	admins  []ledger.Signer
	devices int
}

func newVendor(t *testing.T) *vendor {
	n := devnettest.Start(t, 1)
	return &vendor{
		t:      t,
		net:    n,
		admins: []ledger.Signer{n.Signer(t, "acme-cells", "admin-1.key"), n.Signer(t, "acme-cells", "admin-2.key")},
	}
}

func signerOf(key crypto.Signer) ledger.Signer {
	return testkit.Must(ledger.NewSigner(key, testkit.Must(ca.SPKI(key.Public()))))
}

func (v *vendor) operate(body []byte, signers ...ledger.Signer) uint64 {
	v.t.Helper()
	verdict := testkit.Must(v.net.Client.Operate(v.t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(),
		signers...)).Verdicts[0]
	if verdict.Code != reason.Accepted {
		v.t.Fatalf("refused: %s", verdict.Code)
	}
	return verdict.LogIndex
}

func (v *vendor) register(key crypto.Signer) *x509.Certificate {
	cert, signer := newCA(key), signerOf(key)
	owner := testkit.Must(v.net.Client.Registry().Key(v.t.Context(), v.admins[0].KeyID())).Owner
	op := ledger.CA{
		Owner:       owner,
		Certificate: cert.Raw,
		Alg:         signer.Alg(),
		Possession:  testkit.Must(signer.SignCOSE(ledger.CAMessage(owner, cert.Raw))),
	}
	for _, n := range testkit.Must(v.net.Client.Registry().Namespaces(v.t.Context())) {
		if n.Owner == owner {
			op.Namespaces = append(op.Namespaces, n.ID)
		}
	}
	v.operate(ledger.EncodeBody(ledger.OpCA, op), v.admins...)
	return cert
}

type device struct {
	index uint64
	key   ledger.Hash
}

func (v *vendor) publish(issuer *x509.Certificate, issuerKey crypto.Signer, serial int64) device {
	v.devices++
	key := newKey()
	der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(serial),
		Subject:      pkix.Name{SerialNumber: fmt.Sprint("ACME-", v.devices)},
		DNSNames:     []string{fmt.Sprintf("d%d.acme-cells.example", v.devices)},
		NotBefore:    time.Now(),
		NotAfter:     time.Now().Add(time.Hour),
		KeyUsage:     x509.KeyUsageDigitalSignature,
	}, issuer, key.Public(), issuerKey))
	signer := signerOf(key)
	return device{v.operate(ledger.EncodeBody(ledger.OpPublish,
		ledger.Publish{Profile: 1, Certificate: der, CA: new(ledger.Sum(issuer.Raw))}), signer), signer.KeyID()}
}

func (v *vendor) change(d device, action ledger.Action, why uint64) {
	v.t.Helper()
	change := ledger.StatusChange{
		Action: action, Scope: ledger.ScopeCertificate, Target: d.key, LogIndex: &d.index, Reason: why,
	}
	done := testkit.Must(v.net.Client.Change(v.t.Context(), []client.StatusChange{{StatusChange: change, Of: d.index}},
		time.Now(), v.admins...))
	if done[0].Code != reason.Accepted {
		v.t.Fatalf("refused: %s", done[0].Code)
	}
}

// flakyClient returns a client that reaches the node only while down is false.
func (v *vendor) flakyClient(down *atomic.Bool) *client.Client {
	proxy := testkit.Proxy(testkit.Must(url.Parse(v.net.Nodes[0])))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	v.t.Cleanup(server.Close)
	return testkit.Must(client.New(client.Config{
		Nodes:  []string{server.URL},
		Policy: testkit.Must(input.ReadPolicy(v.net.Policy)),
	}))
}

func TestTracker(t *testing.T) {
	v, key, namesakeKey := newVendor(t), newKey(), newKey()
	old, renewed, namesake := v.register(key), v.register(key), v.register(namesakeKey)
	first, second := v.publish(old, key, 1), v.publish(renewed, key, 2)
	v.change(first, ledger.Revoke, ledger.AffiliationChanged)
	v.change(v.publish(namesake, namesakeKey, 3), ledger.Revoke, ledger.Superseded)

	var down atomic.Bool
	cfg := mirror.Config{
		Client: v.flakyClient(&down), CAs: []*x509.Certificate{renewed}, Dir: t.TempDir(), MaxAge: time.Hour,
	}
	f, signer := testkit.Must(mirror.Open(cfg)), testkit.Must(crl.NewSigner(crl.SignerConfig{CA: renewed, Key: key}))
	defer func() { f.Close() }()
	tracker := mirror.NewTracker(f)
	if testkit.Must(tracker.State()) != nil {
		t.Fatal("a new mirror has a state")
	}
	current := func() *x509.RevocationList {
		return testkit.Must(x509.ParseRevocationList(testkit.Must(signer.Sign(testkit.Must(tracker.State()), 0))))
	}
	last := &x509.RevocationList{Number: new(big.Int)}
	syncAndWant := func(want reasons) {
		t.Helper()
		if err := f.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		list := current()
		wantListed(t, list, want)
		if list.Number.Cmp(last.Number) <= 0 {
			t.Errorf("CRL number %v follows %v", list.Number, last.Number)
		}
		last = list
	}
	syncAndWant(reasons{1: ledger.AffiliationChanged})
	v.change(second, ledger.Suspend, ledger.CertificateHold)
	syncAndWant(reasons{1: ledger.AffiliationChanged, 2: ledger.CertificateHold})
	v.change(second, ledger.Resume, ledger.RemoveFromCRL)
	v.publish(renewed, key, 4)
	third := v.publish(renewed, key, 5)
	v.publish(renewed, key, 6)
	v.change(third, ledger.Suspend, ledger.CertificateHold)
	syncAndWant(reasons{1: ledger.AffiliationChanged, 5: ledger.CertificateHold})

	// The mirror restarts while the node is down. It has the same CRL, with the same date.
	down.Store(true)
	f.Close()
	foreign := cfg
	foreign.CAs = []*x509.Certificate{namesake}
	if _, err := mirror.Open(foreign); err == nil {
		t.Fatal("another CA could use the directory")
	}
	f = testkit.Must(mirror.Open(cfg))
	tracker = mirror.NewTracker(f)
	id := signerOf(key).KeyID()
	v.operate(ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeCA, Target: id[:], From: third.index, Reason: ledger.Superseded,
	}), v.admins...)
	if err := f.Sync(t.Context()); err == nil {
		t.Error("Sync succeeded without a node")
	}
	if string(current().RawTBSRevocationList) != string(last.RawTBSRevocationList) {
		t.Error("the CRL changed while the node was down")
	}
	down.Store(false)
	syncAndWant(reasons{1: ledger.AffiliationChanged, 5: ledger.Superseded, 6: ledger.Superseded})

	// Run picks up a revocation by itself.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var running sync.WaitGroup
	running.Go(func() { f.Run(ctx) })
	defer running.Wait()
	defer cancel()
	v.change(second, ledger.Revoke, ledger.Cessation)
	start := time.Now()
	for poll := time.Tick(10 * time.Millisecond); len(testkit.Must(tracker.State()).Entries) < 4 && ctx.Err() == nil; {
		<-poll
	}
	t.Logf("the revocation took %v to appear", time.Since(start))
	wantListed(t, current(), reasons{
		1: ledger.AffiliationChanged, 2: ledger.Cessation, 5: ledger.Superseded, 6: ledger.Superseded,
	})
}

func TestUnpublishedCertificatesAreListed(t *testing.T) {
	v := newVendor(t)
	key := newKey()
	list := func(org string, serial byte) (owner ledger.OrgID) {
		admins := v.net.AdminKeys(t, org)
		owner = testkit.Must(v.net.Client.Registry().Key(t.Context(), admins[0].KeyID())).Owner
		v.operate(ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner:  owner,
			Action: ledger.Revoke,
			Scope:  ledger.ScopeCertificate,
			Target: ledger.Hash{serial},
			Listing: &ledger.CRLListing{
				CAKey:    signerOf(key).KeyID(),
				Serial:   []byte{serial},
				NotAfter: ledger.MillisOf(time.Now().Add(time.Hour)),
			},
		}), admins...)
		return owner
	}
	owner := list("acme-cells", 1) // Uniting sends the statuses before it registers the CA.
	issuer := v.register(key)
	list("acme-cells", 2)
	list("op-one", 3)

	trackers := map[*mirror.Mirror]*mirror.Tracker{}
	for _, cfg := range []mirror.Config{{CAs: []*x509.Certificate{issuer}}, {Owner: owner}} {
		cfg.Client = v.net.Client
		cfg.Dir = t.TempDir()
		cfg.MaxAge = time.Hour
		m := testkit.Must(mirror.Open(cfg))
		defer m.Close()
		trackers[m] = mirror.NewTrackerOf(m, issuer)
	}
	check := func(want string) {
		t.Helper()
		for m, tracker := range trackers {
			testkit.Check(t, m.Sync(t.Context()))
			var serials []*big.Int
			for _, e := range testkit.Must(tracker.State()).Entries {
				serials = append(serials, e.Serial)
			}
			if fmt.Sprint(serials) != want {
				t.Errorf("the CRL lists %v, want %s", serials, want)
			}
		}
	}
	check("[1 2]")
	v.publish(issuer, key, 2) // It is another certificate, and good for every other reader.
	check("[1]")
}
