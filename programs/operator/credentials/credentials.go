// Package credentials is the part of an operator's service that issues credentials to subscribers, and its admin API.
package credentials

import (
	"context"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/persons"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// Routes of the component.
const (
	IssuePath  = "/admin/credentials/issue"  // POST takes an IssueRequest and returns a credential.Batch
	RevokePath = "/admin/credentials/revoke" // POST takes a PersonRequest and returns a Revocation
	OfferPath  = "/admin/credentials/offer"  // POST takes a PersonRequest and returns a credential.Offer
)

// An IssueRequest asks for a batch of credentials. See credential.Issuer.Issue.
type IssueRequest struct {
	Person string            `json:"person"` // a DID or a phone number
	Keys   []jose.JSONWebKey `json:"keys"`
	Claims []string          `json:"claims,omitempty"`
}

// A PersonRequest names the person of an offer or a revocation.
type PersonRequest struct {
	Person string `json:"person"` // a DID or a phone number
}

// A Revocation says how many credentials were revoked.
type Revocation struct {
	Revoked int64 `json:"revoked"`
}

// settings is the component's section in the configuration. See credential.Config.
type settings struct {
	ValidityDays int   `json:"validity_days"`
	ListSize     int64 `json:"list_size"`
}

// Mount returns the component. It must be mounted after subscribers and login, and does nothing if subscribers is
// disabled.
func Mount(subscribers *persons.Component, login *signin.Component) component.Mount {
	return func(_ context.Context, env *component.Env) error {
		var s settings
		if err := env.Decode(&s); err != nil {
			return err
		}
		if subscribers.Service == nil {
			return nil
		}
		cfg := credential.Config{
			DB:           env.DB,
			Secrets:      env.Secrets,
			Ledger:       subscribers.Ledger,
			Persons:      subscribers.Service,
			URL:          env.URL,
			StatusOrigin: env.HTTPURL,
			ValidityDays: s.ValidityDays,
			ListSize:     s.ListSize,
			Trail:        env.Trail,
			Logger:       env.Logger,
			Now:          env.Now,
		}
		if login.Provider != nil { // Unlike the service's other listeners, it has a certificate that phones trust.
			cfg.URL = login.IssuerURL()
			cfg.StatusOrigin = ""
			cfg.Name = login.Provider.Name
		}
		issuer, err := credential.NewIssuer(cfg)
		if err != nil {
			return input.Usage(err)
		}
		env.Go(issuer.Run)
		env.Quotas(issuer.Quotas)
		env.Expires(issuer.Expiries)
		if login.Provider != nil {
			login.Provider.ServeWallets(issuer)
		} else {
			issuer.Mount(env.HTTPS)
		}
		env.HTTP.Handle("GET "+credential.StatusPath, issuer)
		env.ReplaceKeys["credentials"] = issuer.ReplaceKey
		issue := persons.Route(IssuePath, "offline-credential.issue", "Issue offline credentials to a subscriber.",
			false)
		revoke := persons.Route(RevokePath, "offline-credential.revoke", "Revoke a subscriber's offline credentials.",
			true)
		admin.Add(env.Admin, issue, func(ctx context.Context, r IssueRequest) (*credential.Batch, error) {
			did, err := persons.Resolve(ctx, subscribers.Service, r.Person)
			if err != nil {
				return nil, err
			}
			return issuer.Issue(ctx, did, r.Keys, r.Claims)
		})
		offer := persons.Route(OfferPath, "offline-credential.offer",
			"Create an offer with which a subscriber connects a wallet.", false)
		admin.Add(env.Admin, offer, func(ctx context.Context, r PersonRequest) (*credential.Offer, error) {
			did, err := persons.Resolve(ctx, subscribers.Service, r.Person)
			if err != nil {
				return nil, err
			}
			return issuer.Offer(ctx, did, "")
		})
		admin.Add(env.Admin, revoke, func(ctx context.Context, r PersonRequest) (out Revocation, err error) {
			did, err := persons.Resolve(ctx, subscribers.Service, r.Person)
			if err != nil {
				return out, err
			}
			out.Revoked, err = issuer.Revoke(ctx, did)
			return out, err
		})
		return nil
	}
}
