package oidc

// This file has the one way in which a login ends before its time. Every cause selects sessions and passes them to
// logoutQueue.end. The tokens therefore stay dead when the cause goes away, as when the person rejoins a group.

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/person"
)

// end deletes sessions for good, and queues the notices for their apps. A logout spares the logins with offline access,
// but their apps get the notice too. It returns the sessions of the list that no other request had ended before.
func (lq *logoutQueue) end(tx *store.Tx, list []*session, logout bool) []*session {
	// With one order, two instances cannot wait for each other's rows.
	slices.SortFunc(list, func(a, b *session) int { return cmp.Compare(a.id, b.id) })
	var ended []*session
	for _, s := range list {
		// If another request has ended the session, it has also queued the notice.
		if logout && s.outlastsLogout() || lq.sessions.delete(tx, s) {
			ended = append(ended, s)
		}
		if s.Flow == flowAccount && s.Local != nil { // The page may be showing an offer of credentials.
			credential.EndOffer(tx, s.DID, s.Local.KeyID)
		}
	}
	lq.queue(tx, logoutNotices(ended, logout)...)
	return ended
}

// endNow is end in a transaction of its own. It completes even if the client disconnects.
func (lq *logoutQueue) endNow(ctx context.Context, list ...*session) error {
	return store.Transact(context.WithoutCancel(ctx), lq.cfg.DB, func(tx *store.Tx) error {
		lq.end(tx, list, false)
		return nil
	})
}

// endAndRecord is endNow for one session. The same commit records an event, unless the session had ended already.
func (lq *logoutQueue) endAndRecord(ctx context.Context, s *session, event audittrail.Event) error {
	return store.Transact(context.WithoutCancel(ctx), lq.cfg.DB, func(tx *store.Tx) error {
		ended := lq.end(tx, []*session{s}, false)
		if len(ended) > 0 {
			lq.cfg.Trail.Record(tx, event)
		}
		return nil
	})
}

// outlastsLogout reports whether a login has offline access. An app gets that only when it redeems its code.
func (s *session) outlastsLogout() bool {
	return slices.Contains(s.Scopes, scopeOffline) && (s.Flow != flowCode || s.State == stateRedeemed)
}

// endForPerson is a person.SignOut.
func (lq *logoutQueue) endForPerson(tx *store.Tx, e person.Ending) {
	all := lq.sessions.within(tx, e.DID)
	chosen := map[string]bool{}
	for _, s := range all {
		switch {
		case e.KeyID != "":
			chosen[s.id] = s.Local != nil && s.Local.KeyID == e.KeyID
		case e.ConsentID != "":
			chosen[s.id] = s.Local != nil && s.Local.ConsentID == e.ConsentID
		case e.Groups != nil:
			var app clientRecord // It stays empty for another operator's app.
			_, _ = tx.Row(`SELECT data FROM oidc_clients WHERE id = $1`, []any{s.Ask.ClientID}, store.JSON(&app))
			chosen[s.id] = slices.Contains(e.Groups, app.Group)
		default:
			chosen[s.id] = true
		}
	}
	// A browser that last signed in with a removed key may be in the wrong hands, so all its logins end.
	lq.end(tx, slices.DeleteFunc(all, func(s *session) bool { return !chosen[s.id] && !chosen[s.Browser] }), false)
}
