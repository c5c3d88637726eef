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

// snapshotTime is how long one node may take to send a snapshot: it is cut off before by its own limit, if it is
// honest.
const snapshotTime = 10 * time.Minute

// Halt is an error of whoever takes what a node sends, and not of the node's: no other node is asked.
type Halt struct{ Err error }

func (h Halt) Error() string { return h.Err.Error() }
func (h Halt) Unwrap() error { return h.Err }

// Snapshot hands the status snapshot of one node after the other to take, until take accepts one, or fails with Halt.
// What is handed over is not verified: verify.ReadSnapshot does that as it reads, by trust, and stops where the
// snapshot ends. It is for whoever has the policy file alone: when newer members signed it, it brings the member sets
// that lead to them. Nodes that are busy are asked again, for Config.Wait.
func (c *Client) Snapshot(ctx context.Context, take func(trust tlog.NoteVerifier, snapshot io.Reader) error) error {
	return c.Insist(ctx, func() error { return c.snapshot(ctx, take) })
}

func (c *Client) snapshot(ctx context.Context, take func(trust tlog.NoteVerifier, snapshot io.Reader) error) error {
	patient := *c.cfg.HTTP
	patient.Timeout = 0 // each node has a time of its own
	slow := false       // a node was not waited for any longer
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
				return false, problem.Read(resp) // whatever it refuses with, the next is asked: a node's word proves nothing
			}
			one, err := c.only(node) // who sends it leads to its members, too: a node that lies about them is in nobody's way but its own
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

// portable is a snapshot with a receipt that verify.Trust.Portable made. The receipt is verified.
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
