package operator

import (
	"context"
	"crypto"
	"crypto/x509"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/enroll/step"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// StepComponent is the name of the component for the step CLI. It has settings only after the takeover of a step-ca.
const StepComponent = "step"

// NewAuthority returns the authority that a service would have for an issuing CA.
func NewAuthority(
	cfg *Config, chain []*x509.Certificate, key crypto.Signer, now func() time.Time,
) (*authority.Authority, error) {
	return newAuthority(cfg, chain, key, nil, now)
}

func (c *issuingCAs) mountStep(_ context.Context, env *component.Env) error {
	handler, err := step.NewHandler(step.Config{
		Issuer:      env.Issuer,
		Directories: env.Credentials.OpenDirectories,
		Hosts:       c.cfg.Hosts(),
		Logger:      env.Logger,
		Now:         env.Now,
	})
	if err != nil {
		return err
	}
	for _, path := range step.Paths() {
		env.HTTPS.Handle(path, handler)
	}
	if env.Settings == nil {
		return nil
	}
	chain, err := input.ReadChain(c.cfg.Path(c.cfg.CA.Chain))
	if err != nil {
		return err
	}
	for _, pattern := range []string{"GET /crl", "GET /1.0/crl"} {
		serve := c.stepCRL(imported.IssuerKey(chain[0]))
		c.env.HTTP.Handle(pattern, serve)
		c.env.HTTPS.Handle(pattern, serve)
	}
	return nil
}

// stepCRL serves an issuer's complete CRL as step-ca does: in DER, or in PEM for the query "?pem".
func (c *issuingCAs) stepCRL(issuerKey string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		i := c.issuerOf(issuerKey)
		if i == nil {
			http.NotFound(w, r)
			return
		}
		if r.URL.Query().Has("pem") {
			der := &bufferedResponse{header: http.Header{}}
			c.serveCRL(der, &http.Request{Method: http.MethodGet, URL: r.URL}, i, true)
			if der.header.Get("Content-Type") == "application/pkix-crl" {
				w.Header().Set("Content-Type", "application/x-pem-file")
				_, _ = w.Write(EncodeCRL(&x509.RevocationList{Raw: der.Bytes()})) // The client may be gone.
				return
			}
		}
		c.serveCRL(w, r, i, true)
	}
}
