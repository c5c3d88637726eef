package operator

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// listenerValidity is the lifetime of the service's TLS certificate. It is short because nobody can revoke it.
const listenerValidity = 24 * time.Hour

var errNoSigner = reason.New(reason.CANotUsable, "no issuer is valid; see docs/guides/operator/issuers.md")

// A host implements component.Host.
type host struct {
	*daemon.Daemon
	certificate *listenerCertificate
	hosts       []string // of all listeners; see ownHosts
}

// Listen implements component.Host.
func (h *host) Listen(at component.Endpoint, handler http.Handler) error {
	u, err := url.Parse(at.URL)
	if err != nil || u.Hostname() == "" {
		return fmt.Errorf("%q is not a URL", at.URL)
	}
	h.hosts = append(h.hosts, u.Hostname())
	l := daemon.Listener{Name: at.URL, Address: at.Listen, Probes: true, Refuse: refuse}
	if u.Scheme == "https" {
		h.certificate.addHost(u.Hostname())
		l.TLS = &tls.Config{
			GetCertificate: h.chooseCertificate,
			// The ledger decides which client certificates count, so the handshake verifies only possession of the key.
			ClientAuth: tls.RequestClientCert,
			// strongSwan's pki fails if a response spans several records.
			DynamicRecordSizingDisabled: true,
		}
	}
	_, err = h.Daemon.Listen(l, handler)
	return err
}

// refuse answers a client that is over a limit. ACME clients retry only after an error of their own format.
func refuse(w http.ResponseWriter, r *http.Request, refusal *reason.Error) {
	if strings.HasPrefix(r.URL.Path, "/acme/") {
		acme.WriteRateLimited(w, refusal)
		return
	}
	problem.Write(w, refusal)
}

// chooseCertificate returns the certificate of the setting "tls" if it has the name that the client asks for. Otherwise
// it returns the one from the service's own CA, which devices trust.
func (h *host) chooseCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if c := h.Certificate(); c != nil && c.Leaf.VerifyHostname(hello.ServerName) == nil {
		return c, nil
	}
	return h.certificate.get()
}

// A listenerCertificate is the service's TLS certificate. It is replaced, with a new key, after half of its life and
// when the issuers change.
type listenerCertificate struct {
	issuers *issuers.Set
	now     func() time.Time
	log     *slog.Logger

	mu      sync.Mutex
	hosts   []string
	current *tls.Certificate
	path    []*x509.Certificate // of the last attempt to sign
	renewAt time.Time
}

func (c *listenerCertificate) allHosts() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.hosts)
}

// pathOf returns the CA certificates that the service sends with its own: the signer's chain without the root, and the
// cross-certificates for clients that trust another root.
func pathOf(state *issuers.State) []*x509.Certificate {
	if state.Signer == nil {
		return nil
	}
	chain := state.Signer.Chain
	return slices.Concat(chain[:max(len(chain)-1, 1)], state.Cross)
}

func (c *listenerCertificate) addHost(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.hosts, host) {
		c.hosts, c.current = append(c.hosts, host), nil
	}
}

func (c *listenerCertificate) get() (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, state := c.now(), c.issuers.State()
	path := pathOf(state)
	if c.current != nil && now.Before(c.renewAt) && slices.EqualFunc(path, c.path, (*x509.Certificate).Equal) {
		return c.current, nil
	}
	next, err := c.sign(state.Signer, c.hosts)
	switch c.path = path; {
	case err == nil:
		for _, issuer := range path {
			next.Certificate = append(next.Certificate, issuer.Raw)
		}
		c.current, c.renewAt = next, now.Add(listenerValidity/2)
	case c.current == nil:
		return nil, fmt.Errorf("signing the TLS certificate: %w", err)
	default:
		c.log.Error("cannot renew the TLS certificate; keeping the old one", "error", err)
		c.renewAt = now.Add(time.Minute)
	}
	return c.current, nil
}

// sign returns a new key with its certificate, but without the chain.
func (c *listenerCertificate) sign(issuer *issuers.Issuer, hosts []string) (*tls.Certificate, error) {
	if issuer == nil {
		return nil, errNoSigner
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	leaf, err := issuer.Authority.SignListener(key.Public(), hosts, listenerValidity)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
}
