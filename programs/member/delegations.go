package member

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
)

// Delegate accepts a responder certificate that a CA uploads.
func (a *activeResponder) Delegate(ctx context.Context, der []byte) (*wire.Delegated, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.current.Load()
	cert, err := ocsp.ParseDelegated(der, r.cfg.Keys.Responder.Public(), r.now())
	if err != nil {
		return nil, err
	}
	issuer, err := issuerOf(ctx, r.from.reader, cert, r.now())
	if err != nil {
		return nil, err
	}
	if err := r.store(issuer, cert); err != nil {
		return nil, err
	}
	id := ledger.Sum(cert.Raw)
	return &wire.Delegated{Certificate: hex.EncodeToString(id[:]), Expires: cert.NotAfter}, nil
}

// issuerOf finds the registered CA that issued a certificate. Responses carry the CA's certificate. So if the CA was
// renewed with the same key, issuerOf returns the certificate that clients will accept for the longest time.
func issuerOf(
	ctx context.Context, reader record.Reader, cert *x509.Certificate, now time.Time,
) (*x509.Certificate, error) {
	var best *x509.Certificate
	for rec, err := range reader.Records(ctx, record.KindCA, nil, nil) {
		if err != nil {
			return nil, err
		}
		var registered record.CA
		if err := ledger.Decode(rec.Value, &registered); err != nil {
			return nil, err
		}
		if !bytes.Equal(registered.Name, cert.RawIssuer) {
			continue
		}
		entry, err := reader.Entry(ctx, registered.LogIndex)
		if err != nil {
			return nil, err
		}
		done, ok := ledger.OperationIn(entry).(*ledger.CA)
		if !ok {
			return nil, fmt.Errorf("log entry %d does not register a CA", registered.LogIndex)
		}
		issuer, err := ca.ParseIssuer(done.Certificate)
		if err != nil || ca.CheckSignatureFrom(cert, issuer) != nil {
			continue
		}
		if best == nil || remainingValidity(issuer, now) > remainingValidity(best, now) {
			best = issuer
		}
	}
	if best == nil {
		return nil, reason.New(reason.DelegationIssuer, "its issuer is %s", cert.Issuer)
	}
	return best, nil
}

// remainingValidity returns for how long a certificate stays valid. It is not positive if it is not valid now.
func remainingValidity(cert *x509.Certificate, now time.Time) time.Duration {
	if now.Before(cert.NotBefore) {
		return 0
	}
	return cert.NotAfter.Sub(now)
}

// store stores a responder certificate from a CA, and then starts to use it. After a crash before the file is renamed,
// the CA has received no answer and retries. After a later crash, the next start uses the file.
func (r *responder) store(issuer, cert *x509.Certificate) error {
	r.renewing.Lock()
	defer r.renewing.Unlock()
	current := r.current.Load()
	now := r.now()
	dir := r.from.dir
	name := layout.DelegationOf(issuer)
	if i := issuerNamed(current.issuers, name); i >= 0 {
		existing, err := x509.ParseCertificate(current.issuers[i].Responder)
		switch {
		case err != nil: // There is no certificate yet.
		case existing.Equal(cert):
			return nil
		case now.Before(existing.NotBefore): // The node has accepted it while its clock was ahead.
		case existing.NotAfter.After(cert.NotAfter):
			return reason.New(reason.DelegationEndsSooner, "the current certificate expires at %s",
				existing.NotAfter.Format(time.RFC3339))
		}
	}
	if err := durablefs.MkdirAll(vfs.Default, dir, filepath.Join(dir, layout.Delegations)); err != nil {
		return err
	}
	err := durablefs.Replace(vfs.Default, filepath.Join(dir, name),
		layout.Delegation{CA: issuer.Raw, Responder: cert.Raw}.Encode())
	if err != nil {
		return err
	}
	if err := current.Delegate(ocsp.Issuer{Certificate: issuer.Raw, Responder: cert.Raw}); err != nil {
		return err
	}
	r.cfg.Log.Info("received a responder certificate from a CA", "ca", issuer.Subject.String(), "notAfter",
		cert.NotAfter)
	next := *current
	next.issuers = r.delegated(current.issuers, now)
	r.current.Store(&next)
	return nil
}

// issuerNamed returns the index of the CA whose delegation file has the given name, or -1.
func issuerNamed(issuers []ocsp.Issuer, name string) int {
	return slices.IndexFunc(issuers, func(x ocsp.Issuer) bool {
		c, err := ca.ParseIssuer(x.Certificate)
		return err == nil && layout.DelegationOf(c) == name
	})
}

// delegated returns issuers together with the certificates that CAs have uploaded. If a CA has both kinds, the one that
// stays valid for longer wins. Certificates for a previous responder key are skipped. An expired certificate is kept
// for ocsp.MaxDelegation, so that the node keeps warning about it.
func (r *responder) delegated(issuers []ocsp.Issuer, now time.Time) []ocsp.Issuer {
	issuers = slices.Clone(issuers)
	spki, err := ca.SPKI(r.cfg.Keys.Responder.Public())
	if err != nil {
		return issuers // No certificate can match an unsupported key.
	}
	dir := r.from.dir
	files, err := os.ReadDir(filepath.Join(dir, layout.Delegations))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		r.cfg.Log.Warn("cannot read a CA's responder certificate", "err", err)
	}
	for _, f := range files {
		name := path.Join(layout.Delegations, f.Name())
		if strings.HasSuffix(name, layout.Temporary) {
			continue
		}
		d, cert, err := readDelegation(dir, name)
		if err != nil {
			r.cfg.Log.Warn("cannot read a CA's responder certificate", "file", filepath.Join(dir, name), "err", err)
			continue
		}
		if now.After(cert.NotAfter.Add(ocsp.MaxDelegation)) || !bytes.Equal(cert.RawSubjectPublicKeyInfo, spki) {
			continue
		}
		i := issuerNamed(issuers, name)
		if i < 0 {
			issuers = append(issuers, ocsp.Issuer{Certificate: d.CA, Responder: d.Responder})
			continue
		}
		existing, err := x509.ParseCertificate(issuers[i].Responder)
		if err != nil || remainingValidity(existing, now) < remainingValidity(cert, now) {
			issuers[i] = ocsp.Issuer{Certificate: d.CA, Responder: d.Responder}
		}
	}
	return issuers
}

func readDelegation(dir, name string) (*layout.Delegation, *x509.Certificate, error) {
	raw, err := durablefs.Read(vfs.Default, filepath.Join(dir, name), layout.MaxDelegation)
	if err != nil {
		return nil, nil, err
	}
	return layout.ParseDelegation(name, raw)
}
