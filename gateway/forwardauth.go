package gateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// The response headers of forward auth, in the canonical form of net/http.
const (
	HeaderDID = "X-Quorate-Did" // of an admitted client
	// of an admitted client; empty for an operator's own names; OPERATOR/foreign-NAME for a foreign device
	HeaderVendor = "X-Quorate-Vendor"
	HeaderSerial = "X-Quorate-Serial" // of an admitted client; may be empty
	HeaderReason = "X-Quorate-Reason" // the slug of the reason for a refusal
)

// remoteProxyConnections is the default limit for one address when strangers can reach forward auth.
const remoteProxyConnections = 4096

// forwardAuth is the endpoint that a proxy asks about each request.
type forwardAuth struct {
	g       *Gateway
	format  format
	proxies atomic.Pointer[[]*x509.Certificate] // nil if the listener is local and authenticates nobody
}

// listenForwardAuth opens the forward-auth listener.
func (g *Gateway) listenForwardAuth() (err error) {
	cfg := g.cfg.ForwardAuth
	if cfg == nil {
		return nil
	}
	f := &forwardAuth{g: g, format: formats()[cfg.Format]}
	l := daemon.Listener{Name: "forward_auth", Address: cfg.Listen, Limits: daemon.ForOneClient(),
		// The handler reads no body and writes none, and the proxy should be the one that closes an idle connection.
		Tune: func(s *http.Server) {
			s.ReadTimeout = 0
			s.WriteTimeout = 0
			s.IdleTimeout = 5 * time.Minute
		}}
	if cfg.ProxyCertificates != "" {
		read := func(context.Context) error {
			certs, err := input.ReadChain(g.cfg.Path(cfg.ProxyCertificates))
			if err != nil {
				return fmt.Errorf("forward_auth.proxy_certificates: %w", err)
			}
			f.proxies.Store(&certs)
			return nil
		}
		if err := read(context.Background()); err != nil {
			return err
		}
		g.Go(func(ctx context.Context) {
			daemon.Every(ctx, g.Log, "read the proxies' certificates", rereadInterval, read)
		})
		l.TLS = g.TLSConfig()
		l.Limits.ClientConnections = remoteProxyConnections
		l.TLS.ClientAuth = tls.RequestClientCert
	}
	g.ForwardAuthAddr, err = g.Listen(l, f)
	return err
}

// ServeHTTP answers 200 to admit a client, 403 to refuse it, and 503 if the view is stale or a lookup fails. It ignores
// the method and the path, because proxies pass on those of the client's request.
func (f *forwardAuth) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !f.authenticates(r.TLS) {
		w.Header().Set("Connection", "close")
		f.refuse(w, reason.New(reason.ProxyNotAuthenticated, "its key is not in forward_auth.proxy_certificates"),
			"address", r.RemoteAddr)
		return
	}
	var peer mirror.Peer
	var der *[]byte
	if f.g.cfg.Light {
		der = &peer.DER
		peer.Client = forwardedClient(r.Header)
	}
	var ok bool
	if values := r.Header[f.format.header]; len(values) == 1 {
		peer.Hash, ok = f.format.hash(values[0], der)
	}
	if !ok {
		f.refuse(w, reason.New(reason.PeerNoCertificate, ""), "header", f.format.header)
		return
	}
	c, refusal := f.g.decide(r.Context(), &peer)
	if refusal != nil {
		f.refuse(w, refusal, describe(peer.Hash, c)...)
		return
	}
	f.g.metrics.admitted.Inc()
	h := w.Header()
	values := []string{c.DID, c.Vendor, c.Serial} // The three headers share one allocation.
	h[HeaderDID] = values[0:1:1]
	h[HeaderVendor] = values[1:2:2]
	h[HeaderSerial] = values[2:3:3]
}

// forwardedClient returns the client whose address the proxy has added last to X-Forwarded-For.
func forwardedClient(h http.Header) string {
	list := strings.Join(h["X-Forwarded-For"], ",")
	return share.Client(net.JoinHostPort(strings.TrimSpace(list[strings.LastIndex(list, ",")+1:]), "0"))
}

// authenticates reports whether a connection is from one of the proxies. It compares keys and builds no chain, because
// the CA of a proxy usually certifies devices too.
func (f *forwardAuth) authenticates(state *tls.ConnectionState) bool {
	proxies := f.proxies.Load()
	return proxies == nil ||
		len(state.PeerCertificates) > 0 && slices.ContainsFunc(*proxies, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubjectPublicKeyInfo, state.PeerCertificates[0].RawSubjectPublicKeyInfo)
		})
}

func (f *forwardAuth) refuse(w http.ResponseWriter, refusal *reason.Error, attrs ...any) {
	f.g.logRefusal("refused a request", "forward_auth", refusal, attrs...)
	w.Header().Set(HeaderReason, reason.Of(refusal.Code).Slug)
	status := http.StatusForbidden
	if slices.Contains([]reason.Code{
		reason.Stale, reason.FromTheFuture, reason.Internal, reason.PeerLookupFailed, reason.PeerLookupLimit,
	}, refusal.Code) {
		status = http.StatusServiceUnavailable
	}
	w.WriteHeader(status)
}

// describe returns the log attributes of a certificate, which may be nil.
func describe(hash ledger.Hash, c *mirror.Certificate) []any {
	attrs := []any{"sha256", hex.EncodeToString(hash[:])}
	if c != nil {
		attrs = append(attrs, "did", c.DID)
	}
	return attrs
}
