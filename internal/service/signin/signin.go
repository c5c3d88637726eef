// Package signin is the part of an operator's service that runs the OpenID Connect provider, and its admin API.
package signin

import (
	"cmp"
	"context"
	"errors"

	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/service/admin"
	"github.com/quorate-pki/quorate/internal/service/component"
	"github.com/quorate-pki/quorate/internal/service/persons"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/reason"
)

// Name is the component's name in the configuration.
const Name = "login"

// AppsPath is the admin route of apps. POST takes an oidc.Registration and returns an oidc.Client. GET lists the clients.
const AppsPath = "/admin/apps"

// LinksPath is the admin route of passkey links. POST takes a persons.Request and returns an oidc.PasskeyLink.
const LinksPath = persons.Path + "passkey-link"

// PortInPath is the admin route of number porting. POST takes a person.Porting and returns a persons.View.
const PortInPath = persons.Path + "port-in"

// HowToEnable tells an operator how to switch login on.
const HowToEnable = `add "login" under "components" in service.json, as "Switch on login" in docs/guides/operator/README.md shows`

// Settings is the component's section in the configuration. Without it, the component does not run.
type Settings struct {
	component.Endpoint
	// Issuer is the public URL if a reverse proxy is in front of the listener. The default is the listener's URL.
	Issuer string `json:"issuer,omitempty"`
	// MaxUnapproved is as in oidc.Config.
	MaxUnapproved uint32 `json:"max_unapproved,omitempty"`
}

// IssuerURL returns the OpenID Connect issuer.
func (s Settings) IssuerURL() string { return cmp.Or(s.Issuer, s.URL) }

// Mount returns the component. It must be mounted after subscribers.
func Mount(subscribers *persons.Component) component.Mount {
	return func(ctx context.Context, env *component.Env) error {
		var s Settings
		if env.Settings == nil {
			off := admin.Handle(env.Logger, func(context.Context, any) (any, error) {
				return nil, reason.New(reason.BadRequest, "login is switched off; %s", HowToEnable)
			})
			env.Admin.Handle(AppsPath, off)
			env.Admin.Handle(LinksPath, off)
			env.Admin.Handle(PortInPath, off)
			return nil
		}
		if err := env.Decode(&s); err != nil {
			return err
		}
		if s.Listen == "" || subscribers.Service == nil {
			return input.Usage(errors.New(`it needs the settings "listen" and "url", and the component persons`))
		}
		dir := &directory{ledger: subscribers.Ledger, log: env.Logger, caller: &client.Caller{Client: env.Ledger, Signer: env.ServiceKey}}
		provider, err := oidc.New(ctx, oidc.Config{Issuer: s.IssuerURL(), DB: env.DB, Persons: subscribers.Service,
			Ledger: subscribers.Ledger, Directory: dir, Outbound: env.Outbound, MaxUnapproved: int(s.MaxUnapproved),
			Trail: env.Trail, Logger: env.Logger, Now: env.Now})
		if err != nil {
			return err
		}
		env.Go(provider.Run)
		env.Check(Name, dir.check)
		env.Admin.Handle("POST "+AppsPath, admin.Handle(env.Logger, provider.RegisterApp))
		env.Admin.Handle("GET "+AppsPath, admin.Handle(env.Logger, func(ctx context.Context, _ struct{}) ([]oidc.Client, error) {
			return provider.Apps(ctx)
		}))
		env.Admin.Handle("POST "+LinksPath, admin.Handle(env.Logger, func(ctx context.Context, r persons.Request) (*oidc.PasskeyLink, error) {
			did, err := persons.Resolve(ctx, subscribers.Service, r.Person)
			if err != nil {
				return nil, err
			}
			return provider.NewPasskeyLink(ctx, did)
		}))
		env.Admin.Handle("POST "+PortInPath, admin.Handle(env.Logger, func(ctx context.Context, r person.Porting) (*persons.View, error) {
			p, err := provider.PortIn(ctx, &r)
			if err != nil {
				return nil, err
			}
			return &persons.View{DID: p.DID, Status: p.Status, Record: &p.Record}, nil
		}))
		return env.Listen(s.Endpoint, provider)
	}
}
