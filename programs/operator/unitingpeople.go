package operator

// This file has the part of uniting that concerns people, apps and the audit trail. The service publishes the rest of
// its identity data again by itself: its issuer and token keys, its number ranges and its status list.

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// copyIdentities publishes a frozen service's people and apps at the destination, and saves the anchors of its audit
// trail in the archive. It keeps there, which mirrors the destination, up to date. The caller has checked that the
// database is no old backup.
func (s *Service) copyIdentities(ctx context.Context, there *mirror.Mirror) error {
	env := &s.Env
	cfg := s.cas.cfg
	anchors := audittrail.Connection{Client: env.Ledger, Organisation: env.Organisation.Name, Trail: cfg.TrailName()}
	if err := audittrail.WriteArchive(ctx, anchors, cfg.Destination.Archive); err != nil {
		return fmt.Errorf("saving the anchors of the audit trail: %w", err)
	}
	var subscribers, clients, credentials int64
	err := env.DB.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM persons), (SELECT count(*) FROM oidc_clients),
		(SELECT count(did) FROM credentials)`).Scan(&subscribers, &clients, &credentials)
	if err != nil {
		return err
	}
	if subscribers+clients == 0 {
		return nil
	}
	if slices.Contains(cfg.Disabled, "persons") { // The mirror then lacks the contracts, and would confirm nobody.
		return input.Usage(fmt.Errorf(`the database has %d people and %d apps; take "persons" off "disabled" in quorate.json, and repeat the command`, subscribers, clients))
	}
	if credentials > 0 {
		cfg.Destination.Left(fmt.Sprintf("the offline credentials (%d)", credentials),
			"their verifiers trust the old ledger; uniting revokes them, and people connect their wallets again")
	}
	return s.copyPeople(ctx, cfg.Destination, there)
}

func (s *Service) copyPeople(ctx context.Context, d *Destination, there *mirror.Mirror) error {
	env := &s.Env
	// Only this function changes what it reads, so the mirrors stay current however long the copy takes.
	connect := func(c *client.Client, m *mirror.Mirror) *registry.Connection {
		return registry.New(registry.Config{Client: c, Mirror: m, Signer: env.ServiceKey, Now: env.Now,
			Operator: env.Organisation.Name, Contracts: []string{login.PersonsContract, apps.Contract},
			MaxAge: math.MaxInt64})
	}
	from := connect(env.Ledger, env.Mirror)
	to := connect(d.Ledger, there)
	people, err := person.New(person.Config{DB: env.DB, Ledger: from, Consortium: persons.Consortium(env.Ledger)})
	if err != nil {
		return err
	}
	if err := from.Refresh(ctx); err != nil {
		return err
	}
	if err := oidc.CopyApps(ctx, env.DB, from, to); err != nil {
		return err
	}
	return people.CopyTo(ctx, to, persons.Consortium(d.Ledger), d.Left)
}

// switchIdentities gives the people in a stopped service's database their new DIDs, and anchors the audit trail at the
// destination. It must be the last change of uniting, so that every earlier state of the database counts as restored.
func switchIdentities(ctx context.Context, cfg *Config, db *store.DB) error {
	vault, err := secrets.Open(ctx, secrets.Config{DB: db, File: cfg.Path(cfg.SecretKey)})
	if err != nil {
		return err
	}
	if err := oidc.Switch(ctx, db, vault, persons.Consortium(cfg.Destination.Ledger), time.Now); err != nil {
		return err
	}
	err = store.Transact(ctx, db, func(tx *store.Tx) error {
		match.AfterUniting(tx)
		return credential.AfterRestore(ctx, tx, vault, time.Now())
	})
	if err != nil {
		return err
	}
	return continueTrail(ctx, cfg, db, vault)
}

func continueTrail(ctx context.Context, cfg *Config, db *store.DB, vault *secrets.Store) error {
	key, _, err := input.ReadSigner(cfg.Path(cfg.Ledger.ServiceKey))
	if err != nil {
		return err
	}
	trail, err := audittrail.New(ctx, audittrail.Config{DB: db, Secrets: vault})
	if err != nil {
		return err
	}
	err = trail.Continue(ctx, cfg.Destination.Archive, audittrail.KeeperConfig{
		Name: cfg.TrailName(),
		Ledger: audittrail.Connection{Client: cfg.Destination.Ledger, Signer: key,
			Organisation: cfg.Organisation.Name, Trail: cfg.TrailName()},
		Retention: retention(cfg.Audit.RetentionDays),
		OnRestore: func(ctx context.Context, tx *store.Tx) error { return endAccess(ctx, tx, vault, time.Now()) },
	})
	switch code, _ := reason.CodeOf(err); code {
	case reason.UnknownContract:
		return nil // A service runs without that contract too, and reports that it cannot anchor.
	case reason.DatabaseRestored:
		// A machine that is lost had come this far. The service treats this database as any restored one.
		cfg.Destination.Left("the audit records of an earlier run",
			"the new ledger has their anchors; start the daemon, and accept the restore as docs/guides/backups.md shows")
		return nil
	}
	return store.Wrap("anchoring the audit trail on the new ledger", err)
}
