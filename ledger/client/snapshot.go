package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// snapshotTime limits how long one node may take to send a snapshot. An honest node's own timeout is shorter.
const snapshotTime = 10 * time.Minute

// Halt wraps an error that is the caller's and not the node's, such as a failed write. A callback returns it to stop
// the client from trying other nodes.
type Halt struct{ Err error }

func (h Halt) Error() string { return h.Err.Error() }
func (h Halt) Unwrap() error { return h.Err }

// Snapshot streams a status snapshot to take, from one node after another, until take returns nil or a [Halt]. It
// retries busy nodes for up to Config.Wait.
//
// The snapshot is unverified, so take must read it with [verify.ReadSnapshot] and the given trust. If the members have
// changed, the snapshot includes the chain of member sets, so that it can later be verified with the trust policy
// alone.
func (c *Client) Snapshot(ctx context.Context, take func(trust tlog.NoteVerifier, snapshot io.Reader) error) error {
	return c.Retry(ctx, func() error { return c.snapshot(ctx, take) })
}

func (c *Client) snapshot(ctx context.Context, take func(trust tlog.NoteVerifier, snapshot io.Reader) error) error {
	patient := *c.cfg.HTTP
	patient.Timeout = snapshotTime
	open := func(ctx context.Context, node int) (*http.Response, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.cfg.Nodes[node]+c.v1("/snapshot"), nil)
		if err != nil {
			return nil, err
		}
		c.askForProofs(req)
		resp, err := patient.Do(req)
		if err == nil && resp.StatusCode != http.StatusOK {
			defer resp.Body.Close()
			return nil, problem.Read(resp)
		}
		return resp, err
	}
	var failure error
	for a := range failover.Ask(ctx, c.nodes, c.prepare(ctx, failover.Long), open) {
		if a.Err == nil {
			a.Err = c.readSnapshot(ctx, a.Node, a.Value.Body, take)
		}
		if _, halted := errors.AsType[Halt](a.Err); halted || a.Err == nil {
			c.nodes.Prefer(a.Node)
			return a.Err
		}
		failure = moreInformative(failure, a.Err)
	}
	return translate(orNoNode(failure))
}

// readSnapshot passes one node's snapshot to take, and closes it.
func (c *Client) readSnapshot(ctx context.Context, node int, body io.ReadCloser, take func(tlog.NoteVerifier, io.Reader) error) error {
	defer body.Close()
	one, err := c.only(c.cfg.Nodes[node]) // fetch member sets from the same node, so that a dishonest node affects no other
	if err != nil {
		return err
	}
	var in io.Reader = body
	if len(c.cfg.Nodes) > 1 {
		in = &pacedReader{body, failover.Long}
	}
	snapshot, err := one.portable(ctx, in)
	if err != nil {
		return err
	}
	return take(one, snapshot)
}

// A pacedReader closes a response that arrives at less than 16 KiB per second, so that the next node can be asked.
type pacedReader struct {
	body   io.ReadCloser
	credit time.Duration // how long the next Read may block
}

func (r *pacedReader) Read(p []byte) (int, error) {
	start := time.Now()
	defer time.AfterFunc(r.credit, func() { r.body.Close() }).Stop()
	n, err := r.body.Read(p)
	r.credit = min(r.credit-time.Since(start)+time.Duration(n)*time.Second/(16<<10), failover.Long)
	return n, err
}

// portable verifies a snapshot's receipt, and returns the snapshot with the member set chain added to that receipt.
func (c *Client) portable(ctx context.Context, snapshot io.Reader) (io.Reader, error) {
	in := bufio.NewReader(snapshot)
	receipt, err := verify.SnapshotReceipt(in)
	if err != nil {
		return nil, err
	}
	if _, err := verify.LastEpoch(c.Following(ctx), receipt); err != nil {
		return nil, err
	}
	return io.MultiReader(bytes.NewReader(ledger.SnapshotHead(c.Trust().Portable(receipt))), in), nil
}
