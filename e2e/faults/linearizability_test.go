//go:build e2e

package faults

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A certState is the state of one certificate: unpublished, published or revoked.
//
// Publication and revocation are linearizable, whichever members receive them. An ordinary read goes to one member,
// which may lag behind the others. It must not lag behind its own earlier responses or acknowledgements, and it must
// not be ahead of all members. A read of the newest state (quorate cert status --newest) is linearizable with all
// writes.
type certState int

const (
	unpublished certState = iota
	published
	revoked
)

// A request is an operation that a client sends to a member, and a response is its result.
type (
	request struct {
		what   string // publish, revoke, ask, newest, or ack for the acknowledgement of an earlier write
		member int
	}
	response struct {
		state    certState // the state that a read saw, or the state before a write
		logIndex uint64    // the log index of the publication, if the response has it
		unknown  bool      // The client got no result. A write may take effect now, later or never.
	}
)

// A modelState is the certificate's true state, and the oldest state that each member may still report.
type modelState struct {
	now      certState
	logIndex uint64
	floor    [4]certState
}

// after returns the state after a write.
func (s modelState) after(what string) modelState {
	switch {
	case what == "publish" && s.now == unpublished:
		s.now = published
	case what == "revoke" && s.now == published:
		s.now = revoked
	}
	return s
}

// certModel is the sequential specification of one certificate.
var certModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{modelState{}} },
	Step: func(state, input, output any) []any {
		s, in, out := state.(modelState), input.(request), output.(response)
		if out.unknown {
			return []any{s, s.after(in.what)}
		}
		next := s
		switch floor := &next.floor[in.member]; in.what {
		case "ack":
			if out.state > s.now {
				return nil
			}
			*floor = max(*floor, out.state)
		case "ask":
			if out.state < *floor || out.state > s.now {
				return nil
			}
			*floor = out.state
		case "newest":
			if out.state != s.now {
				return nil
			}
		case "publish":
			if (out.state == unpublished) != (s.now == unpublished) {
				return nil
			}
			next = s.after(in.what)
		case "revoke":
			if out.state != s.now {
				return nil
			}
			next = s.after(in.what)
		}
		if out.logIndex != 0 && next.logIndex != 0 && out.logIndex != next.logIndex {
			return nil
		}
		next.logIndex = max(next.logIndex, out.logIndex)
		return []any{next}
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %+v", input, output) },
}

// A history records the operations on one certificate, with their times.
type history struct {
	begin time.Time
	mu    sync.Mutex
	ops   []porcupine.Operation
}

// do runs f and records it as an operation. An error means that the outcome is unknown, so a write may take effect at
// any later time.
func (h *history) do(in request, f func() (response, error)) {
	call := time.Since(h.begin)
	out, err := f()
	op := porcupine.Operation{Input: in, Call: int64(call), Output: out, Return: int64(time.Since(h.begin))}
	if err != nil {
		op.Output, op.Return = response{unknown: true}, math.MaxInt64
	}
	if err != nil && (in.what == "ask" || in.what == "newest") {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
	if acked, ok := acknowledgedState(in, out); ok && err == nil {
		h.ops = append(h.ops, porcupine.Operation{
			Input: request{"ack", in.member}, Output: response{state: acked}, Call: op.Return + 1,
			Return: op.Return + 1,
		})
	}
	for i := range h.ops {
		h.ops[i].ClientId = i
	}
}

// acknowledgedState returns the oldest state that a member may report after it has answered a write. The write takes
// effect between the call and the response, and until the response the member may report an older state.
func acknowledgedState(in request, out response) (certState, bool) {
	switch {
	case in.what == "publish":
		return published, true
	case in.what == "revoke" && out.state != unpublished:
		return revoked, true
	}
	return unpublished, false
}

func (h *history) check(t testing.TB) {
	t.Helper()
	switch porcupine.CheckOperationsTimeout(certModel.ToModel(), h.ops, time.Minute) {
	case porcupine.Unknown:
		t.Errorf("timed out checking a history of %d operations", len(h.ops))
	case porcupine.Illegal:
		text := ""
		for _, op := range h.ops {
			text += fmt.Sprintf("\n%12d %20d  %s", op.Call, op.Return, certModel.DescribeOperation(op.Input, op.Output))
		}
		t.Errorf("not linearizable:%s", text)
	}
}

// runHistories checks one new certificate after another until the workload stops. For each, concurrent clients publish,
// revoke and read it at random members, and the resulting history must be linearizable.
func (l *workload) runHistories() {
	vendor := filepath.Join(l.c.dir, "orgs", "acme-cells")
	line, err := input.ReadSigners([]string{filepath.Join(vendor, "line.key")})
	if err != nil {
		l.c.t.Error(err)
		return
	}
	admins, err := input.ReadSigners([]string{
		filepath.Join(vendor, "admin-1.key"),
		filepath.Join(vendor, "admin-2.key"),
	})
	if err != nil {
		l.c.t.Error(err)
		return
	}
	for n := 0; l.rest(); n++ {
		der, err := newDevice(fmt.Sprintf("ACME-9%08d", n))
		if err != nil {
			l.c.t.Error(err)
			return
		}
		cert, err := profile.Parse(der)
		if err != nil {
			l.c.t.Error(err)
			return
		}
		publish := ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der})
		revoke := ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
			Target: ledger.Sum(cert.SPKI), Reason: ledger.KeyCompromise})
		h := &history{begin: time.Now()}
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() { l.writeAndRead(h, "publish", publish, der, line) })
			wg.Go(func() { l.writeAndRead(h, "revoke", revoke, der, admins) })
		}
		wg.Go(func() {
			for range 4 {
				l.read(h, mathrand.IntN(len(l.c.members)), der)
			}
		})
		wg.Go(func() {
			for range 4 {
				l.newest(h, der)
			}
		})
		wg.Wait()
		h.check(l.c.t)
		l.mu.Lock()
		l.histories, l.operations = l.histories+1, l.operations+len(h.ops)
		l.mu.Unlock()
	}
}

// writeAndRead sends a write to a random member. It then reads the newest state, and the state at that member.
func (l *workload) writeAndRead(h *history, what string, body, der []byte, signers []ledger.Signer) {
	at := mathrand.IntN(len(l.c.members))
	l.c.wait(time.Duration(mathrand.IntN(30)) * time.Millisecond)
	h.do(request{what, at}, func() (response, error) { return l.write(at, what, body, signers) })
	l.newest(h, der)
	l.read(h, at, der)
}

// write submits an operation to one member, and returns the state before the operation.
func (l *workload) write(at int, what string, body []byte, signers []ledger.Signer) (out response, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, 5*time.Second)
	defer cancel()
	cl := l.client(at, false)
	channel, err := cl.Channel(ctx)
	if err != nil {
		return out, err
	}
	tx := ledger.Tx{Channel: channel, Expires: ledger.MillisOf(time.Now().Add(time.Hour))}
	rand.Read(tx.Nonce[:])
	s, err := ledger.SignTx(tx, [][]byte{body}, ledger.ForLedger, signers...)
	if err != nil {
		return out, err
	}
	res, err := cl.Submit(ctx, s.Encode())
	for errors.Is(err, ledger.ErrBusy) && ctx.Err() == nil {
		l.c.wait(50 * time.Millisecond)
		res, err = cl.Submit(ctx, s.Encode())
	}
	if err != nil {
		return out, err
	}
	v := res.Verdicts[0]
	before := map[reason.Code]certState{reason.Accepted: unpublished, reason.AlreadyPublished: published}
	if what == "revoke" {
		before = map[reason.Code]certState{
			reason.UnknownTarget:  unpublished,
			reason.Accepted:       published,
			reason.AlreadyRevoked: revoked,
		}
	}
	out.state = before[v.Code]
	if _, ok := before[v.Code]; !ok {
		l.c.t.Errorf("%s: %s", what, v.Code)
	}
	if what == "publish" {
		out.logIndex = v.LogIndex
	}
	return out, nil
}

// read asks one member for the certificate's state.
func (l *workload) read(h *history, at int, der []byte) {
	cl := l.client(at, false)
	var index uint64
	h.do(request{"ask", at}, func() (out response, err error) {
		ctx, cancel := context.WithTimeout(l.ctx, time.Second)
		defer cancel()
		f, err := cl.Find(ctx, der)
		if errors.Is(err, ledger.ErrNotFound) {
			return response{state: unpublished}, nil
		}
		if err != nil {
			return out, err
		}
		index = f.LogIndex
		st, err := cl.VerifiedStatus(ctx, index)
		if err != nil {
			return out, err
		}
		out = response{state: published, logIndex: index}
		if st.Status == ledger.Revoked {
			out.state = revoked
		}
		return out, nil
	})
}

// newest reads the certificate's state as "quorate cert status --newest" does, starting at a random member.
func (l *workload) newest(h *history, der []byte) {
	h.do(request{what: "newest"}, func() (out response, err error) {
		ctx, cancel := context.WithTimeout(l.ctx, 5*time.Second)
		defer cancel()
		cl, err := l.client(mathrand.IntN(len(l.c.members)), true).Newest(ctx)
		if err != nil {
			return out, err
		}
		places, err := cl.Lookup(ctx, [][]byte{der}, func(*verify.Epoch) error { return nil })
		if err != nil {
			return out, err
		}
		if p := places[0]; p.Found != nil {
			st, err := cl.VerifiedStatus(ctx, p.Found.LogIndex)
			if err != nil {
				return out, err
			}
			out = response{state: published, logIndex: p.Found.LogIndex}
			if st.Status == ledger.Revoked {
				out.state = revoked
			}
		} else if !p.Unknown() {
			return out, errors.New("too few members confirm that the certificate is not published")
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.newestReads++
		return out, nil
	})
}

// TestCertificateModel checks that the model accepts legal histories and rejects illegal ones. The operations of a case
// run in sequence. An operation with an unknown outcome stays pending until the end.
func TestCertificateModel(t *testing.T) {
	publish := func(at int, before certState, index uint64) porcupine.Operation {
		return porcupine.Operation{Input: request{"publish", at}, Output: response{state: before, logIndex: index}}
	}
	revoke := func(at int, before certState) porcupine.Operation {
		return porcupine.Operation{Input: request{"revoke", at}, Output: response{state: before}}
	}
	ask := func(at int, is certState) porcupine.Operation {
		return porcupine.Operation{Input: request{"ask", at}, Output: response{state: is}}
	}
	newest := func(is certState) porcupine.Operation {
		return porcupine.Operation{Input: request{what: "newest"}, Output: response{state: is}}
	}
	lost := func(what string) porcupine.Operation {
		return porcupine.Operation{Input: request{what, 0}, Output: response{unknown: true}}
	}
	for _, c := range []struct {
		name string
		ops  []porcupine.Operation
		ok   bool
	}{
		{"whole lifecycle", []porcupine.Operation{
			publish(0, unpublished, 5), publish(1, published, 5), revoke(2, published), revoke(0, revoked),
			ask(0, revoked), publish(3, published, 5),
		}, true},
		{"member lags behind another", []porcupine.Operation{
			publish(0, unpublished, 5), ask(1, unpublished), ask(1, published),
		}, true},
		{"member lags behind its own response", []porcupine.Operation{
			publish(0, unpublished, 5), ask(1, published), ask(1, unpublished),
		}, false},
		{"member lags behind a publication that it acknowledged",
			[]porcupine.Operation{publish(0, unpublished, 5), ask(0, unpublished)}, false},
		{"member lags behind a revocation that it acknowledged", []porcupine.Operation{
			publish(0, unpublished, 5), revoke(1, published), ask(1, published),
		}, false},
		{"member is ahead of all writes", []porcupine.Operation{publish(0, unpublished, 5), ask(0, revoked)}, false},
		{"published twice", []porcupine.Operation{publish(0, unpublished, 5), publish(1, unpublished, 7)}, false},
		{"published at two log indexes", []porcupine.Operation{publish(0, unpublished, 5), publish(1, published, 7)},
			false},
		{"revoked twice", []porcupine.Operation{publish(0, unpublished, 5), revoke(1, published), revoke(2, published)},
			false},
		{"revoked before it is published", []porcupine.Operation{revoke(1, published), publish(0, unpublished, 5)},
			false},
		{"acknowledged revocation is lost", []porcupine.Operation{
			publish(0, unpublished, 5), revoke(1, published), revoke(2, unpublished),
		}, false},
		{"unacknowledged writes take effect", []porcupine.Operation{
			lost("publish"), publish(1, published, 5), lost("revoke"), ask(1, revoked),
		}, true},
		{"unacknowledged writes have no effect", []porcupine.Operation{
			lost("publish"), publish(1, unpublished, 5), lost("revoke"), revoke(1, published),
		}, true},
		{"newest read follows each write", []porcupine.Operation{
			newest(unpublished), publish(0, unpublished, 5), newest(published), revoke(1, published), newest(revoked),
		}, true},
		{"newest read misses a publication", []porcupine.Operation{publish(0, unpublished, 5), newest(unpublished)},
			false},
		{"newest read misses a revocation", []porcupine.Operation{
			publish(0, unpublished, 5), revoke(1, published), newest(published),
		}, false},
		{"newest read lags behind a member's response", []porcupine.Operation{
			publish(0, unpublished, 5), lost("revoke"), ask(1, revoked), newest(published),
		}, false},
		{"newest read lags behind an earlier one", []porcupine.Operation{
			publish(0, unpublished, 5), lost("revoke"), newest(revoked), newest(published),
		}, false},
		{"newest read is ahead of all writes", []porcupine.Operation{publish(0, unpublished, 5), newest(revoked)},
			false},
		{"member lags behind a newest read", []porcupine.Operation{
			publish(0, unpublished, 5), revoke(1, published), newest(revoked), ask(2, published),
		}, true},
		{"unacknowledged revocation both takes effect and does not", []porcupine.Operation{
			publish(1, unpublished, 5), lost("revoke"), ask(1, revoked), revoke(2, published),
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ops []porcupine.Operation
			for i, op := range c.ops {
				op.Call, op.Return = int64(4*i), int64(4*i+1)
				if op.Output.(response).unknown {
					op.Return = math.MaxInt64
				}
				ops = append(ops, op)
				acked, ok := acknowledgedState(op.Input.(request), op.Output.(response))
				if ok && op.Return < math.MaxInt64 {
					ops = append(ops, porcupine.Operation{
						Input: request{"ack", op.Input.(request).member}, Output: response{state: acked},
						Call: op.Return + 1, Return: op.Return + 1,
					})
				}
			}
			if got := porcupine.CheckOperations(certModel.ToModel(), ops); got != c.ok {
				t.Errorf("linearizable = %v, want the opposite", got)
			}
		})
	}
}

// TestStaleReadBeforeAcknowledgement checks the model for a revocation that one member is still processing while
// another already knows it. The first member may report the certificate as good until it responds, but not afterwards.
func TestStaleReadBeforeAcknowledgement(t *testing.T) {
	for _, late := range []bool{false, true} {
		h := &history{}
		h.ops = []porcupine.Operation{
			{Input: request{"publish", 0}, Output: response{state: unpublished, logIndex: 5}, Call: 0, Return: 1},
			{Input: request{"revoke", 0}, Output: response{state: published}, Call: 2, Return: 20},
			{Input: request{"revoke", 3}, Output: response{state: revoked}, Call: 3, Return: 4},
			{Input: request{"ask", 0}, Output: response{state: published, logIndex: 5}, Call: 6, Return: 8},
			{Input: request{"ack", 0}, Output: response{state: revoked}, Call: 21, Return: 21},
		}
		if late {
			h.ops[3].Call, h.ops[3].Return = 22, 24
		}
		if got := porcupine.CheckOperations(certModel.ToModel(), h.ops); got == late {
			t.Errorf("read after the acknowledgement = %v: linearizable = %v, want the opposite", late, got)
		}
	}
}
