package stepca

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"time"

	stepacme "github.com/smallstep/certificates/acme"
	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/db"
	"github.com/smallstep/nosql"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/programs/operator"
)

// HandedBack counts what [HandBack] has changed in step-ca's database.
type HandedBack struct {
	Revocations int `json:"revocations"`
	Accounts    int `json:"accounts"`     // that are now deactivated
	Bindings    int `json:"binding_keys"` // that are now removed
}

// HandBack writes into the database of a stopped step-ca what its successor has ended: it revokes certificates,
// deactivates ACME accounts and removes binding keys. It grants nothing, and can be repeated.
//
// The revocations include those of certificates that Quorate has issued, because step-ca renews every certificate of
// its issuing CA whose serial number it does not know as revoked.
func HandBack(ctx context.Context, dir string, cfg *operator.Config, now func() time.Time) (_ *HandedBack, err error) {
	path := stepPath(dir)
	config, err := path.readConfig()
	if err != nil {
		return nil, err
	}
	chain, err := path.readChain(config)
	if err == nil {
		_, err = settingsFor(chain[0], cfg)
	}
	if err != nil {
		return nil, input.Usage(err)
	}
	target, err := path.openForWriting(config.DB)
	if err != nil {
		return nil, input.Usage(err)
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	done := new(HandedBack)
	event := audittrail.Event{Action: "step-ca.hand-back"}
	return done, operator.Locally(ctx, cfg, now, event, func(from operator.Database) error {
		revocations, err := enroll.Revocations(ctx, from.DB, imported.IssuerKey(chain[0]), now())
		if err == nil {
			err = done.revoke(target, revocations)
		}
		if err != nil {
			return err
		}
		state, err := acme.ReadImported(ctx, from.DB)
		if err != nil {
			return err
		}
		return done.endAccounts(ctx, target, state)
	})
}

func (p stepPath) openForWriting(settings *db.Config) (*database, error) {
	if settings == nil {
		return nil, errors.New("step-ca has no database and so cannot refuse a revoked certificate; " +
			"add db to ca.json, and start step-ca once")
	}
	located, err := p.locate(*settings)
	if err != nil {
		return nil, err
	}
	d, err := open(located)
	if err != nil {
		return nil, fmt.Errorf("opening step-ca's database, for which step-ca must be stopped: %w", err)
	}
	return d, nil
}

func (h *HandedBack) revoke(target nosql.DB, revocations []enroll.Revocation) error {
	tables := &db.DB{DB: target}
	for _, r := range revocations {
		err := tables.Revoke(&db.RevokedCertificateInfo{
			Serial:     r.Serial.String(),
			ReasonCode: r.Reason,
			Reason:     "revoked at Quorate",
			RevokedAt:  r.Time.UTC(),
			ExpiresAt:  r.NotAfter,
		})
		if err == nil {
			h.Revocations++
		} else if !errors.Is(err, db.ErrAlreadyExists) {
			return fmt.Errorf("revoking certificate %x at step-ca: %w", r.Serial, err)
		}
	}
	return nil
}

// endAccounts deactivates the accounts whose key no longer works at Quorate, and removes the binding keys that ended.
func (h *HandedBack) endAccounts(ctx context.Context, target nosql.DB, state *acme.ImportedState) error {
	tables, err := acmedb.New(target)
	if err != nil {
		return err
	}
	err = eachJSON(ctx, target, accountsTable, func(_ string, a Account) error {
		key, known := state.AccountKeys[a.ID]
		same, _ := key.(interface{ Equal(crypto.PublicKey) bool })
		if !known || a.Status != string(stepacme.StatusValid) || same != nil && a.Key != nil && same.Equal(a.Key.Key) {
			return nil
		}
		h.Accounts++
		return tables.UpdateAccount(ctx, &stepacme.Account{ID: a.ID, Status: stepacme.StatusDeactivated})
	})
	if err != nil {
		return err
	}
	return eachJSON(ctx, target, bindingsTable, func(_ string, b Binding) error {
		if !b.unused() || !state.EndedBindings[b.ID] {
			return nil
		}
		h.Bindings++
		return tables.DeleteExternalAccountKey(ctx, b.ProvisionerID, b.ID)
	})
}
