package service

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorate-pki/quorate/internal/service/component"
)

// listenerValidity is the lifetime of the service's TLS certificate. It is short because nobody can revoke it.
const listenerValidity = 24 * time.Hour

type listener struct {
	net.Listener
	server *http.Server
}

// Listen implements component.Host.
func (h *host) Listen(at component.Endpoint, handler http.Handler) error {
	u, err := url.Parse(at.URL)
	if err != nil || u.Hostname() == "" {
		return fmt.Errorf("%q is not a URL", at.URL)
	}
	l, err := h.listen(at.Listen)
	if err != nil {
		return fmt.Errorf("listening for %s: %w", at.URL, err)
	}
	if u.Scheme == "https" {
		h.certificate.addHost(u.Hostname())
		l = tls.NewListener(l, &tls.Config{
			MinVersion:     tls.VersionTLS12,
			GetCertificate: h.certificate.get,
			// The ledger decides which client certificates count, so the handshake verifies only possession of the key.
			ClientAuth: tls.RequestClientCert,
			// strongSwan's pki fails if a response spans several records.
			DynamicRecordSizingDisabled: true,
		})
	}
	h.listeners = append(h.listeners, listener{l, &http.Server{
		Handler:           promhttp.InstrumentHandlerCounter(h.requests.MustCurryWith(prometheus.Labels{"listener": at.URL}), handler),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      time.Minute,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    32 << 10,
		ErrorLog:          slog.NewLogLogger(h.log.Handler(), slog.LevelInfo),
	}})
	return nil
}

// A listenerCertificate is the service's TLS certificate. It is replaced, with a new key, after half of its life.
type listenerCertificate struct {
	ca  *issuingCA
	now func() time.Time
	log *slog.Logger

	mu      sync.Mutex
	hosts   []string
	current *tls.Certificate
	renewAt time.Time
}

func (c *listenerCertificate) addHost(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.hosts, host) {
		c.hosts, c.current = append(c.hosts, host), nil
	}
}

func (c *listenerCertificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if c.current != nil && now.Before(c.renewAt) {
		return c.current, nil
	}
	next, err := c.sign()
	switch {
	case err == nil:
		c.current, c.renewAt = next, now.Add(listenerValidity/2)
	case c.current == nil:
		return nil, fmt.Errorf("signing the TLS certificate: %w", err)
	default:
		c.log.Error("cannot renew the TLS certificate; keeping the old one", "error", err)
		c.renewAt = now.Add(time.Minute)
	}
	return c.current, nil
}

func (c *listenerCertificate) sign() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	leaf, err := c.ca.SignListener(key.Public(), c.hosts, listenerValidity)
	if err != nil {
		return nil, err
	}
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
	chain := c.ca.Chain()
	for _, issuer := range chain[:len(chain)-1] {
		cert.Certificate = append(cert.Certificate, issuer.Raw)
	}
	return cert, nil
}
