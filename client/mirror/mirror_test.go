package mirror_test

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

func change(d devnettest.Device, action ledger.Action, scope ledger.Scope) ledger.StatusChange {
	c := ledger.StatusChange{
		Action: action,
		Scope:  scope,
		Target: ledger.Sum(testkit.Must(ca.SPKI(d.Key.Public()))),
		Reason: map[ledger.Action]uint64{
			ledger.Suspend: ledger.CertificateHold,
			ledger.Resume:  ledger.RemoveFromCRL,
		}[action],
	}
	if scope == ledger.ScopeCertificate {
		c.LogIndex = &d.LogIndex
	}
	return c
}

func TestStatusFollowsTheLedger(t *testing.T) {
	n := devnettest.Start(t, 1)
	vendor, operator := n.Admins(t, "acme-cells"), n.Admins(t, "op-one")
	a := n.PublishFor(t, "ACME-A", "op-one")
	b := n.PublishFor(t, "ACME-B", "op-one")
	c := n.PublishFor(t, "ACME-C", "op-one")
	issuer := registerCA(t, n)
	certs := map[string][]byte{
		"a":    a.DER,
		"b":    b.DER,
		"c":    c.DER,
		"op-a": issuer.issue(t, a.DER),
		"op-b": issuer.issue(t, b.DER),
		"op-c": issuer.issue(t, c.DER),
		"www":  issuer.issue(t, nil),
	}

	v := testkit.Must(mirror.Open(mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour}))
	defer v.Close()
	testkit.Check(t, v.Sync(t.Context()))
	lookup := func(name string) *mirror.Certificate {
		return testkit.Must(v.Lookup(ledger.Sum(certs[name]), time.Now()))
	}
	for name, want := range map[string]string{
		"a":    "good||small-cell|acme-cells|ACME-A|op-one|good|device:acme-cells:ACME-A",
		"op-a": "good|op-one|small-cell|acme-cells|ACME-A|op-one|good|device:acme-cells:ACME-A",
		"www":  "good|op-one|operator|||op-one|no status|org:op-one",
	} {
		c := lookup(name)
		got := fmt.Sprintf("%s|%s|%s|%s|%s|%s|%s|%s", c.Status, c.Operator, strings.Join(c.Profiles, ","), c.Vendor,
			c.Serial, c.Holder, c.Activation,
			strings.TrimPrefix(c.DID, "did:quorate:quorate.example:"))
		if got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	if c := lookup("unpublished"); c != nil {
		t.Errorf("an unpublished certificate is %+v", c)
	}

	// step submits an operation. Changes must then name exactly the certificates in want, with these statuses.
	step := func(op ledger.Op, args any, signers []ledger.Signer, want map[string]ledger.Status) {
		t.Helper()
		var from uint64
		testkit.Check(t, v.Read(func(s *mirror.State) error { from = s.Size; return nil }))
		n.Operate(t, op, args, signers...)
		testkit.Check(t, v.Sync(t.Context()))
		got := map[string]ledger.Status{}
		testkit.Check(t, v.Read(func(s *mirror.State) error {
			for c, err := range s.Changes(from) {
				testkit.Check(t, err)
				for name, der := range certs {
					if ledger.Sum(der) == c.Hash {
						got[name] = lookup(name).Status
					}
				}
			}
			return nil
		}))
		if !maps.Equal(got, want) {
			t.Fatalf("the changes are %v, want %v", got, want)
		}
	}
	type statuses = map[string]ledger.Status
	step(ledger.OpStatus, change(a, ledger.Suspend, ledger.ScopeCertificate), vendor,
		statuses{"a": ledger.Suspended, "op-a": ledger.Suspended})
	step(ledger.OpStatus, change(a, ledger.Resume, ledger.ScopeCertificate), vendor,
		statuses{"a": ledger.Good, "op-a": ledger.Good})
	step(ledger.OpStatus, change(a, ledger.Suspend, ledger.ScopeCustody), operator,
		statuses{"a": ledger.Good, "op-a": ledger.Suspended})
	if got := lookup("a").Activation; got != ledger.Suspended {
		t.Errorf("the suspended activation is %s", got)
	}
	record := testkit.Must(n.Client.DeviceOf(t.Context(), b.DER))
	step(ledger.OpReturn, ledger.Return{Target: record.Key, Previous: record.LastEvent}, operator,
		statuses{"b": ledger.Good, "op-b": ledger.Revoked})
	if c := lookup("b"); c.Holder != "acme-cells" || c.Activation != ledger.NoStatus {
		t.Errorf("the returned device is %+v", c)
	}
	line := n.Signer(t, "acme-cells", "line.key").KeyID()
	step(ledger.OpBulkRevocation, ledger.BulkRevocation{Scope: ledger.ScopeLineKey, Target: line[:], From: c.LogIndex},
		vendor, statuses{"c": ledger.Revoked, "op-c": ledger.Revoked})
	if lookup("op-c").Since.IsZero() || lookup("b").Status != ledger.Good {
		t.Errorf("after the bulk revocation: %+v, %+v", lookup("op-c"), lookup("b"))
	}
}

// behind returns a client whose requests go to the handler in override, or to the node while that is nil.
func behind(t *testing.T, n *devnettest.Net, override *atomic.Pointer[http.HandlerFunc]) *client.Client {
	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := override.Load(); h != nil && strings.HasSuffix(r.URL.Path, "/events") {
			(*h)(w, r)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return testkit.Must(client.New(client.Config{
		Nodes:  []string{server.URL},
		Policy: testkit.Must(input.ReadPolicy(n.Policy)),
	}))
}

// After uniting, a gateway gets another ledger's trust policy. It must not answer from the old ledger's view.
func TestPolicyOfAnotherLedger(t *testing.T) {
	n := devnettest.Start(t, 1)
	d := n.Publish(t, "ACME-A")
	cfg := mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour}
	before := testkit.Must(mirror.Open(cfg))
	testkit.Check(t, before.Sync(t.Context()))
	testkit.Check(t, before.Close())

	other := testkit.Must(input.ReadPolicy(n.Policy))
	other.Origin = "other.example/main/0"
	other.Logs[0].Key.Name = other.Origin
	cfg.Client = testkit.Must(client.New(client.Config{Nodes: n.Nodes, Policy: other}))
	after := testkit.Must(mirror.Open(cfg))
	defer after.Close()
	_, err := after.Lookup(ledger.Sum(d.DER), time.Now())
	if code, _ := reason.CodeOf(err); code != reason.Stale {
		t.Errorf("got %v, want a stale view", err)
	}
}

func TestRestartAndAge(t *testing.T) {
	n := devnettest.Start(t, 1)
	d := n.Publish(t, "ACME-A")
	var override atomic.Pointer[http.HandlerFunc]
	cfg := mirror.Config{Client: behind(t, n, &override), Dir: t.TempDir(), MaxAge: time.Hour}
	v := testkit.Must(mirror.Open(cfg))
	defer func() { v.Close() }()
	want := func(status ledger.Status) {
		t.Helper()
		if c := testkit.Must(v.Lookup(ledger.Sum(d.DER), time.Now())); c.Status != status {
			t.Fatalf("the status is %s, want %s", c.Status, status)
		}
	}
	wantStale := func(now time.Time) {
		t.Helper()
		_, err := v.Lookup(ledger.Sum(d.DER), now)
		if code, _ := reason.CodeOf(err); code != reason.Stale {
			t.Fatalf("got %v, want a stale view", err)
		}
	}
	wantStale(time.Now())
	testkit.Check(t, v.Sync(t.Context()))
	want(ledger.Good)
	resp := testkit.Must(http.Get(n.Nodes[0] + "/v1/main/events?from=0&wait=0"))
	var old wire.Events
	testkit.Check(t, json.Unmarshal(testkit.Must(io.ReadAll(resp.Body)), &old))
	resp.Body.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() { v.Run(ctx) })
	n.Operate(t, ledger.OpStatus, change(d, ledger.Revoke, ledger.ScopeCertificate), n.Admins(t, "acme-cells")...)
	for changed := v.Changed(); ctx.Err() == nil &&
		testkit.Must(v.Lookup(ledger.Sum(d.DER), time.Now())).Status == ledger.Good; changed = v.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	cancel()
	running.Wait()
	want(ledger.Revoked)

	// After a restart, the node presents its checkpoint from before the revocation as the newest.
	testkit.Check(t, v.Close())
	override.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		old.Events = nil
		fmt.Sscan(r.FormValue("from"), &old.From)
		json.NewEncoder(w).Encode(old)
	})))
	v = testkit.Must(mirror.Open(cfg))
	want(ledger.Revoked)
	if err := v.Sync(t.Context()); err == nil {
		t.Error("the view accepted an older checkpoint")
	}
	want(ledger.Revoked)
	wantStale(time.Now().Add(2 * time.Hour))

	testkit.Check(t, v.Close())
	cfg.Client = devnettest.Start(t, 1).Client
	v = testkit.Must(mirror.Open(cfg))
	if err := v.Sync(t.Context()); err == nil {
		t.Error("the view continued with another consortium's log")
	}
}

// publishMany publishes devices in three transactions.
func publishMany(t *testing.T, n *devnettest.Net, devices int) (items []client.Item) {
	p, _ := profile.ByName("small-cell")
	for i := range devices {
		serial := fmt.Sprint("ACME-", i)
		items = append(items, client.Item{
			Name: serial,
			DER: testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
				Profile:      p,
				Serial:       serial,
				Key:          testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)),
				Organisation: "acme-cells",
				NotBefore:    time.Now().Truncate(time.Second),
				DNSNames:     []string{strings.ToLower(serial) + ".acme-cells.example"},
				Rand:         rand.Reader,
			})),
		})
	}
	publisher := &client.Publisher{
		Client: n.Client, Signer: n.Signer(t, "acme-cells", "line.key"), Profile: 1, Now: time.Now,
	}
	for part := range slices.Chunk(items, devices/3) {
		testkit.Must(publisher.Publish(t.Context(), testkit.Must(n.Client.Channel(t.Context())), part))
	}
	return items
}

// TestHook reads a log whose pages end inside blocks, with a restart and a failure of the hook after every page.
func TestHook(t *testing.T) {
	n := devnettest.Start(t, 1)
	items := publishMany(t, n, 600)

	// The hook lists the entries that it sees, and fails once at the end of each block that it has not seen before.
	failed, errHook := map[uint64]bool{}, errors.New("planned failure")
	cfg := mirror.Config{Client: n.Client, Dir: t.TempDir(), MaxAge: time.Hour}
	cfg.Hooks = []mirror.Hook{{Name: "test", Apply: func(tx *mirror.Tx, e *mirror.Entry) error {
		key := binary.BigEndian.AppendUint64([]byte("e"), e.Index)
		if testkit.Must(tx.Get(key)) != nil {
			t.Errorf("entry %d is applied twice", e.Index)
		}
		if e.Epoch != nil && !failed[e.Index] {
			failed[e.Index] = true
			return errHook
		}
		return tx.Set(key, fmt.Append(nil, e.Epoch != nil))
	}}}
	for done := false; !done; {
		v := testkit.Must(mirror.Open(cfg))
		err := v.Sync(t.Context())
		if done = err == nil; !done && !errors.Is(err, errHook) {
			t.Fatal(err)
		}
		testkit.Check(t, v.Read(func(s *mirror.State) error {
			var ends []string
			for r, err := range s.Scan("test", []byte("e")) {
				testkit.Check(t, err)
				ends = append(ends, string(r.Value))
			}
			if uint64(len(ends)) != s.Size || s.Size > 0 && ends[s.Size-1] != "true" {
				t.Errorf("the hook has %d entries of %d, or they end inside a block", len(ends), s.Size)
			}
			if done && slices.ContainsFunc(items, func(it client.Item) bool {
				return testkit.Must(s.Lookup(ledger.Sum(it.DER))) == nil
			}) {
				t.Error("a certificate is missing")
			}
			return nil
		}))
		testkit.Check(t, v.Close())
	}
	cfg.Hooks = nil
	if _, err := mirror.Open(cfg); err == nil {
		t.Error("the view was opened without its hook")
	}
	cfg.Rebuild = true
	v := testkit.Must(mirror.Open(cfg))
	if !v.AsOf().IsZero() {
		t.Error("the rebuilt mirror has its old date")
	}
	testkit.Check(t, v.Sync(t.Context()))
	testkit.Check(t, v.Read(func(s *mirror.State) error {
		for r := range s.Scan("test", nil) {
			t.Fatalf("the rebuilt mirror has the record %x", r.Key)
		}
		return nil
	}))
	testkit.Check(t, v.Close())
	if err := v.Sync(t.Context()); !errors.Is(err, mirror.ErrClosed) {
		t.Errorf("Sync after Close: %v", err)
	}
}
