package oidc

// This file lets a person port with a passkey, which works only on its own operator's pages.
//
// The new operator identifies its customer and gives them a link. They create a passkey there. Their browser takes its
// public key to the old operator, where their old passkey endorses it, and brings the endorsement back. The new
// operator uses only the key that it has registered in that browser, so the old operator cannot substitute another.

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	portInPath  = "/port-in"      // at the new operator
	portOutPath = "/account/port" // at the old operator
	typeMove    = "quorate-move+jwt"

	arrivalCookie   = "arrival"   // the secret of a session of flowPortIn, and the link's token
	departureCookie = "departure" // a move that the person has yet to confirm
	moveLifetime    = time.Hour   // from the creation of the new passkey
)

// A move is what one operator remembers about a porting. The browser holds it, with a MAC.
type move struct {
	Operator string     `json:"operator"`        // the other one
	Phone    string     `json:"phone,omitempty"` // at the new operator
	Key      *login.Key `json:"key,omitempty"`   // the new passkey, at the old operator
	Expires  time.Time  `json:"expires"`
}

func encodeJSON(v any) string {
	data, _ := json.Marshal(v) // The types of this file always encode.
	return base64.RawURLEncoding.EncodeToString(data)
}

func decodeJSON(text string, v any) bool {
	data, err := base64.RawURLEncoding.DecodeString(text)
	return err == nil && json.Unmarshal(data, v) == nil
}

// newLink implements Provider.NewPortingLink.
func (p *porting) newLink(ctx context.Context, number, from string) (*PasskeyLink, error) {
	if p.passkeys == nil || !phonePattern.MatchString(number) {
		return nil, reason.New(reason.BadRequest,
			"the link needs a number in E.164 form, and an issuer with a host name")
	}
	_, err := p.peers.other(from)
	if err != nil {
		return nil, err
	}
	if err := p.checkDestination(p.cfg.Ledger.Operator()); err != nil {
		return nil, err
	}
	m := move{
		Operator: from,
		Phone:    number,
		Expires:  p.cfg.Now().Add(person.PortingLifetime).UTC().Truncate(time.Millisecond),
	}
	_, err = p.writer.Exec(ctx, `INSERT INTO oidc_assertions (id, purge_at) VALUES ($1, $2)
		ON CONFLICT (id) DO UPDATE SET purge_at = $2`,
		p.hasher.portingLinkID(number), m.Expires.UnixMilli())
	if err != nil {
		return nil, store.Wrap("storing the porting link", err)
	}
	return &PasskeyLink{
		URL:     p.cfg.Issuer + portInPath + "#" + p.cookies.stamp(arrivalCookie, encodeJSON(m)),
		Expires: m.Expires,
	}, nil
}

// revokeLink implements Provider.RevokePortingLink.
func (p *porting) revokeLink(ctx context.Context, number string) error {
	found, err := p.writer.Exec(ctx, `DELETE FROM oidc_assertions WHERE id = $1`, p.hasher.portingLinkID(number))
	if found || err != nil {
		return store.Wrap("revoking the porting link", err)
	}
	return reason.New(reason.NotFound, "the number has no porting link")
}

// arrivalIn returns the move in a porting link, unless a newer link has replaced it.
func (p *porting) arrivalIn(ctx context.Context, link string) (move, error) {
	m, err := p.cookies.moveIn(arrivalCookie, link)
	if err != nil {
		return m, err
	}
	newest, err := store.Found(p.cfg.DB.QueryRowContext(ctx,
		`SELECT 1 FROM oidc_assertions WHERE id = $1 AND purge_at = $2`,
		p.hasher.portingLinkID(m.Phone), m.Expires.UnixMilli()), new(int))
	if err != nil {
		return m, err
	}
	if !newest {
		return m, reason.New(reason.PortingOutdated, "the link was revoked, or a newer one has replaced it")
	}
	return m, nil
}

func (p *porting) mount(mux *http.ServeMux) {
	if p.passkeys == nil {
		return
	}
	mux.HandleFunc("GET "+portInPath, func(w http.ResponseWriter, r *http.Request) {
		p.pages.Render(w, r, http.StatusOK, pages.PasskeyRegistration{Path: portInPath, Porting: true})
	})
	mux.Handle("POST "+portInPath+"/options", serveJSON(p.responder, p.beginArrival))
	mux.Handle("POST "+portInPath, p.responder.script(p.registerArrival))
	mux.Handle("GET "+portOutPath, p.responder.page(p.receiveMove))
	mux.Handle("POST "+portOutPath, p.responder.page(p.confirmMove))
	mux.Handle("GET "+portInPath+"/return", p.responder.page(p.finishArrival))
}

// newcomer stands in for the person, whose DID the new operator does not know yet.
func (m move) newcomer() *person.Person {
	return &person.Person{DID: encodeJSON(m), Record: person.Record{Phone: m.Phone}}
}

func (p *porting) beginArrival(ctx context.Context, in ceremonyResult) (*ceremony, error) {
	m, err := p.arrivalIn(ctx, in.Link)
	if err != nil {
		return nil, err
	}
	return p.passkeys.linkCeremony(ctx, m.newcomer(), in.Link)
}

// registerArrival keeps the new passkey for this browser, and sends the browser to the old operator.
func (p *porting) registerArrival(w http.ResponseWriter, r *http.Request) error {
	var in ceremonyResult
	if err := readJSON(r, &in); err != nil {
		return err
	}
	m, err := p.arrivalIn(r.Context(), in.Link)
	if err != nil {
		return err
	}
	if err := p.approvalLimits.count(m.Phone); err != nil {
		return err
	}
	old, err := p.peers.other(m.Operator)
	if err != nil {
		return err
	}
	passkey, err := p.passkeys.verifyRegistration(passkeyUser{Person: m.newcomer()},
		base64.RawURLEncoding.EncodeToString(linkChallenge(in.Link)), in.Credential)
	if err != nil {
		return reason.New(reason.BadPersonData, "the passkey is not acceptable: %v", err)
	}
	s := p.sessions.draft(flowPortIn, ask{})
	secret, hash := s.newToken()
	s.Secret = hash
	s.NewKey = &pendingKey{Passkey: *passkey}
	s.advance(stateIssued, p.cfg.Now().Add(moveLifetime))
	sealed, err := p.peers.seal(typeMove, old.Name, passkey.Key)
	if err != nil {
		return err
	}
	if err := p.sessions.save(r.Context(), s); err != nil {
		return err
	}
	p.cookies.set(w, p.cookies.siteCookie(arrivalCookie), secret+"~"+in.Link, "/", moveLifetime)
	p.responder.reply(w, map[string]string{
		"next": old.Issuer + portOutPath + "?request=" + sealed + "&lang=" + p.pages.Language(r),
	}, nil)
	return nil
}

// receiveMove remembers another operator's request. The account page shows it once the person has signed in.
func (p *porting) receiveMove(w http.ResponseWriter, r *http.Request) error {
	var key login.Key
	to, err := p.peers.open(typeMove, r.FormValue("request"), &key)
	if err != nil {
		return err
	}
	if err := key.Check(); err != nil {
		return err
	}
	if err := p.checkDestination(to.Name); err != nil {
		return err
	}
	m := move{Operator: to.Name, Key: &key, Expires: p.cfg.Now().Add(moveLifetime)}
	token := p.cookies.stamp(departureCookie, encodeJSON(m))
	p.cookies.set(w, p.cookies.siteCookie(departureCookie), token, "/", moveLifetime)
	http.Redirect(w, r, accountPath+"?lang="+p.pages.Language(r), http.StatusSeeOther)
	return nil
}

// confirmMove asks the person to endorse the new passkey, or drops the move. The form repeats the move that it showed,
// because another tab may have replaced the cookie.
func (p *porting) confirmMove(w http.ResponseWriter, r *http.Request) error {
	p.cookies.set(w, p.cookies.siteCookie(departureCookie), "", "/", -time.Second)
	m, err := p.cookies.moveIn(departureCookie, r.PostFormValue("move"))
	if err != nil {
		http.Redirect(w, r, accountPath, http.StatusSeeOther)
		return nil
	}
	return p.accounts.managing(func(w http.ResponseWriter, r *http.Request, a *account) error {
		s := p.sessions.draft(flowAddKey, ask{ClientID: accountClient, Operator: m.Operator})
		s.DID = a.person.DID
		s.NewKey = &pendingKey{Passkey: person.Passkey{Key: *m.Key}, Version: a.person.Version}
		q := prompt{Method: methodPasskey, sender: appSender(accountClient)}
		if err := p.prompter.askPerson(r.Context(), s, q, addressee{}); err != nil {
			return err
		}
		return p.cookies.begin(w, r, s, "")
	})(w, r)
}

// permit returns the old operator's MAC of a request. A passkey's endorsement names neither an operator nor a time.
func (p *porting) permit(r *person.Porting) string {
	return keyedHash(p.keys.ring().cookie, string(r.Message()))
}

// sendToNewOperator returns the browser to the new operator with the request, but without the number and the new key.
func (p *porting) sendToNewOperator(w http.ResponseWriter, r *http.Request, s *session) error {
	who, err := p.cfg.Persons.Get(r.Context(), s.DID)
	if err != nil {
		return err
	}
	to, err := p.peers.other(s.Ask.Operator)
	if err != nil {
		return err
	}
	e := s.NewKey.Endorsement
	request := person.Porting{
		DID:         s.DID,
		Version:     e.Version,
		Phone:       who.Phone,
		To:          to.Name,
		Expires:     p.cfg.Now().Add(moveLifetime).Unix(),
		NewPasskey:  &s.NewKey.Passkey.Key,
		Key:         e.By,
		Endorsement: e.Signature,
	}
	request.Permit = p.permit(&request)
	request.Phone = ""
	request.NewPasskey = nil
	http.Redirect(w, r, to.Issuer+portInPath+"/return?request="+encodeJSON(request), http.StatusSeeOther)
	return nil
}

// finishArrival takes the person over, with the link's number and the passkey that this browser has registered.
func (p *porting) finishArrival(w http.ResponseWriter, r *http.Request) error {
	secret, link, _ := strings.Cut(cookie(r, p.cookies.siteCookie(arrivalCookie)), "~")
	s, err := p.sessions.bySecret(r.Context(), flowPortIn, secret)
	if err != nil {
		return err
	}
	m, err := p.arrivalIn(r.Context(), link)
	if err != nil {
		return err
	}
	var request person.Porting
	if !decodeJSON(r.FormValue("request"), &request) {
		return reason.New(reason.BadRequest, "")
	}
	request.Phone = m.Phone
	request.NewCard = nil
	request.NewPasskey = &s.NewKey.Passkey.Key
	request.Registered = &s.NewKey.Passkey
	if _, err := p.portIn(audittrail.WithActor(r.Context(), "porting-link"), &request); err != nil {
		return err
	}
	p.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "ported", Next: accountPath})
	return nil
}
