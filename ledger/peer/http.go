package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// peerKey is the context key for the peer's connection.
type peerKey struct{}

// Of returns the name of the member or candidate that sent a request, or "" if the request did not come through
// ServeHTTP.
func Of(ctx context.Context) string {
	if c, ok := ctx.Value(peerKey{}).(*Conn); ok {
		return c.peer
	}
	return ""
}

// SenderOf returns the name under which a member's request counts against a limit. That is the result of Of, unless
// the request came with a key that the member has replaced. The thief of that key therefore cannot use up the member's
// share.
func SenderOf(ctx context.Context) string {
	if HasReplacedKey(ctx) {
		return Of(ctx) + " with its previous key"
	}
	return Of(ctx)
}

// HasReplacedKey reports whether a request came with the previous key of a member that now has another. The sender is
// either that member, which has missed the change, or a thief.
func HasReplacedKey(ctx context.Context) bool {
	c, ok := ctx.Value(peerKey{}).(*Conn)
	if !ok {
		return false
	}
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	return c.n.replaced(c.key)
}

// MaxRequests is the number of concurrent requests to one member. Further ones wait. Each takes a connection, so the
// number is well below what a member accepts.
const MaxRequests = 40

// Client returns an HTTP client for URLs of the form http://MEMBER/path, which it sends over the Exchange protocol. The
// connection already uses TLS, so https URLs are rejected. The client uses no proxy and follows no redirects.
//
// Each call returns a new client with a Timeout of 10 s, which the caller may change. All clients share their
// connections. The caller must limit how much of a response it reads.
func (n *Network) Client() *http.Client { return client(answerRecorder{n}) }

// UnauthenticatedClient is like Client but does not authenticate the server, whose key may have changed. Use it only
// for data that the caller verifies itself. It accepts any name with a known address, even one that is in no known
// member set.
//
// The server still authenticates this member, and knows only the keys of its last two member sets. A member that has
// missed its own rotation and a later change is refused. So the client repeats a failed request that has no body with
// each key of Config.Next.
func (n *Network) UnauthenticatedClient() *http.Client { return client(nextKeyTrier{n}) }

// nextKeyTrier is the transport of [Network.UnauthenticatedClient].
type nextKeyTrier struct{ n *Network }

// presentKey is the context key for a tls.Certificate that a new connection presents instead of the current one.
type presentKey struct{}

// RoundTrip implements http.RoundTripper.
func (t nextKeyTrier) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, refused := t.n.unauthenticated.RoundTrip(req)
	if refused == nil || t.n.next == nil || req.Body != nil {
		return resp, refused
	}
	for _, key := range t.n.next() {
		cert, _, err := selfSigned(key, t.n.now())
		if err != nil {
			continue
		}
		ctx := context.WithValue(req.Context(), presentKey{}, cert)
		if resp, err := t.n.unauthenticated.RoundTrip(req.WithContext(ctx)); err == nil {
			return resp, nil
		}
	}
	return nil, refused
}

func client(t http.RoundTripper) *http.Client {
	return &http.Client{
		Transport:     t,
		Timeout:       10 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func (n *Network) transport(proved bool) *http.Transport {
	return &http.Transport{
		Protocols: http1(),
		Proxy:     nil, // peers are only contacted directly
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			member, port, err := net.SplitHostPort(addr)
			if err != nil || port != "80" {
				return nil, fmt.Errorf("%q is not a member address; use http://MEMBER/path", addr)
			}
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			c, err := n.reach(ctx, Exchange, member, proved)
			if err != nil {
				if proved {
					n.noteRefusal(member)
				}
				return nil, err // returning c would produce a non-nil net.Conn
			}
			return c, nil
		},
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("use http, not https: the peer connection already uses TLS")
		},
		DisableCompression:     true, // no decompression, so size limits apply to what was sent
		MaxIdleConnsPerHost:    MaxRequests,
		MaxConnsPerHost:        MaxRequests,
		IdleConnTimeout:        time.Hour, // A new connection costs two round trips.
		MaxResponseHeaderBytes: 64 << 10,
	}
}

// ServeHTTP returns an HTTP server for h, which can get the peer's name from Of. The caller must start it on
// Streams(Exchange), because it drops requests from any other listener. The handler must limit the size of request
// bodies.
func (n *Network) ServeHTTP(h http.Handler) *http.Server {
	return &http.Server{
		Protocols: http1(),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if Of(r.Context()) == "" {
				panic(http.ErrAbortHandler) // close the connection without a response
			}
			c := r.Context().Value(peerKey{}).(*Conn)
			if c.candidate != "" {
				if candidate, still := n.candidateWith(c.candidate); still {
					h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), candidateKey{}, candidate)))
					return
				}
			}
			if HasReplacedKey(r.Context()) {
				w.Header().Set("Connection", "close") // The member connects again, and then presents its new key.
			}
			// After a rotation, a member first uses up its idle connections, so those from before the change count.
			if !c.late {
				n.noteRequest(c.peer)
			}
			h.ServeHTTP(w, r)
		}),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if c, ok := c.(*Conn); ok && c.n == n && c.protocol == Exchange {
				return context.WithValue(ctx, peerKey{}, c)
			}
			return ctx
		},
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       2 * time.Hour, // longer than the client's, so that it never reuses a closing connection
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(n.log.Handler(), slog.LevelWarn),
	}
}

func http1() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(true)
	return p
}
