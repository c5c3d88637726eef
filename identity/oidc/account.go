package oidc

import (
	"context"
	"encoding/base64"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const accountPath = "/account"

// An account is a signed-in visit to the account page.
type account struct {
	session *session
	person  *person.Person
	key     *person.Key // the key that signed in
}

// accountPages serves the pages on which a person manages their keys, consents and browsers.
type accountPages struct {
	cfg            *Config
	pages          *pages.Renderer
	sessions       *sessions
	approvalLimits *approvalLimits
	passkeys       *relyingParty
	cookies        *cookies
	responder      *responder
	notices        *logoutQueue
	browsers       *browsers
	prompter       *prompter

	wallets *credential.Issuer // nil unless ServeWallets was called
}

func (p *accountPages) mount(mux *http.ServeMux) {
	mux.Handle("GET /{$}", http.RedirectHandler(accountPath, http.StatusSeeOther))
	mux.Handle("GET /account", p.responder.page(p.showAccount))
	mux.Handle("POST /account/sign-out", p.responder.page(p.signOut))
	mux.Handle("GET /account/lost", p.responder.page(p.showLost))
	for name, change := range map[string]accountChange{
		"end-session":        p.endSession,
		"withdraw":           p.withdraw,
		"ask-again":          p.askAgain,
		"edit-key":           p.editKey,
		"lost":               p.reportLost,
		"revoke-credentials": p.revokeCredentials,
	} {
		mux.Handle("POST /account/"+name, p.responder.page(p.changing(change)))
	}
	mux.Handle("POST /account/wallet", p.responder.page(p.managing(p.offerCredentials)))
	mux.Handle("POST /account/passkey/options", p.responder.script(p.managing(p.beginRegistration)))
	mux.Handle("POST /account/passkey", p.responder.script(p.managing(p.finishRegistration)))
}

// openAccount turns an approved session into a visit, which is part of the browser's session.
func (p *accountPages) openAccount(w http.ResponseWriter, r *http.Request, s *session) error {
	token, err := p.browsers.issue(w, r, s, accountLifetime)
	if err != nil {
		return err
	}
	p.cookies.set(w, p.cookies.siteCookie(accountCookie), token, "/", 0)
	http.Redirect(w, r, accountPath, http.StatusSeeOther)
	return nil
}

// account returns the browser's visit, or reason.LoginEnded.
func (p *accountPages) account(r *http.Request) (*account, error) {
	s, err := p.sessions.bySecret(r.Context(), flowAccount, cookie(r, p.cookies.siteCookie(accountCookie)))
	if is(err, reason.LoginNotPending) {
		return nil, reason.New(reason.LoginEnded, "")
	}
	if err != nil {
		return nil, err
	}
	if p.sessions.expired(s) {
		return nil, reason.New(reason.LoginEnded, "")
	}
	if err := p.browsers.check(r.Context(), s); err != nil {
		return nil, err
	}
	who, key, err := approver(r.Context(), p.cfg.Persons, s)
	if err != nil {
		return nil, err
	}
	return &account{s, who, key}, nil
}

// An accountChange handles a form of the account page. Its context names the person for the audit trail.
type accountChange func(context.Context, *http.Request, *account) error

// changing makes a change for a signed-in person, and shows the account page again.
func (p *accountPages) changing(change accountChange) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		a, err := p.account(r)
		if err != nil {
			return err
		}
		if err := p.approvalLimits.count(a.key.ID()); err != nil { // Most changes write to the ledger.
			return err
		}
		if err := change(audittrail.WithActor(r.Context(), "person:"+a.person.DID), r, a); err != nil {
			return err
		}
		http.Redirect(w, r, accountPath, http.StatusSeeOther)
		return nil
	}
}

// managing wraps a handler that adds a key or a wallet. It admits only a visit that may do so.
func (p *accountPages) managing(h func(http.ResponseWriter, *http.Request, *account) error) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		a, err := p.account(r)
		if err != nil {
			return err
		}
		if a.key.CoolingOff(p.cfg.Now()) {
			return reason.New(reason.KeyCoolingOff, "")
		}
		return h(w, r, a)
	}
}

func (p *accountPages) showAccount(w http.ResponseWriter, r *http.Request) error {
	a, err := p.account(r)
	if is(err, reason.LoginEnded) {
		return p.cookies.begin(w, r, p.sessions.draft(flowAccount, ask{ClientID: accountClient}), r.FormValue("lang"))
	}
	if err != nil {
		return err
	}
	token := cookie(r, p.cookies.siteCookie(departureCookie))
	if m, err := p.cookies.moveIn(departureCookie, token); err == nil && a.person.Phone != "" {
		p.pages.Render(w, r, http.StatusOK, pages.Move{Phone: a.person.Phone, To: p.cfg.displayName(m.Operator),
			Token: token, NoPasskey: !a.person.HasPasskey()})
		return nil
	}
	page := pages.Account{Phone: passkeyUser{Person: a.person}.WebAuthnName(), Passkeys: p.passkeys != nil,
		ReadOnly: a.key.CoolingOff(p.cfg.Now()), Keys: p.keysOf(a), OffersCredentials: p.wallets != nil}
	if page.Apps, err = p.consentedApps(r, a); err != nil {
		return err
	}
	refusals, err := p.cfg.Persons.Refusals(r.Context(), a.person.DID)
	if err != nil {
		return err
	}
	for _, refusal := range refusals {
		page.Declined = append(page.Declined, pages.DeclinedClaim(refusal))
	}
	if page.Browsers, err = p.browsersOf(r.Context(), a); err != nil {
		return err
	}
	if page.SignIns, err = p.signInsOf(r.Context(), a.person.DID); err != nil {
		return err
	}
	if p.wallets != nil {
		page.Wallets, page.Credentials, err = p.wallets.Holdings(r.Context(), a.person.DID)
		if err != nil {
			return err
		}
	}
	p.pages.Render(w, r, http.StatusOK, page)
	return nil
}

func (p *accountPages) keysOf(a *account) (list []pages.Key) {
	for _, k := range a.person.Keys {
		key := pages.Key{
			ID:       k.ID(),
			Kind:     k.Kind,
			Name:     k.Name,
			AddedAt:  k.AddedAt,
			Current:  k.ID() == a.key.ID(),
			RemoveAt: k.Removal.At,
		}
		if k.CoolingOff(p.cfg.Now()) {
			key.CoolingOffUntil = time.Unix(k.CoolingOffUntil, 0)
		}
		list = append(list, key)
	}
	return list
}

// offerCredentials shows a credential offer as a link and as a QR code.
func (p *accountPages) offerCredentials(w http.ResponseWriter, r *http.Request, a *account) error {
	if p.wallets == nil {
		return reason.New(reason.BadRequest, "")
	}
	offer, err := p.wallets.Offer(r.Context(), a.person.DID, a.key.ID())
	if err != nil {
		return err
	}
	image, err := credential.QRCode(offer.URL)
	if err != nil {
		return err
	}
	p.pages.Render(w, r, http.StatusOK, pages.Offer{
		URL: template.URL(offer.URL),
		QR:  base64.StdEncoding.EncodeToString(image),
	})
	return nil
}

// browsersOf lists the browsers in which a person is signed in, or from which an app still has tokens.
func (p *accountPages) browsersOf(ctx context.Context, a *account) (list []pages.Browser, err error) {
	all, err := p.sessions.of(ctx, a.person.DID)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if b.Flow != flowBrowser || b.Local == nil || a.person.Key(b.Local.KeyID) == nil {
			continue
		}
		entry := pages.Browser{
			ID:       b.id,
			KeyKind:  a.person.Key(b.Local.KeyID).Kind,
			SignedIn: time.Unix(b.Local.Time, 0),
			Current:  b.id == a.session.Browser,
		}
		for _, s := range all {
			if s.Browser != b.id || p.sessions.expired(s) {
				continue
			}
			entry.Outranks = entry.Outranks || !entry.Current && p.outranks(s, a)
			app, err := apps.Lookup(p.cfg.Ledger, s.Ask.ClientID)
			if err == nil && !slices.Contains(entry.Origins, app.Origin) {
				entry.Origins = append(entry.Origins, app.Origin)
			}
		}
		if !p.sessions.expired(b) || len(entry.Origins) > 0 || entry.Current || entry.Outranks {
			list = append(list, entry)
		}
	}
	return list, nil
}

// endSession signs one of the person's browsers out. In another browser, a visit that outranks this one stays.
func (p *accountPages) endSession(ctx context.Context, r *http.Request, a *account) error {
	b, err := p.browsers.byID(ctx, r.PostFormValue("session"))
	if err != nil {
		return err
	}
	if b == nil || b.DID != a.person.DID {
		return nil
	}
	if b.id == a.session.Browser {
		return p.browsers.end(ctx, b, "by=account")
	}
	all, err := p.sessions.of(ctx, b.DID)
	if err != nil {
		return err
	}
	return p.browsers.end(ctx, b, "by=account", p.outranking(all, a)...)
}

// consentedApps groups a person's current consents by app.
func (p *accountPages) consentedApps(r *http.Request, a *account) (list []pages.App, err error) {
	receipts, err := p.cfg.Persons.Consents(r.Context(), a.person.DID, "")
	if err != nil {
		return nil, err
	}
	for _, receipt := range receipts {
		c := receipt.Consent
		_, removed, err := apps.Find(p.cfg.Ledger, c.ClientID)
		if err != nil {
			return nil, err
		}
		if removed { // The consent allows nothing, and the service withdraws it later.
			continue
		}
		i := slices.IndexFunc(list, func(app pages.App) bool { return app.ID == c.ClientID })
		if i < 0 {
			signed := receipt.Approval // The app may have changed its name since.
			i = len(list)
			list = append(list, pages.App{ID: c.ClientID, Name: signed.AppName, Origin: signed.AppOrigin})
		}
		list[i].Consents = append(list[i].Consents, pages.GrantedConsent{Purpose: c.Purpose, Claims: c.Claims,
			From: time.Unix(c.IssuedAt, 0), Until: time.Unix(c.Expires, 0)})
	}
	return list, nil
}

// withdraw withdraws all consents to one app. A key in its cooling-off period can give consent, so it can withdraw it
// too.
func (p *accountPages) withdraw(ctx context.Context, r *http.Request, a *account) error {
	app := r.PostFormValue("app")
	if app == "" {
		return reason.New(reason.BadRequest, "")
	}
	receipts, err := p.cfg.Persons.Consents(ctx, a.person.DID, app)
	if err != nil {
		return err
	}
	return withdrawConsents(ctx, p.cfg.Persons, a.person.DID, receipts)
}

// askAgain takes a refusal back. No consent has the claim, so the next login that wants it asks the person.
func (p *accountPages) askAgain(ctx context.Context, r *http.Request, a *account) error {
	sector := r.PostFormValue("sector")
	claim := r.PostFormValue("declined")
	if !hostPattern.MatchString(sector) || !slices.Contains(Claims(), claim) {
		return reason.New(reason.BadRequest, "")
	}
	return p.cfg.Persons.ForgetRefusals(ctx, a.person.DID, sector, claim)
}

// editKey renames a key, removes it, or cancels its removal. The form's button says which.
func (p *accountPages) editKey(ctx context.Context, r *http.Request, a *account) error {
	switch {
	case a.key.CoolingOff(p.cfg.Now()):
		return reason.New(reason.KeyCoolingOff, "")
	case r.PostFormValue("remove") != "":
		return p.cfg.Persons.RemoveOwnKey(ctx, a.person.DID, a.key, r.PostFormValue("remove"))
	case r.PostFormValue("keep") != "":
		return p.cfg.Persons.KeepKey(ctx, a.person, r.PostFormValue("keep"))
	}
	return p.cfg.Persons.RenameKey(ctx, a.person, r.PostFormValue("rename"), strings.TrimSpace(r.PostFormValue("name")))
}

func (p *accountPages) signOut(w http.ResponseWriter, r *http.Request) error {
	b, err := p.browsers.last(r)
	if err != nil {
		return err
	}
	if b != nil {
		if err := p.browsers.signOut(w, r, b); err != nil {
			return err
		}
	}
	http.Redirect(w, r, accountPath, http.StatusSeeOther)
	return nil
}

func (p *accountPages) beginRegistration(w http.ResponseWriter, r *http.Request, a *account) error {
	if p.passkeys == nil || len(a.person.Keys) == login.MaxKeys {
		return reason.New(reason.PersonKeyLimit, "")
	}
	options, err := p.passkeys.creationOptions(r.Context(), a.person)
	if err != nil {
		return err
	}
	a.session.Challenge = options.Challenge.String()
	if err := p.sessions.save(r.Context(), a.session); err != nil {
		return err
	}
	p.responder.reply(w, ceremony{Options: options}, nil)
	return nil
}

// finishRegistration checks a new passkey and asks the person to endorse it with a key that they have already.
func (p *accountPages) finishRegistration(w http.ResponseWriter, r *http.Request, a *account) error {
	var result ceremonyResult
	if err := readJSON(r, &result); err != nil {
		return err
	}
	challenge := a.session.Challenge
	if challenge == "" {
		return reason.New(reason.LoginNotPending, "")
	}
	a.session.Challenge = ""
	if err := p.sessions.save(r.Context(), a.session); err != nil {
		return err
	}
	passkey, err := p.passkeys.verifyRegistration(passkeyUser{Person: a.person}, challenge, result.Credential)
	if err != nil {
		return reason.New(reason.BadPersonData, "the passkey is not acceptable: %v", err)
	}
	s := p.sessions.draft(flowAddKey, ask{ClientID: accountClient})
	s.DID = a.person.DID
	s.NewKey = &pendingKey{Passkey: *passkey, Version: a.person.Version}
	q := prompt{Method: methodPhone, sender: appSender(accountClient)}
	if a.key.Kind == login.Passkey {
		q.Method = methodPasskey
	}
	if err := p.cookies.bind(w, r, s); err != nil {
		return err
	}
	if err := p.prompter.askPerson(r.Context(), s, q, addressee{number: a.person.Phone}); err != nil {
		return err
	}
	return p.responder.next(w, s)
}
