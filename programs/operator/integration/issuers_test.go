package integration

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// newIssuer generates a key in a service's directory, and returns a chain for it that lasts an hour.
func newIssuer(cfg *operator.Config, key string, now time.Time) []*x509.Certificate {
	root := testkit.Must(input.ReadChain(cfg.Path(installation.RootName)))[0]
	root.NotBefore = time.Time{} // The root would refuse to sign at a time before its own start.
	return []*x509.Certificate{
		testkit.Must(authority.NewIssuingCA(authority.CAConfig{Key: testkit.Must(operator.EnsureKey(cfg.Path(key))),
			CommonName: key, Organization: "Operator One", Now: now, Validity: time.Hour},
			root, testkit.Must(keystore.Open(cfg.Path(installation.RootKey))))),
		root,
	}
}

func until(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// TestRotationWithTwoInstances changes the default issuer under load, while one instance gets the key late.
func TestRotationWithTwoInstances(t *testing.T) {
	testtier.Soak(t)
	n, ctx := operatorstest.Start(t, 1), t.Context()
	op := n.OpOne
	testkit.Check(t, op.Stop())
	first := *op.Config
	// With the old trail's name, the empty database would count as a restored one.
	first.Database, first.Audit.Trail = storetest.Postgres(t), "postgres"
	second := first
	second.Ledger.ServiceKey, second.Ledger.Policy = first.Path(first.Ledger.ServiceKey),
		first.Path(first.Ledger.Policy)
	second.Dir, second.HTTP.Listen, second.HTTPS.Listen = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0"
	second.Admin.Listen, second.Disabled, second.Components = "127.0.0.1:0", []string{"login"}, nil
	share := func() {
		for _, dir := range []string{".", installation.StateDir} {
			testkit.Check(t, os.MkdirAll(second.Path(dir), 0o700))
			for _, file := range testkit.Must(os.ReadDir(first.Path(dir))) {
				if name := dir + "/" + file.Name(); file.Type().IsRegular() {
					data := testkit.Must(os.ReadFile(first.Path(name)))
					testkit.Check(t, os.WriteFile(second.Path(name), data, 0o600))
				}
			}
		}
	}
	share()
	credential := testkit.Must(operator.RecoverAdmin(ctx, &first, "test", time.Now))
	testkit.Check(t, credential.Write(first.Path("test.json")))
	api := testkit.Must(admin.Open(first.Path("test.json")))
	var instances []*operator.Service
	for _, cfg := range []*operator.Config{&first, &second} {
		s := testkit.Must(operator.Start(ctx, cfg, daemon.Options{}))
		defer func() { testkit.Check(t, s.Stop()) }()
		testkit.Check(t, s.WaitReady(ctx))
		instances = append(instances, s)
	}

	load, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { stop(); wg.Wait() }()
	for _, s := range instances {
		wg.Go(func() {
			for tick := time.Tick(200 * time.Millisecond); load.Err() == nil; <-tick {
				issued, err := s.Env.Issuer.Issue(ctx, enroll.Request{
					ID:        "test/" + rand.Text(),
					Evidence:  []byte("proof"),
					Names:     enroll.Names{DNS: []string{strings.ToLower(rand.Text()) + ".op-one.example"}},
					PublicKey: devnettest.NewKey(t).Public(),
				})
				if err == nil {
					err = issued.Certificate.CheckSignatureFrom(issued.Chain[0])
				}
				if err != nil {
					t.Errorf("a request failed during the rotation: %v", err)
				}
			}
		})
	}

	chain := newIssuer(&first, "ca-2.key", time.Now())
	call := func(verb string, in any) reason.Code {
		err := api.Call(ctx, "POST", "/admin/issuers/"+verb, in, nil)
		code, refused := reason.CodeOf(err)
		if !refused {
			testkit.Check(t, err)
			return reason.Accepted
		}
		return code
	}
	add := issuers.NewIssuer{Chain: [][]byte{chain[0].Raw, chain[1].Raw}, Key: "pkcs11:id=1?pin-value=1234"}
	if code := call("add", add); code != reason.BadRequest {
		t.Errorf("a key with a PIN got %v", code)
	}
	add.Key = "ca-2.key"
	if code := call("add", add); code != reason.Accepted {
		t.Fatal(code)
	}
	testkit.Check(t, operator.RegisterIssuer(ctx, testkit.Must(operator.OpenLedger(ctx, &first)), &first, chain[0],
		testkit.Must(keystore.Open(first.Path(add.Key))),
		operator.Admins{Keys: n.Admins(t, op.Name)}))
	change := issuers.IssuerChange{ID: ca.ID(chain[0])}
	if code := call("default", change); code != reason.IssuerNotReady {
		t.Fatalf("while an instance lacks the key, the change got %v", code)
	}
	share()
	until(t, "the change is accepted", func() bool { return call("default", change) == reason.Accepted })
	until(t, "the other instance follows", func() bool { return instances[1].Env.Issuer.Chain()[0].Equal(chain[0]) })
	if code := call("retire", change); code != reason.IssuerInUse {
		t.Errorf("retiring the default got %v", code)
	}
}

// TestExpiredIssuer starts a service whose only issuer has expired, and replaces that issuer.
func TestExpiredIssuer(t *testing.T) {
	n, ctx := operatorstest.Start(t, 1), t.Context()
	op := n.OpOne
	testkit.Check(t, op.Stop())
	cfg := *op.Config
	cfg.CA.Chain, cfg.CA.Key = "old.pem", "old.key"
	testkit.Check(t, os.WriteFile(cfg.Path(cfg.CA.Chain),
		operator.EncodeChain(newIssuer(&cfg, "old.key", time.Now().Add(-61*time.Minute))...), 0o600))
	db := testkit.Must(servicedb.Open(ctx, cfg.Path(cfg.Database)))
	testkit.Must(db.ExecContext(ctx, `DELETE FROM issuers`))
	testkit.Check(t, db.Close())
	s := testkit.Must(operator.Start(ctx, &cfg, daemon.Options{}))
	defer func() { op.HTTP.CloseIdleConnections(); testkit.Check(t, s.Stop()) }()
	status, body := fetch(t, op.HTTP, "GET", cfg.HTTP.URL+"/readyz/issuers")
	if status != 503 || !strings.Contains(body, "the default issuer") {
		t.Errorf("/readyz: %d %s", status, body)
	}
	w := httptest.NewRecorder()
	promhttp.HandlerFor(s.Metrics, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, kind := range []string{"issuing_ca", "root_ca", "root_crl"} {
		if !strings.Contains(w.Body.String(), `kind="`+kind+`"`) {
			t.Errorf("the expiry metric lacks the kind %s", kind)
		}
	}

	chain := newIssuer(&cfg, "ca-2.key", time.Now())
	testkit.Check(t, op.Admin.Call(ctx, "POST", "/admin/issuers/add", issuers.NewIssuer{
		Chain: [][]byte{chain[0].Raw, chain[1].Raw}, Key: "ca-2.key",
	}, nil))
	testkit.Check(t, operator.RegisterIssuer(ctx, testkit.Must(operator.OpenLedger(ctx, &cfg)), &cfg, chain[0],
		testkit.Must(keystore.Open(cfg.Path("ca-2.key"))),
		operator.Admins{Keys: n.Admins(t, op.Name)}))
	testkit.Check(t,
		op.Admin.Call(ctx, "POST", "/admin/issuers/default", issuers.IssuerChange{ID: ca.ID(chain[0])}, nil))
	if status, _ := fetch(t, op.HTTP, "GET", cfg.HTTPS.URL+"/healthz"); status != 200 {
		t.Errorf("/healthz: %d", status)
	}

	until(t, "the new issuer signs", func() bool {
		_, err := s.Env.Issuer.Issue(ctx, enroll.Request{ID: "test/" + rand.Text(), Evidence: []byte("proof"),
			Names: enroll.Names{DNS: []string{"new.op-one.example"}}, PublicKey: devnettest.NewKey(t).Public()})
		return err == nil
	})
	for _, uncounted := range []bool{false, true} {
		page := testkit.Must(admin.Post[admin.Page[issuers.IssuerInfo]](ctx, op.Admin, "/admin/issuers/list",
			issuers.ListRequest{Uncounted: uncounted}))
		if (page.Items[0].Valid == 0) != uncounted {
			t.Errorf("uncounted %t: the list is %+v", uncounted, page.Items)
		}
	}

	// An admin adds an issuer for the root's key, under a root of their own.
	ownKey, rootKey := devnettest.NewKey(t), testkit.Must(keystore.Open(cfg.Path(installation.RootKey)))
	own := testkit.Must(authority.NewRoot(authority.CAConfig{
		Key: ownKey, CommonName: "own", Organization: "Operator One", Now: time.Now(), Validity: 2 * time.Hour,
	}))
	twin := testkit.Must(authority.NewIssuingCA(authority.CAConfig{
		Key: rootKey, CommonName: "twin", Organization: "Operator One", Now: time.Now(), Validity: time.Hour,
	}, own, ownKey))
	for want, staged := range map[int]issuers.NewIssuer{
		404: {Chain: [][]byte{twin.Raw, own.Raw}, Key: installation.RootKey},
		200: {Chain: [][]byte{newIssuer(&cfg, "ca-3.key", time.Now())[0].Raw, chain[1].Raw}, Key: "ca-3.key"}} {
		var info issuers.IssuerInfo
		testkit.Check(t, op.Admin.Call(ctx, "POST", "/admin/issuers/add", staged, &info))
		testkit.Check(t, s.Env.Mirror.Await(ctx, testkit.Must(n.Client.Head(ctx)).Size))
		if status, _ := fetch(t, op.HTTP, "GET", cfg.HTTP.URL+"/crl/"+info.ID+"/0.crl"); status != want {
			t.Errorf("the CRL that %s signs has the status %d, want %d", staged.Key, status, want)
		}
	}
}
