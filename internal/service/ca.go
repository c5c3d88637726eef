package service

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/internal/service/component"
)

// Paths on the plain HTTP listener that certificates name.
const (
	issuerPath = "/ca/issuer.der"
	crlPath    = "/crl"
	ocspPath   = "/ocsp"
)

// An issuingCA is the service's CA with its key.
type issuingCA struct {
	*authority.Authority
	cert *x509.Certificate
	key  *countingSigner
	cfg  *Config

	revoked *crl.Tracker // set by openMirror
}

// A countingSigner counts the signatures of a key.
type countingSigner struct {
	crypto.Signer
	signatures atomic.Int64
}

func (s *countingSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.signatures.Add(1)
	return s.Signer.Sign(random, digest, opts)
}

func openCA(cfg *Config, now func() time.Time) (*issuingCA, error) {
	chain, err := readChain(cfg.Path(cfg.CA.Chain))
	if err != nil {
		return nil, err
	}
	key, err := keystore.Open(cfg.Path(cfg.CA.Key))
	if err != nil {
		return nil, err
	}
	return newCA(cfg, chain, key, now)
}

func newCA(cfg *Config, chain []*x509.Certificate, key crypto.Signer, now func() time.Time) (*issuingCA, error) {
	ca := &issuingCA{cert: chain[0], key: &countingSigner{Signer: key}, cfg: cfg}
	ocspURLs := cfg.CA.OCSPURLs
	if len(ocspURLs) == 0 {
		ocspURLs = []string{cfg.HTTP.URL + ocspPath}
	}
	validity := map[authority.Template]time.Duration{}
	for template, d := range cfg.CA.Validity {
		validity[template] = time.Duration(d)
	}
	var err error
	ca.Authority, err = authority.New(authority.Config{Chain: chain, Key: ca.key, Organization: cfg.CA.Organisation,
		Country: cfg.CA.Country, HomeDomain: cfg.CA.HomeDomain, DeviceDomain: cfg.CA.DeviceDomain, OCSPURLs: ocspURLs,
		IssuerURL: cfg.HTTP.URL + issuerPath, CRL: ca.layout(), Validity: validity, AllowRSA2048: cfg.CA.AllowRSA2048, Now: now})
	return ca, err
}

func (ca *issuingCA) layout() crl.Layout {
	return crl.Layout{BaseURL: ca.cfg.HTTP.URL + crlPath, Shards: ca.cfg.CA.CRLShards}
}

// mountCertificates serves the CA certificates.
func (ca *issuingCA) mountCertificates(_ context.Context, env *component.Env) error {
	serve := func(path, contentType string, body []byte) {
		handler := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			_, _ = w.Write(body) // The client may be gone.
		}
		env.HTTP.HandleFunc("GET "+path, handler)
		env.HTTPS.HandleFunc("GET "+path, handler)
	}
	chain := ca.Chain()
	serve(issuerPath, "application/pkix-cert", ca.cert.Raw)
	serve("/ca/chain.pem", "application/pem-certificate-chain", encodeChain(chain...))
	serve("/ca/root.pem", "application/pem-certificate-chain", encodeChain(chain[len(chain)-1]))
	timestamp(env, "ca_expiry", "When the issuing CA's certificate expires.", func() time.Time { return ca.cert.NotAfter })
	return nil
}

// mountCRLs serves the CA's CRLs.
func (ca *issuingCA) mountCRLs(_ context.Context, env *component.Env) error {
	lifetime := time.Duration(ca.cfg.CA.CRLLifetime)
	if lifetime == 0 {
		lifetime = crl.DefaultLifetime
	}
	signer, err := crl.NewSigner(crl.SignerConfig{CA: ca.cert, Key: ca.key, Layout: ca.layout(), Lifetime: lifetime})
	if err != nil {
		return err
	}
	env.HTTP.Handle(crlPath+"/", crl.NewHandler(signer, ca.revoked, env.Logger))
	timestamp(env, "crl_this_update", "The time of the ledger state that the CRLs show.", env.Mirror.AsOf)
	env.Check("crl", func(context.Context) error {
		switch t := env.Mirror.AsOf(); {
		case t.IsZero():
			return errors.New("the service has not read the whole log yet")
		case env.Now().After(t.Add(lifetime)):
			return fmt.Errorf("the CRLs expired at %s", t.Add(lifetime).Format(time.RFC3339))
		}
		return nil
	})
	return nil
}

// timestamp registers a gauge that shows a time in Unix seconds, or 0 for the zero time.
func timestamp(env *component.Env, name, help string, get func() time.Time) {
	env.Metrics.MustRegister(prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "quorate_service_" + name + "_timestamp_seconds", Help: help},
		func() float64 { return float64(max(get().Unix(), 0)) }))
}
