package client

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// snapshotTime limits how long one node may take to send a snapshot. An honest node's own timeout is shorter.
const snapshotTime = 10 * time.Minute

// Snapshot returns a verified status snapshot. If previous is not nil, it downloads only what has changed, and the
// result is never older than previous and extends its tree. check, which may be nil, can refuse a snapshot, for example
// for its age. After any failure Snapshot asks the next node, and it retries busy nodes for up to Config.Wait.
//
// If the members have changed, the snapshot includes the chain of member sets, so that its encoding can later be
// verified with the trust policy alone.
func (c *Client) Snapshot(
	ctx context.Context, previous *verify.Snapshot, check func(*verify.Snapshot) error,
) (s *verify.Snapshot, err error) {
	err = c.Retry(ctx, func() error {
		s, err = fetchSnapshot(ctx, c, previous, check)
		return err
	})
	return s, err
}

// A snapshotBody is a node's unverified snapshot, or its update of one.
type snapshotBody struct {
	io.ReadCloser
	update bool
}

func fetchSnapshot(
	ctx context.Context, c *Client, previous *verify.Snapshot, check func(*verify.Snapshot) error,
) (*verify.Snapshot, error) {
	open := func(ctx context.Context, node int) (snapshotBody, error) {
		base := c.transport.url(node)
		if previous != nil {
			body, err := c.transport.openSnapshot(ctx, base+c.transport.v1("/snapshot/%d", previous.Size))
			if code, _ := reason.CodeOf(err); code != reason.NotFound {
				return snapshotBody{body, true}, err
			}
		}
		body, err := c.transport.openSnapshot(ctx, base+c.transport.v1("/snapshot"))
		return snapshotBody{body, false}, err
	}
	var failure error
	for a := range failover.Ask(ctx, c.transport.nodes, c.transport.prepare(ctx, failover.Long), open) {
		if a.Err != nil {
			failure = moreInformative(failure, a.Err)
			continue
		}
		s, err := readSnapshot(ctx, c, a.Node, a.Value, previous)
		if err != nil {
			failure = moreInformative(failure, err)
			continue
		}
		if check != nil {
			if err := check(s); err != nil {
				failure = moreInformative(failure, err)
				continue
			}
		}
		c.transport.nodes.Prefer(a.Node)
		return s, nil
	}
	return nil, translate(orNoNode(failure))
}

func (t *transport) openSnapshot(ctx context.Context, url string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	t.askForProofs(req)
	patient := *t.cfg.HTTP
	patient.Timeout = snapshotTime
	resp, err := patient.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, problem.Read(resp)
	}
	return resp.Body, nil
}

// readSnapshot verifies one node's answer, and closes it.
func readSnapshot(
	ctx context.Context, c *Client, node int, body snapshotBody, previous *verify.Snapshot,
) (*verify.Snapshot, error) {
	defer body.Close()
	// fetch member sets from the same node, so that a dishonest node affects no other
	one := c.with(c.transport.url(node))
	var in io.Reader = body
	if c.transport.nodes.Count() > 1 {
		in = &pacedReader{body, failover.Long}
	}
	in, err := portableSnapshot(ctx, one, in)
	if err != nil {
		return nil, err
	}
	read := verify.ReadSnapshot
	if body.update {
		read = previous.Update
	}
	s, err := read(one, in)
	switch {
	case err != nil || previous == nil:
		return s, err
	case s.Size < previous.Size:
		return nil, reason.New(reason.Stale,
			"the node's snapshot covers %d log entries, but the existing one covers %d", s.Size, previous.Size)
	case !body.update:
		return s, one.Continues(ctx, previous.Tree(), s.Tree())
	case s.Tree() == previous.Tree() && s.AsOf.Before(previous.AsOf):
		return previous, nil // Nodes learn of renewed cosignatures at different times.
	}
	return s, nil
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

// portableSnapshot verifies a snapshot's receipt, and returns the snapshot with the member set chain added to that
// receipt.
func portableSnapshot(ctx context.Context, c *Client, snapshot io.Reader) (io.Reader, error) {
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
