package oidc

// This file implements what an operator's admins do with an app. The ledger decides whether an app exists and what its
// name is. The table oidc_clients has the rest.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/reason"
)

// A registrar registers, changes and removes apps. Only it writes the table oidc_clients.
type registrar struct {
	cfg       *Config
	writer    *store.Writer
	sites     *site.Checker
	sessions  *sessions
	clients   *clients
	admission *admission
	notices   *logoutQueue
}

// register implements Provider.RegisterApp.
func (rg *registrar) register(ctx context.Context, r Registration) (*Client, error) {
	if err := r.normalise(); err != nil {
		return nil, err
	}
	if err := rg.admission.checkRegistration(ctx, &r, nil); err != nil {
		return nil, err
	}
	id := apps.NewID(rg.cfg.Ledger.Operator())
	record := &clientRecord{Registration: r}
	secret := record.newSecret()
	encoded, err := json.Marshal(record)
	if err != nil {
		return nil, err
	}
	// A row counts only once the ledger has the app, so a failure after this statement leaves nothing usable behind.
	_, err = rg.writer.Exec(ctx,
		`INSERT INTO oidc_clients (id, data, created_at) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		id, string(encoded), rg.cfg.Now().UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("storing the app: %w", err)
	}
	if err := apps.Register(ctx, rg.cfg.Ledger, *rg.clients.listing(id, record)); err != nil {
		return nil, fmt.Errorf("publishing the app: %w", err)
	}
	return rg.checkClient(ctx, id, record, secret)
}

// show implements Provider.ShowApp.
func (rg *registrar) show(ctx context.Context, id string) (*Client, error) {
	record, err := rg.clients.registered(ctx, id)
	if err != nil {
		return nil, err
	}
	return rg.checkClient(ctx, id, record, "")
}

// list implements Provider.Apps.
func (rg *registrar) list(ctx context.Context, after string, limit int) (list []Client, err error) {
	for len(list) < limit {
		ids, err := store.Collect(ctx, rg.cfg.DB, store.Single[string],
			`SELECT id FROM oidc_clients WHERE id > $1 ORDER BY id LIMIT $2`,
			after, limit-len(list))
		if err != nil || len(ids) == 0 {
			return list, store.Wrap("listing the apps", err)
		}
		for _, after = range ids {
			record, err := rg.clients.registered(ctx, after)
			if is(err, reason.UnknownApp) {
				continue
			} else if err != nil {
				return nil, err
			}
			c, err := rg.describeClient(ctx, after, record, "")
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

	// Announce, if it is set, learns what a valid update is about to change.
	Announce func(before, after Registration) `json:"-"`
}

func (u *Update) apply(r *clientRecord) error {
	if r.Exempt && u.Exempt != nil && !*u.Exempt {
		r.Epoch++
	}
	r.Name = cmp.Or(u.Name, r.Name)
	r.IDTokenAlg = cmp.Or(u.IDTokenAlg, r.IDTokenAlg)
	r.RedirectURIs = *cmp.Or(u.RedirectURIs, &r.RedirectURIs)
	r.PostLogoutRedirectURIs = *cmp.Or(u.PostLogoutRedirectURIs, &r.PostLogoutRedirectURIs)
	r.BackchannelLogoutURI = *cmp.Or(u.BackchannelLogoutURI, &r.BackchannelLogoutURI)
	r.CIBA = *cmp.Or(u.CIBA, &r.CIBA)
	r.SIMSwap = *cmp.Or(u.SIMSwap, &r.SIMSwap)
	r.Exempt = *cmp.Or(u.Exempt, &r.Exempt)
	r.Operators = *cmp.Or(u.Operators, &r.Operators)
	r.Group = *cmp.Or(u.Group, &r.Group)
	return r.normalise()
}

// update implements Provider.UpdateApp.
func (rg *registrar) update(ctx context.Context, u Update) (*Client, error) {
	var before Registration
	record, err := rg.changeClient(ctx, u.ID, func(r *clientRecord) error {
		before = r.Registration
		if err := u.apply(r); err != nil {
			return err
		}
		if err := rg.admission.checkRegistration(ctx, &r.Registration, before.Operators); err != nil {
			return err
		}
		if u.Announce != nil {
			u.Announce(before, r.Registration)
		}
		if r.Name == before.Name {
			return nil
		}
		c, err := rg.checkClient(ctx, u.ID, r, "")
		if err != nil {
			return err
		}
		if !c.Proof.Proved {
			return reason.New(reason.AppUnproved, "first add an entry with the new name: %s", c.Proof.Problem)
		}
		return apps.Register(ctx, rg.cfg.Ledger, *rg.clients.listing(u.ID, r))
	})
	if err != nil {
		return nil, err
	}
	// The change is stored, so its consequences must follow even if the admin disconnects.
	ctx = context.WithoutCancel(ctx)
	if err := rg.endRefused(ctx, u.ID, record); err != nil {
		return nil, err
	}
	return rg.checkClient(ctx, u.ID, record, "")
}

// endAll ends all logins of an app.
func (rg *registrar) endAll(ctx context.Context, id string) error {
	after := ""
	for {
		page, err := rg.sessions.atApp(ctx, id, after)
		if err != nil {
			return fmt.Errorf("listing the app's logins: %w", err)
		}
		if len(page) == 0 {
			return nil
		}
		after = page[len(page)-1].id
		if err := rg.notices.endNow(ctx, page...); err != nil {
			return fmt.Errorf("ending the app's logins: %w", err)
		}
	}
}

// endRefused ends the logins that an app's changed registration no longer allows.
func (rg *registrar) endRefused(ctx context.Context, id string, app *clientRecord) error {
	for after := ""; ; {
		page, err := rg.sessions.atApp(ctx, id, after)
		if err != nil {
			return fmt.Errorf("listing the app's logins: %w", err)
		}
		if len(page) == 0 {
			return nil
		}
		var refused []*session
		for _, s := range page {
			err := rg.checkLogin(ctx, app, s)
			if is(err, reason.LoginEnded, reason.NotAdmitted) {
				refused = append(refused, s)
			} else if err != nil {
				return err
			}
		}
		if err := rg.notices.endNow(ctx, refused...); err != nil {
			return fmt.Errorf("ending the app's logins: %w", err)
		}
		after = page[len(page)-1].id
	}
}

// checkLogin fails with reason.LoginEnded or reason.NotAdmitted if an app's registration does not allow a login.
func (rg *registrar) checkLogin(ctx context.Context, app *clientRecord, s *session) error {
	if err := app.checkRights(s); err != nil {
		return err
	}
	if s.Subject == "" {
		return nil
	}
	return rg.admission.admit(ctx, app, s.DID, s.Remote)
}

// remove implements Provider.RemoveApp.
func (rg *registrar) remove(ctx context.Context, id string) error {
	app, removed, err := apps.Find(rg.cfg.Ledger, id)
	switch {
	case err != nil:
		return err
	case app.Operator != rg.cfg.Ledger.Operator():
		return reason.New(reason.UnknownApp, "it is registered with %s", app.Operator)
	case !removed:
		if err := apps.Remove(ctx, rg.cfg.Ledger, id); err != nil {
			return fmt.Errorf("removing the app from the ledger: %w", err)
		}
	}
	return rg.finishRemoval(context.WithoutCancel(ctx), id)
}

// finishRemoval ends the logins of an app that the ledger shows as removed. It keeps the app's row while logout notices
// wait, because the row has their address. The row grants nothing without the ledger's entry.
func (rg *registrar) finishRemoval(ctx context.Context, id string) error {
	if err := rg.endAll(ctx, id); err != nil {
		return err
	}
	if err := rg.sites.Forget(ctx, id); err != nil {
		return err
	}
	notice := logoutNotice{ClientID: id}
	_, err := rg.writer.Exec(ctx, `DELETE FROM oidc_clients
		WHERE id = $1 AND NOT EXISTS (SELECT 1 FROM oidc_logouts WHERE recipient = $2)`, id, notice.recipient())
	return store.Wrap("deleting the app", err)
}

// finishRemovals finishes the removals that were interrupted, or that had logout notices to deliver.
func (rg *registrar) finishRemovals(ctx context.Context) error {
	ids, err := store.Collect(ctx, rg.cfg.DB, store.Single[string], `SELECT id FROM oidc_clients`)
	if err != nil {
		return fmt.Errorf("listing the apps: %w", err)
	}
	for _, id := range ids {
		// If the ledger's copy is stale, the next call finds the app.
		_, removed, _ := apps.Find(rg.cfg.Ledger, id)
		if !removed {
			continue
		}
		if err := rg.finishRemoval(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// changeClient applies a change to an app's record. It starts again if another request has changed the record
// meanwhile.
func (rg *registrar) changeClient(
	ctx context.Context, id string, change func(*clientRecord) error,
) (*clientRecord, error) {
	for {
		record, err := rg.clients.registered(ctx, id)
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
		saved, err := rg.writer.Exec(ctx, `UPDATE oidc_clients SET data = $2 WHERE id = $1 AND data = $3`,
			id, string(encoded), record.stored)
		if err != nil {
			return nil, err
		}
		if saved {
			return record, nil
		}
	}
}

// checkClient is describeClient after a new check of the app's site and of its logout URI.
func (rg *registrar) checkClient(ctx context.Context, id string, r *clientRecord, secret string) (*Client, error) {
	if _, err := rg.sites.Check(ctx, rg.clients.listing(id, r)); err != nil {
		return nil, err
	}
	c, err := rg.describeClient(ctx, id, r, secret)
	if err != nil {
		return nil, err
	}
	if r.BackchannelLogoutURI == "" {
		return c, nil
	}
	logout, err := url.Parse(r.BackchannelLogoutURI)
	if err != nil {
		return nil, err
	}
	if err := rg.cfg.Outbound.CheckHost(ctx, logout.Hostname()); err != nil {
		c.LogoutProblem = err.Error()
	}
	return c, nil
}

// describeClient returns an app as admins see it.
func (rg *registrar) describeClient(
	ctx context.Context, id string, r *clientRecord, secret string,
) (_ *Client, err error) {
	app := rg.clients.listing(id, r)
	c := &Client{
		ID:           id,
		Secret:       secret,
		Issuer:       rg.cfg.Issuer,
		Registration: r.Registration,
		Publish:      site.Publications(app),
	}
	c.Admits = append([]string{app.Operator}, r.visitors(app.Operator)...)
	for _, old := range r.Retired {
		if old.Expires.After(rg.cfg.Now()) && old.Expires.After(c.OverlapUntil) {
			c.OverlapUntil = old.Expires.UTC().Truncate(time.Second)
		}
	}
	c.Proof, err = rg.sites.Status(ctx, app)
	return c, err
}
