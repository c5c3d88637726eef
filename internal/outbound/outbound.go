// Package outbound has the HTTP client for URLs that another party chose, such as URLs on the ledger and the redirects
// of an ACME challenge. The client limits the time and the size of a response. It connects only to public addresses
// and to the networks that its Policy allows, so that the other party cannot use it to reach internal hosts.
//
// Other code must not create an HTTP client of its own, unless internal/archtest/outbound_test.go lists it.
package outbound

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"
)

// Config configures a client. All fields are optional.
type Config struct {
	Policy Policy
	// Timeout limits a request, including its redirects and the reading of its body. The default is 10 seconds.
	Timeout time.Duration
	// MaxBody limits a response's body, in bytes. The error for a larger one wraps *http.MaxBytesError. The default is
	// 1 MiB.
	MaxBody int64
	TLS     *tls.Config
	// Redirect is as http.Client.CheckRedirect. By default, the client returns a redirect without following it.
	Redirect func(next *http.Request, via []*http.Request) error
	// Dial replaces Policy.Dial. It must enforce a policy itself.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// New returns a client. A request to an address that the policy does not allow fails with reason.AddressRefused.
func New(cfg Config) *http.Client {
	t := &transport{
		maxBody: cmp.Or(cfg.MaxBody, 1<<20),
		Transport: &http.Transport{
			DialContext:            cfg.Policy.Dial,
			TLSClientConfig:        cfg.TLS,
			DisableCompression:     true,
			MaxResponseHeaderBytes: 32 << 10,
			MaxIdleConns:           256,
			MaxIdleConnsPerHost:    32,
			IdleConnTimeout:        time.Minute,
			TLSHandshakeTimeout:    10 * time.Second,
		},
	}
	if cfg.Dial != nil {
		t.DialContext = cfg.Dial
	} else if cfg.Policy.Proxy != "" { // The user chose the proxy, so it may have any address.
		t.DialContext = (&net.Dialer{Timeout: 10 * time.Second}).DialContext
		t.Proxy = cfg.Policy.proxyFor
	}
	return WithoutRedirects(&http.Client{
		Transport:     t,
		Timeout:       cmp.Or(cfg.Timeout, 10*time.Second),
		CheckRedirect: cfg.Redirect,
	})
}

// Named returns a client for a server that the user has named, at any address. It gives up after two minutes and
// follows no redirect. It uses the environment's proxy. Each client has its own connections, so keep it for further
// requests.
func Named() *http.Client {
	return WithoutRedirects(&http.Client{Transport: NamedTransport(), Timeout: 2 * time.Minute})
}

// NamedTransport returns a new transport like that of [Named]. Use it in place of http.DefaultTransport.
//
// It differs from the default in that it closes an HTTP/2 connection that does not answer a ping. A request that times
// out leaves such a connection in use, so all later requests would go to a lost machine until TCP gives up.
func NamedTransport() *http.Transport {
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		MaxIdleConns:        100,
		IdleConnTimeout:     90 * time.Second,
		TLSHandshakeTimeout: 10 * time.Second,
		ForceAttemptHTTP2:   true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: 10 * time.Second, PingTimeout: 10 * time.Second},
	}
}

// Get returns the body of a URL. It fails unless the status is 200 and the body has at most limit bytes.
func Get(ctx context.Context, c *http.Client, url string, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the server answered with status %d", resp.StatusCode)
	}
	return io.ReadAll(http.MaxBytesReader(nil, resp.Body, limit))
}

// WithoutRedirects returns a client like c that does not follow redirects, unless c has its own rule for them. It is
// for a server whose URL the user chose but which another party runs, such as a node. That party chooses the target of
// a redirect, which may be an internal host.
func WithoutRedirects(c *http.Client) *http.Client {
	if c.CheckRedirect != nil {
		return c
	}
	out := *c
	out.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &out
}

// proxyFor returns the proxy, unless the request's host has an address that the policy does not allow.
func (p Policy) proxyFor(r *http.Request) (*url.URL, error) {
	// Behind a proxy, this machine may be unable to resolve public names.
	addresses, _ := net.DefaultResolver.LookupNetIP(r.Context(), "ip", r.URL.Hostname())
	for _, a := range addresses {
		if err := p.check(a); err != nil {
			return nil, err
		}
	}
	return p.proxyURL()
}

// A transport limits the size of response bodies.
type transport struct {
	*http.Transport
	maxBody int64
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.ContentLength > t.maxBody {
		resp.Body.Close()
		return nil, fmt.Errorf("the response has %d bytes, and the limit is %d: %w", resp.ContentLength, t.maxBody,
			&http.MaxBytesError{Limit: t.maxBody})
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, t.maxBody)
	return resp, nil
}
