package operator

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// Admins says how an operator's admins sign the registrations of its service.
type Admins struct {
	// Keys has as many admin keys as the operator requires. It may be empty if the ledger lacks no registration.
	Keys []ledger.Signer
	// Offer, if not nil, receives the registrations that the ledger lacks, and Keys is not used. An error of it stops
	// the registration, which can be repeated once the admins have submitted them.
	Offer func(c *client.Client, operator ledger.OrgID, bodies [][]byte) error
}

// A registrar registers a service's CA and service key with the operator's admin keys.
type registrar struct {
	client *client.Client
	org    client.Organisation
	admins Admins
	now    func() time.Time
	terms  *ledger.LineKey // if not nil, what the service key gets in place of the standard terms
}

// registrarAt returns the registrar of the operator with a name on a ledger.
func registrarAt(
	ctx context.Context, c *client.Client, name string, admins Admins, now func() time.Time,
) (*registrar, error) {
	ctx = client.WithAnnounced(ctx) // The id is verified, and the ledger checks the roles and the admins.
	orgs, err := c.Registry().Organisations(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(orgs, func(o client.Organisation) bool { return o.Name == name })
	if i < 0 || orgs[i].Roles&ledger.RoleOperator == 0 {
		return nil, input.Usage(fmt.Errorf("the ledger has no operator %q; see quorate org list", name))
	}
	return &registrar{client: c, org: orgs[i], admins: admins, now: now}, nil
}

// Register registers the issuing CA and the service key of a new service, and sets the operator's id and home domain in
// cfg. It submits only what the ledger lacks, so it can be repeated after a failure. If too few admins sign, the error
// has the code reason.NotAuthorised.
func Register(ctx context.Context, cfg *Config, admins Admins, now func() time.Time) error {
	policy, err := openPolicy(cfg, nil, now, nil)
	if err != nil {
		return err
	}
	if err := policy.CheckExpiry(ctx); err != nil {
		return err
	}
	return RegisterAt(ctx, policy.Client(), cfg, admins, now)
}

// RegisterAt is like [Register], but reaches the ledger through c.
func RegisterAt(ctx context.Context, c *client.Client, cfg *Config, admins Admins, now func() time.Time) error {
	r, err := registrarAt(ctx, c, cfg.Organisation.Name, admins, now)
	if err != nil {
		return err
	}
	if r.org.QuotaDay == 0 || r.org.QuotaTotal == 0 {
		return input.Usage(fmt.Errorf("%s has a quota of %d certificates per day and %d in total, so its service could issue none; raise it with quorate org update --quota-day N --quota-total N",
			r.org.Name, r.org.QuotaDay, r.org.QuotaTotal))
	}
	chain, err := input.ReadChain(cfg.Path(cfg.CA.Chain))
	if err != nil {
		return input.Usage(err)
	}
	caKey, err := keystore.Open(cfg.Path(cfg.CA.Key))
	if err != nil {
		return input.Usage(err)
	}
	serviceKey, err := keystore.Open(cfg.Path(cfg.Ledger.ServiceKey))
	if err != nil {
		return input.Usage(err)
	}

	domain, err := readHomeDomain(ctx, r.client, r.org.ID, "")
	if err != nil {
		return err
	}
	err = r.register(ctx, &ledger.CA{Certificate: chain[0].Raw, Coverage: ledger.AllDomains}, caKey, serviceKey)
	if err != nil {
		return err
	}
	cfg.Organisation.ID = r.org.ID.String()
	cfg.CA.HomeDomain = cmp.Or(cfg.CA.HomeDomain, domain)
	return nil
}

// readHomeDomain returns an operator's home domain. While no configured node answers, it keeps the known one. If that
// is empty, it asks the announced nodes, and counts only a PLMN whose verified registration names the operator.
func readHomeDomain(ctx context.Context, c *client.Client, operator ledger.OrgID, known string) (string, error) {
	all, err := c.Registry().Namespaces(ctx)
	if !errors.Is(err, client.ErrNoNode) {
		return homeDomain(all, operator), err
	}
	if known != "" {
		return known, nil
	}
	all, err = c.Registry().Namespaces(client.WithAnnounced(ctx))
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(n client.Namespace) bool { return n.Changed })
	return homeDomain(all, operator), nil
}

// homeDomain returns the 5G home network domain of the PLMN that an operator has had longest, or "" if it has none.
func homeDomain(all []client.Namespace, operator ledger.OrgID) string {
	plmns := slices.DeleteFunc(slices.Clone(all), func(n client.Namespace) bool {
		return n.Owner != operator || n.Type != ledger.NamespacePLMN || enroll.Domains(n) == nil
	})
	if len(plmns) == 0 {
		return ""
	}
	oldest := slices.MinFunc(plmns, func(a, b client.Namespace) int {
		return cmp.Or(cmp.Compare(a.LogIndex, b.LogIndex), cmp.Compare(a.Value, b.Value))
	})
	return "5gc." + enroll.Domains(oldest)[0]
}

// DeviceDomain returns the subdomain for an operator's devices: "devices." and its first DNS namespace, or else the
// domain of its first PLMN. It returns "" if the operator has neither.
func DeviceDomain(all []client.Namespace, operator ledger.OrgID) string {
	own := slices.DeleteFunc(slices.Clone(all), func(n client.Namespace) bool {
		return n.Owner != operator || enroll.Domains(n) == nil
	})
	if len(own) == 0 {
		return ""
	}
	return "devices." + enroll.Domains(slices.MinFunc(own, func(a, b client.Namespace) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Value, b.Value))
	}))[0]
}

func (r *registrar) checkAdmins(ctx context.Context) error {
	var given uint64
	for _, spki := range r.org.AdminKeys {
		if slices.ContainsFunc(r.admins.Keys, func(s ledger.Signer) bool { return s.KeyID() == ledger.Sum(spki) }) {
			given++
		}
	}
	if given >= r.org.AdminM {
		return nil
	}
	hint := offer.Hint
	for _, signer := range r.admins.Keys {
		key, err := r.client.Registry().Key(ctx, signer.KeyID())
		if err == nil && key.Role == record.KeyRoleGovernance {
			hint = "A governance key does not count. Sign with an admin key, such as admin.key."
		}
	}
	return reason.New(reason.NotAuthorised, "%s %s", offer.TooFewAdmins(r.org.Name, r.org.AdminM, given), hint)
}

// OpenLedger returns a client with the service's nodes and its current trust policy. It may renew that policy in the
// service's state directory.
func OpenLedger(ctx context.Context, cfg *Config) (*client.Client, error) {
	policy, err := openPolicy(cfg, nil, time.Now, nil)
	if err != nil {
		return nil, err
	}
	if err := policy.CheckExpiry(ctx); err != nil {
		return nil, err
	}
	return policy.Client(), nil
}

// RegisterIssuer registers a further issuing CA of a service on the ledger, for all the operator's domains, unless
// that is done.
func RegisterIssuer(
	ctx context.Context, c *client.Client, cfg *Config, ca *x509.Certificate, key crypto.Signer, admins Admins,
) error {
	r, err := registrarAt(ctx, c, cfg.Organisation.Name, admins, time.Now)
	if err != nil {
		return err
	}
	return r.register(ctx, &ledger.CA{Certificate: ca.Raw, Coverage: ledger.AllDomains}, key, nil)
}

// register submits the registrations that the ledger lacks, in one transaction. The CA has its certificate and what
// it covers. It may be nil, and so may the service key.
func (r *registrar) register(ctx context.Context, ca *ledger.CA, caKey, serviceKey crypto.Signer) error {
	caBody, newCA, err := r.caRegistration(ctx, ca, caKey)
	if err != nil {
		return fmt.Errorf("registering the CA: %w", err)
	}
	var bodies [][]byte
	if serviceKey != nil {
		if bodies, err = r.keyRegistration(ctx, serviceKey); err != nil {
			return fmt.Errorf("registering the service key: %w", err)
		}
	}
	if newCA {
		bodies = slices.Insert(bodies, 0, caBody)
	}
	if len(bodies) == 0 {
		return nil
	}
	if r.admins.Offer != nil {
		return r.admins.Offer(r.client, r.org.ID, bodies)
	}
	if err := r.checkAdmins(ctx); err != nil {
		return err
	}
	result, err := r.client.Operate(ctx, bodies, ledger.EachAlone, r.now(), r.admins.Keys...)
	if err != nil {
		return fmt.Errorf("submitting the registration: %w", err)
	}
	for i, v := range result.Verdicts {
		if v.Code.OK() {
			continue
		}
		if i == 0 && newCA {
			return reason.New(v.Code, "the ledger refused the CA")
		}
		return reason.New(v.Code, "the ledger refused the service key")
	}
	return nil
}

// caRegistration completes and returns the operation that registers a CA. needed is false if the CA is nil or
// registered, so a limit that the admins have set stays.
func (r *registrar) caRegistration(
	ctx context.Context, op *ledger.CA, key crypto.Signer,
) (body []byte, needed bool, _ error) {
	if op == nil {
		return nil, false, nil
	}
	signer, _, err := input.SignerOf(key)
	if err != nil {
		return nil, false, err
	}
	op.Owner = r.org.ID
	op.Alg = signer.Alg()
	registered, err := r.client.Registry().Authorities(ctx)
	if err != nil {
		return nil, false, err
	}
	for _, a := range registered {
		if a.ID == ledger.Sum(op.Certificate) && a.Owner == op.Owner && !a.Retired() {
			return nil, false, nil
		}
	}
	if op.Possession, err = signer.SignCOSE(ledger.CAMessage(op.Owner, op.Certificate)); err != nil {
		return nil, false, err
	}
	return ledger.EncodeBody(ledger.OpCA, op), true, nil
}

// keyRegistration returns the operation that registers the service key with the organisation's quotas and its
// standard contracts. For a key that is registered, it returns the result of missingAccess. With r.terms, the key gets
// those and nothing else.
func (r *registrar) keyRegistration(ctx context.Context, key crypto.Signer) ([][]byte, error) {
	signer, spki, err := input.SignerOf(key)
	if err != nil {
		return nil, err
	}
	known, err := r.client.Registry().Key(ctx, signer.KeyID())
	switch {
	case errors.Is(err, ledger.ErrNotFound): // The key is new.
	case err != nil:
		return nil, err
	case known.Owner != r.org.ID || known.Line == nil || known.Line.Rights&ledger.RightIssue == 0:
		return nil, reason.New(reason.RightMissing, "the key is registered, but may not issue for %s", r.org.Name)
	case known.Line.Rights&ledger.RightCall != 0 && r.terms == nil:
		return r.missingAccess(ctx, signer.KeyID())
	default:
		return nil, nil // The registered key needs no operations.
	}

	op := ledger.LineKey{Rights: ledger.ServiceRights(r.org.Roles), QuotaDay: ledger.OwnerQuota,
		QuotaTotal: ledger.OwnerQuota}
	op.Calls, op.Roles = access.Standard(r.org.Roles)
	if r.terms != nil {
		op = *r.terms
	}
	op.Owner = r.org.ID
	op.SPKI = spki
	op.Alg = signer.Alg()
	if op.Possession, err = signer.SignCOSE(ledger.PossessionMessage(op.Owner, spki)); err != nil {
		return nil, err
	}
	return [][]byte{ledger.EncodeBody(ledger.OpLineKey, op)}, nil
}

// missingAccess returns the operations that give a registered key the standard rights and roles that it never had in
// the deployed contracts. It does not restore what the admins have narrowed or taken away.
func (r *registrar) missingAccess(ctx context.Context, key ledger.Hash) (bodies [][]byte, _ error) {
	get := record.GetterOf(ctx, r.client)
	addIfAbsent := func(name string, kind record.Kind, recordKey, body []byte) error {
		rec, err := get(kind, recordKey)
		if err != nil {
			return err
		}
		if rec != nil {
			return nil
		}
		deployed, err := record.ReadContract(get, name)
		if err != nil {
			return err
		}
		if deployed != nil {
			bodies = append(bodies, body)
		}
		return nil
	}
	calls, roles := access.Standard(r.org.Roles)
	for _, c := range calls {
		body := ledger.EncodeBody(ledger.OpCallRight, ledger.CallRightChange{Key: key, Right: c})
		err := addIfAbsent(c.Contract, record.KindCallRight, record.CallRightKey(key, c.Contract), body)
		if err != nil {
			return nil, err
		}
	}
	for _, x := range roles {
		body := ledger.EncodeBody(ledger.OpAppoint, ledger.Appoint{
			Contract:     x.Contract,
			Organisation: r.org.ID,
			Key:          key,
			Role:         x.Role,
		})
		err := addIfAbsent(x.Contract, record.KindRoles, record.RolesKey(x.Contract, key, r.org.ID), body)
		if err != nil {
			return nil, err
		}
	}
	return bodies, nil
}

// IssuerKeys returns the ids of the keys that a service has opened for its issuing CAs.
func (s *Service) IssuerKeys() (ids []ledger.Hash) {
	for _, i := range s.cas.State().Issuers {
		if i.Key != nil {
			ids = append(ids, ledger.Sum(i.Chain[0].RawSubjectPublicKeyInfo))
		}
	}
	return ids
}
