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
	out := *cfg.HTTP
	next := cmp.Or(cfg.HTTP.Transport, http.DefaultTransport)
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

func (t *readerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := t.token(r)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return t.next.RoundTrip(r)
}

// token returns a token for the host of a request. It signs a new one once a minute.
func (t *readerTransport) token(r *http.Request) (string, error) {
	// The monotonic clock stops while a machine is suspended.
	now := t.cfg.Now().Round(0)
	host := ledger.TokenHost(r.URL)
	t.mu.Lock()
	defer t.mu.Unlock()
	if cached := t.tokens[host]; now.Sub(cached.signed).Abs() <= time.Minute {
		return cached.text, nil
	}
	text, err := ledger.NewReaderToken(t.cfg.Reader, t.cfg.Channel, r.URL, now)
	if err != nil {
		return "", err
	}
	t.tokens[host] = cachedToken{text, now}
	return text, nil
}
