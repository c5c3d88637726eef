package oidc

// This file implements OpenID Connect Back-Channel Logout 1.0. The commit that ends a login also queues a notice for
// its app. An app of another operator gets its notice through that operator.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/verify/login"
)

const visitsEndedPath = "/federation/signed-out"

// Types of the JWTs of a logout: for an app, and for the operator of a visited app.
const (
	typeLogoutToken = "logout+jwt"
	typeVisitsEnded = "quorate-visits-ended+jwt"
)

const logoutEvent = "http://schemas.openid.net/event/backchannel-logout"

const (
	noticeLifetime    = onlineLifetime   // for which the provider tries to deliver a notice
	firstNoticePause  = 15 * time.Second // longer than an attempt, so that two instances do not send a notice at once
	longestPause      = 10 * time.Minute
	logoutTokenLife   = 2 * time.Minute
	noticesAtOnce     = 16  // to one recipient
	maxVisitsInNotice = 500 // so that the message stays below maxBody
)

// A logoutNotice tells one party that logins have ended. It has one of three forms.
type logoutNotice struct {
	ClientID string `json:"client_id,omitempty"` // for one of the operator's apps, with Subject and Session
	Subject  string `json:"subject,omitempty"`
	Session  string `json:"session,omitempty"` // see session.appSession

	Operator string   `json:"operator,omitempty"` // for the operator of visited apps
	Visits   []string `json:"visits,omitempty"`   // that operator's ids of the logins
	Logout   bool     `json:"logout,omitempty"`   // their browser has signed out, which spares offline access

	Home *visit `json:"home,omitempty"` // for a visitor's home operator
}

// recipient names the party that gets a notice.
func (n *logoutNotice) recipient() string {
	switch {
	case n.ClientID != "":
		return "app:" + n.ClientID
	case n.Home != nil:
		return "operator:" + n.Home.Operator
	}
	return "operator:" + n.Operator
}

// appSession returns the id behind the claim sid. The logins of one browser share it. A login without a browser has its
// own, because a notice without a sid would end all of the person's sessions at the app.
func (s *session) appSession() string { return cmp.Or(s.Browser, s.id) }

// logoutNotices returns the notices for the end of sessions. An app gets one for each sid.
func logoutNotices(ended []*session, logout bool) (notices []logoutNotice) {
	seen := map[string]bool{}
	visits := map[string][]string{}
	for _, s := range ended {
		switch sid := s.Ask.ClientID + s.appSession(); {
		case s.Subject == "" || s.Ask.ClientID == accountClient: // No app has a login.
		case s.Flow == flowOperator:
			visits[s.Ask.Operator] = append(visits[s.Ask.Operator], s.Ask.RequestID)
		case !seen[sid]:
			seen[sid] = true
			notices = append(notices,
				logoutNotice{ClientID: s.Ask.ClientID, Subject: s.Subject, Session: s.appSession()})
		}
	}
	for operator, ids := range visits {
		for part := range slices.Chunk(ids, maxVisitsInNotice) {
			notices = append(notices, logoutNotice{Operator: operator, Visits: part, Logout: logout})
		}
	}
	return notices
}

// A logoutQueue ends logins, and stores and delivers the notices. It owns the table oidc_logouts.
type logoutQueue struct {
	cfg      *Config
	reader   *store.Statements
	writer   *store.Writer
	web      *http.Client
	sessions *sessions
	hasher   *hasher
	keys     *tokenKeys
	peers    *peers

	couriers couriers
}

// queue stores notices.
func (lq *logoutQueue) queue(tx *store.Tx, notices ...logoutNotice) {
	now := lq.cfg.Now()
	for _, n := range notices {
		data, err := json.Marshal(n)
		tx.Fail(err)
		tx.Change(`INSERT INTO oidc_logouts (id, recipient, data, next_at, purge_at) VALUES ($1, $2, $3, $4, $5)`,
			login.NewID(), n.recipient(), string(data), now.UnixMilli(), now.Add(noticeLifetime).UnixMilli())
	}
}

// couriers are the goroutines that deliver notices. Each recipient has at most one, so a slow app delays only itself.
type couriers struct {
	busy    sync.Map // has the recipients
	running sync.WaitGroup
}

// dispatch starts a courier for each recipient that has a notice due.
func (lq *logoutQueue) dispatch(ctx context.Context) error {
	recipients, err := store.Collect(ctx, lq.reader, store.Single[string],
		`SELECT DISTINCT recipient FROM oidc_logouts WHERE next_at <= $1`, lq.cfg.Now().UnixMilli())
	if err != nil {
		return err
	}
	if len(recipients) == 0 {
		return nil
	}
	if err := lq.keys.refresh(ctx); err != nil {
		return err
	}
	for _, recipient := range recipients {
		if _, busy := lq.couriers.busy.LoadOrStore(recipient, true); busy {
			continue
		}
		lq.couriers.running.Go(func() {
			defer lq.couriers.busy.Delete(recipient)
			if err := lq.deliver(ctx, recipient); err != nil && ctx.Err() == nil {
				lq.cfg.Logger.Warn("cannot deliver a logout notice", "recipient", recipient, "error", err)
			}
		})
	}
	return nil
}

// wait returns when all couriers have ended.
func (lq *logoutQueue) wait() { lq.couriers.running.Wait() }

// A queuedNotice is a row of oidc_logouts.
type queuedNotice struct {
	id       string
	attempts int64
	logoutNotice
}

func (n *queuedNotice) columns() []any { return []any{&n.id, &n.attempts, store.JSON(&n.logoutNotice)} }

// deliver sends a recipient its due notices, until none is left or one fails.
func (lq *logoutQueue) deliver(ctx context.Context, recipient string) error {
	for {
		due, err := store.Collect(ctx, lq.reader, (*queuedNotice).columns, `SELECT id, attempts, data FROM oidc_logouts
			WHERE recipient = $1 AND next_at <= $2 ORDER BY next_at LIMIT $3`,
			recipient, lq.cfg.Now().UnixMilli(), noticesAtOnce)
		if err != nil {
			return err
		}
		if len(due) == 0 {
			return nil
		}
		errs := make([]error, len(due))
		var attempts sync.WaitGroup
		for i, n := range due {
			attempts.Go(func() { errs[i] = lq.attempt(ctx, n) })
		}
		attempts.Wait()
		for _, err := range errs {
			if err != nil {
				return err
			}
		}
	}
}

// errNoticeRefused marks a failure that another attempt would repeat.
var errNoticeRefused = errors.New("the app refuses the logout token")

// attempt sends a notice, unless another instance has taken it. It schedules the next attempt beforehand, so a
// crash loses nothing.
func (lq *logoutQueue) attempt(ctx context.Context, n queuedNotice) error {
	pause := min(firstNoticePause<<min(n.attempts, 10), longestPause)
	taken, err := lq.writer.Exec(ctx, `UPDATE oidc_logouts SET attempts = attempts + 1, next_at = $3
		WHERE id = $1 AND attempts = $2`, n.id, n.attempts, lq.cfg.Now().Add(pause).UnixMilli())
	if err != nil {
		return err
	}
	if !taken {
		return nil
	}
	switch {
	case n.ClientID != "":
		err = lq.notifyApp(ctx, n.logoutNotice)
	case n.Home != nil:
		err = lq.peers.signOutAtHome(ctx, n.Home)
	default:
		q := question{visitsEndedPath, typeVisitsEnded, typeLoggedOut}
		err = lq.peers.askHome(ctx, n.Operator, q, n.logoutNotice, new(struct{}))
	}
	if err != nil && !errors.Is(err, errNoticeRefused) {
		return err
	}
	// A refused notice is deleted too, and its refusal is then reported.
	if _, err := lq.writer.Exec(ctx, `DELETE FROM oidc_logouts WHERE id = $1`, n.id); err != nil {
		return err
	}
	return err
}

// notifyApp posts a logout token to an app (section 2.5), if the app has a URI for that. An app that has been removed
// or has lost its proof gets the token too, because its own sessions would otherwise outlive the logins.
func (lq *logoutQueue) notifyApp(ctx context.Context, n logoutNotice) error {
	var app clientRecord
	row := lq.reader.QueryRowContext(ctx, `SELECT data FROM oidc_clients WHERE id = $1`, n.ClientID)
	if _, err := store.Found(row, store.JSON(&app)); err != nil {
		return fmt.Errorf("reading app %s: %w", n.ClientID, err)
	}
	if app.BackchannelLogoutURI == "" {
		return nil
	}
	token, err := lq.logoutToken(n, jose.SignatureAlgorithm(app.IDTokenAlg))
	if err != nil {
		return err
	}
	body := strings.NewReader(url.Values{"logout_token": {token}}.Encode())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, app.BackchannelLogoutURI, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := lq.web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch status := resp.StatusCode; {
	case status >= http.StatusInternalServerError || status == http.StatusTooManyRequests:
		return fmt.Errorf("the app answers with status %d", status)
	case status >= http.StatusMultipleChoices:
		return fmt.Errorf("%w with status %d", errNoticeRefused, status)
	}
	return nil
}

// logoutToken signs a logout token (section 2.4) with the algorithm of the app's ID tokens.
func (lq *logoutQueue) logoutToken(n logoutNotice, alg jose.SignatureAlgorithm) (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: lq.keys.ring().signer(alg)},
		new(jose.SignerOptions).WithType(typeLogoutToken))
	if err != nil {
		return "", err
	}
	now := lq.cfg.Now()
	return jwt.Signed(signer).Claims(map[string]any{"iss": lq.cfg.Issuer, "aud": n.ClientID, "jti": login.NewID(),
		"iat": now.Unix(), "exp": now.Add(logoutTokenLife).Unix(), "events": map[string]any{logoutEvent: struct{}{}},
		"sub": n.Subject, "sid": lq.hasher.sessionID(n.Session, n.ClientID)}).Serialize()
}
