// Package signin is the part of an operator's service that runs the OpenID Connect provider, and its admin API.
package signin

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Name is the component's name in the configuration.
const Name = "login"

// AppsPath is the admin route that registers an app. The other routes of apps are below it.
const AppsPath = "/admin/apps"

// LinksPath is the admin route of passkey links. POST takes a persons.Request and returns an oidc.PasskeyLink.
const LinksPath = persons.Path + "passkey-link"

// PortInPath is the admin route of number porting. POST takes a person.Porting and returns a persons.View.
const PortInPath = persons.Path + "port-in"

// RenewStatementsPath is the admin route that returns a numbers.Renewal.
const RenewStatementsPath = persons.NumbersPath + "renew"

// PortingLinkPath is the admin route that begins a porting with a passkey. POST takes an Arrival and returns an
// oidc.PasskeyLink.
const PortingLinkPath = persons.Path + "porting-link"

// An Arrival names a person who wants to move here.
type Arrival struct {
	Phone  string `json:"phone"`            // E.164
	From   string `json:"from"`             // the short name of their current operator
	Revoke bool   `json:"revoke,omitempty"` // end the number's link instead
}

// PreviewPath is the admin route that says whom a disclosure request concerns. POST takes a disclosure.Opening and
// returns a disclosure.Result.
const PreviewPath = "/admin/disclosures/preview"

// HowToEnable tells an operator how to switch login on.
const HowToEnable = `add "login" under "components" in quorate.json, as "Switch on login" in docs/guides/operator/README.md shows`

// Settings is the component's section in the configuration. Without it, the component does not run.
type Settings struct {
	component.Endpoint
	// Issuer is the public URL if a reverse proxy is in front of the listener. The default is the listener's URL.
	Issuer string `json:"issuer,omitempty"`
	// MaxUnapproved is as in oidc.Config.
	MaxUnapproved uint32 `json:"max_unapproved,omitempty"`
	// AcceptUncheckedApps is as in oidc.Config. Only a development consortium should set it.
	AcceptUncheckedApps bool `json:"accept_unchecked_apps,omitempty"`
	// TrustEmailFrom is as in oidc.Config.
	TrustEmailFrom []string `json:"trust_email_from,omitempty"`
	// Brand is how the pages present the operator.
	Brand pages.Brand `json:"brand,omitzero"`

	// PhoneApp says that the operator has an app with which subscribers approve logins.
	PhoneApp bool `json:"phone_app,omitempty"`
	// SMSOnboarding lets subscribers ask for a link to their first passkey. It needs the webhook of persons.
	SMSOnboarding bool `json:"sms_onboarding,omitempty"`
	// SIMURL and TokenURL are the two call-outs of package callout. Either may be empty.
	SIMURL   string `json:"sim_url,omitempty"`
	TokenURL string `json:"token_url,omitempty"`
	oidc.Dialling
}

// IssuerURL returns the OpenID Connect issuer.
func (s Settings) IssuerURL() string { return cmp.Or(s.Issuer, s.URL) }

// A Component holds what later components can use once Mount has run.
type Component struct {
	Settings
	Provider *oidc.Provider // nil if login is switched off
}

// Mount returns the component, and fills in self. It must be mounted after subscribers.
func Mount(subscribers *persons.Component, self *Component) component.Mount {
	return func(ctx context.Context, env *component.Env) error {
		var s Settings
		if env.Settings == nil {
			mountAdmin(env.Admin, nil, nil)
			return nil
		}
		if err := env.Decode(&s); err != nil {
			return err
		}
		if s.Listen == "" || subscribers.Service == nil {
			return input.Usage(errors.New(`it needs the settings "listen" and "url", and the component persons`))
		}
		if s.SMSOnboarding && subscribers.Webhook == nil {
			return input.Usage(errors.New(`sms_onboarding needs "webhook_url" under "persons" to deliver the links`))
		}
		for _, name := range s.TrustEmailFrom {
			if !ledger.ValidName(name) {
				return input.Usage(fmt.Errorf("trust_email_from has %.64q, which is no operator's short name", name))
			}
		}
		if s.Brand.Logo != "" {
			s.Brand.Logo = env.Path(s.Brand.Logo)
		}
		sim, simErr := subscribers.Callouts.SIM(s.SIMURL)
		tokens, tokenErr := subscribers.Callouts.Tokens(s.TokenURL)
		if err := errors.Join(simErr, tokenErr); err != nil {
			return input.Usage(err)
		}
		dir := &directory{
			ledger: subscribers.Ledger,
			log:    env.Logger,
			caller: &client.Caller{Client: env.Ledger, Signer: env.ServiceKey},
		}
		provider, err := oidc.New(ctx, oidc.Config{
			Issuer:        s.IssuerURL(),
			DB:            env.DB,
			Secrets:       env.Secrets,
			Persons:       subscribers.Service,
			Ledger:        subscribers.Ledger,
			Directory:     dir,
			Outbound:      env.Outbound,
			OnFailure:     env.OperatorFailed,
			Roots:         withSystemRoots(env.Issuer.Trust().Certificates),
			MaxUnapproved: int(s.MaxUnapproved),
			Phones: oidc.Phones{
				App:      s.PhoneApp,
				SIM:      sim,
				Tokens:   tokens,
				Webhook:  subscribers.Webhook,
				Links:    s.SMSOnboarding,
				Dialling: s.Dialling,
			},
			Brand:               s.Brand,
			AcceptUncheckedApps: s.AcceptUncheckedApps,
			TrustEmailFrom:      s.TrustEmailFrom,
			Trail:               env.Trail,
			Logger:              env.Logger,
			Now:                 env.Now,
		})
		if err != nil {
			return err
		}
		self.Settings = s
		self.Provider = provider
		env.Go(provider.Run)
		env.Check(Name, dir.check)
		env.Expires(provider.Expiries)
		env.Quotas(provider.Quotas)
		env.ReplaceKeys[Name] = provider.ReplaceKeys
		env.FirstSteps[component.FirstApp] = func(ctx context.Context) (bool, error) {
			found, err := provider.Apps(ctx, "", 1)
			return len(found) > 0, err
		}
		env.FirstSteps[component.FirstRange] = func(context.Context) (bool, error) {
			return subscribers.Numbers.HoldsRange(subscribers.Ledger.Operator())
		}
		mountAdmin(env.Admin, provider, subscribers.Service)
		return env.Listen(s.Endpoint, provider)
	}
}

// withSystemRoots returns the system's roots and the service's own CAs, which often certify the organisation's apps.
func withSystemRoots(own []*x509.Certificate) *x509.CertPool {
	roots, _ := x509.SystemCertPool() // A machine may have none.
	roots = cmp.Or(roots, x509.NewCertPool())
	for _, cert := range own {
		roots.AddCert(cert)
	}
	return roots
}

// mountAdmin adds the admin routes. Without a provider, they explain how to switch login on.
func mountAdmin(api *admin.API, provider *oidc.Provider, subscribers *person.Service) {
	on := provider != nil
	mountApps(api, provider)
	add(api, on,
		persons.Route(LinksPath, "person.passkey-link", "Create a link with which a subscriber adds a passkey.", false),
		func(ctx context.Context, r persons.Request) (*oidc.PasskeyLink, error) {
			did, err := persons.Resolve(ctx, subscribers, r.Person)
			if err != nil {
				return nil, err
			}
			return provider.NewPasskeyLink(ctx, did)
		})
	add(api, on, persons.Route(RenewStatementsPath, "number.renew",
		"Obtain the statements about ported numbers that are due.", false),
		func(ctx context.Context, _ struct{}) (numbers.Renewal, error) { return provider.RenewStatements(ctx) })
	add(api, on, persons.Route(PreviewPath, "disclosure.preview", "Show whom a regulator's request concerns.", false),
		func(ctx context.Context, o disclosure.Opening) (*disclosure.Result, error) {
			if login.ValidID(o.ID) {
				admin.Target(ctx, "disclosure:"+o.ID)
			}
			return provider.PreviewDisclosure(ctx, o)
		})
	add(api, on, persons.Route(PortingLinkPath, "person.porting-link",
		"Create or revoke a link with which a person ports with a passkey.", false),
		func(ctx context.Context, a Arrival) (*oidc.PasskeyLink, error) {
			admin.Target(ctx, "", fmt.Sprint("revoke=", a.Revoke))
			if a.Revoke {
				return new(oidc.PasskeyLink), provider.RevokePortingLink(ctx, a.Phone)
			}
			return provider.NewPortingLink(ctx, a.Phone, a.From)
		})
	add(api, on, persons.Route(PortInPath, "person.port-in", "Take a subscriber over from another operator.", false),
		func(ctx context.Context, r person.Porting) (*persons.View, error) {
			admin.Named(ctx, "person", r.DID, func(_ context.Context, did string) (*login.PersonEntry, error) {
				return subscribers.Entry(did)
			})
			p, err := provider.PortIn(ctx, &r)
			if err != nil {
				return nil, err
			}
			return &persons.View{DID: p.DID, Status: p.Status, Record: &p.Record}, nil
		})
}

func add[In, Out any](api *admin.API, on bool, route admin.Route, do func(context.Context, In) (Out, error)) {
	if !on {
		do = func(context.Context, In) (none Out, _ error) {
			return none, reason.New(reason.BadRequest, "login is switched off; %s", HowToEnable)
		}
	}
	admin.Add(api, route, do)
}

// CheckFiles checks that the logo in the component's settings can be read. path resolves its name.
func CheckFiles(settings json.RawMessage, path func(string) string) error {
	if settings == nil {
		return nil
	}
	var s Settings
	if err := json.Unmarshal(settings, &s); err != nil {
		return fmt.Errorf("the component login: %w", err)
	}
	if s.Brand.Logo == "" {
		return nil
	}
	logo, err := os.Open(path(s.Brand.Logo))
	if err != nil {
		return err
	}
	return logo.Close()
}
