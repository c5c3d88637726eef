package operator

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"net/http"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

// A cmpHandler serves CMP with the key of the issuer that signs now. A CMP handler keeps no state of a transaction, so
// a new one can take over between any two messages.
type cmpHandler struct {
	issuers *issuers.Set

	mu      sync.Mutex
	cfg     cmp.Config
	handler http.Handler
}

func (h *cmpHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	handler, err := h.current()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	handler.ServeHTTP(w, r)
}

func (h *cmpHandler) current() (_ http.Handler, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	state := h.issuers.State()
	if state.Signer == nil {
		return nil, errNoSigner
	}
	// OpenSSL follows the first issuer that it finds, so the cross-certificates come before the root.
	chain := pathOf(state)
	if n := len(state.Signer.Chain); n > 1 {
		chain = append(chain, state.Signer.Chain[n-1])
	}
	if h.handler == nil || !slices.EqualFunc(chain, h.cfg.Chain, (*x509.Certificate).Equal) {
		h.cfg.Signer, h.cfg.Chain = state.Signer.Key, chain
		h.handler, err = cmp.NewHandler(h.cfg)
	}
	return h.handler, err
}

// delegate implements cmp.Config.Delegate.
func (c *listenerCertificate) delegate() (crypto.Signer, []*x509.Certificate, error) {
	cert, err := c.get()
	if err != nil {
		return nil, nil, err
	}
	issuers, err := x509.ParseCertificates(bytes.Join(cert.Certificate[1:], nil))
	return cert.PrivateKey.(crypto.Signer), append([]*x509.Certificate{cert.Leaf}, issuers...), err
}
