package gateway

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger/mirror"
	"github.com/quorate-pki/quorate/reason"
)

// filesInterval is the time between two updates of the files.
const filesInterval = 2 * time.Second

// A fileWriter keeps the CA bundle and the CRL file current.
type fileWriter struct {
	g      *Gateway
	cfg    *FilesConfig
	chains [][]*x509.Certificate // one for each of cfg.CAs
	crls   []*crlSet             // one for each of cfg.CAs, or none

	checked bool // the CAs are known to be registered
	loaded  bool // the reload command has succeeded since the files last changed
}

// newFileWriter reads the CAs' chains, and the CRLs of the previous run.
func newFileWriter(g *Gateway) (*fileWriter, error) {
	w := &fileWriter{g: g, cfg: g.cfg.Files}
	for _, ca := range w.cfg.CAs {
		data, err := input.ReadSmall(g.cfg.Path(ca.Chain), 1<<20)
		if err != nil {
			return nil, err
		}
		chain, err := parseChain(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", ca.Chain, err)
		}
		w.chains = append(w.chains, chain)
		if w.cfg.CRLs != "" {
			previous, _ := os.ReadFile(g.cfg.Path(w.cfg.CRLs)) // The first run has none.
			w.crls = append(w.crls, newCRLSet(chain[0], ca.CRLURL, previous))
		}
	}
	return w, nil
}

// parseChain reads CA certificates in PEM, each of which is signed by the next.
func parseChain(data []byte) (chain []*x509.Certificate, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		if !cert.IsCA {
			return nil, reason.New(reason.TrustStoreNotCA, "%q is not a CA", cert.Subject)
		}
		if n := len(chain); n > 0 && chain[n-1].CheckSignatureFrom(cert) != nil {
			return nil, fmt.Errorf("%q did not sign the certificate before it; put the issuing CA first and its root last", cert.Subject)
		}
		chain = append(chain, cert)
	}
	if len(chain) == 0 {
		return nil, errors.New("the file has no certificate in PEM")
	}
	return chain, nil
}

// watch updates the files until that fails.
func (w *fileWriter) watch(ctx context.Context, working func()) error {
	for {
		if err := w.update(ctx); err != nil {
			return err
		}
		working()
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(filesInterval):
		}
	}
}

// update writes the files that have changed, and then runs the reload command. A CA whose CRLs cannot be fetched keeps
// its last ones and does not delay those of the others.
func (w *fileWriter) update(ctx context.Context) error {
	if !w.checked {
		if err := w.g.view.Read(w.checkRegistered); err != nil {
			return err
		}
		w.checked = true
	}
	var bundle, crls []byte
	for _, chain := range w.chains {
		for _, cert := range chain {
			bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
		}
	}
	var fetchErr error
	for _, set := range w.crls {
		fetchErr = errors.Join(fetchErr, set.fetch(ctx, w.g.http, w.g.Now()))
		crls = set.appendPEM(crls)
	}
	// The CRLs come first, so that a program that starts in between does not trust a CA without them.
	if w.cfg.CRLs != "" {
		if len(crls) == 0 {
			return fetchErr
		}
		if err := w.write(w.cfg.CRLs, crls); err != nil {
			return err
		}
	}
	if err := w.write(w.cfg.Bundle, bundle); err != nil {
		return err
	}
	w.g.filesWritten.Store(true)
	if !w.loaded && len(w.cfg.Reload) > 0 {
		if err := w.g.runCommand(ctx, w.cfg.Reload, nil); err != nil {
			return errors.Join(err, fetchErr)
		}
	}
	w.loaded = true
	return fetchErr
}

// checkRegistered checks that each issuing CA is on the ledger, and warns about those of other organisations.
func (w *fileWriter) checkRegistered(s *mirror.State) error {
	owners := make([]string, len(w.chains))
	for i, chain := range w.chains {
		owner, err := s.Get(hookName, caKey(chain[0].Raw))
		if err != nil {
			return err
		}
		if owners[i] = string(owner); owner == nil {
			return reason.New(reason.TrustStoreUnregistered, "%q in %s", chain[0].Subject, w.cfg.CAs[i].Chain)
		}
	}
	for i, owner := range owners {
		if owner != w.g.cfg.Operator {
			w.g.Log.Warn("the bundle has another organisation's CA, which will be trusted for every name, including yours",
				"organisation", owner, "chain", w.cfg.CAs[i].Chain)
		}
	}
	return nil
}

// write replaces a file atomically, unless it has the content already. The umask decides who may read it.
func (w *fileWriter) write(name string, data []byte) error {
	path := w.g.cfg.Path(name)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	w.loaded = false
	if err := durable.WriteFile(path, data, 0o666); err != nil {
		return err
	}
	w.g.Log.Info("wrote a file", "path", path)
	return nil
}
