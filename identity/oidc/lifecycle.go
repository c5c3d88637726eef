package oidc

// This file implements what an operator's admins do with an app. The ledger decides whether an app exists and what its
// name is. The table oidc_clients has the rest.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// RegisterApp registers an app here and on the ledger. An unacceptable registration gives reason.BadApp. Nobody can sign
// in to the app until its site serves Client.Publish, unless it is exempt.
func (p *Provider) RegisterApp(ctx context.Context, r Registration) (*Client, error) {
	if err := cmp.Or(r.normalise(), p.checkAdmission(ctx, &r, nil)); err != nil {
		return nil, err
	}
	id, record := login.NewID(), &clientRecord{Registration: r}
	secret := record.newSecret()
	encoded, err := json.Marshal(record)
	if err != nil {
		return nil, err
	}
	// A row counts only once the ledger has the app, so a failure after this statement leaves nothing usable behind.
	_, err = p.writer.Exec(ctx, `INSERT INTO oidc_clients (id, data, created_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		id, string(encoded), p.cfg.Now().UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("storing the app: %w", err)
	}
	if err := apps.Register(ctx, p.cfg.Ledger, *p.listing(id, record)); err != nil {
		return nil, fmt.Errorf("publishing the app: %w", err)
	}
	return p.checkClient(ctx, id, record, secret)
}

// ShowApp returns one of the operator's apps, after reading its site's files again.
func (p *Provider) ShowApp(ctx context.Context, id string) (*Client, error) {
	record, err := p.registered(ctx, id)
	if err != nil {
		return nil, err
	}
	return p.checkClient(ctx, id, record, "")
}

// Apps returns at most limit of the operator's apps whose ids follow after, in the order of their ids.
func (p *Provider) Apps(ctx context.Context, after string, limit int) (list []Client, err error) {
	for len(list) < limit {
		ids, err := store.Collect(ctx, p.cfg.DB, store.Single[string], `SELECT id FROM oidc_clients WHERE id > $1 ORDER BY id LIMIT $2`,
			after, limit-len(list))
		if err != nil || len(ids) == 0 {
			return list, store.Wrap("listing the apps", err)
		}
		for _, after = range ids {
			record, err := p.registered(ctx, after)
			if is(err, reason.UnknownApp) {
				continue
			} else if err != nil {
				return nil, err
			}
			c, err := p.describeClient(ctx, after, record, "")
			if err != nil {
				return nil, err
			}
			list = append(list, *c)
		}
	}
	return list, nil
}

// An Update changes the fields of a Registration that it sets. An app's kind, origin and sector never change, because
// people have consented to them.
type Update struct {
	ID                     string    `json:"client_id"`
	Name                   string    `json:"name,omitempty"`
	RedirectURIs           *[]string `json:"redirect_uris,omitempty"`
	PostLogoutRedirectURIs *[]string `json:"post_logout_redirect_uris,omitempty"`
	BackchannelLogoutURI   *string   `json:"backchannel_logout_uri,omitempty"`
	CIBA                   *bool     `json:"ciba,omitempty"`
	SIMSwap                *bool     `json:"sim_swap,omitempty"`
	Exempt                 *bool     `json:"exempt,omitempty"`
	Operators              *[]string `json:"operators,omitempty"`
	Group                  *string   `json:"group,omitempty"`
	IDTokenAlg             string    `json:"id_token_signed_response_alg,omitempty"`
}

func (u *Update) apply(r *clientRecord) error {
	r.Name, r.IDTokenAlg = cmp.Or(u.Name, r.Name), cmp.Or(u.IDTokenAlg, r.IDTokenAlg)
	r.RedirectURIs = *cmp.Or(u.RedirectURIs, &r.RedirectURIs)
	r.PostLogoutRedirectURIs = *cmp.Or(u.PostLogoutRedirectURIs, &r.PostLogoutRedirectURIs)
	r.BackchannelLogoutURI = *cmp.Or(u.BackchannelLogoutURI, &r.BackchannelLogoutURI)
	r.CIBA, r.SIMSwap, r.Exempt = *cmp.Or(u.CIBA, &r.CIBA), *cmp.Or(u.SIMSwap, &r.SIMSwap), *cmp.Or(u.Exempt, &r.Exempt)
	r.Operators, r.Group = *cmp.Or(u.Operators, &r.Operators), *cmp.Or(u.Group, &r.Group)
	return r.normalise()
}

// UpdateApp changes an app. It refuses a new name with reason.AppUnproved until the app's site lists that name, because
// all logins would fail. After any other failure, the call can be repeated.
func (p *Provider) UpdateApp(ctx context.Context, u Update) (*Client, error) {
	record, err := p.changeClient(ctx, u.ID, func(r *clientRecord) error {
		name, operators := r.Name, r.Operators
		if err := cmp.Or(u.apply(r), p.checkAdmission(ctx, &r.Registration, operators)); err != nil || r.Name == name {
			return err
		}
		c, err := p.checkClient(ctx, u.ID, r, "")
		if err != nil {
			return err
		}
		if !c.Proof.Proved {
			return reason.New(reason.AppUnproved, "first add an entry with the new name: %s", c.Proof.Problem)
		}
		return apps.Register(ctx, p.cfg.Ledger, *p.listing(u.ID, r))
	})
	if err == nil && u.Exempt != nil && !*u.Exempt {
		err = p.sites.Forget(ctx, u.ID)
	}
	if err != nil {
		return nil, err
	}
	return p.checkClient(ctx, u.ID, record, "")
}

// RemoveApp removes an app for good. Its credentials, tokens and pending logins stop working at once, and each operator
// withdraws its subscribers' consents to it within about an hour. The call can be repeated.
func (p *Provider) RemoveApp(ctx context.Context, id string) error {
	app, removed, err := apps.Find(p.cfg.Ledger, id)
	switch {
	case err != nil:
		return err
	case app.Operator != p.cfg.Ledger.Operator():
		return reason.New(reason.UnknownApp, "it is registered with %s", app.Operator)
	case !removed:
		if err := apps.Remove(ctx, p.cfg.Ledger, id); err != nil {
			return fmt.Errorf("removing the app from the ledger: %w", err)
		}
	}
	_, err = p.writer.Exec(ctx, `DELETE FROM oidc_clients WHERE id = $1`, id)
	return cmp.Or(err, p.sites.Forget(ctx, id))
}

// changeClient applies a change to an app's record. It starts again if another request has changed the record meanwhile.
func (p *Provider) changeClient(ctx context.Context, id string, change func(*clientRecord) error) (*clientRecord, error) {
	for {
		record, err := p.registered(ctx, id)
		if err != nil {
			return nil, err
		}
		if err := change(record); err != nil {
			return nil, err
		}
		encoded, err := json.Marshal(record)
		if err != nil {
			return nil, err
		}
		saved, err := p.writer.Exec(ctx, `UPDATE oidc_clients SET data = $2 WHERE id = $1 AND data = $3`, id, string(encoded), record.stored)
		if saved || err != nil {
			return record, err
		}
	}
}

// checkClient is describeClient after a new check of the app's site.
func (p *Provider) checkClient(ctx context.Context, id string, r *clientRecord, secret string) (*Client, error) {
	if _, err := p.sites.Check(ctx, p.listing(id, r)); err != nil {
		return nil, err
	}
	return p.describeClient(ctx, id, r, secret)
}

// describeClient returns an app as admins see it.
func (p *Provider) describeClient(ctx context.Context, id string, r *clientRecord, secret string) (_ *Client, err error) {
	app := p.listing(id, r)
	c := &Client{ID: id, Secret: secret, Issuer: p.cfg.Issuer, Registration: r.Registration, Publish: site.Publications(app)}
	c.Admits = append([]string{app.Operator}, r.visitors(app.Operator)...)
	for _, old := range r.Retired {
		if old.Expires.After(p.cfg.Now()) && old.Expires.After(c.OverlapUntil) {
			c.OverlapUntil = old.Expires.UTC().Truncate(time.Second)
		}
	}
	c.Proof, err = p.sites.Status(ctx, app)
	return c, err
}
