package nodetest

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/fxamacker/cbor/v2"
)

// DropCosignatures makes the members lose each other's cosignatures, or stops that. Votes still arrive, so blocks are
// ordered and executed, but none becomes final.
func (c *Cluster) DropCosignatures(drop bool) { c.dropping.Store(drop) }

// dropper removes the cosignatures from a member's requests and from their responses while drop is set.
type dropper struct {
	next http.RoundTripper
	drop *atomic.Bool
}

func (d dropper) RoundTrip(req *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(req.URL.Path, "/cosignatures") {
		return d.next.RoundTrip(req)
	}
	var err error
	if d.drop.Load() {
		req = req.Clone(req.Context())
		if req.Body, req.ContentLength, err = withoutCosignatures(req.Body); err != nil {
			return nil, err
		}
		req.GetBody = nil
	}
	resp, err := d.next.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusOK || !d.drop.Load() {
		return resp, err
	}
	if resp.Body, resp.ContentLength, err = withoutCosignatures(resp.Body); err != nil {
		return nil, err
	}
	return resp, nil
}

// withoutCosignatures rewrites a message of the exchange: a CBOR array whose second element lists the cosignatures.
func withoutCosignatures(body io.ReadCloser) (io.ReadCloser, int64, error) {
	defer body.Close()
	raw, err := io.ReadAll(body)
	if err != nil {
		return nil, 0, err
	}
	var parts []cbor.RawMessage
	if cbor.Unmarshal(raw, &parts) == nil && len(parts) > 1 {
		parts[1] = cbor.RawMessage{0x80} // an empty array
		if raw, err = cbor.Marshal(parts); err != nil {
			return nil, 0, err
		}
	}
	return io.NopCloser(bytes.NewReader(raw)), int64(len(raw)), nil
}
