package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Credentials returns the service's credentials.
func (s *Service) Credentials() *Credentials { return s.credentials }

// AuthenticateCredential implements [Issuer].
func (s *Service) AuthenticateCredential(ctx context.Context, id string, proves func(string) bool) (*Client, error) {
	return s.credentials.Authenticate(ctx, id, proves)
}

// Authenticate is [Issuer.AuthenticateCredential].
func (c *Credentials) Authenticate(ctx context.Context, id string, proves func(secret string) bool) (*Client, error) {
	refusal := reason.New(reason.CredentialRefused, "the credential is unknown or revoked, or the secret is wrong")
	credential, err := c.unrevoked(ctx, id)
	if _, refused := reason.CodeOf(err); refused {
		return nil, refusal
	}
	if err != nil {
		return nil, err
	}
	secret, err := c.cfg.Secrets.Decrypt(secretColumn, id, credential.encrypted)
	if err != nil {
		return nil, err
	}
	if !credential.HasSecret() || !proves(string(secret)) {
		return nil, refusal
	}
	if err := credential.checkEnabled(); err != nil {
		return nil, err
	}
	return credential.client(), nil
}

func (c *Credential) checkEnabled() error {
	if c.Disabled {
		return reason.New(reason.CredentialRefused, "credential %s is disabled; ask an admin to enable it", c.ID)
	}
	return nil
}

func (c *Credential) client() *Client {
	return &Client{KeyID: ledger.Sum([]byte("credential " + c.ID)), Credential: c.ID}
}

// Use counts one use of a credential in the caller's transaction. It refuses a credential that is not active.
func (c *Credentials) Use(t *store.Tx, id string) error {
	if err := lockCredential(t, id); err != nil {
		return err
	}
	return useCredential(t, id, c.cfg.Now())
}

// lockCredential refuses a revoked credential, and keeps any other from being revoked until t ends. If the database
// fails, so does t.
func lockCredential(t *store.Tx, id string) error {
	if !t.Change(`UPDATE enroll_credentials SET used = used WHERE id = $1 AND revoked = 0`, id) {
		return reason.New(reason.CredentialRefused, "credential %s is revoked", id)
	}
	return nil
}

func useCredential(t *store.Tx, id string, now time.Time) error {
	if !t.Change(`UPDATE enroll_credentials SET used = used + 1 WHERE id = $1 AND used < uses AND expires > $2`,
		id, now.UnixMilli()) {
		return reason.New(reason.CredentialSpent, "credential %s has expired or has no uses left", id)
	}
	return nil
}

// lockCredentials locks the credentials of new requests, and returns the refusal of each that is revoked. All instances
// lock in the same order, so they cannot deadlock.
func lockCredentials(t *store.Tx, ids []string) map[string]error {
	refusals := map[string]error{}
	for _, id := range ids {
		refusals[id] = nil
	}
	delete(refusals, "")
	for _, id := range slices.Sorted(maps.Keys(refusals)) {
		refusals[id] = lockCredential(t, id)
	}
	return refusals
}

// charge counts a new request's use of its credential, or returns its refusal. revoked is the result of
// lockCredentials.
func (p *permit) charge(t *store.Tx, revoked map[string]error, now time.Time) error {
	if refusal := revoked[p.credential]; refusal != nil {
		return refusal
	}
	if p.uses == 0 {
		return nil
	}
	return useCredential(t, p.credential, now)
}

// refund gives back the use of a credential by a request that t refuses.
func refund(t *store.Tx, id string) {
	t.Change(`UPDATE enroll_credentials SET used = used - 1
		WHERE id = (SELECT credential FROM enroll_requests WHERE id = $1 AND credential_uses > 0)`, id)
}

// A Grant is the certificate that a credential gives to a client which asks for some names.
type Grant struct {
	Client   *Client
	Template string
	Names    Names // those that the client asked for, with the credential's NF instance id and NF types
	// Unproven lists the names, addresses and NF instance id that the client gets only by passing an ACME challenge.
	Unproven []string
	// Challenges has the types of challenge that can prove a name or an address. Empty means all.
	Challenges []string
	// Networks are those that the challenges may reach although they are not public.
	Networks []netip.Prefix
}

// A Holder says what a client has had from the CA software before the move to Quorate.
type Holder struct {
	Account  string // the id of the ACME account that asks, or empty
	Imported bool   // the client renews an imported certificate, or one of its renewals
}

// Grant applies a credential's settings to the names of a request. It refuses a revoked or disabled credential, but not
// one that is expired or used. It does not ask the CA about the names.
func (c *Credentials) Grant(ctx context.Context, id string, asked Names, h Holder) (*Grant, error) {
	credential, err := c.unrevoked(ctx, id)
	if err != nil {
		return nil, err
	}
	return c.grant(ctx, credential, asked, h)
}

func (c *Credentials) grant(ctx context.Context, cr *Credential, asked Names, h Holder) (*Grant, error) {
	g := &Grant{Client: cr.client(), Template: cr.Template, Challenges: cr.Challenges, Networks: cr.challengeNetworks()}
	if err := cr.checkEnabled(); err != nil {
		return nil, err
	}
	if err := asked.checkForm(); err != nil {
		return nil, err
	}
	for _, name := range asked.all() {
		action := cr.Policy.decide(name)
		if action == Deny || strings.HasPrefix(name, "*.") && !cr.Wildcards {
			return nil, reason.New(reason.NameNotAllowed, "the policy of credential %s does not allow %s", cr.ID, name)
		}
		if err := c.checkReserved(ctx, cr, name, h); err != nil {
			return nil, err
		}
		g.Names.add(name)
		if action == Challenge {
			g.Unproven = append(g.Unproven, name)
		}
	}
	switch instance := strings.ToLower(asked.NFInstanceID); {
	case instance == "" || instance == cr.NFInstanceID:
		g.Names.NFInstanceID = cr.NFInstanceID
		g.Names.NFTypes = cr.NFTypes
	case cr.Open:
		return nil, reason.New(reason.NameNotAllowed, "credential %s is open, and grants no NF instance id", cr.ID)
	case cr.NFInstanceID != "":
		return nil, reason.New(reason.NameNotAllowed, "credential %s is for the NF instance %s", cr.ID, cr.NFInstanceID)
	default:
		g.Names.NFInstanceID = instance
		g.Names.NFTypes = asked.NFTypes
		g.Unproven = append(g.Unproven, instance)
		return g, c.checkUnclaimed(ctx, instance, cr.ID, false)
	}
	return g, nil
}

// checkReserved refuses a name that a credential's policy matches, and that is reserved for somebody else.
//
// A closed credential gets the names and the wildcards that it lists, because an admin has chosen both them and their
// holder. Anybody can use an open credential, so there only a client that had a wildcard before the move keeps it. No
// credential gets an exact name of the service.
func (c *Credentials) checkReserved(ctx context.Context, cr *Credential, name string, h Holder) error {
	listed := cr.Policy.lists(name)
	wildcard := strings.HasPrefix(name, "*.")
	switch {
	case !cr.Open && wildcard:
		return nil
	case !cr.Open && listed:
		return c.checkNotService(name)
	case c.service != nil:
		if err := checkNoIdentity(c.service.cfg.Mirror, name); err != nil {
			return err
		}
	}
	if wildcard {
		kept, err := c.hadBeforeMove(ctx, h, name)
		if err != nil {
			return err
		}
		if kept {
			return nil
		}
	}
	return c.checkUnclaimed(ctx, name, cr.ID, listed)
}

// hadBeforeMove reports whether a client has had a name at the earlier CA, and has not lost it by a revocation. An
// imported account's later certificates count too, because the imported ones are deleted some time after their expiry.
// The certificate that expires last decides, because nobody revokes those that have expired.
func (c *Credentials) hadBeforeMove(ctx context.Context, h Holder, name string) (bool, error) {
	if h.Imported || h.Account == "" {
		return h.Imported, nil
	}
	var revoked int
	found, err := store.Found(c.cfg.DB.QueryRowContext(ctx, `
		SELECT i.not_after AS expiry, i.revoked AS ended
		FROM imported_terms JOIN imported_certificates i USING (serial, issuer) WHERE term = $1 AND account = $2
		UNION ALL SELECT r.not_after, r.revoked + r.revoke_for
		FROM enroll_terms JOIN enroll_requests r ON r.id = request JOIN acme_accounts a ON a.id = r.account
		WHERE term = $1 AND a.id = $2 AND a.imported = 1 AND r.refusal = 0
		ORDER BY expiry DESC, ended DESC LIMIT 1`, name, h.Account), new(int64), &revoked)
	return found && revoked == 0, unavailable(err)
}

// checkNotService refuses a name or a wildcard that would be valid for one of the service's own hosts.
func (c *Credentials) checkNotService(name string) error {
	if slices.ContainsFunc(c.cfg.Hosts(), func(host string) bool { return covers(name, canonicalName(host)) }) {
		return reason.New(reason.NameNotAllowed, "a certificate for %s would be valid for the service itself", name)
	}
	return nil
}

// checkUnclaimed refuses a name that belongs to the service or that a credential other than own lists exactly.
// Patterns, networks and tokens do not reach such a name, so that a broad credential cannot impersonate the holder of a
// narrow one. An open credential reserves no name. If an admin has listed the name exactly, only the credentials with
// which somebody can enrol reserve it.
func (c *Credentials) checkUnclaimed(ctx context.Context, name, own string, listed bool) error {
	if err := c.checkNotService(name); err != nil {
		return err
	}
	var where store.Where
	where.And(`id <> ? AND revoked = 0 AND is_open = 0`, own)
	if listed {
		where.And(`renewal_only = 0`)
	}
	// A host name has no character that LIKE interprets.
	if parent, isWildcard := strings.CutPrefix(name, "*"); isWildcard {
		where.And(`name LIKE ? AND name NOT LIKE ?`, "%"+parent, "%.%"+parent)
	} else {
		where.AndIf(`name = ?`, name)
	}
	claimed, err := store.Found(c.cfg.DB.QueryRowContext(ctx, `SELECT name FROM enroll_credential_names
		JOIN enroll_credentials ON id = credential WHERE `+where.String()+` LIMIT 1`, where.Args...), &name)
	if err != nil {
		return unavailable(err)
	}
	if claimed {
		return reason.New(reason.NameNotAllowed, "another credential lists %s", name)
	}
	return nil
}

// checkForm bounds the work for a request, and keeps a DNS name from passing as an IP address.
func (n Names) checkForm() error {
	if len(n.DNS)+len(n.IP) > authority.MaxDNSNames {
		return reason.New(reason.NameNotAllowed, "a certificate holds at most %d names", authority.MaxDNSNames)
	}
	for _, name := range n.DNS {
		if !isNameOrPattern(strings.ToLower(name)) {
			return reason.New(reason.NameNotAllowed, "%.255q is not a host name", name)
		}
	}
	return nil
}

// all returns the DNS names and IP addresses in canonical form, each once.
func (n Names) all() (all []string) {
	names := slices.Clone(n.DNS)
	for _, addr := range n.IP {
		names = append(names, addr.String())
	}
	for _, name := range names {
		name = canonicalName(name)
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// add adds a DNS name or an IP address.
func (n *Names) add(name string) {
	if addr, err := netip.ParseAddr(name); err == nil {
		n.IP = append(n.IP, addr)
	} else {
		n.DNS = append(n.DNS, name)
	}
}

// implied returns the names of a request that has no DNS name. It adds the common name if that is a host name or an IP
// address. Unless it is a host name, it also adds every name that the policy allows exactly. A common name of one label
// counts as a host name only if the policy lists it.
func (c *Credential) implied(asked Names, commonName string) Names {
	commonName = canonicalName(commonName)
	asked.IP = slices.Clone(asked.IP)
	isHost := isNameOrPattern(commonName) && (strings.Contains(commonName, ".") || c.Policy.lists(commonName))
	if _, err := netip.ParseAddr(commonName); err == nil || isHost {
		asked.add(commonName)
	}
	if len(asked.DNS) > 0 {
		return asked
	}
	for _, r := range c.Policy {
		if r.isExact() && c.Policy.decide(r.Name) == Allow {
			asked.add(r.Name)
		}
	}
	return asked
}

// authorizeCredential authorises a request by the holder of a credential, or by an ACME account that it has created.
func (s *Service) authorizeCredential(ctx context.Context, req Request) (permit, error) {
	credential, err := s.credentials.unrevoked(ctx, req.Client.Credential)
	if err != nil {
		return permit{}, err
	}
	if req.Account == "" && len(req.Names.DNS) == 0 {
		req.Names = credential.implied(req.Names, req.CommonName)
	}
	p, err := s.authorizeGrant(ctx, credential, req.Names, req.Proven, Holder{Account: req.Account})
	if err != nil {
		return permit{}, err
	}
	p.open = credential.Open && !req.AccountImported
	if req.Account == "" {
		p.uses = 1
	}
	return p, nil
}

// authorizeRenewal authorises a request by a system that has authenticated with its certificate, whose origin is old.
func (s *Service) authorizeRenewal(ctx context.Context, cert *x509.Certificate, old *origin) (permit, error) {
	if old == nil {
		return permit{}, errors.New("enroll: the client was not authenticated by this service")
	}
	if account, ok := strings.CutPrefix(old.party, accountPrefix); ok {
		return s.authorizeSelfRenewal(ctx, cert, old, account)
	}
	if old.goesBackToImport() {
		return s.authorizeImportedRenewal(ctx, cert, old)
	}
	if old.credential == "" {
		return permit{}, cannotRenewItself()
	}
	credential, err := s.credentials.unrevoked(ctx, old.credential)
	if err != nil {
		return permit{}, err
	}
	return s.authorizeGrant(ctx, credential, old.names, nil, Holder{})
}

func cannotRenewItself() error {
	return reason.New(reason.TemplateNotAllowed, "this certificate cannot renew itself, because it has no credential that allows self-renewal; order it again by ACME, or have an admin sign a request")
}

// authorizeSelfRenewal is authorizeRenewal for a certificate that goes back to an ACME account. The certificate's key
// must not keep its names after the account is deactivated.
func (s *Service) authorizeSelfRenewal(
	ctx context.Context, cert *x509.Certificate, old *origin, account string,
) (permit, error) {
	ended, err := store.Found(s.journal.reads.QueryRowContext(ctx,
		`SELECT 1 FROM acme_accounts WHERE id = $1 AND status <> 'valid'`, account), new(int))
	switch {
	case err != nil:
		return permit{}, unavailable(err)
	case ended:
		return permit{}, reason.New(reason.TemplateNotAllowed,
			"the ACME account that ordered this certificate is deactivated")
	case old.goesBackToImport():
		return s.authorizeImportedRenewal(ctx, cert, old)
	case old.credential == "":
		return permit{}, cannotRenewItself()
	}
	credential, err := s.credentials.unrevoked(ctx, old.credential)
	if err != nil {
		return permit{}, err
	}
	if !credential.SelfRenewal {
		return permit{}, cannotRenewItself()
	}
	p, err := s.authorizeGrant(ctx, credential, old.names, old.names.all(), Holder{Account: account})
	if err != nil {
		return permit{}, err
	}
	p.signing.Within = cert
	return p, nil
}

// authorizeGrant returns the permit for names that a credential grants. proven lists those that need no challenge.
func (s *Service) authorizeGrant(
	ctx context.Context, credential *Credential, asked Names, proven []string, h Holder,
) (permit, error) {
	g, err := s.credentials.grant(ctx, credential, asked, h)
	if err != nil {
		return permit{}, err
	}
	for _, name := range g.Unproven {
		if !slices.Contains(proven, name) {
			return permit{}, reason.New(reason.NameNotAllowed,
				"credential %s grants %.255q only after an ACME challenge", credential.ID, name)
		}
	}
	signing, err := s.systemRequest(ctx, g.Template, g.Names)
	if err != nil {
		return permit{}, err
	}
	signing.ChallengeOnly = credential.Open
	signing.ServerOnly = credential.Open && g.Template == ""
	return permit{signing: signing, names: g.Names, credential: credential.ID}, nil
}
