package oidc

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/reason"
)

const maxMarks = 60

// continues reports whether a login belongs in a browser's session: it is by the same person, and a visitor has made
// it in the same session at home.
func (s *session) continues(b *session) bool {
	if s.Remote == nil || b.Remote == nil {
		return s.DID == b.DID && s.Remote == b.Remote
	}
	return s.DID == b.DID && s.Remote.Operator == b.Remote.Operator && s.Remote.Session == b.Remote.Session
}

// browsers signs browsers in and out. A signed-in browser is a session of flowBrowser.
type browsers struct {
	cfg      *Config
	sessions *sessions
	hasher   *hasher
	peers    *peers
	cookies  *cookies
	notices  *logoutQueue
}

// current returns the session of a request's browser, or nil. It may have expired, but tokens can still depend on it.
func (bs *browsers) current(r *http.Request) (*session, error) {
	b, err := bs.sessions.bySecret(r.Context(), flowBrowser, cookie(r, bs.cookies.siteCookie(sessionCookie)))
	if is(err, reason.LoginNotPending) {
		return nil, nil
	}
	return b, err
}

// byID returns a browser's session, or nil if it has ended.
func (bs *browsers) byID(ctx context.Context, id string) (*session, error) {
	b, err := bs.sessions.get(ctx, id)
	if is(err, reason.LoginNotPending) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if b.Flow != flowBrowser {
		return nil, nil
	}
	return b, nil
}

// last is like current, but also finds the session of a browser that has been restarted. Apps keep their
// sessions across a restart, so a logout or another person's login must still end it.
//
// The cookie is encrypted like a sid, because the account page shows the plain id to the holder of any key.
func (bs *browsers) last(r *http.Request) (*session, error) {
	b, err := bs.current(r)
	if err != nil {
		return nil, err
	}
	if b != nil {
		return b, nil
	}
	return bs.byID(r.Context(), bs.hasher.browserID(cookie(r, bs.cookies.siteCookie(lastCookie)), lastCookie))
}

// browserFor returns the session that an approved login joins. A browser has one session, so any other ends first.
func (bs *browsers) browserFor(r *http.Request, s *session) (*session, error) {
	b, err := bs.last(r)
	if err != nil {
		return nil, err
	}
	if b != nil && s.continues(b) {
		return b, nil
	}
	if b != nil {
		if err := bs.end(r.Context(), b, "by=login"); err != nil {
			return nil, err
		}
	}
	b = bs.sessions.draft(flowBrowser, ask{})
	b.DID = s.DID
	return b, nil
}

// issue stores an approved session with a new secret, which it returns. If the person has just approved, the same
// commit signs the browser in. The commit also records the events; see signOn.conclude.
func (bs *browsers) issue(
	w http.ResponseWriter, r *http.Request, s *session, lifetime time.Duration, events ...audittrail.Event,
) (secret string, err error) {
	secret, s.Secret = s.newToken()
	s.AskedAt = bs.cfg.Now()
	s.advance(stateIssued, s.AskedAt.Add(lifetime))
	if s.Browser != "" {
		return secret, bs.sessions.save(r.Context(), s, events...)
	}
	b, err := bs.browserFor(r, s)
	if err != nil {
		return "", err
	}
	b.Local = nil
	b.Remote = s.Remote
	b.AskedAt = s.AskedAt
	if s.Local != nil {
		b.Local = &approval{KeyID: s.Local.KeyID, ACR: s.Local.ACR, Time: s.Local.Time}
	}
	var token string
	// A visitor's cookie stays, because it signs nobody in and several tabs may be using it.
	if s.Local != nil || !matches(b.Secret, cookie(r, bs.cookies.siteCookie(sessionCookie))) {
		token, b.Secret = b.newToken()
	}
	b.advance(stateIssued, s.AskedAt.Add(browserLifetime))
	b.purgeAt = b.Deadline.Add(answerLifetime + onlineLifetime) // when the last token that depends on it has expired
	s.Browser = b.id
	if err := bs.sessions.saveWithBrowser(r.Context(), s, b, events...); err != nil {
		return "", err
	}
	if token != "" {
		bs.cookies.set(w, bs.cookies.siteCookie(sessionCookie), token, "/", 0)
	}
	last := bs.hasher.sessionID(b.id, lastCookie)
	bs.cookies.set(w, bs.cookies.siteCookie(lastCookie), last, "/", b.purgeAt.Sub(s.AskedAt))
	if s.Local != nil && s.Local.ConsentID != "" {
		mark := bs.cookies.mark(s.Local.ConsentID)
		marks := append(slices.DeleteFunc(bs.cookies.marks(r), func(m string) bool { return m == mark }), mark)
		bs.cookies.set(w, bs.cookies.siteCookie(marksCookie), strings.Join(marks[max(0, len(marks)-maxMarks):], "."),
			"/", phone.ConsentLifetime*time.Second)
	}
	return secret, nil
}

// check fails with reason.LoginEnded if a login's browser has signed out. It catches a login that was stored
// while the logout ran.
func (bs *browsers) check(ctx context.Context, s *session) error {
	if s.Browser == "" || s.outlastsLogout() {
		return nil
	}
	b, err := bs.byID(ctx, s.Browser)
	if err != nil {
		return err
	}
	if b == nil {
		return reason.New(reason.LoginEnded, "the person has signed out")
	}
	return nil
}

// signOut ends sessions at their browser's request, and deletes its cookies. A visitor's session at home ends
// too. The error reason.HomeUnavailable means that only this last step has failed, and that it stays queued.
func (bs *browsers) signOut(w http.ResponseWriter, r *http.Request, browsers ...*session) error {
	ctx := context.WithoutCancel(r.Context())
	for _, b := range browsers {
		if err := bs.end(ctx, b, "by=browser"); err != nil {
			return err
		}
	}
	for _, kind := range []string{sessionCookie, lastCookie, accountCookie} {
		bs.cookies.set(w, bs.cookies.siteCookie(kind), "", "/", -time.Second)
	}
	for _, b := range browsers {
		if b.Remote != nil && bs.peers.signOutAtHome(ctx, b.Remote) != nil {
			return reason.New(reason.HomeUnavailable, "%s", b.Remote.Operator)
		}
	}
	return nil
}

// end signs a browser out. That ends its session, and the logins and the visits to the account page that depend on it.
//
// If the browser has one of the visits in keep, that visit stays. So does the browser's session, but it signs nobody in
// any more.
func (bs *browsers) end(ctx context.Context, b *session, detail string, keep ...*session) error {
	who := "person:" + b.DID
	event := audittrail.Event{Actor: who, Action: "person.logout", Target: who, Detail: detail}
	stays := slices.ContainsFunc(keep, func(s *session) bool { return s.Browser == b.id })
	logOut := func(tx *store.Tx) {
		list := slices.DeleteFunc(bs.sessions.within(tx, b.DID), func(s *session) bool {
			return s.Browser != b.id || slices.ContainsFunc(keep, func(k *session) bool { return k.id == s.id })
		})
		if !stays {
			list = append(list, b)
		}
		ended := bs.notices.end(tx, list, true)
		if stays || slices.Contains(ended, b) { // Otherwise another request has ended it, and recorded that.
			bs.cfg.Trail.Record(tx, event)
		}
		if b.Remote != nil {
			bs.notices.queue(tx, logoutNotice{Home: b.Remote})
		}
	}
	if stays {
		b.Deadline = bs.cfg.Now()
		return bs.sessions.saveThen(ctx, b, logOut)
	}
	return store.Transact(context.WithoutCancel(ctx), bs.cfg.DB, func(tx *store.Tx) error {
		logOut(tx)
		return nil
	})
}
