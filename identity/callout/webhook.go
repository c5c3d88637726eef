package callout

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// Types of events.
const (
	OnboardingLink = "onboarding.link"
	LoginRequest   = "login.request"
	KeyAdded       = "key.added"
	KeyRemoved     = "key.removed"
	PersonPorted   = "person.ported"

	KeyRemovalScheduled = "key.removal-scheduled"
)

// A Lane is a part of the queue with its own limit and its own sender, so that a flood in one does not delay the
// others.
type Lane string

// The lanes, by the party that caused an event.
const (
	Notices   Lane = "notices"   // a change of keys
	Apps      Lane = "apps"      // an app, or a browser that the person has used before
	Anonymous Lane = "anonymous" // anyone
)

const (
	// MaxQueued is how many events wait in one lane. Each instance counts them between its deliveries.
	MaxQueued = 100_000
	// maxPerSender is how many of them one party has caused, so that it can neither fill a lane nor delay it for long.
	maxPerSender = 1000

	bodyColumn      = "webhook_events.body"
	concurrency     = 32 // deliveries of one lane at one instance
	deliveryTimeout = 10 * time.Second
	lease           = 3 * deliveryTimeout // after which another instance repeats a delivery
	holdTime        = 5 * time.Minute     // longer than a call to the ledger can remain undecided
	longestPause    = 10 * time.Minute
)

// An Event tells the operator to deliver something to a subscriber.
type Event struct {
	Type      string    `json:"type"`
	Timestamp time.Time `json:"timestamp"` // Prepare sets it
	Data      Data      `json:"data"`
}

// Data is the content of an event. openapi.yaml says which fields each type has.
type Data struct {
	Phone    string    `json:"phone,omitempty"` // E.164; a notice about a person without a number has none
	Expires  time.Time `json:"expires"`         // when the delivery is no longer attempted
	URL      string    `json:"url,omitempty"`
	Language string    `json:"language,omitempty"`
	Prompt

	DID             string    `json:"did,omitempty"`
	KeyID           string    `json:"key_id,omitempty"`
	KeyKind         string    `json:"key_kind,omitempty"`
	CoolingOffUntil time.Time `json:"cooling_off_until,omitzero"`
	RemoveAt        time.Time `json:"remove_at,omitzero"`
}

// A Webhook keeps events in the database until the operator has accepted them. It delivers each at least once.
type Webhook struct {
	endpoint
	writer *store.Writer
	queued map[Lane]*atomic.Int64 // when they were last counted
}

// Webhook returns the webhook at a URL, or nil if the URL is empty. The caller should also start Run.
func (c *Client) Webhook(url string) (*Webhook, error) {
	if url == "" {
		return nil, nil
	}
	e, err := c.endpoint("webhook", url)
	if err != nil {
		return nil, err
	}
	w := &Webhook{
		endpoint: e,
		writer:   store.NewWriter(c.cfg.DB),
		queued:   map[Lane]*atomic.Int64{Notices: {}, Apps: {}, Anonymous: {}},
	}
	for lane := range w.queued {
		c.expired.WithLabelValues(string(lane))
	}
	return w, nil
}

// Quotas returns the use of each lane.
func (w *Webhook) Quotas(context.Context) (list []daemon.Quota) {
	for lane, n := range w.queued {
		list = append(list, daemon.Quota{
			Kind:  "webhook_queue",
			Name:  string(lane),
			Used:  uint64(n.Load()),
			Limit: MaxQueued,
		})
	}
	return list
}

// Prepare returns an event's id, and the function that queues it in the caller's transaction. The sender names the
// party that caused the event. Prepare fails with reason.WebhookQueueFull, except for the loss of a key or of a person.
// Those must be neither refused nor hidden, and there are only as many as were added before.
//
// An event without a DID is queued only if its number belongs to an active subscriber, and the caller does not learn
// whether it does. An event in the lane Notices is held until Settle is called. PersonPorted is not, and outlives its
// person.
func (w *Webhook) Prepare(
	ctx context.Context, lane Lane, sender string, e Event,
) (id string, queue func(*store.Tx), err error) {
	var own int
	if err := w.reads.QueryRowContext(ctx, `SELECT count(*) FROM webhook_events WHERE sender = $1`,
		sender).Scan(&own); err != nil {
		return "", nil, fmt.Errorf("preparing a webhook event: %w", err)
	}
	if (own >= maxPerSender || w.queued[lane].Load() >= MaxQueued) && e.Type != KeyRemoved && e.Type != PersonPorted {
		return "", nil, reason.New(reason.WebhookQueueFull, "")
	}
	id = "msg_" + rand.Text()
	now := w.cfg.Now()
	e.Timestamp = now.UTC().Truncate(time.Second)
	e.Data.Expires = e.Data.Expires.UTC().Truncate(time.Second)
	body, err := json.Marshal(e)
	if err != nil {
		return "", nil, err
	}
	body, err = w.cfg.Secrets.Encrypt(ctx, w.reads, bodyColumn, id, body)
	if err != nil {
		return "", nil, err
	}

	held := 0
	due := now
	person := "did"
	if e.Type == PersonPorted {
		person = "NULL"
	} else if lane == Notices {
		held = 1
		due = now.Add(holdTime)
	}
	owner := `did = $9`
	name := e.Data.DID
	if name == "" {
		owner = `phone = $9 AND suspended = 0`
		name = e.Data.Phone
	}
	return id, func(tx *store.Tx) {
		tx.Change(`INSERT INTO webhook_events (id, lane, sender, type, did, body, held, created_at, next_at, expires)
			SELECT $1, $2, $10, $3, `+person+`, $4, CAST($5 AS BIGINT), CAST($6 AS BIGINT), CAST($7 AS BIGINT),
				CAST($8 AS BIGINT) FROM persons WHERE `+owner,
			id, string(lane), e.Type, body, held, now.UnixMilli(), due.UnixMilli(), e.Data.Expires.UnixMilli(), name,
			sender)
	}, nil
}

// Settle releases a held event if the change that it reports has happened, and otherwise deletes it.
func (w *Webhook) Settle(ctx context.Context, id string, happened bool) (err error) {
	if happened {
		_, err = w.writer.Exec(ctx, `UPDATE webhook_events SET held = 0, next_at = $2 WHERE id = $1`,
			id, w.cfg.Now().UnixMilli())
	} else {
		_, err = w.writer.Exec(ctx, `DELETE FROM webhook_events WHERE id = $1`, id)
	}
	return store.Wrap("settling a webhook event", err)
}

// A Confirm function reports whether an event should be delivered. It decides about the notices that nobody has
// settled, for example because an instance was killed. It also decides about each onboarding link, so that the request
// for a link need not look up the number.
type Confirm func(context.Context, Event) (bool, error)

// Run delivers events until ctx ends.
func (w *Webhook) Run(ctx context.Context, log *slog.Logger, confirm Confirm) {
	var lanes sync.WaitGroup
	defer lanes.Wait()
	for lane := range w.queued {
		lanes.Go(func() {
			daemon.Every(ctx, log, "read the webhook's queue "+string(lane), 500*time.Millisecond,
				func(ctx context.Context) error { return w.Deliver(ctx, lane, confirm) })
		})
	}
}

// A Delivery is an event in the queue, without its content.
type Delivery struct {
	ID          string    `json:"id"`
	Type        string    `json:"type"`
	DID         string    `json:"did"`
	CreatedAt   time.Time `json:"created_at"`
	Attempts    int64     `json:"attempts"`
	NextAttempt time.Time `json:"next_attempt"`
	LastError   string    `json:"last_error,omitempty"`

	body      []byte
	held      int64
	expiresAt time.Time
}

const selectDeliveries = `SELECT id, type, coalesce(did, ''), created_at, attempts, next_at, last_error, body,
	held, expires
	FROM webhook_events WHERE `

func (d *Delivery) columns() []any {
	return []any{
		&d.ID, &d.Type, &d.DID, store.Millis(&d.CreatedAt), &d.Attempts, store.Millis(&d.NextAttempt), &d.LastError,
		&d.body, &d.held, store.Millis(&d.expiresAt),
	}
}

// Deliveries returns the waiting events whose ids follow after.
func (c *Client) Deliveries(ctx context.Context, after string, limit int) ([]Delivery, error) {
	list, err := store.Collect(ctx, c.reads, (*Delivery).columns, selectDeliveries+`id > $1 ORDER BY id LIMIT $2`,
		after, limit)
	return list, store.Wrap("listing the webhook deliveries", err)
}

// Deliver makes one attempt for each event of a lane that is due. A refusal by the webhook is not an error.
func (w *Webhook) Deliver(ctx context.Context, lane Lane, confirm Confirm) error {
	var counted time.Time
	for {
		daemon.Progress(ctx)
		now := w.cfg.Now()
		due, err := store.Collect(ctx, w.reads, (*Delivery).columns,
			selectDeliveries+`lane = $1 AND next_at <= $2 ORDER BY next_at LIMIT $3`,
			string(lane), now.UnixMilli(), concurrency)
		if err != nil {
			return err
		}
		if now.Sub(counted) > time.Second || len(due) == 0 && !counted.IsZero() {
			if err := w.count(ctx, lane, now); err != nil {
				return err
			}
			counted = now
		}
		if len(due) == 0 {
			return nil
		}
		errs := make([]error, len(due))
		var attempts sync.WaitGroup
		for i, d := range due {
			attempts.Go(func() { errs[i] = w.attempt(ctx, lane, d, confirm) })
		}
		attempts.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
}

func (w *Webhook) count(ctx context.Context, lane Lane, now time.Time) error {
	var events, oldest int64
	err := w.reads.QueryRowContext(ctx,
		`SELECT count(*), COALESCE(min(created_at), $2) FROM webhook_events WHERE lane = $1`,
		string(lane), now.UnixMilli()).Scan(&events, &oldest)
	if err != nil {
		return err
	}
	w.queued[lane].Store(events)
	w.oldest.WithLabelValues(string(lane)).Set(now.Sub(time.UnixMilli(oldest)).Seconds())
	return nil
}

// attempt delivers an event, unless another instance has taken it. It records the outcome.
func (w *Webhook) attempt(ctx context.Context, lane Lane, d Delivery, confirm Confirm) error {
	taken, err := w.writer.Exec(ctx,
		`UPDATE webhook_events SET attempts = attempts + 1, next_at = $3 WHERE id = $1 AND attempts = $2`,
		d.ID, d.Attempts, w.cfg.Now().Add(lease).UnixMilli())
	if err != nil {
		return err
	}
	if !taken {
		return nil
	}
	if !w.cfg.Now().Before(d.expiresAt) {
		w.expired.WithLabelValues(string(lane)).Inc()
		return w.Settle(ctx, d.ID, false)
	}
	if failure := w.send(ctx, d, confirm); failure != nil {
		pause := min(2*time.Second<<min(d.Attempts, 10), longestPause)
		_, err := w.writer.Exec(ctx, `UPDATE webhook_events SET next_at = $2, last_error = $3 WHERE id = $1`,
			d.ID, w.cfg.Now().Add(pause).UnixMilli(), fmt.Sprintf("%.200s", failure))
		return err
	}
	return w.Settle(ctx, d.ID, false)
}

func (w *Webhook) send(ctx context.Context, d Delivery, confirm Confirm) error {
	ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()
	body, err := w.cfg.Secrets.Decrypt(bodyColumn, d.ID, d.body)
	if err != nil {
		return err
	}
	if d.held != 0 || d.Type == OnboardingLink {
		var e Event
		if err := json.Unmarshal(body, &e); err != nil {
			return err
		}
		happened, err := confirm(ctx, e)
		if err != nil {
			return err
		}
		if !happened {
			return nil
		}
	}
	return w.post(ctx, d.ID, body, func([]byte) error { return nil })
}
