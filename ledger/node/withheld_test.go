package node_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ocsp"
)

// withholdingLeader is a leader that drops revocations while it is on, and orders everything else.
type withholdingLeader struct {
	order.App
	on      atomic.Bool
	except  atomic.Pointer[[]byte] // a revocation that it still orders, or nil
	dropped chan struct{}          // receives a value when a revocation is dropped
}

func (w *withholdingLeader) orders(a order.App) order.App {
	w.App = a
	return w
}

func (w *withholdingLeader) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs [][]byte,
) ([]byte, order.Ref, error) {
	if w.on.Load() {
		all := len(txs)
		txs = slices.DeleteFunc(slices.Clone(txs), func(raw []byte) bool {
			_, urgent := node.Classify(raw)
			but := w.except.Load()
			return urgent && (but == nil || !bytes.Equal(raw, *but))
		})
		if len(txs) < all {
			select {
			case w.dropped <- struct{}{}:
			default:
			}
		}
	}
	return w.App.Assemble(ctx, prev, view, txs)
}

// startWithholding opens a single member with a withholdingLeader and a manual clock. The caller closes the node, and
// can reopen it with cfg.
func startWithholding(
	t *testing.T,
) (c *ledgertest.Consortium, clock *ledgertest.Clock, leader *withholdingLeader, n *node.Member, cfg node.Config) {
	t.Helper()
	c = ledgertest.Bootstrap(18, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	clock, leader = &ledgertest.Clock{}, &withholdingLeader{dropped: make(chan struct{}, 1)}
	cfg = nodetest.Config(c, mem, clock)
	cfg.WithOrders(leader.orders)
	n, err := node.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c, clock, leader, n, cfg
}

// TestWithheldRevocationStopsRenewal checks that a member stops renewing its cosignature after a revocation has been
// withheld for 60 s, so that OCSP answers tryLater. The member still cosigns new blocks, and renews again once the
// revocation is ordered.
func TestWithheldRevocationStopsRenewal(t *testing.T) {
	c, clock, leader, n, _ := startWithholding(t)
	defer n.Close()
	der := c.Device("ACME-1", "acme-cells.example", 0)
	publish := func(nonce uint64, der []byte) uint64 {
		t.Helper()
		res, err := n.Submit(t.Context(),
			c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
		if err != nil {
			t.Fatal(err)
		}
		return res.Verdicts[0].LogIndex
	}
	index := publish(1, der)
	ask := ocspQuery(t, c, n, clock, der)
	// later advances the clock until a renewal is due, and reports whether the checkpoint was renewed.
	later := func() bool {
		t.Helper()
		before, err := n.Head(t.Context())
		clock.Advance(31 * time.Second)
		err = errors.Join(err, n.RetryPending(t.Context()), n.Renew(t.Context()))
		after, err2 := n.Head(t.Context())
		if err = errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		return after.Time.After(before.Time)
	}
	if !later() {
		t.Fatal("the cosignature is not renewed although nothing is withheld")
	}
	leader.on.Store(true)
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	revocation := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{ledgertest.Change(change)},
		"acme-cells/admin-1", "acme-cells/admin-2")
	decided := make(chan error, 1)
	go func() {
		_, err := n.Submit(t.Context(), revocation)
		decided <- err
	}()
	<-leader.dropped
	if !later() {
		t.Error("not renewed after 31 s")
	}
	if got := ask(); got != "revoked, reason 6" {
		t.Errorf("after 31 s, OCSP answers %s", got)
	}
	for _, after := range []string{"62 s", "93 s"} {
		if later() {
			t.Errorf("renewed after %s", after)
		}
	}
	pending := func(revocations, oldest int) {
		t.Helper()
		h, err := n.Health(t.Context())
		if err != nil || h.PendingRevocations.Revocations != revocations || int(h.PendingRevocations.Oldest) != oldest {
			t.Errorf("the health is %+v, %v; want %d pending, the oldest for %d s",
				h.PendingRevocations, err, revocations, oldest)
		}
	}
	pending(1, 93)
	if got := ask(); got != "try later" {
		t.Errorf("after 93 s, OCSP answers %s", got)
	}
	publish(3, c.Device("ACME-2", "acme-cells.example", 0))
	if got := ask(); got != "revoked, reason 6" {
		t.Errorf("after a new block, OCSP answers %s", got)
	}
	if later() {
		t.Error("renewed after a new block")
	}
	leader.on.Store(false)
	if later(); <-decided != nil { // the node has resubmitted it
		t.Error("the revocation is not ordered")
	}
	if !later() {
		t.Error("the cosignature is not renewed although the revocation is ordered")
	}
	pending(0, 0)
	if got := ask(); got != "revoked, reason 4" {
		t.Errorf("after the revocation, OCSP answers %s", got)
	}
}

// TestLeaderNotBlamedWithoutQuorum checks that the leader is not deposed if it has ordered a revocation that cannot
// become final because of a partition.
func TestLeaderNotBlamedWithoutQuorum(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodetest.NewCluster(t, 22, 4), t: t, ctx: ctx}
	c.Start(c.Names()...)
	index := c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.C.Device("OTHER-1", "other-cells.example", 0))}, "other-cells/line"))
	c.WaitForSameHeight(ctx)
	leader, name := c.leader(), "ca-a"
	if leader == name {
		name = "ca-b"
	}
	c.BlockExchange(true)
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.C.SPKI("device/OTHER-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	follower := c.Node(name)
	go follower.Submit(ctx, c.C.Tx(c.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{ledgertest.Change(change)},
		"other-cells/admin-1"))
	c.awaitPending(follower, index, true)
	c.SetClock(name, time.Minute)
	for range 2 { // the first round records who leads at the new time
		if err := errors.Join(follower.RunTick(ctx), follower.RetryPending(ctx)); err != nil {
			t.Fatal(err)
		}
		c.SetClock(name, 2*time.Minute)
	}
	if follower.Deposed() {
		t.Error("the member deposed its leader")
	}
}

// TestRedundantRevocationIsDropped submits two revocations of one certificate, of which the leader orders one. The
// other no longer has any effect and may never be ordered, so it must stop being pending.
func TestRedundantRevocationIsDropped(t *testing.T) {
	for _, why := range []uint64{ledger.Superseded, ledger.KeyCompromise} {
		t.Run(ledger.ReasonName(why), func(t *testing.T) { runRedundantRevocation(t, why) })
	}
}

func runRedundantRevocation(t *testing.T, why uint64) {
	c, clock, leader, n, _ := startWithholding(t)
	defer n.Close()
	index, one := publishToRevoke(t, n, c, clock)
	own := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
		LogIndex: &index, SPKI: c.SPKI("device/ACME-1"), Reason: why, Previous: &index,
	}
	other := c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 3}, [][]byte{ledgertest.Change(own)}, "device/ACME-1")
	leader.except.Store(&one)
	leader.on.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, err := n.Submit(ctx, other)
		answered <- err
	}()
	select {
	case <-leader.dropped:
	case err := <-answered:
		t.Fatal(err)
	}
	if !isPending(t, n, index) {
		t.Fatal("the withheld revocation is not pending")
	}
	if _, err := n.Submit(t.Context(), one); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := n.RetryPending(t.Context()); err != nil {
			t.Fatal(err)
		}
		clock.Advance(7 * time.Second)
	}
	if err := n.RetryPending(t.Context()); err != nil {
		t.Fatal(err)
	}
	if h, err := n.Health(t.Context()); err != nil || h.PendingRevocations.Revocations != 0 {
		t.Errorf("the health is %+v, %v; want no pending revocation", h.PendingRevocations, err)
	}
}

// ocspQuery returns a function that requests a certificate's status from a responder at the node. The responder treats
// a state as stale after one minute.
func ocspQuery(
	t *testing.T, c *ledgertest.Consortium, n *node.Member, clock *ledgertest.Clock, der []byte,
) func() string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // x/crypto/ocsp does not support Ed25519
	if err != nil {
		t.Fatal(err)
	}
	own, err := ocsp.SelfSignedResponder(key, "ca-a", ledgertest.Start, ledgertest.Start.Add(24*time.Hour), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	responder, err := ocsp.New(ocsp.Config{
		Source: ocsp.NewLedgerSource(n), Key: key, Certificate: own, Now: clock.Now, Staleness: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	request, err := second.CreateRequest(cert, cert, nil)
	if err != nil {
		t.Fatal(err)
	}
	return func() string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(request))
		r.Header.Set("Content-Type", "application/ocsp-request")
		responder.ServeHTTP(w, r)
		got, err := second.ParseResponse(w.Body.Bytes(), nil)
		if refused, ok := errors.AsType[second.ResponseError](err); ok {
			return refused.Status.String()
		}
		if err != nil {
			t.Fatal(err)
		}
		return map[int]string{second.Good: "good", second.Revoked: "revoked", second.Unknown: "unknown"}[got.Status] +
			", reason " + strconv.Itoa(got.RevocationReason)
	}
}

// TestPendingRevocationSurvivesSuspension checks that a device's own revocation stays pending while its owner has
// suspended the certificate. The ledger refuses it only until the certificate is resumed, and the certificate must not
// appear valid then.
func TestPendingRevocationSurvivesSuspension(t *testing.T) {
	c, clock, leader, n, _ := startWithholding(t)
	defer n.Close()
	index, _ := publishToRevoke(t, n, c, clock)
	nonce := uint64(100)
	change := func(action ledger.Action, reason uint64, signers ...string) []byte {
		nonce++
		x := ledger.StatusChange{
			Action: action, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
			LogIndex: &index, Reason: reason,
		}
		if len(signers) == 1 {
			x.SPKI = c.SPKI("device/ACME-1")
		}
		return c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: nonce}, [][]byte{ledgertest.Change(x)}, signers...)
	}
	suspension := change(ledger.Suspend, ledger.CertificateHold, "acme-cells/admin-1", "acme-cells/admin-2")
	leader.except.Store(&suspension)
	leader.on.Store(true)
	revocation, decided := change(ledger.Revoke, ledger.Superseded, "device/ACME-1"), make(chan error, 1)
	go func() {
		_, err := n.Submit(t.Context(), revocation)
		decided <- err
	}()
	<-leader.dropped
	if _, err := n.Submit(t.Context(), suspension); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		clock.Advance(4 * time.Second)
		if err := n.RetryPending(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	h, err := n.Health(t.Context())
	if err != nil || h.PendingRevocations.Revocations != 1 || h.PendingRevocations.Oldest != 0 {
		t.Errorf("the health is %+v, %v; want one pending revocation for which the leader is not blamed",
			h.PendingRevocations, err)
	}
	resumption := change(ledger.Resume, ledger.RemoveFromCRL, "acme-cells/admin-1", "acme-cells/admin-2")
	leader.except.Store(&resumption)
	if _, err := n.Submit(t.Context(), resumption); err != nil {
		t.Fatal(err)
	}
	if !isPending(t, n, index) {
		t.Error("the revocation is no longer pending")
	}
	leader.on.Store(false)
	clock.Advance(4 * time.Second)
	if err := n.RetryPending(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-decided; err != nil {
		t.Fatal(err)
	}
	if st, err := n.Status(t.Context(), index); err != nil || st.Status != ledger.Revoked {
		t.Errorf("%s, %v", st.Status, err)
	}
}

// TestManyPendingRevocationsDuringSuspension blocks more revocations with suspensions than the node checks in one tick.
// The node must still check all of them in turn, so that it blames the leader for exactly those that can be ordered.
func TestManyPendingRevocationsDuringSuspension(t *testing.T) {
	const many = 70
	c, clock, leader, n, _ := startWithholding(t)
	defer n.Close()
	var publications, suspensions, resumptions [][]byte
	for i := range many {
		publications = append(publications,
			ledgertest.Publish(c.Device("ACME-"+strconv.Itoa(i), "acme-cells.example", 0)))
	}
	published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{}, publications, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	leader.on.Store(true)
	for i, v := range published.Verdicts {
		device := "device/ACME-" + strconv.Itoa(i)
		change := func(action ledger.Action, why uint64, spki []byte) []byte {
			return ledgertest.Change(ledger.StatusChange{
				Action: action, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI(device)),
				LogIndex: &v.LogIndex, Reason: why, SPKI: spki,
			})
		}
		suspensions = append(suspensions, change(ledger.Suspend, ledger.CertificateHold, nil))
		resumptions = append(resumptions, change(ledger.Resume, ledger.RemoveFromCRL, nil))
		clock.Advance(time.Millisecond)
		err := n.AddPending(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{}, [][]byte{
			change(ledger.Revoke, ledger.Superseded, c.SPKI(device)),
		}, device))
		if err != nil {
			t.Fatal(err)
		}
	}
	withheldAfter := func(bodies [][]byte) bool {
		t.Helper()
		tx := c.Tx(clock.Now(), ledgertest.TxOptions{}, bodies, "acme-cells/admin-1", "acme-cells/admin-2")
		leader.except.Store(&tx)
		if _, err := n.Submit(t.Context(), tx); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			clock.Advance(4 * time.Second)
			if err := n.RetryPending(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		h, err := n.Health(t.Context())
		if err != nil || h.PendingRevocations.Revocations != many {
			t.Fatalf("the health is %+v, %v", h.PendingRevocations, err)
		}
		return h.PendingRevocations.Oldest != 0
	}
	if withheldAfter(suspensions) {
		t.Error("the leader is blamed for revocations that the ledger would refuse")
	}
	if !withheldAfter(resumptions[many-1:]) {
		t.Error("the leader is not blamed for the revocation that can be ordered again")
	}
}
