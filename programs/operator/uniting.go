package operator

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// A Destination is the ledger with which a service's organisation unites. A service whose [Config] has one is frozen:
// it serves statuses and takes revocations, and writes nothing to its old ledger.
type Destination struct {
	Ledger       *client.Client
	Organisation ledger.OrgID // the id on that ledger
	// Admins has the admins' keys. It is empty in "quorate serve", which runs a frozen service after a crash.
	Admins []ledger.Signer
	// Archive is the directory that keeps what proves the old ledger's history.
	Archive string
	// Left receives everything that stays behind, with the reason. It is nil in "quorate serve".
	Left func(what, why string)
}

// nextMirrorName is the directory in which CopyThere builds the mirror of the new ledger. Without it, the service could
// serve no CRL after the switch until it had read that whole log.
const nextMirrorName = MirrorName + ".next"

// The stages in the table ledger_moves.
const (
	stageBegun    = "begun"
	stageCopied   = "copied"
	stageSwitched = "switched"
)

// frozen returns the refusal of everything that a frozen service does not do. Clients retry after it.
func frozen() *reason.Error {
	return reason.New(reason.LedgerUnavailable, "the operator is uniting with another ledger; try again later")
}

func refuseFrozen(w http.ResponseWriter, _ *http.Request) { problem.Write(w, frozen()) }

// admitChange implements admin.Config.AdmitChange. A frozen service takes only the revocations of its CA.
func (c *Config) admitChange(route admin.Route) error {
	if c.Destination == nil || slices.Contains(
		[]string{"certificate.revoke", "enrolment-credential.revoke", "acme-account.deactivate"}, route.Action) {
		return nil
	}
	return frozen()
}

// A frozenHost is the component.Host of the identity components of a frozen service. They do no background work, and
// their listeners refuse every request. Their checks pass, so that a load balancer goes on sending requests for CRLs.
type frozenHost struct{ component.Host }

func (frozenHost) Go(func(context.Context)) {}

func (h frozenHost) Listen(at component.Endpoint, _ http.Handler) error {
	return h.Host.Listen(at, http.HandlerFunc(refuseFrozen))
}

func (h frozenHost) Check(name string, _ func(context.Context) error) {
	h.Host.Check(name, func(context.Context) error { return nil })
}

// ErrUniting is why a service without a [Destination] does not start on a database that has begun to unite.
var ErrUniting = errors.New("the database is uniting with another ledger; start this instance when quorate unite is done")

// checkUniting refuses to start with a configuration that uniting has made wrong for the database, as that of a further
// instance may be. It gives a frozen service its warning.
func (s *Service) checkUniting(ctx context.Context, cfg *Config) error {
	if cfg.Destination != nil {
		s.Warning("uniting", func(context.Context) error {
			return errors.New("the service issues nothing until it has united with another ledger; unless quorate unite is running, stop the daemon and run quorate unite again")
		})
	}
	return store.Transact(ctx, s.Env.DB, func(t *store.Tx) error {
		var stage, destination string
		found, err := t.Row(
			`SELECT stage, destination FROM ledger_moves WHERE origin = $1 OR destination = $1 AND stage <> $2`,
			[]any{s.Env.Organisation.ID.String(), stageSwitched}, &stage, &destination)
		switch {
		case err != nil:
			return err
		case stage == stageSwitched:
			return errors.New("the database has united with another ledger; copy the sections organisation and ledger from the folder that has united, or if that is lost, also restore the database from before uniting")
		case found && cfg.Destination == nil:
			return ErrUniting
		case found && destination != cfg.Destination.Organisation.String():
			return fmt.Errorf("the database has begun to unite with the ledger on which the organisation has the id %s; apply to that ledger", destination)
		case cfg.Destination == nil:
			enroll.Stay(t)
		}
		return nil
	})
}

// Drain brings the database of a frozen service up to date with the old ledger, and checks that the service can unite.
// It writes nothing to either ledger, so it can be repeated at any step.
func (s *Service) Drain(ctx context.Context) error {
	others, err := s.cas.OtherInstances(ctx)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		return fmt.Errorf("another instance has used the database in the last 30 seconds; stop %s",
			strings.Join(others, " and "))
	}
	// An old backup lacks revocations.
	if err := s.Keeper.Anchor(ctx); err != nil {
		return err
	}
	if err := s.Keeper.Err(); err != nil {
		return err
	}
	// These keys must sign again.
	if err := s.checkUnitingKey(ctx); err != nil {
		return err
	}
	if err := s.cas.CheckKeys(); err != nil {
		return err
	}
	_, head, err := s.Env.Ledger.Checkpoint(ctx)
	if err != nil {
		return err
	}
	if err := s.Env.Mirror.Await(ctx, head.Size); err != nil {
		return err
	}
	return s.uniting.Settle(ctx)
}

// checkUnitingKey fails if the service key cannot publish the certificates. Once the destination has the key, the old
// ledger does not count, because the admins can no longer revoke or register a key there.
func (s *Service) checkUnitingKey(ctx context.Context) error {
	if to := s.cas.cfg.Destination; to != nil { // The first call of Drain comes before the service is frozen.
		registered, err := to.checkServiceKey(ctx, s.Env.ServiceKey.KeyID(), s.Now())
		if err != nil {
			return err
		}
		if registered {
			return s.checkKeyQuota(ctx, to.Ledger)
		}
	}
	status, err := readStatus(ctx, s.Env.Ledger, s.Env.ServiceKey.KeyID(), ledger.Hash{}, nil, s.Now())
	if err != nil {
		return err
	}
	if fault := status.faults[keyCheck]; fault != nil {
		return fault
	}
	return s.checkKeyQuota(ctx, s.Env.Ledger)
}

// checkServiceKey reports whether a key is registered at the destination. It fails if the key is registered, but the
// service cannot use it there.
func (d *Destination) checkServiceKey(ctx context.Context, id ledger.Hash, now time.Time) (bool, error) {
	key, err := d.Ledger.Registry().Key(ctx, id)
	if errors.Is(err, ledger.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var org record.Org
	if _, err := record.GetterOf(ctx, d.Ledger).Into(record.KindOrg, d.Organisation[:], &org); err != nil {
		return false, err
	}
	var code reason.Code
	switch {
	case key.Owner != d.Organisation || key.Line == nil || key.Line.Rights&ledger.RightIssue == 0:
		code = reason.RightMissing
	case key.Countersigned(&org):
		code = reason.ServiceKeyRevoked
	case !key.Line.InForce(ledger.MillisOf(now)):
		code = reason.LineKeyNotActive
	default:
		return true, nil
	}
	return true, reason.New(code, "the new ledger refuses the service key %x; generate another with quorate key new, register it with quorate org key register --kind service, and name its file in ledger.service_key", id)
}

// CheckSwitch fails if the destination would refuse the anchor that [Switch] signs with the service key. Call it while
// the old node can still serve statuses.
func (s *Service) CheckSwitch(ctx context.Context) error {
	to := s.cas.cfg.Destination
	id := s.Env.ServiceKey.KeyID()
	if _, err := to.checkServiceKey(ctx, id, s.Now()); err != nil {
		return err
	}
	status, err := readStatus(ctx, to.Ledger, id, ledger.Hash{}, []string{"audit"}, s.Now())
	if err != nil {
		return err
	}
	return errors.Join(status.faults[keyCheck], status.faults[rightsCheck])
}

// checkKeyQuota fails if the service key's own quotas would stop uniting halfway. The key keeps them on the new
// ledger, where it publishes all valid certificates and foreign devices at once. It reads the quotas through on.
func (s *Service) checkKeyQuota(ctx context.Context, on *client.Client) error {
	var n uint64
	err := s.Env.DB.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM foreign_devices) + count(*)
		FROM enroll_requests WHERE refusal + revoked = 0 AND (state <> 'published' OR not_after > $1)`,
		s.Now().UnixMilli()).Scan(&n)
	if err != nil {
		return err
	}
	key, err := on.Registry().Key(ctx, s.Env.ServiceKey.KeyID())
	if err != nil {
		return err
	}
	if key.Line == nil || n <= min(key.Line.QuotaDay, key.Line.QuotaTotal) {
		return nil
	}
	return fmt.Errorf("the service key must publish up to %d certificates and devices again, which its quota does not allow; register a key with a higher --quota-day and --quota-total, and name it in ledger.service_key", n)
}

// keyTerms returns the service key's terms on the old ledger, as far as the standard terms for an organisation with
// some roles include them. Uniting thus never grants a right that the admins have removed.
func (s *Service) keyTerms(ctx context.Context, orgRoles uint64) (*ledger.LineKey, error) {
	id := s.Env.ServiceKey.KeyID()
	contracts := s.Env.Ledger.Contracts()
	key, err := s.Env.Ledger.Registry().Key(ctx, id)
	if err != nil {
		return nil, err
	}
	rights, err := contracts.CallRights(ctx, id)
	if err != nil {
		return nil, err
	}
	if key.Line == nil {
		return nil, errors.New("it is not a service key")
	}
	terms := &ledger.LineKey{Rights: key.Line.Rights & ledger.ServiceRights(orgRoles), Profiles: key.Line.Profiles,
		QuotaDay: key.Line.QuotaDay, QuotaTotal: key.Line.QuotaTotal, Expires: key.Line.Expires}
	calls, roles := access.Standard(orgRoles)
	terms.Calls = slices.DeleteFunc(rights, func(r ledger.CallRight) bool {
		return !slices.ContainsFunc(calls, func(c ledger.CallRight) bool { return c.Contract == r.Contract })
	})
	for _, r := range roles {
		held, err := contracts.Appointments(ctx, r.Contract, &id)
		if err != nil {
			return nil, err
		}
		role := ledger.Appoint{Contract: r.Contract, Organisation: key.Owner, Key: id, Role: r.Role}
		if slices.Contains(held, role) && terms.Rights&ledger.RightCall != 0 {
			terms.Roles = append(terms.Roles, r)
		}
	}
	return terms, nil
}

// RegisterThere registers a frozen service's CAs and its service key at the destination. It leaves out a CA that the
// old ledger no longer accepts. It can be repeated. From now on, the service starts only frozen until [Switch].
func (s *Service) RegisterThere(ctx context.Context) error {
	cfg := s.cas.cfg
	to := cfg.Destination
	_, err := s.Env.DB.ExecContext(ctx, `INSERT INTO ledger_moves (origin, destination, stage) VALUES ($1, $2, $3)
		ON CONFLICT DO NOTHING`, s.Env.Organisation.ID.String(), to.Organisation.String(), stageBegun)
	if err != nil {
		return store.Wrap("recording uniting", err)
	}
	r, err := registrarAt(ctx, to.Ledger, cfg.Organisation.Name, Admins{Keys: to.Admins}, s.Now)
	if err != nil {
		return err
	}
	serviceKey, err := keystore.Open(cfg.Path(cfg.Ledger.ServiceKey))
	if err != nil {
		return err
	}
	old, err := s.Env.Ledger.Registry().Authorities(ctx)
	if err != nil {
		return err
	}
	before, err := registrarAt(ctx, s.Env.Ledger, cfg.Organisation.Name, Admins{}, s.Now)
	if err != nil {
		return err
	}
	here, err := s.Env.Ledger.Registry().Namespaces(ctx)
	if err != nil {
		return err
	}
	there, err := to.Ledger.Registry().Namespaces(ctx)
	if err != nil {
		return err
	}

	for _, i := range s.cas.State().Issuers {
		n := slices.IndexFunc(old, func(a client.Authority) bool { return a.ID == ledger.Sum(i.Chain[0].Raw) })
		if n < 0 || i.Key == nil || old[n].Registered.Countersigned(&before.org.Org) {
			continue
		}
		op := ledger.CA{Certificate: i.Chain[0].Raw, Coverage: old[n].Coverage, Identifier: old[n].Identifier,
			Namespaces: sameNamespaces(old[n].Namespaces, here, there, to.Organisation)}
		if op.Retired() {
			continue
		}
		if err := r.register(ctx, &op, i.Key, nil); err != nil {
			return fmt.Errorf("issuer %s: %w", i.ID, err)
		}
	}

	// An earlier run may have registered the key, or the admins may have replaced a revoked one.
	registered, err := to.checkServiceKey(ctx, s.Env.ServiceKey.KeyID(), s.Now())
	if err != nil {
		return err
	}
	if registered {
		return nil
	}
	r.terms, err = s.keyTerms(ctx, r.org.Roles)
	if errors.Is(err, ledger.ErrNotFound) {
		return reason.New(reason.CannotUnite, "neither ledger has the service key %s; register it on the new one with quorate org key register --kind service", cfg.Ledger.ServiceKey)
	}
	if err != nil {
		return fmt.Errorf("reading the service key's terms: %w", err)
	}
	return r.register(ctx, nil, nil, serviceKey)
}

// sameNamespaces returns the ids of an owner's namespaces there that match the active ones here with the given ids.
func sameNamespaces(ids []ledger.OrgID, here, there []client.Namespace, owner ledger.OrgID) (same []ledger.OrgID) {
	for _, n := range there {
		if n.Owner == owner && n.Ended == 0 && slices.ContainsFunc(here, func(old client.Namespace) bool {
			return slices.Contains(ids, old.ID) && old.Ended == 0 && old.Type == n.Type && old.Value == n.Value
		}) {
			same = append(same, n.ID)
		}
	}
	return same
}

// CopyThere publishes a frozen service's certificates, people and apps at the destination, which has the devices
// already. It can be repeated.
func (s *Service) CopyThere(ctx context.Context) error {
	cfg := s.cas.cfg
	to := cfg.Destination
	if err := s.Drain(ctx); err != nil { // The old ledger has taken transactions after the first call.
		return err
	}
	next := mirrorConfig(cfg, to.Organisation, to.Ledger, new(atomic.Uint64), s.Log)
	next.Dir = cfg.StatePath(nextMirrorName)
	m, err := mirror.Open(next)
	if err != nil {
		return err
	}
	defer m.Close()
	// The old ledger may have an activation as suspended, so only the admins activate a device.
	publisher := &client.Operator{Client: to.Ledger, Signer: s.Env.ServiceKey, Now: s.Now, NoActivation: true}
	if err := s.uniting.Copy(ctx, publisher, m, to.Left); err != nil {
		return err
	}
	if err := s.copyIdentities(ctx, m); err != nil {
		return err
	}
	_, err = s.Env.DB.ExecContext(ctx, `UPDATE ledger_moves SET stage = $1 WHERE stage = $2`, stageCopied, stageBegun)
	return store.Wrap("recording uniting", err)
}

// Switch makes the database and the files of a stopped service fit cfg.Destination. The caller then writes the new
// nodes, policy and organisation id into the configuration. It can be repeated, and needs no old ledger.
func Switch(ctx context.Context, cfg *Config) error {
	db, err := servicedb.Open(ctx, cfg.databaseSource())
	if err != nil {
		return err
	}
	defer db.Close()
	err = store.Transact(ctx, db, func(t *store.Tx) error { return switchDatabase(t, cfg.Destination) })
	if err != nil {
		return fmt.Errorf("switching the service's database: %w", err)
	}
	if err := switchMirror(cfg); err != nil {
		return err
	}
	if err := trustpolicy.RemoveCopy(cfg.StatePath(trustpolicy.CopyName)); err != nil {
		return err
	}
	return switchIdentities(ctx, cfg, db)
}

// SwitchedPaths returns the files and directories that [Switch] replaces or deletes.
func SwitchedPaths(cfg *Config) []string {
	return []string{cfg.StatePath(MirrorName), cfg.StatePath(nextMirrorName), cfg.StatePath(trustpolicy.CopyName)}
}

// switchMirror puts the mirror of the new ledger in place, unless that is done.
func switchMirror(cfg *Config) error {
	current := cfg.StatePath(MirrorName)
	next := cfg.StatePath(nextMirrorName)
	waiting, err := disk.Exists(next)
	if err != nil {
		return err
	}
	if !waiting {
		return nil
	}
	if err := os.RemoveAll(current); err != nil {
		return err
	}
	return disk.Rename(next, current)
}

// switchDatabase rewrites what the database knows about the ledger, unless that is done.
func switchDatabase(t *store.Tx, to *Destination) error {
	var stage string
	_, err := t.Row(`SELECT stage FROM ledger_moves WHERE destination = $1`, []any{to.Organisation.String()}, &stage)
	if err != nil {
		return err
	}
	if stage == stageSwitched {
		return nil
	}
	if stage != stageCopied {
		return errors.New(`its certificates are not copied yet; if it was lost or restored, follow "If the machine is lost" in docs/guides/uniting.md`)
	}
	chains, err := store.Collect(t.Context(), t, store.Single[[]byte], `SELECT chain FROM issuers`)
	if err != nil {
		return err
	}
	for _, der := range chains {
		chain, err := x509.ParseCertificates(der)
		if len(chain) == 0 {
			return fmt.Errorf("the chain of an issuer is damaged: %w", err)
		}
		imported.SkipCRLNumbers(t, imported.IssuerKey(chain[0]))
	}
	enroll.Switch(t)
	t.Change(`UPDATE member_set SET number = 0`)
	t.Change(`UPDATE ledger_moves SET stage = $1`, stageSwitched)
	return nil
}
