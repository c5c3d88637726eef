package stepca

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	stepacme "github.com/smallstep/certificates/acme"
	acmedb "github.com/smallstep/certificates/acme/db/nosql"
	"github.com/smallstep/certificates/db"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// HandedBack is the result of [HandBack]. Its counts leave out what step-ca had already.
type HandedBack struct {
	Revocations  int `json:"revocations"`
	Certificates int `json:"certificates"` // that now have a provisioner
	Accounts     int `json:"accounts"`     // that are now deactivated
	Bindings     int `json:"binding_keys"` // that are now removed
	// Held are the certificates that are now on hold at step-ca, because no provisioner stands for them.
	Held []Stranded `json:"held,omitempty"`
	// Reopened names the provisioners that will work again, although their credentials are revoked or switched off.
	Reopened []string `json:"reopened,omitempty"`
}

// A handover is a [HandBack] in progress.
type handover struct {
	*Source
	done   HandedBack
	from   operator.Database
	tables *db.DB
	acme   *acmedb.DB
	now    time.Time
}

// HandBack writes into the database of a stopped step-ca what its successor has issued and ended. It can be repeated.
//
// step-ca renews every certificate under its root that it does not know as revoked, and applies no rule to one whose
// provisioner it does not know. So HandBack carries all revocations back, and gives each of Quorate's other unexpired
// certificates either its provisioner or a hold. It also deactivates ACME accounts and removes binding keys.
func HandBack(ctx context.Context, dir string, cfg *operator.Config, now func() time.Time) (_ *HandedBack, err error) {
	source, err := Read(ctx, dir)
	if err != nil {
		return nil, err
	}
	saved, err := settingsFor(source.Chain[0], cfg)
	if err != nil {
		return nil, err
	}
	target, err := stepPath(dir).openForWriting(source.Config.DB)
	if err != nil {
		return nil, input.Usage(err)
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	h := &handover{Source: source, tables: &db.DB{DB: target}, now: now()}
	if h.acme, err = acmedb.New(target); err != nil {
		return nil, err
	}
	event := audittrail.Event{Action: "step-ca.hand-back"}
	err = operator.Locally(ctx, cfg, now, event, func(from operator.Database) error {
		h.from = from
		if err := h.carryRevocations(ctx); err != nil {
			return err
		}
		if err := h.followCredentials(ctx, saved); err != nil {
			return err
		}
		if err := h.carryCertificates(ctx, saved); err != nil {
			return err
		}
		return h.endAccounts(ctx)
	})
	return &h.done, err
}

func (p stepPath) openForWriting(settings *db.Config) (*database, error) {
	if settings == nil {
		return nil, errors.New("step-ca has no database and so cannot refuse a revoked certificate; add db to ca.json, and start step-ca once")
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

// revoke reports whether a revocation is new to step-ca.
func (h *handover) revoke(r enroll.Revocation, note string) (bool, error) {
	err := h.tables.Revoke(&db.RevokedCertificateInfo{
		Serial:     r.Serial.String(),
		ReasonCode: r.Reason,
		Reason:     note,
		RevokedAt:  r.Time.UTC(),
		ExpiresAt:  r.NotAfter,
	})
	if err != nil && !errors.Is(err, db.ErrAlreadyExists) {
		return false, fmt.Errorf("revoking certificate %x at step-ca: %w", r.Serial, err)
	}
	return err == nil, nil
}

func (h *handover) revokeAll(revocations []enroll.Revocation) error {
	for _, r := range revocations {
		if isNew, err := h.revoke(r, "revoked at Quorate"); err != nil {
			return err
		} else if isNew {
			h.done.Revocations++
		}
	}
	return nil
}

func (h *handover) carryRevocations(ctx context.Context) error {
	revocations, err := enroll.Revocations(ctx, h.from.DB, imported.IssuerKey(h.Chain[0]), h.now)
	if err != nil {
		return err
	}
	return h.revokeAll(revocations)
}

// followCredentials notes the provisioners whose credentials no longer work. Revoking a credential with its
// certificates leaves out the expired ones, so followCredentials revokes those where step-ca would renew them.
func (h *handover) followCredentials(ctx context.Context, saved settings) error {
	var expired []enroll.Revocation
	for i, p := range h.Provisioners {
		next, ok := saved.Provisioners[p.ID]
		if !ok {
			continue
		}
		credential, err := h.from.Credentials.Get(ctx, next.Credential)
		code, _ := reason.CodeOf(err)
		if err != nil && code != reason.CredentialNotFound {
			return err
		}
		revoked := err != nil || credential.Status == enroll.CredentialRevoked // It may have been purged since.
		if revoked || credential.Disabled {
			h.done.Reopened = append(h.done.Reopened, p.Name)
		}
		for _, c := range h.Certificates {
			if revoked && p.RenewsExpired && !h.now.Before(c.NotAfter) && h.provisionerOf(c.Origin) == i {
				expired = append(expired, enroll.Revocation{Serial: c.SerialNumber, Time: h.now, NotAfter: c.NotAfter})
			}
		}
	}
	return h.revokeAll(expired)
}

// carryCertificates gives each certificate the provisioner of its credential, or else that of the imported certificate
// that it goes back to. It puts the others on hold, which a later import ignores.
func (h *handover) carryCertificates(ctx context.Context, saved settings) error {
	outstanding, err := enroll.OutstandingCertificates(ctx, h.from.DB, h.now)
	if err != nil {
		return err
	}
	idOf := func(cert *x509.Certificate) string {
		return (&imported.Record{Issuer: imported.IssuerKey(h.Chain[0]), Certificate: cert}).ID()
	}
	known := map[string]Certificate{}
	origins := map[string]Origin{}
	for _, c := range h.Certificates {
		known[idOf(c.Certificate)] = c
	}
	for id, next := range saved.Provisioners {
		origins[next.Credential] = Origin{ProvisionerID: id}
	}
	for _, c := range outstanding {
		i := h.provisionerOf(origins[c.Credential])
		if i < 0 {
			i = h.provisionerOf(known[c.Family].Origin)
		}
		if i < 0 {
			err = h.hold(c.Certificate)
		} else {
			err = h.record(ctx, c, h.Provisioners[i], known[idOf(c.Certificate)])
		}
		if err != nil {
			return fmt.Errorf("carrying certificate %x to step-ca: %w", c.SerialNumber, err)
		}
	}
	return nil
}

func (h *handover) hold(cert *x509.Certificate) error {
	const why = "none of step-ca's provisioners stands for it"
	isNew, err := h.revoke(enroll.Revocation{
		Serial: cert.SerialNumber, Time: h.now, Reason: ledger.CertificateHold, NotAfter: cert.NotAfter,
	}, why)
	if isNew {
		h.done.Held = append(h.done.Held, strand(Certificate{Certificate: cert}, why))
	}
	return err
}

// record stores a certificate as step-ca would have. It skips what the earlier record has, which may be empty.
func (h *handover) record(ctx context.Context, c enroll.Outstanding, p Provisioner, earlier Certificate) error {
	if earlier.ProvisionerID != p.ID {
		if err := h.tables.StoreCertificateChain(p.original, c.Certificate); err != nil {
			return err
		}
		h.done.Certificates++
	}
	if c.Account == "" || earlier.Account != "" {
		return nil
	}
	// Without this, no ACME client could revoke the certificate.
	return h.acme.CreateCertificate(ctx, &stepacme.Certificate{AccountID: c.Account, Leaf: c.Certificate})
}

// endAccounts deactivates the accounts whose key no longer works at Quorate, and removes the binding keys that ended.
func (h *handover) endAccounts(ctx context.Context) error {
	state, err := acme.ReadImported(ctx, h.from.DB)
	if err != nil {
		return err
	}
	err = eachJSON(ctx, h.tables, accountsTable, func(_ string, a Account) error {
		key, known := state.AccountKeys[a.ID]
		same, _ := key.(interface{ Equal(crypto.PublicKey) bool })
		if !known || a.Status != string(stepacme.StatusValid) || same != nil && a.Key != nil && same.Equal(a.Key.Key) {
			return nil
		}
		h.done.Accounts++
		return h.acme.UpdateAccount(ctx, &stepacme.Account{ID: a.ID, Status: stepacme.StatusDeactivated})
	})
	if err != nil {
		return err
	}
	return eachJSON(ctx, h.tables, bindingsTable, func(_ string, b Binding) error {
		if !b.unused() || !state.EndedBindings[b.ID] {
			return nil
		}
		h.done.Bindings++
		return h.acme.DeleteExternalAccountKey(ctx, b.ProvisionerID, b.ID)
	})
}
