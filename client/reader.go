package client

import (
	"cmp"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// HTTP returns the HTTP client that c uses. With Config.Reader it authenticates each request, so it can fetch a private
// channel's other pages, such as OCSP responses.
func (c *Client) HTTP() *http.Client { return c.cfg.HTTP }

// withReader returns a copy of cfg.HTTP that sends the tokens of cfg.Reader for cfg.Channel.
func withReader(cfg Config) *http.Client {
	out, next := *cfg.HTTP, cmp.Or(cfg.HTTP.Transport, http.DefaultTransport)
	if t, ok := next.(*readerTransport); ok { // The client derives from another.
		if t.cfg.Channel == cfg.Channel {
			return cfg.HTTP
		}
		next = t.next
	}
	out.Transport = &readerTransport{cfg: cfg, next: next, tokens: map[string]cachedToken{}}
	return &out
}

// A readerTransport signs one token a minute for each node.
type readerTransport struct {
	cfg  Config
	next http.RoundTripper

	mu     sync.Mutex
	tokens map[string]cachedToken // by host
}

type cachedToken struct {
	text   string
	signed time.Time
}

func (t *readerTransport) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	// The monotonic clock stops while a machine is suspended.
	now := t.cfg.Now().Round(0)
	host := ledger.TokenHost(r.URL)
	t.mu.Lock()
	token := t.tokens[host]
	if now.Sub(token.signed).Abs() > time.Minute {
		if token.text, err = ledger.NewReaderToken(t.cfg.Reader, t.cfg.Channel, r.URL, now); err == nil {
			t.tokens[host] = cachedToken{token.text, now}
		}
	}
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token.text)
	return t.next.RoundTrip(r)
}
