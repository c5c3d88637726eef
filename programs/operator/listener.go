package operator

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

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
	own, err := h.certificate.get()
	if err != nil {
		return nil, err
	}
	return &own.tls, nil
}
