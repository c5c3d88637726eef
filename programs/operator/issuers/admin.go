package issuers

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Mount adds the admin routes.
func (s *Set) Mount(api *admin.API) {
	route := func(path, action, summary string) admin.Route {
		return admin.Route{Pattern: "POST /admin/" + path, Role: admin.RoleCA, Action: action, Summary: summary,
			Revokes: strings.HasSuffix(action, ".retire")}
	}
	admin.Add(api, route("issuers/list", "issuer.list", "List the issuing CAs."), s.list)
	admin.Add(api, route("issuers/add", "issuer.add", "Add an issuing CA, or change where its key is."), s.add)
	admin.Add(api, route("issuers/default", "issuer.default", "Make an issuing CA sign all new certificates."),
		s.makeDefault)
	admin.Add(api, route("issuers/retire", "issuer.retire", "Take an issuing CA out of the trusted set."), s.retire)
	admin.Add(api, route("roots/list", "root.list", "List the roots."), s.listRoots)
	admin.Add(api, route("roots/install", "root.install",
		"Install a root's CRL, or a new root with its cross-certificates."), s.install)
	admin.Add(api, route("roots/retire", "root.retire", "Stop serving clients that trust only this root."),
		s.retireRoot)
}

// An IssuerInfo describes an issuing CA.
type IssuerInfo struct {
	ID      string `json:"id"`
	Subject string `json:"subject"`
	// State is "default", "staged" (never the default yet), "serving" (an earlier default), "revoked" (by its root's
	// CRL), "not-yet-valid", "expired" or "retired".
	State    string    `json:"state"`
	Root     string    `json:"root"` // the id of its root
	NotAfter time.Time `json:"not_after"`
	Key      string    `json:"key"`
	Valid    int64     `json:"valid"` // how many of its certificates are neither expired nor revoked
	// MissingOn names the running instances that need its key and have not opened it.
	MissingOn []string `json:"missing_on,omitempty"`

	lastExpiry int64 // of its certificates, in Unix milliseconds
}

// A NewIssuer adds an issuing CA.
type NewIssuer struct {
	Chain [][]byte `json:"chain"` // DER, with the issuing CA first and the root last
	Key   string   `json:"key"`   // a KMS URI without a PIN, or a path, which is relative to each instance's directory
}

// An IssuerChange names an issuing CA or a root.
type IssuerChange struct {
	ID    string `json:"id"`
	Force bool   `json:"force,omitempty"` // accept that clients or instances fail
}

// A ListRequest asks for a page of [IssuerInfo].
type ListRequest struct {
	admin.PageRequest
	// Uncounted leaves Valid at 0. The list then reads no certificate, so its cost does not grow with them.
	Uncounted bool `json:"uncounted,omitempty"`
}

// outline is like describe, but does not count the certificates.
func (s *Set) outline(ctx context.Context, state *State, i *Issuer) (info IssuerInfo, err error) {
	info = IssuerInfo{
		ID:       i.ID,
		Subject:  i.Chain[0].Subject.String(),
		State:    "staged",
		Root:     i.rootID(),
		NotAfter: i.notAfter,
		Key:      i.keyName,
	}
	switch {
	case i.retired:
		info.State = "retired"
	case i.revoked:
		info.State = "revoked"
	case !i.Started(state.at):
		info.State = "not-yet-valid"
	case !i.current(state.at):
		info.State = "expired"
	case i == state.Issuers[0]:
		info.State = "default"
	case i.Used():
		info.State = "serving"
	}
	if i.current(state.at) {
		info.MissingOn, err = s.withoutKey(ctx, i.ID)
	}
	return info, err
}

func (s *Set) describe(ctx context.Context, state *State, i *Issuer) (IssuerInfo, error) {
	info, err := s.outline(ctx, state, i)
	if err != nil {
		return info, err
	}
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT COUNT(CASE WHEN revoked = 0 THEN 1 END), COALESCE(MAX(not_after), 0)
		FROM enroll_requests WHERE issuer = $1 AND refusal = 0 AND not_after > $2`,
		fmt.Sprintf("%x", [32]byte(ledger.Sum(i.Chain[0].Raw))), s.cfg.Now().UnixMilli()).Scan(&info.Valid,
		&info.lastExpiry)
	if err != nil {
		return info, err
	}

	// The service finds imported certificates by their issuer's key, so a renewed issuer passes them on.
	renewed := slices.ContainsFunc(state.Issuers, func(o *Issuer) bool {
		return !o.retired && o.Started(state.at) && o.Outlives(i)
	})
	if renewed {
		return info, nil
	}
	valid, lastExpiry, err := imported.Validity(ctx, s.cfg.DB, imported.IssuerKey(i.Chain[0]), s.cfg.Now())
	if err != nil {
		return info, err
	}
	info.Valid += valid
	info.lastExpiry = max(info.lastExpiry, lastExpiry)
	return info, nil
}

// issuer reads the database and returns one issuer.
func (s *Set) issuer(ctx context.Context, id string) (*State, *Issuer, IssuerInfo, error) {
	state, err := s.refresh(ctx)
	if err != nil {
		return nil, nil, IssuerInfo{}, err
	}
	i := state.Issuer(id)
	if i == nil {
		return nil, nil, IssuerInfo{}, reason.New(reason.NotFound,
			"there is no issuer %.64q; see quorate authority issuer list", id)
	}
	info, err := s.describe(ctx, state, i)
	return state, i, info, err
}

// changedMeanwhile returns the error for a statement that has not found an issuer as it was read.
func changedMeanwhile() error {
	return reason.New(reason.IssuerInUse,
		"another admin has just changed the issuers; see quorate authority issuer list")
}

// reread describes an issuer after a change.
func (s *Set) reread(ctx context.Context, id string) (IssuerInfo, error) {
	_, _, info, err := s.issuer(ctx, id)
	return info, err
}

func (s *Set) list(ctx context.Context, in ListRequest) (page admin.Page[IssuerInfo], _ error) {
	state, err := s.refresh(ctx)
	if err != nil {
		return page, err
	}
	describe := s.describe
	if in.Uncounted {
		describe = s.outline
	}
	var items []IssuerInfo
	for _, i := range state.Issuers[slices.Index(state.Issuers, state.Issuer(in.After))+1:] {
		info, err := describe(ctx, state, i)
		if err != nil {
			return page, err
		}
		items = append(items, info)
	}
	return admin.NewPage(in.PageRequest, items, func(i IssuerInfo) string { return i.ID }), nil
}

func (s *Set) add(ctx context.Context, in NewIssuer) (IssuerInfo, error) {
	chain, err := x509.ParseCertificates(bytes.Join(in.Chain, nil))
	if err != nil || len(chain) == 0 {
		return IssuerInfo{}, reason.New(reason.BadRequest, "the chain must be a list of certificates in DER")
	}
	if in.Key == "" || keystore.Redact(in.Key) != in.Key {
		return IssuerInfo{}, reason.New(reason.BadRequest,
			"the key must be a path or a URI without a PIN; use pin-source instead of pin-value")
	}
	if err := authority.CheckChain(chain, chain[0].PublicKey, s.cfg.Now()); err != nil {
		return IssuerInfo{}, err
	}
	state, err := s.refresh(ctx)
	if err != nil {
		return IssuerInfo{}, err
	}
	id := ca.ID(chain[0])
	root := chain[len(chain)-1]
	if r := state.Root(ca.ID(root)); r != nil && r.retired {
		return IssuerInfo{}, reason.New(reason.CANotUsable, "the root %s is retired", r.ID)
	}
	if err := state.checkRenewal(chain[0]); err != nil {
		return IssuerInfo{}, err
	}
	admin.Target(ctx, "issuer:"+id, "root="+ca.ID(root))
	err = store.Transact(ctx, s.cfg.DB, func(t *store.Tx) error {
		insertRoot(t, root)
		t.Change(`INSERT INTO issuers (id, chain, key_name, added, precedence) VALUES ($1, $2, $3, $4, 0)
			ON CONFLICT (id) DO UPDATE SET key_name = $3, added = $4`,
			id, concat(chain), in.Key, s.cfg.Now().UnixMilli())
		return nil
	})
	if err != nil {
		return IssuerInfo{}, err
	}
	return s.reread(ctx, id)
}

// checkRenewal refuses a certificate that has the key of another issuer, unless it renews that issuer. Clients find an
// issuer by its name and key identifier, and the ledger by its key, so the three must stay together.
func (s *State) checkRenewal(cert *x509.Certificate) error {
	if s.stolen(cert) {
		return reason.New(reason.CANotUsable, "a root's CRL lists this key as compromised; use a new key")
	}
	for _, i := range s.Issuers {
		old := i.Chain[0]
		if i.hasKeyOf(cert) && (i.Used() || !i.retired) &&
			(!bytes.Equal(old.RawSubject, cert.RawSubject) || !bytes.Equal(old.SubjectKeyId, cert.SubjectKeyId)) {
			return reason.New(reason.CANotUsable, "issuer %s has the same key, with another subject or key identifier; renew it with quorate authority issuer request --chain, or use a new key", i.ID)
		}
	}
	return nil
}

func (s *Set) makeDefault(ctx context.Context, in IssuerChange) (IssuerInfo, error) {
	state, i, info, err := s.issuer(ctx, in.ID)
	if err != nil {
		return info, err
	}
	switch {
	case info.State == "default":
		return info, nil
	case !i.current(state.at):
		return info, reason.New(reason.CANotUsable, "issuer %s is %s", i.ID, info.State)
	case i.Err != nil:
		return info, reason.New(reason.IssuerNotReady, "%s cannot open the key %s; its log has the cause",
			s.cfg.Instance, i.keyName)
	case len(info.MissingOn) > 0 && !in.Force:
		return info, reason.New(reason.IssuerNotReady,
			"%s has not opened the key %s yet; copy it there, or stop that instance",
			strings.Join(info.MissingOn, ", "), i.keyName)
	}
	_, before := state.reach(state.Issuers[0])
	_, after := state.reach(i)
	for _, id := range before {
		if !slices.Contains(after, id) && !in.Force {
			return info, reason.New(reason.IssuerNotReady,
				"clients that trust only the root %s could not verify the service any more; install a cross-certificate with quorate authority root install, or use --force", id)
		}
	}
	admin.Target(ctx, "issuer:"+i.ID, fmt.Sprint("force=", in.Force))
	if err := s.cfg.Prepare(ctx, i, in.Force); err != nil {
		return info, err
	}
	changed, err := store.Changed(s.cfg.DB.ExecContext(ctx,
		`UPDATE issuers SET precedence = (SELECT MAX(precedence) + 1 FROM issuers) WHERE id = $1 AND retired = 0`,
		i.ID))
	if err != nil {
		return IssuerInfo{}, err
	}
	if !changed {
		return IssuerInfo{}, changedMeanwhile()
	}
	return s.reread(ctx, i.ID)
}

func (s *Set) retire(ctx context.Context, in IssuerChange) (IssuerInfo, error) {
	state, i, _, err := s.issuer(ctx, in.ID)
	if err != nil {
		return IssuerInfo{}, err
	}
	signing, err := s.instances(ctx, func(other instance) bool { return other.signs == i.ID })
	if err != nil {
		return IssuerInfo{}, err
	}
	info, err := s.describe(ctx, state, i) // Counting after the instances have stopped signing misses no certificate.
	if err != nil {
		return info, err
	}
	switch {
	case i.retired:
		return info, nil
	case i == state.Issuers[0]:
		return info, reason.New(reason.IssuerInUse, "issuer %s is the default; make another one the default first",
			i.ID)
	case len(signing) > 0 && !in.Force:
		return info, reason.New(reason.IssuerInUse, "%s still signs with issuer %s", strings.Join(signing, ", "), i.ID)
	case info.Valid > 0 && !in.Force:
		return info, reason.New(reason.IssuerInUse,
			"%d of its certificates are valid, the last at most until %s; wait, revoke them, or use --force",
			info.Valid, time.UnixMilli(info.lastExpiry).UTC().Format(time.RFC3339))
	}
	admin.Target(ctx, "issuer:"+i.ID, fmt.Sprint("force=", in.Force))
	changed, err := store.Changed(s.cfg.DB.ExecContext(ctx,
		`UPDATE issuers SET retired = 1, serves_until = $2 WHERE id = $1 AND precedence = $3`,
		i.ID, info.lastExpiry, i.precedence))
	if err != nil {
		return IssuerInfo{}, err
	}
	if !changed {
		return IssuerInfo{}, changedMeanwhile()
	}
	return s.reread(ctx, i.ID)
}
