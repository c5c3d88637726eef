package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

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
	patient.Timeout = 0 // snapshotTime applies instead
	slow := false       // a node exceeded Config.Patience
	round := func(patience time.Duration) error {
		return c.each(func(node string) (refused bool, err error) {
			own, cancel := context.WithTimeout(ctx, snapshotTime)
			defer cancel()
			req, err := http.NewRequestWithContext(own, http.MethodGet, node+c.v1("/snapshot"), nil)
			if err != nil {
				return true, err
			}
			silent := time.AfterFunc(patience, cancel)
			resp, err := patient.Do(req)
			if !silent.Stop() {
				slow = true
			}
			if err != nil {
				return true, err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return false, problem.Read(resp) // try the next node after any rejection
			}
			one, err := c.only(node) // fetch member sets from the same node, so that a dishonest node affects no other
			if err != nil {
				return false, err
			}
			body, err := one.portable(own, resp.Body)
			if err != nil {
				return false, err
			}
			return false, take(one, body)
		})
	}
	if len(c.cfg.Nodes) > 1 {
		err := round(c.cfg.Patience)
		if _, halted := errors.AsType[Halt](err); err == nil || !slow || halted {
			return translate(err)
		}
	}
	return translate(round(snapshotTime))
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
