package did

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// maxAnswer is the size limit of a resolution result, in bytes.
const maxAnswer = 16 << 20

// A Client resolves DIDs at nodes that it does not trust. It is safe for concurrent use if Trust is.
type Client struct {
	Nodes  []string          // base URLs, asked in this order; required
	Trust  tlog.NoteVerifier // such as the result of [client.Client.Following]; required
	Now    func() time.Time  // required
	MaxAge time.Duration     // of status proofs; default DefaultMaxAge
	HTTP   *http.Client      // default: a client with a timeout of 10 seconds
}

// Resolve returns the first recent answer that passes [Verify], or else the newest that does. If none does, it returns
// the most informative error. The code reason.DIDNotFound is reported by the nodes and is unverified, because the log
// has no proofs of absence.
func (c *Client) Resolve(ctx context.Context, u URL) (*Result, error) {
	nodes := c.Nodes
	order := failover.New(len(c.Nodes), 0)
	var newest *Result
	failure := client.ErrNoNode
	for a := range failover.Ask(ctx, order, 0, func(ctx context.Context, node int) ([]byte, error) {
		return c.fetch(ctx, nodes[node], u)
	}) {
		result, err := c.verifyAnswer(u, a)
		if err != nil {
			if rank(err) >= rank(failure) {
				failure = fmt.Errorf("%s: %w", client.RedactURL(nodes[a.Node]), err)
			}
			continue
		}
		if newest == nil || result.Metadata.AsOf.After(newest.Metadata.AsOf) {
			newest = result
		}
		if !order.Behind(result.Metadata.AsOf, c.Now()) {
			break
		}
	}
	if newest == nil {
		return nil, failure
	}
	return newest, nil
}

// verifyAnswer returns the verified result of one node.
func (c *Client) verifyAnswer(u URL, a failover.Answer[[]byte]) (*Result, error) {
	if a.Err != nil {
		return nil, a.Err
	}
	return Verify(c.Trust, u, a.Value, c.Now(), cmp.Or(c.MaxAge, DefaultMaxAge))
}

// rank orders failures. "Not found" is an answer, and a reason code says more than a network error.
func rank(err error) int {
	switch code, ok := reason.CodeOf(err); {
	case !ok:
		return 0
	case code == reason.DIDNotFound:
		return 2
	}
	return 1
}

func (c *Client) fetch(ctx context.Context, node string, u URL) ([]byte, error) {
	address := strings.TrimSuffix(node, "/") + Prefix + "/" + url.QueryEscape(u.DID.String()) + u.query()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", MediaResolution)
	resp, err := outbound.WithoutRedirects(cmp.Or(c.HTTP, &http.Client{Timeout: 10 * time.Second})).Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", client.ErrNoNode, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", client.ErrNoNode, err)
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusGone {
		return body, nil
	}
	var result Result
	if json.Unmarshal(body, &result) == nil && result.Resolution.Error != nil {
		switch p := result.Resolution.Error; p.Code {
		case reason.DIDNotFound, reason.Stale:
			return nil, reason.New(p.Code, "%.200s", p.Detail)
		}
	}
	return nil, fmt.Errorf("%w: HTTP status %d", client.ErrNoNode, resp.StatusCode)
}
