package oidc

// This file stores sessions. Whatever must be written together with a session, such as an audit event, is an argument
// of the function that stores it.

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// sessions is the table oidc_sessions.
type sessions struct {
	db     *store.Statements
	writer *store.Writer
	trail  *audittrail.Trail
	now    func() time.Time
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

const updateSession = `UPDATE oidc_sessions SET version = $2 + 1, target = $3, did = $4, data = $5,
	purge_at = $6, sender = $7 WHERE id = $1 AND version = $2`

// sessionData is the JSON in the column data. It is one flat object, and existing databases depend on that form.
type sessionData struct {
	*session
	*prompt
	*refreshToken
}

func dataOf(s *session) *sessionData { return &sessionData{s, &s.Prompt, &s.Refresh} }

// columns returns the arguments of insertSession and updateSession.
func (s *session) columns() ([]any, error) {
	data, err := json.Marshal(dataOf(s))
	if err != nil {
		return nil, err
	}
	return []any{s.id, s.version, store.Nullable(s.Prompt.target), store.Nullable(s.DID), string(data),
		s.purgeAt.UnixMilli(), store.Nullable(string(s.Prompt.sender))}, nil
}

// save stores a draft or changes a session, unless another request has done so first (reason.LoginNotPending). The same
// commit records the events. A draft that waits for an answer must go through promptLimits.insert instead.
func (t *sessions) save(ctx context.Context, s *session, events ...audittrail.Event) error {
	if len(events) == 0 || t.trail == nil {
		return t.saveThen(ctx, s, nil) // A single statement needs no transaction.
	}
	return t.saveThen(ctx, s, func(tx *store.Tx) { t.record(tx, events) })
}

// saveWithBrowser is like save. The same commit also stores the session of the login's browser.
func (t *sessions) saveWithBrowser(ctx context.Context, s, browser *session, events ...audittrail.Event) error {
	columns, err := browser.columns()
	if err != nil {
		return err
	}
	return t.saveThen(ctx, s, func(tx *store.Tx) {
		// An ended session has no DID, so it stays ended.
		tx.Change(insertSession+` ON CONFLICT (id) DO UPDATE SET data = excluded.data, purge_at = excluded.purge_at
			WHERE oidc_sessions.did = excluded.did`, columns...)
		t.record(tx, events)
	})
}

// saveThen is like save. If it stores the session, it calls then in the same transaction, unless then is nil.
func (t *sessions) saveThen(ctx context.Context, s *session, then func(*store.Tx)) error {
	columns, err := s.columns()
	if err != nil {
		return err
	}
	query := insertSession + ` ON CONFLICT DO NOTHING`
	if s.stored() {
		query = updateSession
	}
	saved, err := t.writer.ExecThen(ctx, then, query, columns...)
	if err != nil {
		return fmt.Errorf("storing a login: %w", err)
	}
	if !saved {
		return reason.New(reason.LoginNotPending, "")
	}
	s.version++
	return nil
}

func (t *sessions) record(tx *store.Tx, events []audittrail.Event) {
	for _, e := range events {
		t.trail.Record(tx, e)
	}
}

// delete erases a session, unless it has ended already. Its id remains for as long as the browser's cookie could
// begin the session again. It tells no app; see logoutQueue.end.
func (t *sessions) delete(tx *store.Tx, s *session) (deleted bool) {
	return tx.Change(`UPDATE oidc_sessions SET version = version + 1, target = NULL, sender = NULL, did = NULL,
		data = $2, purge_at = $3 WHERE id = $1 AND data <> $2`,
		s.id, `{"state":"`+string(stateEnded)+`"}`, t.now().Add(pageLifetime).UnixMilli())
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
		scanSession(&s)...)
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
	return store.Collect(ctx, t.db, scanSession, selectSessions+`target = $2 ORDER BY purge_at DESC`,
		t.now().UnixMilli(), target)
}

// of returns the approved sessions of a person, newest first.
func (t *sessions) of(ctx context.Context, did string) ([]*session, error) {
	list, err := store.Collect(ctx, t.db, scanSession, selectSessions+`did = $2`, t.now().UnixMilli(), did)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b *session) int { return b.AskedAt.Compare(a.AskedAt) })
	return list, nil
}

// atApp returns some of the approved sessions of an app whose ids follow after, in order. It scans the table, because
// an index would slow every login down for the sake of a rare change.
func (t *sessions) atApp(ctx context.Context, clientID, after string) ([]*session, error) {
	return store.Collect(ctx, t.db, scanSession,
		selectSessions+`id > $2 AND sender IS NULL AND data LIKE $3 ORDER BY id LIMIT 500`,
		t.now().UnixMilli(), after, `%"ask":{"client_id":"`+clientID+`"%`)
}

// within returns the approved sessions of a person as a transaction sees them. A failure fails the transaction.
func (t *sessions) within(tx *store.Tx, did string) []*session {
	list, err := store.Collect(tx.Context(), tx, scanSession, selectSessions+`did = $2`, t.now().UnixMilli(), did)
	tx.Fail(err)
	return list
}

// scanSession allocates a session, and returns the destinations of the columns of selectSessions.
func scanSession(into **session) []any {
	s := new(session)
	*into = s
	return []any{&s.id, &s.version, &s.Prompt.target, &s.Prompt.sender, store.JSON(dataOf(s)), store.Millis(&s.purgeAt)}
}

// deny ends a session, and records the events in the same commit. It keeps counting against its number's limit.
func (t *sessions) deny(ctx context.Context, s *session, events ...audittrail.Event) error {
	s.State = stateDenied
	return t.save(ctx, s, events...)
}
