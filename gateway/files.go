package gateway

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// filesInterval is the time between two updates of the files.
const filesInterval = 2 * time.Second

// A fileWriter keeps the CA bundle and the CRL file current.
type fileWriter struct {
	g       *Gateway
	cfg     *FilesConfig
	sources []*caSource // one for each of cfg.CAs

	checked  bool      // the gateway has warned about the configured CAs
	loaded   bool      // the reload command has succeeded since the files last changed
	reloaded time.Time // when it last succeeded
}

// newFileWriter reads the CAs' chains.
func newFileWriter(g *Gateway) (*fileWriter, error) {
	w := &fileWriter{g: g, cfg: g.cfg.Files}
	for _, cfg := range w.cfg.CAs {
		s := &caSource{cfg: cfg, crls: map[string]*crlSet{}}
		if _, err := s.readPinned(g); err != nil {
			return nil, err
		}
		w.sources = append(w.sources, s)
	}
	return w, nil
}

// checkChain checks that each certificate is a CA's, and is signed by the next.
func checkChain(chain []*x509.Certificate) error {
	for i, cert := range chain {
		if !cert.IsCA {
			return reason.New(reason.TrustStoreNotCA, "%q is not a CA", cert.Subject)
		}
		if i > 0 && chain[i-1].CheckSignatureFrom(cert) != nil {
			return fmt.Errorf("%q did not sign the certificate before it; put the issuing CA first and its root last",
				cert.Subject)
		}
	}
	return nil
}

// watch updates the files until that fails.
func (w *fileWriter) watch(ctx context.Context, working func()) error {
	for {
		if err := w.update(ctx); err != nil {
			return err
		}
		working()
		if !daemon.Sleep(ctx, filesInterval) {
			return nil
		}
	}
}

// update writes the files that have changed, and then runs the reload command. A CA whose CRLs cannot be fetched keeps
// its last ones and does not delay those of the others.
func (w *fileWriter) update(ctx context.Context) (fetchErr error) {
	for _, s := range w.sources {
		changed, err := s.readPinned(w.g)
		w.checked = w.checked && !changed
		fetchErr = errors.Join(fetchErr, err)
	}
	if err := w.checkRegistered(); err != nil {
		return err
	}
	var certs []*x509.Certificate
	var crls []byte
	for _, s := range w.sources {
		fetchErr = errors.Join(fetchErr, s.follow(ctx, w, w.owner))
		for _, chain := range s.chains {
			for i, cert := range chain {
				known := slices.ContainsFunc(certs, cert.Equal)
				if !known {
					certs = append(certs, cert)
				}
				if w.cfg.CRLs == "" || known && i > 0 {
					continue
				}
				set := s.crlSet(w.g, cert)
				if i == 0 {
					fetchErr = errors.Join(fetchErr, set.fetch(ctx, w.g.http))
				}
				crls = set.appendPEM(crls)
				fetchErr = errors.Join(fetchErr, set.checkExpiry(w.g.Now()))
			}
		}
	}
	if w.cfg.CRLs != "" && !w.hasIssuerCRL() {
		return fetchErr
	}
	if err := w.writeAll(certs, crls); err != nil {
		return err
	}
	w.g.filesWritten.Store(true)
	return errors.Join(w.reload(ctx), fetchErr)
}

// reload runs the reload command if the files have changed. Any device can change a CRL by revoking its own
// certificate, so the changes within reload_interval of one reload wait, and share the next.
func (w *fileWriter) reload(ctx context.Context) error {
	interval, _ := w.cfg.reloadInterval() // Config.Check has parsed it.
	if w.loaded || len(w.cfg.Reload) == 0 || w.g.Now().Sub(w.reloaded) < interval {
		return nil
	}
	if err := w.g.runCommand(ctx, w.cfg.Reload, nil); err != nil {
		return err
	}
	w.loaded = true
	w.reloaded = w.g.Now()
	return nil
}

// hasIssuerCRL reports whether the gateway has a CRL of any issuing CA.
func (w *fileWriter) hasIssuerCRL() bool {
	return slices.ContainsFunc(w.sources, func(s *caSource) bool {
		return slices.ContainsFunc(s.chains, func(chain []*x509.Certificate) bool {
			return len(s.crlSet(w.g, chain[0]).shards) > 0
		})
	})
}

// writeAll writes the files. The CRLs come first, so that a program that starts in between does not trust a CA without
// them.
func (w *fileWriter) writeAll(certs []*x509.Certificate, crls []byte) error {
	type file struct {
		name string
		data []byte
	}
	files := []file{{w.cfg.CRLs, crls}, {w.cfg.Bundle, nil}}
	var stale []string
	if w.cfg.CADir != "" {
		stale, _ = filepath.Glob(filepath.Join(w.g.cfg.Path(w.cfg.CADir), "quorate-*.pem"))
	}
	for _, cert := range certs {
		text := ca.EncodeCertificate(cert.Raw)
		files[1].data = append(files[1].data, text...)
		if w.cfg.CADir != "" {
			name := filepath.Join(w.cfg.CADir, "quorate-"+ca.ID(cert)+".pem")
			files = append(files, file{name, text})
			stale = slices.DeleteFunc(stale, func(old string) bool {
				return old == w.g.cfg.Path(name)
			})
		}
	}
	for _, f := range files {
		if f.name == "" {
			continue
		}
		changed, err := w.write(f.name, f.data)
		w.loaded = w.loaded && !changed
		if err != nil {
			return err
		}
	}
	for _, path := range stale {
		w.loaded = false
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// owner returns the short name of the organisation that has registered a CA, or "" if the view has none.
func (w *fileWriter) owner(cert *x509.Certificate) string {
	var name []byte
	_ = w.g.view.Read(func(s *mirror.State) (err error) { // A CA is not trusted while the view fails.
		name, err = s.Get(hookName, caKey(cert.Raw))
		return err
	})
	return string(name)
}

// checkRegistered checks that each configured issuing CA is on the ledger, and warns about those of other
// organisations.
func (w *fileWriter) checkRegistered() error {
	for _, s := range w.sources {
		if w.owner(s.pinned[0]) == "" {
			return reason.New(reason.TrustStoreUnregistered, "%q in %s", s.pinned[0].Subject, s.cfg.Chain)
		}
	}
	for _, s := range w.sources {
		if owner := w.owner(s.pinned[0]); !w.checked && owner != w.g.cfg.Operator {
			w.g.Log.Warn("the bundle has another organisation's CA, which will be trusted for every name, including yours",
				"organisation", owner, "chain", s.cfg.Chain)
		}
	}
	w.checked = true
	return nil
}

// write replaces a file atomically, unless it has the content already. The umask decides who may read it.
func (w *fileWriter) write(name string, data []byte) (changed bool, _ error) {
	path := w.g.cfg.Path(name)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return false, nil
	}
	if err := durable.MkdirAll(durable.Dir(path), 0o755); err != nil {
		return false, err
	}
	if err := durable.WriteFile(path, data, 0o666); err != nil {
		return true, err
	}
	w.g.Log.Info("wrote a file", "path", path)
	return true, nil
}
