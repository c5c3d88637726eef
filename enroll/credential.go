package enroll

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// DefaultCredentialLifetime is how long a credential can be used if its settings have no expiry.
	DefaultCredentialLifetime = 30 * 24 * time.Hour
	// Unlimited is the value of CredentialSettings.Uses for no limit.
	Unlimited = -1

	maxLabel     = 200 // bytes
	secretColumn = "enroll_credentials.secret"
)

// Never returns the value of CredentialSettings.Expires for no expiry, which is that of RFC 5280 section 4.1.2.5.
func Never() time.Time { return time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC) }

// The states of a credential. Only an active one can be used. The accounts and certificates that came from an expired
// or used one keep working.
const (
	CredentialDisabled = "disabled"
	CredentialActive   = "active"
	CredentialUsed     = "used"
	CredentialExpired  = "expired"
	CredentialRevoked  = "revoked"
)

// CredentialSettings say what the holder of a credential can get. A change also applies to the credential's ACME
// accounts and to the renewals of its certificates.
type CredentialSettings struct {
	Label  string `json:"label,omitempty"` // a note for admins
	Policy Policy `json:"policy,omitempty"`
	// Wildcards lets a pattern in the policy also grant the wildcard certificate of the same name. Unless the
	// credential is open, that may cover the service's hosts and the names of other credentials.
	Wildcards bool `json:"wildcards,omitempty"`
	// Template is the template of the certificates, as in [Request]. An open credential without one gets the template
	// "server" with only the usage serverAuth.
	Template string `json:"template,omitempty"`
	// NFInstanceID and NFTypes, if set, are put into every certificate (3GPP TS 33.310 clause 6.1.3c).
	NFInstanceID string   `json:"nfInstanceId,omitempty"`
	NFTypes      []string `json:"nfTypes,omitempty"`
	// Uses is how often the secret can be used in all. Zero means once. A use is a new ACME account, or a certificate
	// by another protocol. An account's orders and renewals by certificate are not uses.
	// See also [Unlimited].
	Uses int `json:"uses,omitempty"`
	// Expires is when the secret can no longer be used. Zero means DefaultCredentialLifetime from now. See also
	// [Never].
	Expires time.Time `json:"expires,omitzero"`
	// Disabled switches the credential off. Nothing can enrol or renew with it, but its ACME accounts can still revoke.
	Disabled bool `json:"disabled,omitempty"`
	// RenewalOnly means that nobody can enrol with the credential, so it serves only the imported certificates that are
	// attached to it. It has no secret and no directory, and shares a name with an open credential that also lists that
	// name exactly. RenewalOnly cannot change.
	RenewalOnly bool `json:"renewalOnly,omitempty"`

	// Directory, if set, gives the credential its own ACME directory at /acme/DIRECTORY/directory. Its accounts work
	// only there. It cannot change; see [ValidDirectory] for its form.
	Directory string `json:"directory,omitempty"`
	// Open lets anybody create an account in the directory, and get names by challenges alone. An open credential has
	// no secret, no allow rules and no NF instance id. Its defaults are DefaultOpenDirectory, Unlimited and Never. Open
	// cannot change, because the accounts would then get what was meant for others.
	Open bool `json:"open,omitempty"`
	// SelfRenewal lets the key of a certificate from one of its ACME accounts renew that certificate, without a
	// challenge and for as long as the account is valid. That is what "step ca renew" does.
	SelfRenewal bool `json:"selfRenewal,omitempty"`
	// Challenges limits the types of challenge to some of [ChallengeTypes]. Empty means all.
	Challenges []string `json:"challenges,omitempty"`
	// Networks are those in which the hosts of DNS names may be validated, although they are not public. The networks
	// of the policy's challenge rules count too.
	Networks []netip.Prefix `json:"networks,omitempty"`
}

// HasSecret reports whether clients enrol with a secret of the credential.
func (s *CredentialSettings) HasSecret() bool { return !s.Open && !s.RenewalOnly }

// A Credential lets one of the operator's own systems enrol. Its ID and Secret are an external account binding in ACME
// (RFC 8555 section 7.3.4), a shared secret in CMP, a user name and password in EST, and a challenge in SCEP.
type Credential struct {
	ID string `json:"id"` // lower-case letters and digits
	// Secret is set only by Add and Rotate, and only if the credential has one. It has 43 letters and digits. ACME
	// reads them as base64url.
	Secret string `json:"secret,omitempty"`
	CredentialSettings
	Status  string    `json:"status"`
	Used    int       `json:"used"`
	Created time.Time `json:"created"`
	Revoked time.Time `json:"revoked,omitzero"`
	// ServiceURL, DirectoryURL and Warning are set only by the admin API. See [Service.Warning].
	ServiceURL   string `json:"serviceUrl,omitempty"` // the service's HTTPS address, without a path
	DirectoryURL string `json:"directoryUrl,omitempty"`
	Warning      string `json:"warning,omitempty"`

	encrypted []byte
}

// CredentialsConfig configures [Credentials]. All fields but Hosts are required.
type CredentialsConfig struct {
	DB      *store.DB // from servicedb.Open
	Secrets *secrets.Store
	// CheckNames is [Issuer.CheckNames].
	CheckNames func(ctx context.Context, template string, names Names) error
	// Hosts returns the service's own host names and addresses. No credential grants such a name.
	Hosts func() []string
	Now   func() time.Time
}

// Credentials stores credentials and decides what they grant. Its methods are safe for concurrent use, and may return
// ErrUnavailable. Those that an admin calls refuse an unknown id with reason.CredentialNotFound.
type Credentials struct {
	cfg     CredentialsConfig
	journal journal
	service *Service // nil unless a running service has these credentials; only that can ask the ledger
}

// NewCredentials returns the credentials in a database. A [Service] has its own; see [Service.Credentials].
func NewCredentials(cfg CredentialsConfig) *Credentials {
	if cfg.Hosts == nil {
		cfg.Hosts = func() []string { return nil }
	}
	return &Credentials{cfg: cfg, journal: journal{db: cfg.DB, reads: store.NewStatements(cfg.DB)}}
}

// Add creates a credential and returns it with its secret.
func (c *Credentials) Add(ctx context.Context, settings CredentialSettings) (*Credential, error) {
	now := c.cfg.Now()
	if !settings.Expires.IsZero() && !settings.Expires.After(now) {
		return nil, invalidSettings("the expiry %s is in the past", settings.Expires.Format(time.RFC3339))
	}
	if err := c.check(ctx, &settings); err != nil {
		return nil, err
	}
	// A unique index decides between parallel calls.
	if other, err := c.ByDirectory(ctx, settings.Directory); err == nil {
		return nil, invalidSettings("credential %s has the directory %q; update it, or choose another name",
			other.ID, settings.Directory)
	}
	id := fmt.Sprintf("%011x%s", now.UnixMilli(), strings.ToLower(rand.Text()[:9]))
	return c.withNewSecret(ctx, id, func(t *store.Tx, encrypted []byte) {
		t.Change(`INSERT INTO enroll_credentials (id, secret, settings, label, template, uses, expires, created)
			VALUES ($1, $2, '', '', '', 0, 0, $3)`, id, encrypted, now.UnixMilli())
		settings.save(t, id)
	})
}

// Rotate replaces a credential's secret, and returns the credential with the new one. It also ends the binding keys
// that were imported for the credential, and changes nothing else.
func (c *Credentials) Rotate(ctx context.Context, id string) (*Credential, error) {
	old, err := c.unrevoked(ctx, id)
	if err != nil {
		return nil, err
	}
	if !old.HasSecret() {
		return nil, invalidSettings("credential %s has no secret; add another credential to get one", id)
	}
	return c.withNewSecret(ctx, id, func(t *store.Tx, encrypted []byte) {
		t.Change(`UPDATE enroll_credentials SET secret = $2 WHERE id = $1 AND revoked = 0`, id, encrypted)
		t.Change(endBindings, id)
	})
}

const endBindings = `UPDATE acme_bindings SET secret = NULL WHERE credential = $1`

// withNewSecret generates a secret, lets save store it, and returns the credential with it.
func (c *Credentials) withNewSecret(
	ctx context.Context, id string, save func(t *store.Tx, encrypted []byte),
) (*Credential, error) {
	// In base64url this is exactly 32 bytes. HS256 needs that many, and dehydrated needs a multiple of 16.
	secret := (rand.Text() + rand.Text())[:42] + "A"
	encrypted, err := c.cfg.Secrets.Encrypt(ctx, c.cfg.DB, secretColumn, id, []byte(secret))
	if err != nil {
		return nil, unavailable(err)
	}
	if err := c.journal.write(ctx, func(t *store.Tx) { save(t, encrypted) }); err != nil {
		return nil, err
	}
	credential, err := c.unrevoked(ctx, id)
	if err != nil {
		return nil, err
	}
	if credential.HasSecret() {
		credential.Secret = secret
	}
	return credential, nil
}

// Update replaces all settings of a credential that is not revoked.
func (c *Credentials) Update(ctx context.Context, id string, settings CredentialSettings) (*Credential, error) {
	old, err := c.unrevoked(ctx, id)
	if err != nil {
		return nil, err
	}
	if settings.Directory != old.Directory || settings.Open != old.Open || settings.RenewalOnly != old.RenewalOnly {
		return nil, invalidSettings("a credential keeps its directory, and stays open, closed or only for renewals; add another one")
	}
	if err := c.check(ctx, &settings); err != nil {
		return nil, err
	}
	if err := c.journal.write(ctx, func(t *store.Tx) { settings.save(t, id) }); err != nil {
		return nil, err
	}
	return c.unrevoked(ctx, id)
}

func (s *CredentialSettings) save(t *store.Tx, id string) {
	t.Fail(catalog.Use(t, s.Template))
	data, _ := json.Marshal(s) // check has limited the year, so this cannot fail
	flag := map[bool]int{true: 1}
	if !t.Change(`UPDATE enroll_credentials SET settings = $2, label = $3, template = $4, uses = $5, expires = $6,
		directory = $7, is_open = $8, disabled = $9, renewal_only = $10 WHERE id = $1 AND revoked = 0`,
		id, string(data), s.Label, s.Template, s.maxUses(), s.Expires.UnixMilli(), s.Directory, flag[s.Open],
		flag[s.Disabled], flag[s.RenewalOnly]) {
		return
	}
	const insert = `INSERT INTO enroll_credential_names (credential, name) VALUES ($1, $2) ON CONFLICT DO NOTHING`
	t.Change(`DELETE FROM enroll_credential_names WHERE credential = $1`, id)
	for _, r := range s.Policy {
		if r.Action != Deny && r.isExact() {
			t.Change(insert, id, r.Name)
		}
	}
	if s.NFInstanceID != "" {
		t.Change(insert, id, s.NFInstanceID)
	}
}

func (s *CredentialSettings) maxUses() int64 {
	if s.Uses == Unlimited {
		return math.MaxInt64
	}
	return int64(s.Uses)
}

// Revoke revokes a credential for ever. That deactivates its ACME accounts and ends the renewal of its certificates. If
// certificates is set, Revoke also schedules the revocation of those that have not expired, and returns their number. A
// running [Service] then revokes them with the reason privilegeWithdrawn. Imported certificates count too; see
// [imported.RevokeCredential]. Revoke can be repeated.
func (c *Credentials) Revoke(ctx context.Context, id string, certificates bool) (scheduled int64, err error) {
	if _, err := c.Get(ctx, id); err != nil {
		return 0, err
	}
	now := c.cfg.Now().UnixMilli()
	err = c.journal.write(ctx, func(t *store.Tx) {
		if certificates {
			scheduled = imported.RevokeCredential(t, id, c.cfg.Now())
		}
		// This waits for the transactions that have locked the credential, so the next statements see their rows.
		t.Change(`UPDATE enroll_credentials SET revoked = $2, secret = NULL WHERE id = $1 AND revoked = 0`, id, now)
		t.Change(`UPDATE acme_accounts SET status = 'deactivated', contact = 'null' WHERE credential_id = $1`, id)
		t.Change(endBindings, id)
		if certificates {
			// An imported certificate may have had another credential when it was renewed.
			issued, _ := t.Exec(`UPDATE enroll_requests SET revoke_for = $2
				WHERE id IN (SELECT id FROM enroll_requests WHERE credential <> '' AND credential = $1
					UNION SELECT id FROM enroll_requests WHERE family <> '' AND family IN (`+imported.FamiliesOf+`))
				AND refusal = 0 AND revoked = 0 AND revoke_for = 0 AND (state <> 'published' OR not_after > $3)`,
				id, reasonPrivilegeWithdrawn, now)
			scheduled += issued
			suspectHolders(t, `SELECT holder FROM enroll_requests WHERE credential <> '' AND credential = $1
				UNION `+imported.HoldersOf, id, now)
		}
	})
	return scheduled, err
}

// check refuses settings under which the CA would issue nothing, and puts them into canonical form.
func (c *Credentials) check(ctx context.Context, s *CredentialSettings) (err error) {
	if s.Open {
		s.Directory = cmp.Or(s.Directory, DefaultOpenDirectory)
		s.Uses = cmp.Or(s.Uses, Unlimited)
	}
	if s.Expires.IsZero() && s.Open {
		s.Expires = Never()
	} else if s.Expires.IsZero() {
		s.Expires = c.cfg.Now().Add(DefaultCredentialLifetime)
	}
	s.Uses = cmp.Or(s.Uses, 1)
	s.Expires = s.Expires.UTC().Truncate(time.Second)
	s.NFInstanceID = strings.ToLower(s.NFInstanceID)
	s.NFTypes = slices.Compact(slices.Sorted(slices.Values(s.NFTypes)))
	switch {
	case s.Uses < Unlimited:
		return reason.InField("uses",
			invalidSettings("the number of uses is %d; want at least 1, or -1 for no limit", s.Uses))
	case s.Expires.Year() < 1970 || s.Expires.Year() > 9999:
		return reason.InField("expires", invalidSettings("the expiry is in the year %d", s.Expires.Year()))
	case len(s.Label) > maxLabel || strings.ContainsFunc(s.Label, unicode.IsControl):
		return reason.InField("label", invalidSettings("the label must be one line of at most %d bytes", maxLabel))
	case s.RenewalOnly && s.Directory != "":
		return invalidSettings("a credential that is only for renewals cannot be open or have a directory")
	case s.NFInstanceID == "" && len(s.NFTypes) > 0:
		return reason.InField("nf-instance-id", invalidSettings("NF types need an NF instance id"))
	case s.NFInstanceID == "" && !slices.ContainsFunc(s.Policy, func(r Rule) bool { return r.Action != Deny }):
		return reason.InField("allow",
			invalidSettings("the credential grants no name; add an allow rule or a challenge rule"))
	}
	if s.Policy, err = s.Policy.normalize(); err != nil {
		return err
	}
	if err := s.checkACME(); err != nil {
		return err
	}
	if err := c.checkWithCA(ctx, s); err != nil {
		return err
	}
	for i := range s.Policy {
		s.Policy[i].Source = ""
	}
	return nil
}

// checkWithCA asks the CA about one name from each rule that grants DNS names, or about the rest if there is no such
// rule.
func (c *Credentials) checkWithCA(ctx context.Context, s *CredentialSettings) error {
	rest := Names{NFInstanceID: s.NFInstanceID, NFTypes: s.NFTypes}
	asked := false
	for _, r := range s.Policy {
		if r.Action == Deny {
			continue
		}
		if network, isIP := r.network(); isIP {
			rest.IP = append(rest.IP[:0], network.Addr())
			continue
		}
		names := Names{
			DNS:          []string{strings.Replace(r.Name, "*", "any-name", 1)},
			NFInstanceID: s.NFInstanceID,
			NFTypes:      s.NFTypes,
		}
		if err := c.checkLocalPattern(ctx, r); err != nil {
			return err
		}
		err := c.cfg.CheckNames(ctx, s.Template, names)
		if code, _ := reason.CodeOf(err); code == reason.NameNotAllowed && s.Template != "" && s.NFInstanceID == "" &&
			!s.Open {
			// The template may be for network functions that bring their instance id in an ACME authority token.
			names.NFInstanceID = "00000000-0000-4000-8000-000000000000"
			names.NFTypes = []string{"SEPP"}
			if c.cfg.CheckNames(ctx, s.Template, names) == nil {
				err = nil
			}
		}
		if refusal, ok := errors.AsType[*reason.Error](err); ok && refusal.Code == reason.NameNotAllowed {
			return reason.InField(r.field(), reason.New(refusal.Code, "%s%s", r.prefix(), refusal.Detail))
		}
		if err != nil {
			return err
		}
		asked = true
	}
	if asked {
		return nil
	}
	return c.cfg.CheckNames(ctx, s.Template, rest)
}

// checkLocalPattern refuses a challenge rule for a pattern below "local", unless the operator owns the domain. The
// namespace says that the domain has a DNS server, and is not left to whoever answers on the link.
func (c *Credentials) checkLocalPattern(ctx context.Context, r Rule) error {
	if c.service == nil || r.Action != Challenge || r.isExact() || !strings.HasSuffix(r.Name, ".local") {
		return nil
	}
	err := c.service.checkHost(ctx, r.Name, false)
	if _, refused := reason.CodeOf(err); refused {
		return invalidSettings("%sa challenge rule for %s needs the namespace; run quorate org update --add dns:%s, or list each name exactly", r.prefix(), r.Name, strings.TrimPrefix(r.Name, "*."))
	}
	return err
}

// Get returns a credential without its secret.
func (c *Credentials) Get(ctx context.Context, id string) (*Credential, error) {
	var where store.Where
	where.AndIf(`id = ?`, cmp.Or(id, "-"))
	found, err := c.query(ctx, &where, "id", 1)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, reason.New(reason.CredentialNotFound, "there is no credential %.64q", id)
	}
	return found[0], nil
}

// unrevoked is like Get, but refuses a revoked credential.
func (c *Credentials) unrevoked(ctx context.Context, id string) (*Credential, error) {
	credential, err := c.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	if credential.Status == CredentialRevoked {
		return nil, reason.New(reason.CredentialRefused, "credential %s is revoked", id)
	}
	return credential, nil
}

func (c *Credentials) query(ctx context.Context, where *store.Where, order string, limit int) ([]*Credential, error) {
	columns := func(into **Credential) []any {
		cr := new(Credential)
		*into = cr
		return []any{
			&cr.ID, &cr.encrypted, store.JSON(&cr.CredentialSettings), &cr.Used, store.Millis(&cr.Created),
			store.Millis(&cr.Revoked),
		}
	}
	var from store.Querier = c.cfg.DB
	if limit == 1 { // Each enrolment reads one credential.
		from = c.journal.reads
	}
	found, err := store.Collect(ctx, from, columns, fmt.Sprintf(`SELECT id, secret, settings, used, created, revoked
		FROM enroll_credentials WHERE %s ORDER BY %s LIMIT %d`, where, order, limit), where.Args...)
	if err != nil {
		return nil, unavailable(err)
	}
	for _, cr := range found {
		cr.Created = cr.Created.UTC()
		cr.Revoked = cr.Revoked.UTC()
		if cr.Revoked.UnixMilli() == 0 {
			cr.Revoked = time.Time{}
		}
		cr.Status = cr.status(c.cfg.Now())
	}
	return found, nil
}

func (c *Credential) status(now time.Time) string {
	switch {
	case !c.Revoked.IsZero():
		return CredentialRevoked
	case c.Disabled:
		return CredentialDisabled
	case int64(c.Used) >= c.maxUses():
		return CredentialUsed
	case !now.Before(c.Expires):
		return CredentialExpired
	}
	return CredentialActive
}
