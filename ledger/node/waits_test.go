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
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/order/ordertest"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
)

// withholdingLeader is a leader that drops status changes while it is on, and orders everything else.
type withholdingLeader struct {
	order.App
	on      atomic.Bool
	dropped chan struct{} // receives a value when a revocation is dropped
}

func (w *withholdingLeader) orders(a order.App) order.App {
	w.App = a
	return w
}

func (w *withholdingLeader) Assemble(
	ctx context.Context, prev order.Ref, view uint64, txs order.Source,
) ([]byte, order.Ref, error) {
	all := ordertest.Take(txs)
	txs = ordertest.Source(all...)
	if w.on.Load() {
		kept := slices.DeleteFunc(slices.Clone(all), func(raw []byte) bool {
			body := testkit.Must(ledger.ParseSubmission(raw, ledger.ForLedger)).Bodies[0]
			return ledger.Announces(body, ledger.OpStatus)
		})
		txs = ordertest.Source(kept...)
		if len(kept) < len(all) {
			select {
			case w.dropped <- struct{}{}:
			default:
			}
		}
	}
	return w.App.Assemble(ctx, prev, view, txs)
}

// withholding is a sole member with a withholdingLeader and a manual clock. It has published the device ACME-1.
type withholding struct {
	*node.Member
	t          *testing.T
	c          *ledgertest.Consortium
	clock      *ledgertest.Clock
	leader     *withholdingLeader
	index      uint64 // of the device's certificate
	revocation []byte // of that certificate, by the admins
	nonce      uint64
}

func startWithholding(t *testing.T, configure ...func(*node.Config)) *withholding {
	t.Helper()
	w := &withholding{t: t, c: ledgertest.Bootstrap(18, 1), clock: &ledgertest.Clock{}, nonce: 10,
		leader: &withholdingLeader{dropped: make(chan struct{}, 1)}}
	mem := vfs.NewMem()
	mustInit(t, w.c, mem)
	cfg := nodetest.Config(w.c, mem, w.clock)
	cfg.WithOrders(w.leader.orders)
	for _, change := range configure {
		change(&cfg)
	}
	w.Member = testkit.Must(node.Open(t.Context(), cfg))
	t.Cleanup(func() { _ = w.Close() })
	w.index, w.revocation = publishToRevoke(t, w.Member, w.c, w.clock)
	w.leader.on.Store(true)
	return w
}

// submit makes one operation final, and returns its result.
func (w *withholding) submit(body []byte, signers ...string) reason.Code {
	w.nonce++
	raw := w.c.Tx(w.clock.Now(), ledgertest.TxOptions{Nonce: w.nonce}, [][]byte{body}, signers...)
	return testkit.Must(w.Submit(w.t.Context(), raw)).Verdicts[0].Code
}

// later advances the clock until a renewal is due, and reports whether the checkpoint then has the present time.
func (w *withholding) later() bool {
	w.clock.Advance(31 * time.Second)
	testkit.Check(w.t, w.RunTick(w.t.Context()))
	return w.fresh()
}

func (w *withholding) fresh() bool {
	return w.clock.Now().Sub(testkit.Must(w.Head(w.t.Context())).Time) < time.Second
}

// publishToRevoke publishes a certificate, and returns its log index and a transaction that revokes it.
func publishToRevoke(
	t *testing.T, n *node.Member, c *ledgertest.Consortium, clock *ledgertest.Clock,
) (index uint64, revocation []byte) {
	t.Helper()
	published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	index = published.Verdicts[0].LogIndex
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(c.SPKI("device/ACME-1")),
		LogIndex: &index, Reason: ledger.Superseded,
	}
	return index, c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 2}, [][]byte{ledgertest.Change(change)},
		"acme-cells/admin-1", "acme-cells/admin-2")
}

// TestCensoredAccountMakesStatusesStale checks that a member stops the time in its cosignatures once an account has
// waited for a minute, so that OCSP answers tryLater. New blocks of other accounts do not change that.
func TestCensoredAccountMakesStatusesStale(t *testing.T) {
	w := startWithholding(t, node.DistrustItself)
	ask := ocspQuery(t, w.c, w.Member, w.clock, w.c.Device("ACME-1", "acme-cells.example", 0))
	testkit.Must(w.Hold(t.Context(), w.revocation))
	if !w.later() || ask() != "good, reason 0" {
		t.Errorf("after 31 s, OCSP answers %s", ask())
	}
	for _, after := range []string{"62 s", "93 s"} {
		if w.later() {
			t.Errorf("renewed after %s", after)
		}
	}
	w.submit([]byte{0}, "acme-cells/line")
	if w.fresh() || ask() != "try later" {
		t.Errorf("after a block of another account, OCSP answers %s", ask())
	}
	if h := testkit.Must(w.Health(t.Context())); h.OK || h.Waiting.Transactions != 1 || int(h.Waiting.Longest) != 93 {
		t.Errorf("the health is %+v", h)
	}
	w.leader.on.Store(false)
	testkit.Must(w.Submit(t.Context(), w.revocation))
	if h := testkit.Must(w.Health(t.Context())); !w.fresh() || !h.OK || ask() != "revoked, reason 4" {
		t.Errorf("after the revocation, OCSP answers %s, and the health is %+v", ask(), h)
	}
}

// TestSoleMemberStaysFresh checks that a long wait at a sole member shows in its health, with the organisation's name,
// but not in its cosignatures.
func TestSoleMemberStaysFresh(t *testing.T) {
	w := startWithholding(t)
	testkit.Must(w.Hold(t.Context(), w.revocation))
	for range 4 {
		if !w.later() {
			t.Fatal("the cosignature is not renewed")
		}
	}
	h := testkit.Must(w.Health(t.Context()))
	if h.Waiting.Organisation != "acme-cells" || !strings.Contains(h.Error, "acme-cells") {
		t.Errorf("the health is %+v", h)
	}
}

// TestBusyAccountIsNotStale checks that an account cannot make statuses stale by overtaking its own transaction.
func TestBusyAccountIsNotStale(t *testing.T) {
	w := startWithholding(t, node.DistrustItself)
	testkit.Must(w.Hold(t.Context(), w.revocation))
	for range 4 {
		if !w.later() {
			t.Fatal("the cosignature is not renewed although the account's transactions become final")
		}
		w.submit([]byte{0}, "acme-cells/admin-1", "acme-cells/admin-2")
	}
}

// TestWaitFollowsTheAccount has the admins revoke a key that has a waiting transaction. The key's other transactions
// then count for another account, and must still end that wait.
func TestWaitFollowsTheAccount(t *testing.T) {
	w := startWithholding(t, node.DistrustItself)
	nothing := ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey})
	testkit.Must(w.Hold(t.Context(),
		w.c.Tx(w.clock.Now(), ledgertest.TxOptions{}, [][]byte{nothing}, "acme-cells/line")))
	line := ledger.Sum(w.c.SPKI("acme-cells/line"))
	w.submit(ledger.EncodeBody(ledger.OpBulkRevocation,
		ledger.BulkRevocation{Scope: ledger.ScopeLineKey, Target: line[:]}), "acme-cells/admin-1", "acme-cells/admin-2")
	for range 4 {
		if !w.later() {
			t.Fatal("the cosignature is not renewed although the key's transactions become final")
		}
		w.submit([]byte{0}, "acme-cells/line")
	}
}

// TestInvalidTransactionLeavesTheBacklog lets a withheld transaction expire. Its client must learn that, and the member
// must stop waiting for it.
func TestInvalidTransactionLeavesTheBacklog(t *testing.T) {
	w := startWithholding(t, node.DistrustItself)
	answered := make(chan error, 1)
	go func() {
		_, err := w.Submit(t.Context(), w.revocation)
		answered <- err
	}()
	<-w.leader.dropped
	w.clock.Advance(25 * time.Hour)
	if code, _ := reason.CodeOf(<-answered); code != reason.Expired || !w.later() {
		t.Errorf("the client gets %v, or statuses are stale", code)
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
