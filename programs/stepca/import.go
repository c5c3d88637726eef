package stepca

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/acme"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// A Report is the result of an import. Its counts leave out what the service had already.
type Report struct {
	Certificates int `json:"certificates"`
	Revocations  int `json:"revocations"`
	Accounts     int `json:"accounts"`
	// Changes describes how the provisioners differ from those of the plan, in one sentence each.
	Changes []string `json:"changes,omitempty"`
	// Stranded are the valid certificates that the service's credentials, as they are now, cannot renew.
	Stranded []Stranded `json:"stranded,omitempty"`
	// Altered is as in [Plan].
	Altered []Stranded `json:"altered,omitempty"`
	// Warnings has the results of imported.Warning.
	Warnings []string `json:"warnings,omitempty"`
}

// An importer is an import in progress.
type importer struct {
	*Source
	operator.Database
	credentials map[int]string // the ids, by the position of their provisioner
	report      Report
}

// Import copies step-ca's certificates, revocations, ACME accounts and unused binding keys into a service that has
// taken it over. It works whether or not the service runs, and can be repeated, also after a failure.
//
// Import creates no credential and grants no further names to one. It switches off the credential of a provisioner that
// was removed or changed after the takeover, because the change may be a restriction.
func Import(ctx context.Context, s *Source, cfg *operator.Config, now func() time.Time) (*Report, error) {
	saved, err := settingsFor(s.Chain[0], cfg)
	if err != nil {
		return nil, err
	}
	if err := s.chooseTemplates(now()); err != nil {
		return nil, err
	}
	im := &importer{Source: s, credentials: map[int]string{}}
	im.report.Altered = s.altered(now())
	im.report.Warnings = s.warnings(cfg.Hosts(), now())
	event := audittrail.Event{Action: "step-ca.import"}
	err = operator.Locally(ctx, cfg, now, event, func(d operator.Database) (err error) {
		im.Database = d
		if err := im.matchCredentials(ctx, saved); err != nil {
			return err
		}
		if err := im.importAccounts(ctx); err != nil {
			return err
		}
		store := imported.New(imported.Config{
			DB:     d.DB,
			Chains: func() [][]*x509.Certificate { return [][]*x509.Certificate{s.Chain} },
			Now:    now,
		})
		progress, err := imported.Import(ctx, store, im.items(), imported.Options{})
		if err != nil {
			return err
		}
		im.report.Certificates = progress.Certificates
		im.report.Revocations = progress.Revocations
		return im.findStranded(ctx, now())
	})
	return &im.report, err
}

// settingsFor returns the record of a takeover. It refuses a service that has not taken over this issuing CA.
func settingsFor(issuer *x509.Certificate, cfg *operator.Config) (saved settings, _ error) {
	chain, err := input.ReadChain(cfg.Path(cfg.CA.Chain))
	switch data := cfg.Components[operator.StepComponent]; {
	case err != nil:
	case data == nil:
		err = errors.New("this service has not taken over a step-ca; create one with quorate init --from-step-ca")
	case imported.IssuerKey(chain[0]) != imported.IssuerKey(issuer):
		err = fmt.Errorf("this service has taken over %q, but step-ca has %q with another key; check STEPPATH",
			chain[0].Subject, issuer.Subject)
	default:
		err = input.StrictJSON(data, &saved)
	}
	if err != nil {
		return saved, input.Usage(err)
	}
	return saved, nil
}

// matchCredentials finds the credential of each provisioner, and switches off those whose provisioner has changed.
func (im *importer) matchCredentials(ctx context.Context, saved settings) error {
	note := func(format string, args ...any) {
		im.report.Changes = append(im.report.Changes, fmt.Sprintf(format, args...))
	}
	for _, id := range slices.Sorted(maps.Keys(saved.Provisioners)) {
		c, err := im.Credentials.Get(ctx, saved.Provisioners[id].Credential)
		if code, _ := reason.CodeOf(err); code == reason.CredentialNotFound { // It was revoked long ago.
			continue
		} else if err != nil {
			return err
		}
		i := slices.IndexFunc(im.Provisioners, func(p Provisioner) bool { return p.ID == id })
		if i >= 0 {
			im.credentials[i] = c.ID
		}
		if c.Status == enroll.CredentialRevoked ||
			i >= 0 && im.digest(im.Provisioners[i]) == saved.Provisioners[id].Digest {
			continue
		}
		c.Disabled = true
		if _, err := im.Credentials.Update(ctx, c.ID, c.CredentialSettings); err != nil {
			return err
		}
		note("Credential %s (%s) is switched off, because its provisioner or the policy has changed.", c.ID, c.Label)
	}
	for _, p := range im.Provisioners {
		if _, known := saved.Provisioners[p.ID]; !known && p.hasCredential() {
			note("The provisioner %q has no credential, because it was not in the plan.", p.Name)
		}
	}
	return nil
}

func (im *importer) importAccounts(ctx context.Context) (err error) {
	var accounts []acme.ImportedAccount
	for _, a := range im.Accounts {
		if credential := im.credentials[im.provisionerOfAccount(a.Origin)]; credential != "" {
			accounts = append(accounts, acme.ImportedAccount{
				ID:         a.ID,
				Key:        a.Key.Key,
				Status:     a.Status,
				Contact:    a.Contact,
				Credential: credential,
				Created:    a.Created,
			})
		}
	}
	if im.report.Accounts, err = acme.ImportAccounts(ctx, im.DB, accounts); err != nil {
		return err
	}
	for i, credential := range im.credentials {
		unused := map[string][]byte{}
		for _, b := range im.Bindings {
			if im.provisionerOfAccount(b.Origin) == i {
				unused[b.ID] = b.Key
			}
		}
		if err := acme.ImportBindings(ctx, im.DB, im.Secrets, credential, unused); err != nil {
			return err
		}
	}
	return nil
}

// items returns the CRL number, the revocations, and the certificates of the current issuing CA.
func (im *importer) items() iter.Seq2[imported.Item, error] {
	var items []imported.Item
	add := func(item imported.Item) {
		item.Source = "step-ca's database"
		items = append(items, item)
	}
	issuer := imported.IssuerKey(im.Chain[0])
	if im.CRLNumber != nil {
		add(imported.Item{CRLNumber: &imported.CRLNumber{Issuer: issuer, Number: im.CRLNumber.Text(16)}})
	}
	for _, r := range im.Revocations {
		if r.Reason == 7 || r.Reason == ledger.RemoveFromCRL { // step-ca accepts these as reasons to revoke.
			r.Reason = 0
		}
		add(imported.Item{
			Revocation: &imported.Revocation{Issuer: issuer, Serial: r.Serial.Text(16), Time: r.Time, Reason: r.Reason},
		})
	}
	for _, c := range im.Certificates {
		if im.issued(c) {
			credential := im.credentials[im.provisionerOf(c.Origin)]
			item := &imported.Certificate{DER: c.Raw, Credential: credential, Account: c.Account}
			add(imported.Item{Certificate: item})
		}
	}
	return func(yield func(imported.Item, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// findStranded asks the credentials about the names of each valid certificate.
func (im *importer) findStranded(ctx context.Context, now time.Time) error {
	for _, c := range im.valid(now) {
		credential := im.credentials[im.provisionerOf(c.Origin)]
		why := im.obstacle(c)
		if credential == "" {
			why = cmp.Or(why, "its provisioner has no credential")
		}
		if why == "" {
			_, err := im.Credentials.Grant(ctx, credential, enroll.NamesToRenew(c.Certificate),
				enroll.Holder{Imported: true})
			if refusal, ok := errors.AsType[*reason.Error](err); ok {
				why = refusal.Detail
			} else if err != nil {
				return err
			}
		}
		if why != "" {
			im.report.Stranded = append(im.report.Stranded, strand(c, why))
		}
	}
	return nil
}
