package operator

import (
	"context"
	"math/big"
	"net/http"
	"os"
	"slices"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/ocsp/ocsppath"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// This file serves the status of the certificates from before the move to Quorate.

// completeCRL is the file name of the CRL that has all of an issuer's revocations, and no issuing distribution point.
// A client refuses a shard for a certificate that does not name that shard.
const completeCRL = "all.crl"

// serveImportedURL answers a request at a URL that an imported certificate has, and passes any other to notFound. Only
// a request that none of the service's own routes serves gets here, so an import cannot shadow those.
func (c *issuingCAs) serveImportedURL(w http.ResponseWriter, r *http.Request, notFound http.HandlerFunc) {
	if reached, ok := r.Context().Value(reachedKey{}).(*bool); ok {
		*reached = true
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), relayTimeout)
	locations, err := c.imported.Locate(ctx, r.URL.Path)
	cancel()
	if err != nil {
		problem.Write(w, reason.New(reason.LedgerUnavailable, "the database does not answer"))
		return
	}
	locations = slices.DeleteFunc(locations, func(l imported.Location) bool {
		return slices.Contains(c.cfg.Disabled, componentOf(l.Kind)) || c.issuerOf(l.Issuer) == nil
	})
	if slices.ContainsFunc(locations, func(l imported.Location) bool { return l.Kind == imported.KindOCSP }) {
		if moved := ocsppath.Move(r, ocspPath); moved != nil {
			escapeOCSP(c.env.HTTP).ServeHTTP(w, moved)
			return
		}
	}
	var i *issuers.Issuer
	l, found := imported.Choose(locations, r)
	if found && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		i = c.issuerOf(l.Issuer)
	}
	switch {
	case i == nil:
		notFound(w, r)
	case l.Kind == imported.KindCRL:
		c.serveCRL(w, r, i, true)
	default:
		w.Header().Set("Content-Type", "application/pkix-cert")
		_, _ = w.Write(i.Chain[0].Raw) // The client may be gone.
	}
}

// restored reports whether the database is an old backup that no admin has accepted. It may lack revocations then.
func (c *issuingCAs) restored() bool {
	code, _ := reason.CodeOf(c.keeper.Err())
	if code == reason.LedgerUnavailable { // The ledger may be down for long, and the answers must not wait in general.
		_, err := os.Stat(c.cfg.StatePath(UncheckedName))
		return err == nil
	}
	return code == reason.DatabaseRestored
}

// A crlSource is the crl.Source of one issuer.
type crlSource struct {
	cas    *issuingCAs
	issuer *issuers.Issuer
}

// State returns no state while a restore may have undone revocations that it cannot add.
func (s crlSource) State() (*crl.State, error) {
	// These come first, because one is forgotten as soon as the mirror has it.
	unlogged, known := s.cas.unlogged.of(s.issuer)
	if !known {
		return nil, nil
	}
	state, err := s.cas.services(s.issuer).listed.State()
	if state == nil || state.Imported != nil && s.cas.restored() {
		return nil, err
	}
	if len(unlogged) == 0 {
		return state, err
	}
	merged := *state
	merged.Entries = slices.Concat(unlogged, state.Entries) // A later entry replaces one with its serial number.
	return &merged, err
}

// serveImported answers an OCSP request that asks about an imported certificate, and reports whether it has. It uses
// the database only for serial numbers that the mirror does not have, unless the service is frozen. The old ledger
// then lacks the newest revocations.
func (o *ocspRelay) serveImported(w http.ResponseWriter, r *http.Request, q *question) bool {
	c := o.checker.cas
	if q == nil || len(q.ids) > ocsp.DefaultMaxRequests || !c.State().Endorsed(q.issuer) {
		return false
	}
	serials := make([]*big.Int, len(q.ids))
	unpublished := false
	for n, id := range q.ids {
		published, _ := o.checker.mirrored(q.issuer.Chain[0], id.Serial) // After a failure, the database decides.
		serials[n] = id.Serial
		unpublished = unpublished || !published
	}
	if !unpublished && c.cfg.Destination == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), relayTimeout)
	defer cancel()
	handler, err := o.importedResponder(q.issuer).Handler(ctx, serials)
	switch {
	case handler == nil && err == nil:
		return false
	case err != nil || c.restored(): // The nodes would call an imported certificate unknown.
		_, _ = w.Write(xocsp.TryLaterErrorResponse)
	default:
		serveOCSP(w, r.WithContext(ctx), handler)
	}
	return true
}

// serveUnlogged answers an OCSP request about a certificate that the log may wrongly have as good after a restore, and
// reports whether it has. That is any certificate until the service has compared its database with the log.
func (o *ocspRelay) serveUnlogged(w http.ResponseWriter, r *http.Request, q *question) bool {
	if q == nil {
		return false
	}
	c := o.checker.cas
	unlogged, known := c.unlogged.of(q.issuer)
	isUnlogged := func(id certID) bool { return entryOf(unlogged, id.Serial) != nil }
	if known && !slices.ContainsFunc(q.ids, isUnlogged) {
		return false
	}
	if !known || !c.State().Endorsed(q.issuer) {
		_, _ = w.Write(xocsp.TryLaterErrorResponse)
		return true
	}
	handler, err := o.importedResponder(q.issuer).HandlerForAny()
	if err != nil {
		_, _ = w.Write(xocsp.TryLaterErrorResponse)
		return true
	}
	ctx, cancel := context.WithTimeout(r.Context(), relayTimeout)
	defer cancel()
	serveOCSP(w, r.WithContext(ctx), handler)
	return true
}

// serveOCSP passes a request to one of the service's own responders.
func serveOCSP(w http.ResponseWriter, r *http.Request, responder http.Handler) {
	if r.Method == http.MethodPost {
		r = ocsppath.WithPath(r, ocspPath)
	}
	responder.ServeHTTP(w, r)
}

// entryOf returns the entry with a serial number, or nil.
func entryOf(entries []crl.Entry, serial *big.Int) *crl.Entry {
	n := slices.IndexFunc(entries, func(e crl.Entry) bool { return e.Serial.Cmp(serial) == 0 })
	if n < 0 {
		return nil
	}
	return &entries[n]
}

// importedResponder returns the responder for an issuer's imported certificates.
func (o *ocspRelay) importedResponder(i *issuers.Issuer) *imported.Responder {
	c := o.checker.cas
	own := c.services(i)
	if responder := own.imports.Load(); responder != nil {
		return responder
	}
	responder := c.imported.NewResponder(imported.ResponderConfig{
		CA:     i.Chain[0],
		Key:    i.Key,
		Prefix: ocspPath,
		AsOf:   o.env.Mirror.AsOf,
		Status: func(serial *big.Int) (ocsp.CertStatus, error) {
			return o.checker.mirroredStatus(i, serial)
		},
		Logger: o.env.Logger,
	})
	if i.Key != nil { // Otherwise a later request may find the key.
		own.imports.CompareAndSwap(nil, responder)
	}
	return responder
}

// mirroredStatus returns what the service knows about a certificate on the ledger.
func (j *ocspChecker) mirroredStatus(i *issuers.Issuer, serial *big.Int) (ocsp.CertStatus, error) {
	unlogged, known := j.cas.unlogged.of(i) // These come first, as in crlSource.State.
	if !known {
		return ocsp.CertStatus{}, reason.New(reason.CRLNotReady, "the database has not been compared with the log")
	}
	state, err := j.cas.services(i).revoked.State()
	if state == nil {
		return ocsp.CertStatus{}, reason.New(reason.CRLNotReady, "%v", err)
	}
	for _, entries := range [][]crl.Entry{state.Entries, unlogged} {
		if e := entryOf(entries, serial); e != nil {
			return imported.RevokedStatus(e.Since, e.Reason), nil
		}
	}
	published, err := j.mirrored(i.Chain[0], serial)
	return ocsp.CertStatus{Known: published, State: ocsp.Good}, err
}
