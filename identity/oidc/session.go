package oidc

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A flow says which party started a session.
type flow string

const (
	flowCode     flow = "code"     // an app, by redirect
	flowCIBA     flow = "ciba"     // an app, over the back channel
	flowOperator flow = "operator" // another operator, for one of its apps
	flowClient   flow = "client"   // an app, for itself and without a person
	flowBrowser  flow = "browser"  // not a login, but the signed-in browser that remains of one; see browsers.go
	flowAccount  flow = "account"  // the account page
	flowAddKey   flow = "add-key"  // the account page, to endorse a passkey; with ask.Operator, that operator's
	flowPortIn   flow = "port-in"  // not a login, but the new passkey of a person who is moving here
)

// A state is a step of a session. A session only moves forward.
type state string

const (
	stateNew      state = "new"      // the browser has yet to choose a method
	stateWaiting  state = "waiting"  // for the person's answer
	stateDenied   state = "denied"   // by the person, or after a wrong matching code
	stateApproved state = "approved" // the browser has yet to collect the result
	stateIssued   state = "issued"   // the secret that collects the result has been sent
	stateRedeemed state = "redeemed" // the app has its tokens
	stateEnded    state = "ended"    // only the id remains
)

// Methods by which a person answers.
const (
	methodPhone   = "phone"
	methodQR      = "qr"
	methodPasskey = "passkey"
	methodLink    = "link"  // an onboarding link, which leads to a passkey and a new session
	methodToken   = "token" // an operator token, which needs no answer
)

// A session is one login. It holds secrets only as hashes, and neither attributes nor phone numbers.
type session struct {
	id        string
	version   int64
	target    string // see hasher.target
	sender    string // see limits.go
	purgeAt   time.Time
	outcome   *audittrail.Event // for the audit trail, with the next save
	companion *session          // a browser's session to store with the next save
	effect    func(*store.Tx)   // further statements for the next save
	event     func(*store.Tx)   // queues an event for the webhook when the session is first stored
	language  string            // of the browser, for that event

	Flow     flow      `json:"flow"`
	State    state     `json:"state"`
	Deadline time.Time `json:"deadline"` // of the current state
	Ask      ask       `json:"ask"`

	Method  string    `json:"method,omitempty"`
	AskedAt time.Time `json:"asked_at,omitzero"`
	Offered []string  `json:"offered,omitempty"` // the claims that remain after the consent screen
	Code    string    `json:"code,omitempty"`    // the matching code
	// ByPasskey is set if a passkey may approve a CIBA request.
	ByPasskey bool `json:"by_passkey,omitempty"`
	// Personal is set if the consent screen waits until the person is known; see consent.go. Once DID is set, that
	// screen lists the claims in Offered, and those in Declined start turned off. So they do on the approval page.
	Personal bool     `json:"personal,omitempty"`
	Declined []string `json:"declined,omitempty"`

	DID     string    `json:"did,omitempty"`
	Subject string    `json:"subject,omitempty"` // the pairwise identifier
	Scopes  []string  `json:"scopes,omitempty"`  // as granted
	Local   *approval `json:"local,omitempty"`   // set for the operator's own subscriber
	Remote  *visit    `json:"remote,omitempty"`  // set for another operator's subscriber

	Refusal reason.Code `json:"refusal,omitempty"` // why the session was denied, unless the person denied it
	Browser string      `json:"browser,omitempty"` // the id of the session of the login's browser

	Secret  []byte `json:"secret,omitempty"`  // hash of the code, auth_req_id, ticket or cookie
	Refresh []byte `json:"refresh,omitempty"` // hash of the current refresh token
	Family  []byte `json:"family,omitempty"`  // hash of its start; see familyOf

	RotatedAt time.Time `json:"rotated_at,omitzero"` // when Refresh last changed

	NumberChecked bool `json:"number_checked,omitempty"` // whether the app has used its one call of Number Verification

	Challenge string      `json:"challenge,omitempty"` // of a passkey's registration on the account page
	NewKey    *pendingKey `json:"new_key,omitempty"`
}

// An ask holds the parameters of an app's authorization request.
type ask struct {
	ClientID  string   `json:"client_id"`
	Scopes    []string `json:"scopes,omitempty"`
	Nonce     string   `json:"nonce,omitempty"`
	Message   string   `json:"message,omitempty"` // binding_message
	Resources []string `json:"resources,omitempty"`
	Epoch     int64    `json:"epoch,omitempty"` // the app's clientRecord.Epoch when it asked
	demand

	RedirectURI   string `json:"redirect_uri,omitempty"`
	ResponseMode  string `json:"response_mode,omitempty"`
	State         string `json:"-"` // only the browser's cookie has it
	CodeChallenge string `json:"code_challenge,omitempty"`

	// These fields are set if the app belongs to another operator.
	Operator  string `json:"operator,omitempty"`
	Issuer    string `json:"issuer,omitempty"`
	RequestID string `json:"request_id,omitempty"`
}

// An approval records how one of the operator's subscribers approved a login.
type approval struct {
	KeyID     string                `json:"key_id"`
	ACR       string                `json:"acr"`
	Time      int64                 `json:"time"` // Unix seconds
	ConsentID string                `json:"consent_id,omitempty"`
	Claims    []string              `json:"claims,omitempty"`
	Signed    *login.SignedApproval `json:"signed,omitempty"` // kept only for login_proof
}

const (
	idLength     = 32 // of a session's id, from login.NewID
	secretLength = 26 // of the rest of a token, from rand.Text
)

// newToken returns a secret that names its session, and the hash to store. Tokens are alphanumeric, because clients
// disagree about how to escape anything else.
func (s *session) newToken() (token string, hash []byte) {
	token = s.id + rand.Text()
	return token, digest(token)
}

func digest(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

func matches(hash []byte, secret string) bool {
	return subtle.ConstantTimeCompare(hash, digest(secret)) == 1
}

// advance moves the session to a state that lasts until the deadline.
func (s *session) advance(to state, deadline time.Time) {
	s.State = to
	s.Deadline = deadline
	if s.purgeAt.Before(deadline) {
		s.purgeAt = deadline
	}
}

// denial returns the reason why a session was denied.
func (s *session) denial() error { return reason.New(cmp.Or(s.Refusal, reason.LoginDenied), "") }

// conclude makes the next save record a person's answer in the audit trail.
func (s *session) conclude(did, result, detail string) {
	if s.Local != nil && result == audittrail.OK {
		detail += claimsDetail(s.Local.Claims)
	}
	s.outcome = &audittrail.Event{
		Actor:  "person:" + did,
		Action: "person.login",
		Target: "app:" + s.Ask.ClientID,
		Result: result,
		Detail: "flow=" + string(s.Flow) + " " + detail,
	}
}

// sessions is the table oidc_sessions.
type sessions struct {
	db     *store.Statements
	writer *store.Writer
	trail  *audittrail.Trail
	now    func() time.Time

	perAddress int // see Config.MaxUnapproved
	mu         sync.Mutex
	anonymous  int       // the unapproved requests of all addresses
	counted    time.Time // when they were counted

	approving sync.Mutex
	approvals map[string]int // by DID, since period began
	period    time.Time
}

// EndSessions ends every login. After a restore, the database has codes and tokens that were used or revoked since.
func EndSessions(tx *store.Tx) { tx.Change(`DELETE FROM oidc_sessions`) }

// draft returns a session that is not stored yet.
func (t *sessions) draft(f flow, a ask) *session {
	s := &session{id: login.NewID(), Flow: f, Ask: a}
	s.advance(stateNew, t.now().Add(pageLifetime))
	return s
}

func (t *sessions) expired(s *session) bool { return !t.now().Before(s.Deadline) }

const insertSession = `INSERT INTO oidc_sessions (id, version, target, did, data, purge_at, sender)
	SELECT $1, CAST($2 AS BIGINT) + 1, $3, $4, $5, CAST($6 AS BIGINT), $7 WHERE TRUE`

// columns returns the arguments of insertSession.
func (s *session) columns() ([]any, error) {
	data, err := json.Marshal(s)
	return []any{s.id, s.version, store.Nullable(s.target), store.Nullable(s.DID), string(data), s.purgeAt.UnixMilli(),
		store.Nullable(s.sender)}, err
}

// sideEffects returns the function that writes a session's outcome, companion and effect, or nil if it has none.
func (t *sessions) sideEffects(s *session) (_ func(*store.Tx), err error) {
	var companion []any
	if s.companion != nil {
		companion, err = s.companion.columns()
	} else if s.effect == nil && (s.outcome == nil || t.trail == nil) {
		return nil, nil
	}
	return func(tx *store.Tx) {
		if companion != nil { // An ended session has no DID, so it stays ended.
			tx.Change(insertSession+` ON CONFLICT (id) DO UPDATE SET data = excluded.data, purge_at = excluded.purge_at
				WHERE oidc_sessions.did = excluded.did`, companion...)
		}
		if s.effect != nil {
			s.effect(tx)
		}
		if s.outcome != nil {
			t.trail.Record(tx, *s.outcome)
		}
	}, err
}

// save stores a draft or changes a session, unless another request has done so first (reason.LoginNotPending).
func (t *sessions) save(ctx context.Context, s *session) error {
	columns, err := s.columns()
	if err != nil {
		return err
	}
	record, err := t.sideEffects(s)
	if err != nil {
		return err
	}
	saved := true
	switch {
	case s.version > 0:
		saved, err = t.writer.ExecThen(ctx, record,
			`UPDATE oidc_sessions SET version = $2 + 1, target = $3, did = $4, data = $5,
			purge_at = $6, sender = $7 WHERE id = $1 AND version = $2`, columns...)
	case s.State == stateWaiting:
		err = t.insertWaiting(ctx, s, columns)
	default:
		saved, err = t.writer.ExecThen(ctx, record, insertSession+` ON CONFLICT DO NOTHING`, columns...)
	}
	if err != nil {
		return fmt.Errorf("storing a login: %w", err)
	}
	if !saved {
		return reason.New(reason.LoginNotPending, "")
	}
	s.version++
	s.outcome = nil
	s.companion = nil
	s.effect = nil
	return nil
}

// delete erases a session and records its outcome, unless it has ended already. Its id remains for as long as the
// browser's cookie could begin the session again. It tells no app; see logoutQueue.end.
func (t *sessions) delete(tx *store.Tx, s *session) (deleted bool) {
	deleted = tx.Change(`UPDATE oidc_sessions SET version = version + 1, target = NULL, sender = NULL, did = NULL,
		data = $2, purge_at = $3 WHERE id = $1 AND data <> $2`,
		s.id, `{"state":"`+string(stateEnded)+`"}`, t.now().Add(pageLifetime).UnixMilli())
	if deleted && s.outcome != nil {
		t.trail.Record(tx, *s.outcome)
	}
	return deleted
}

const selectSessions = `SELECT id, version, COALESCE(target, ''), COALESCE(sender, ''), data, purge_at
	FROM oidc_sessions WHERE purge_at > $1 AND `

// get returns a session, or reason.LoginNotPending.
func (t *sessions) get(ctx context.Context, id string) (*session, error) {
	if !login.ValidID(id) {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	var s *session
	found, err := store.Found(t.db.QueryRowContext(ctx, selectSessions+`id = $2`, t.now().UnixMilli(), id),
		newSession(&s)...)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	return s, nil
}

// named returns the session that a token names. The caller must check the token.
func (t *sessions) named(ctx context.Context, token string) (*session, error) {
	return t.get(ctx, token[:min(len(token), idLength)])
}

// bySecret returns the session of a flow whose Secret is this token, or reason.LoginNotPending.
func (t *sessions) bySecret(ctx context.Context, f flow, token string) (*session, error) {
	s, err := t.named(ctx, token)
	if err != nil {
		return nil, err
	}
	if s.Flow != f || !matches(s.Secret, token) {
		return nil, reason.New(reason.LoginNotPending, "")
	}
	return s, nil
}

// sentTo returns the unapproved sessions of a target, newest first.
func (t *sessions) sentTo(ctx context.Context, target string) ([]*session, error) {
	return store.Collect(ctx, t.db, newSession, selectSessions+`target = $2 ORDER BY purge_at DESC`,
		t.now().UnixMilli(), target)
}

// of returns the approved sessions of a person, newest first.
func (t *sessions) of(ctx context.Context, did string) ([]*session, error) {
	list, err := store.Collect(ctx, t.db, newSession, selectSessions+`did = $2`, t.now().UnixMilli(), did)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b *session) int { return b.AskedAt.Compare(a.AskedAt) })
	return list, nil
}

// atApp returns some of the approved sessions of an app whose ids follow after, in order. It scans the table, because
// an index would slow every login down for the sake of a rare change.
func (t *sessions) atApp(ctx context.Context, clientID, after string) ([]*session, error) {
	return store.Collect(ctx, t.db, newSession,
		selectSessions+`id > $2 AND sender IS NULL AND data LIKE $3 ORDER BY id LIMIT 500`,
		t.now().UnixMilli(), after, `%"ask":{"client_id":"`+clientID+`"%`)
}

// within returns the approved sessions of a person as a transaction sees them. A failure fails the transaction.
func (t *sessions) within(tx *store.Tx, did string) []*session {
	list, err := store.Collect(tx.Context(), tx, newSession, selectSessions+`did = $2`, t.now().UnixMilli(), did)
	tx.Fail(err)
	return list
}

// newSession allocates a session, and returns the destinations of the columns of selectSessions.
func newSession(into **session) []any {
	s := new(session)
	*into = s
	return []any{&s.id, &s.version, &s.target, &s.sender, store.JSON(s), store.Millis(&s.purgeAt)}
}

// deny ends a session. It keeps counting against its number's limit.
func (t *sessions) deny(ctx context.Context, s *session) error {
	s.State = stateDenied
	return t.save(ctx, s)
}
