package oidc

// This file has what the operator's admins and its monitoring ask of a provider.

import (
	"context"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
)

// RegisterApp registers an app here and on the ledger. An unacceptable registration gives reason.BadApp. Nobody can
// sign in to the app until its site serves Client.Publish, unless it is exempt.
func (p *Provider) RegisterApp(ctx context.Context, r Registration) (*Client, error) {
	return p.registrar.register(ctx, r)
}

// ShowApp returns one of the operator's apps, after reading its site's files again.
func (p *Provider) ShowApp(ctx context.Context, id string) (*Client, error) {
	return p.registrar.show(ctx, id)
}

// Apps returns at most limit of the operator's apps whose ids follow after, in the order of their ids.
func (p *Provider) Apps(ctx context.Context, after string, limit int) (list []Client, err error) {
	return p.registrar.list(ctx, after, limit)
}

// UpdateApp changes an app. It refuses a new name with reason.AppUnproved until the app's site lists that name, because
// all logins would fail. After any other failure, the call can be repeated.
func (p *Provider) UpdateApp(ctx context.Context, u Update) (*Client, error) {
	return p.registrar.update(ctx, u)
}

// RotateApp replaces an app's secret or keys. Its client id, its tokens and its users' sub stay the same.
func (p *Provider) RotateApp(ctx context.Context, rotation Rotation) (*Client, error) {
	return p.registrar.rotate(ctx, rotation)
}

// RemoveApp removes an app for good. Its credentials, tokens and pending logins stop working at once, and each operator
// withdraws its subscribers' consents to it within about an hour. The call can be repeated.
func (p *Provider) RemoveApp(ctx context.Context, id string) error {
	return p.registrar.remove(ctx, id)
}

// NewPasskeyLink returns a link for one of the operator's subscribers. Their earlier link stops working.
func (p *Provider) NewPasskeyLink(ctx context.Context, did string) (*PasskeyLink, error) {
	return p.links.newLink(ctx, did)
}

// NewPortingLink returns the link with which the holder of a number moves here from another operator. The caller must
// have checked that the recipient is that person. The number's earlier link stops working.
func (p *Provider) NewPortingLink(ctx context.Context, number, from string) (*PasskeyLink, error) {
	return p.porting.newLink(ctx, number, from)
}

// RevokePortingLink ends a number's link and any move that has begun with it.
func (p *Provider) RevokePortingLink(ctx context.Context, number string) error {
	return p.porting.revokeLink(ctx, number)
}

// PortIn takes over another operator's subscriber, who has signed the request. See person.Service.PortIn. It returns
// the old operator's refusal as it is, and reason.HomeUnavailable if that operator does not answer.
func (p *Provider) PortIn(ctx context.Context, r *person.Porting) (*person.Person, error) {
	return p.porting.portIn(ctx, r)
}

// RenewStatements obtains the statements that are missing or due. Run calls it regularly.
func (p *Provider) RenewStatements(ctx context.Context) (numbers.Renewal, error) {
	return p.verifier.renewStatements(ctx)
}

// PreviewDisclosure returns what the regulator would learn, for the admins who must approve a request. The app's
// operator passes the whole opening, and learns only the home operator of a visitor. The home operator passes only the
// id.
func (p *Provider) PreviewDisclosure(ctx context.Context, o disclosure.Opening) (*disclosure.Result, error) {
	return p.disclosures.preview(ctx, o)
}

// ReplaceKeys replaces the keys of tokens and cookies without an overlap, and withdraws the old ones from the ledger.
// Every instance notices before it answers its next request.
func (p *Provider) ReplaceKeys(ctx context.Context) error {
	return p.keys.replace(ctx)
}

// Expiries returns the time by which the token keys should have been replaced, and when the proofs of apps lapse.
func (p *Provider) Expiries(ctx context.Context) []daemon.Expiry {
	return append(p.sites.Expiries(ctx), daemon.Expiry{Kind: "token_keys", At: p.keys.ring().until, Automatic: true})
}

// Quotas says how many notices each other operator has given.
func (p *Provider) Quotas(context.Context) []daemon.Quota { return *p.verifier.quotas.Load() }
