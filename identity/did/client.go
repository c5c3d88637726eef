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

	"github.com/quorate-pki/quorate/ledger/client"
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

// Resolve returns the first answer that passes [Verify]. If none does, it returns the most informative error. The code
// reason.DIDNotFound is reported by the nodes and is unverified, because the log has no proofs of absence.
func (c *Client) Resolve(ctx context.Context, u URL) (*Result, error) {
	failure := client.ErrNoNode
	for _, node := range c.Nodes {
		answer, err := c.fetch(ctx, node, u)
		if err == nil {
			var result *Result
			if result, err = Verify(c.Trust, u, answer, c.Now(), cmp.Or(c.MaxAge, DefaultMaxAge)); err == nil {
				return result, nil
			}
		}
		if rank(err) >= rank(failure) {
			failure = fmt.Errorf("%s: %w", node, err)
		}
	}
	return nil, failure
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
	resp, err := cmp.Or(c.HTTP, &http.Client{Timeout: 10 * time.Second}).Do(req)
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
