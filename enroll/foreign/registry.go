// Package foreign decides which devices of vendors outside the consortium an operator's service admits. It keeps the
// vendors' CA certificates, the delivery notes and the vendors' CRLs in SQL, so that all instances agree. It does not
// use the ledger: package enroll publishes and revokes the devices. docs/guides/operator/foreign.md is the guide.
//
// The same SQL conditions admit a device and check it later. A change, such as a new CRL, marks the devices that it
// affects, and any instance then revokes them.
package foreign

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxCertificates = 256 // of one CA
	maxCRLs         = 64  // URLs of one CA
)

// NoCRL is the only element of [CA.CRLs] for a CA whose CRLs the service is not to follow.
const NoCRL = "none"

// A CA is the registration of a vendor's CA.
type CA struct {
	// Name stands for the vendor in the inventory, in DNS names and on the ledger. It starts with "foreign-".
	Name string `json:"name"`
	// Certificates are the vendor's roots and intermediates in DER. Devices may send further intermediates.
	Certificates [][]byte `json:"certificates"`
	// Identifier says what identifies a device, as ledger.ParseIdentifier reads it. The default is "names".
	Identifier string `json:"identifier,omitempty"`
	// Profile is "small-cell" or "iot". It selects the default template. The default is "iot".
	Profile string `json:"profile,omitempty"`
	// AdmitAll admits every device of the CA, also those on no delivery note.
	AdmitAll bool `json:"admit_all,omitempty"`
	// CRLs are the URLs to follow. If there are none, the service follows those in the devices' chains.
	CRLs []string `json:"crls,omitempty"`
}

// A Status is a CA with what the service has learned about it.
type Status struct {
	CA
	Subjects []string  `json:"subjects"` // of the certificates
	Expires  time.Time `json:"expires"`  // the earliest expiry of a certificate that is still valid, or else the latest
	Devices  int       `json:"devices"`  // enrolled, and not revoked by the service
	Followed []CRL     `json:"followed,omitempty"`
}

// Config configures a Registry.
type Config struct {
	DB       *store.DB        // from servicedb.Open
	Outbound outbound.Policy  // for CRLs
	Now      func() time.Time // the clock
}

// A Registry has an operator's foreign CAs. It is safe for concurrent use. A refusal is a *reason.Error.
type Registry struct {
	cfg    Config
	reads  *store.Statements
	http   *http.Client
	loaded atomic.Pointer[snapshot]
}

// A snapshot has the parsed CAs of one revision, in the order of their names.
type snapshot struct {
	revision int64
	cas      []*vendor
}

// A vendor is a parsed CA.
type vendor struct {
	CA
	certificates []*x509.Certificate
	roots        *x509.CertPool // the certificates that none of the others issued
	identifier   ledger.Identifier
	profile      uint64
}

// New returns a Registry. It does not contact the database.
func New(cfg Config) *Registry {
	return &Registry{
		cfg:   cfg,
		reads: store.NewStatements(cfg.DB),
		http: outbound.New(outbound.Config{Policy: cfg.Outbound,
			Timeout: fetchTimeout, MaxBody: maxCRLSize, Redirect: followFew}),
	}
}

func refused(format string, args ...any) error {
	return reason.New(reason.ForeignCARefused, format, args...)
}

// parse checks the form of a registration.
func parse(ca CA) (v *vendor, err error) {
	ca.Identifier = cmp.Or(ca.Identifier, "names")
	ca.Profile = cmp.Or(ca.Profile, string(authority.IoT))
	v = &vendor{CA: ca, roots: x509.NewCertPool()}
	switch {
	case !ledger.ValidForeignName(ca.Name):
		return nil, refused("the name %.80q is not %q and up to 24 lower-case letters, digits and inner hyphens",
			ca.Name, ledger.ForeignPrefix)
	case len(ca.Certificates) == 0 || len(ca.Certificates) > maxCertificates || len(ca.CRLs) > maxCRLs:
		return nil, refused("a CA has 1 to %d certificates and at most %d CRLs; got %d and %d",
			maxCertificates, maxCRLs, len(ca.Certificates), len(ca.CRLs))
	case !authority.Template(ca.Profile).IsDevice():
		return nil, refused("%.80q is not a profile of devices; use small-cell or iot", ca.Profile)
	}
	i := slices.IndexFunc(ca.CRLs, func(u string) bool { return !isHTTP(u) })
	if i >= 0 && !slices.Equal(ca.CRLs, []string{NoCRL}) {
		return nil, refused("%.200q is not an http or https URL", ca.CRLs[i])
	}
	p, _ := profile.ByName(ca.Profile)
	v.profile = uint64(p.ID)
	if v.identifier, err = ledger.ParseIdentifier(ca.Identifier, ""); err != nil {
		return nil, refused("%v", err)
	}
	for i, der := range ca.Certificates {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, refused("certificate %d: %v", i+1, err)
		}
		if !hasUsableKey(cert) {
			return nil, refused("the key of %q is not RSA, ECDSA or Ed25519", cert.Subject)
		}
		if !cert.IsCA && cert.Version > 1 {
			return nil, refused("%q is not a CA certificate", cert.Subject)
		}
		v.certificates = append(v.certificates, cert)
	}
	for _, cert := range v.certificates {
		if issued(cert, cert) ||
			!slices.ContainsFunc(v.certificates, func(parent *x509.Certificate) bool { return issued(parent, cert) }) {
			v.roots.AddCert(cert)
		}
	}
	return v, nil
}

func isHTTP(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && len(text) <= 500
}

// current returns the CAs as the database has them now.
func (r *Registry) current(ctx context.Context) ([]*vendor, error) {
	next := new(snapshot)
	if err := r.reads.QueryRowContext(ctx, `SELECT revision FROM foreign_revision`).Scan(&next.revision); err != nil {
		return nil, err
	}
	if s := r.loaded.Load(); s != nil && s.revision == next.revision {
		return s.cas, nil
	}
	cas, err := store.Collect(ctx, r.reads, func(ca *CA) []any { return []any{store.JSON(ca)} },
		`SELECT definition FROM foreign_cas`)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(cas, func(a, b CA) int { return strings.Compare(a.Name, b.Name) })
	for _, ca := range cas {
		v, err := parse(ca)
		if err != nil {
			return nil, fmt.Errorf("reading the foreign CA %s: %v", ca.Name, err)
		}
		next.cas = append(next.cas, v)
	}
	r.loaded.Store(next)
	return next.cas, nil
}

func (r *Registry) vendor(ctx context.Context, name string) (*vendor, error) {
	cas, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(cas, func(v *vendor) bool { return v.Name == name }); i >= 0 {
		return cas[i], nil
	}
	return nil, unknown(name)
}

func unknown(name string) error { return refused("there is no foreign CA %.80q", name) }

// change applies a change to a CA or its delivery notes, and schedules the revocation of the enrolled devices that the
// CA then no longer admits. Unless revoke is set, it refuses a change that affects such a device.
func (r *Registry) change(ctx context.Context, ca string, revoke bool, apply func(*store.Tx) error) error {
	return store.Transact(ctx, r.cfg.DB, func(t *store.Tx) error {
		t.Change(`UPDATE foreign_revision SET revision = revision + 1`)
		refusal := apply(t)
		if err := t.Err(); err != nil {
			return err // It comes first, because apply may have taken a failed statement for a missing row.
		}
		if refusal != nil {
			return refusal
		}
		n, err := t.Exec(
			`UPDATE foreign_devices AS d SET check_at = 0 WHERE ca = $1 AND ended = 0 AND check_at > 0 AND NOT `+
				admitted, ca)
		if err != nil {
			return err
		}
		if n > 0 && !revoke {
			return refused("%s would no longer admit %d of its enrolled devices; add --revoke to revoke them", ca, n)
		}
		return nil
	})
}

// Add registers a CA, and fetches its CRLs. An unreachable CRL is not an error; [Registry.Status] reports it.
func (r *Registry) Add(ctx context.Context, ca CA) error {
	return r.put(ctx, ca, false,
		`INSERT INTO foreign_cas (name, definition, key_ids, admit_all) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
		refused("the foreign CA %s exists already", ca.Name))
}

// Update replaces a CA's registration, and fetches its CRLs again. The identifier and the profile cannot change,
// because the ledger has them. Update refuses to drop enrolled devices unless revoke is set.
func (r *Registry) Update(ctx context.Context, ca CA, revoke bool) error {
	old, err := r.vendor(ctx, ca.Name)
	if err != nil {
		return err
	}
	if ca.Identifier != old.Identifier || ca.Profile != old.Profile {
		return refused("the identifier and the profile of %s must stay %s and %s", ca.Name, old.Identifier, old.Profile)
	}
	return r.put(ctx, ca, revoke,
		`UPDATE foreign_cas SET definition = $2, key_ids = $3, admit_all = $4 WHERE name = $1`, unknown(ca.Name))
}

// put stores a CA with a statement. unchanged is the error if that changes no row.
func (r *Registry) put(ctx context.Context, ca CA, revoke bool, statement string, unchanged error) error {
	v, err := parse(ca)
	if err != nil {
		return err
	}
	var keys []string
	for _, cert := range v.certificates {
		keys = append(keys, keyID(cert))
	}
	definition, _ := json.Marshal(v.CA) // strings cannot fail
	err = r.change(ctx, ca.Name, revoke, func(t *store.Tx) error {
		if !t.Change(statement, ca.Name, string(definition), strings.Join(keys, " "),
			map[bool]int{true: 1}[ca.AdmitAll]) {
			return unchanged
		}
		return setCRLs(t, v)
	})
	if err != nil {
		return err
	}
	return r.fetchDue(ctx, `ca = $2`, ca.Name)
}

// Remove removes a CA with its delivery notes and CRLs. If it has enrolled devices, revoke must be set.
func (r *Registry) Remove(ctx context.Context, name string, revoke bool) error {
	return r.change(ctx, name, revoke, func(t *store.Tx) error {
		if !t.Change(`DELETE FROM foreign_cas WHERE name = $1`, name) {
			return unknown(name)
		}
		t.Change(`UPDATE foreign_notes SET state = 'discarded' WHERE ca = $1`, name)
		t.Change(`DELETE FROM foreign_crls WHERE ca = $1`, name)
		t.Change(`DELETE FROM foreign_revoked WHERE ca = $1`, name)
		return nil
	})
}

// List returns the CAs whose names follow after, in the order of their names and without their numbers of devices.
func (r *Registry) List(ctx context.Context, after string) (list []Status, err error) {
	cas, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range cas {
		if v.Name <= after {
			continue
		}
		s := Status{CA: v.CA}
		now := r.cfg.Now()
		for _, cert := range v.certificates {
			end := cert.NotAfter
			if s.Expires.Before(now) && end.After(s.Expires) || end.After(now) && end.Before(s.Expires) {
				s.Expires = end
			}
			s.Subjects = append(s.Subjects, cert.Subject.String())
		}
		if s.Followed, err = r.crls(ctx, `ca = $1`, v.Name); err != nil {
			return nil, err
		}
		list = append(list, s)
	}
	return list, nil
}

// Status describes one CA.
func (r *Registry) Status(ctx context.Context, name string) (Status, error) {
	list, err := r.List(ctx, "")
	if err != nil {
		return Status{}, err
	}
	i := slices.IndexFunc(list, func(s Status) bool { return s.Name == name })
	if i < 0 {
		return Status{}, unknown(name)
	}
	err = r.reads.QueryRowContext(ctx, `SELECT COUNT(*) FROM foreign_devices WHERE ca = $1 AND ended = 0`,
		name).Scan(&list[i].Devices)
	return list[i], store.Wrap("reading the status of foreign CAs", err)
}

// Check refuses a name that no CA has.
func (r *Registry) Check(ctx context.Context, name string) error {
	_, err := r.vendor(ctx, name)
	return err
}
