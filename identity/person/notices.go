package person

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/reason"
)

// noticeLifetime is how long the service tries to deliver a notice.
const noticeLifetime = 7 * 24 * time.Hour

// notices are the webhook's events for one change of a record. They are queued together with the new record, before the
// ledger sees it, so that no interruption can leave a change of keys unannounced.
type notices map[string]func(*store.Tx)

// shows reports whether a record has what a type of notice says about a key.
func (r *Record) shows(kind, keyID string) bool {
	key := r.Key(keyID)
	if kind == callout.KeyRemovalScheduled {
		return key != nil && key.Removal.By != ""
	}
	return (key != nil) == (kind == callout.KeyAdded)
}

// A notifier prepares and settles the webhook's notices.
type notifier struct {
	cfg   *Config
	reads *store.Statements
}

// noticesOf prepares a notice for each key that next adds, removes or schedules for removal. A full queue refuses the
// change, but never keeps a key from being removed.
func (n *notifier) noticesOf(ctx context.Context, p *Person, next *Record) (notices, error) {
	var stored body // The caller may have changed p.
	if err := json.Unmarshal(p.encoded, &stored); err != nil {
		return nil, err
	}
	if n.cfg.Webhook == nil {
		return nil, nil
	}
	list := notices{}
	for kind, keys := range map[string][]Key{
		callout.KeyAdded:            next.Keys,
		callout.KeyRemoved:          stored.Keys,
		callout.KeyRemovalScheduled: next.Keys,
	} {
		for _, k := range keys {
			if stored.shows(kind, k.ID()) || !next.shows(kind, k.ID()) {
				continue
			}
			data := callout.Data{Phone: p.Phone, DID: p.DID, KeyID: k.ID(), KeyKind: k.Kind, RemoveAt: k.Removal.At,
				Expires: n.cfg.now().Add(noticeLifetime)}
			if k.CoolingOff(n.cfg.now()) {
				data.CoolingOffUntil = time.Unix(k.CoolingOffUntil, 0).UTC()
			}
			id, queue, err := n.cfg.Webhook.Prepare(ctx, callout.Notices, p.DID, callout.Event{Type: kind, Data: data})
			if err != nil {
				return nil, err
			}
			list[id] = queue
		}
	}
	return list, nil
}

// departureNotice prepares the notice that a person has been ported away.
func (n *notifier) departureNotice(ctx context.Context, did string) (queue func(*store.Tx), err error) {
	data := callout.Data{DID: did, Expires: n.cfg.now().Add(noticeLifetime)}
	found, err := store.Found(n.reads.QueryRowContext(ctx,
		`SELECT phone FROM persons WHERE did = $1 AND phone IS NOT NULL`, did), &data.Phone)
	if err != nil {
		return nil, err
	}
	if !found || n.cfg.Webhook == nil {
		return func(*store.Tx) {}, nil
	}
	_, queue, err = n.cfg.Webhook.Prepare(ctx, callout.Notices, did,
		callout.Event{Type: callout.PersonPorted, Data: data})
	return queue, err
}

// settle releases or deletes notices once the ledger has decided. Any others are left to ConfirmNotice.
func (n *notifier) settle(ctx context.Context, list notices, outcome error) {
	for id := range list {
		if outcome == nil || is(outcome, reason.PersonChanged) {
			// ConfirmNotice makes up for a failure.
			_ = n.cfg.Webhook.Settle(context.WithoutCancel(ctx), id, outcome == nil)
		}
	}
}

// ConfirmNotice is a callout.Confirm. It compares a notice with the person's current keys, and confirms an onboarding
// link only if the person could use it.
func (s *Service) ConfirmNotice(ctx context.Context, e callout.Event) (bool, error) {
	if e.Type == callout.OnboardingLink {
		_, err := s.Onboarding(ctx, e.Data.Phone, s.cfg.Now())
		if is(err, reason.BadOnboardingLink) {
			return false, nil
		}
		return err == nil, err
	}
	p, err := s.Get(ctx, e.Data.DID)
	if is(err, reason.UnknownPerson) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return p.shows(e.Type, e.Data.KeyID), nil
}
