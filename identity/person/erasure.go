package person

import (
	"context"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// ErasureDelay is how long an erasure can be cancelled.
const ErasureDelay = 24 * time.Hour

// releaseMemory is how long the service remembers that a number lost its owner.
const releaseMemory = 2 * 365 * 24 * time.Hour

// A Summary is what the database says about a subscriber, without a check against the ledger.
type Summary struct {
	DID       string    `json:"did"`
	Phone     string    `json:"phone,omitempty"` // empty once the number has been recycled
	ID        string    `json:"id,omitempty"`    // of a person without a number
	Name      string    `json:"name,omitempty"`
	Suspended bool      `json:"suspended,omitempty"`
	EraseAt   time.Time `json:"erase_at,omitzero"`
	Groups    []string  `json:"groups,omitempty"` // sorted
}

// A Filter selects subscribers. The zero Filter selects all.
type Filter struct {
	Erasing bool   `json:"erasing,omitempty"` // only those whose erasure can be cancelled
	Group   string `json:"group,omitempty"`   // only the members of this group
}

// List returns at most limit subscribers whose DIDs follow after, in order.
func (s *Service) List(ctx context.Context, f Filter, after string, limit int) ([]Summary, error) {
	where := `did > $1`
	args := []any{after, limit}
	if f.Erasing {
		where += ` AND erase_at > 0`
	}
	if f.Group != "" {
		if err := CheckGroups(f.Group); err != nil {
			return nil, err
		}
		members := `SELECT did FROM person_groups WHERE name = $3 AND did > $1`
		if !f.Erasing { // Without the limit, the database would read the whole group for each page.
			members += ` ORDER BY did LIMIT $2`
		}
		where += ` AND did IN (` + members + `)`
		args = append(args, f.Group)
	}
	return s.summaries(ctx, where+` ORDER BY did LIMIT $2`, args...)
}

// Summary returns one subscriber's summary, or reason.UnknownPerson.
func (s *Service) Summary(ctx context.Context, did string) (Summary, error) {
	list, err := s.summaries(ctx, `did = $1`, did)
	if err != nil {
		return Summary{}, err
	}
	if len(list) == 0 {
		return Summary{}, reason.New(reason.UnknownPerson, "")
	}
	return list[0], nil
}

func (s *Service) summaries(ctx context.Context, where string, args ...any) ([]Summary, error) {
	columns := func(p *Summary) []any {
		return []any{&p.DID, &p.Phone, &p.ID, &p.Name, &p.Suspended, store.Millis(&p.EraseAt), store.JSON(&p.Groups)}
	}
	// A group's name needs no escaping in JSON.
	list, err := store.Collect(ctx, s.cfg.DB, columns, `SELECT did, coalesce(phone, ''), coalesce(local_id, ''),
		name, suspended <> 0, erase_at,
		coalesce((SELECT '["' || string_agg(g.name, '","') || '"]' FROM person_groups g WHERE g.did = p.did), 'null')
		FROM persons p WHERE `+where, args...)
	if err != nil {
		return nil, err
	}
	for i, p := range list {
		slices.Sort(p.Groups)
		list[i].EraseAt = p.EraseAt.UTC()
		if p.EraseAt.UnixMilli() == 0 {
			list[i].EraseAt = time.Time{}
		}
	}
	return list, nil
}

// ScheduleErasure suspends a person at once, and has Run erase them after ErasureDelay. Repeating the call keeps the
// first time. It may return reason.WithdrawalPending, as Suspend does.
func (s *Service) ScheduleErasure(ctx context.Context, did string) error {
	if err := s.departures.settle(ctx); err != nil {
		return err
	}
	return s.withdrawals.withdraw(ctx, func(tx *store.Tx) ([]withdrawal, error) {
		return s.suspender.scheduleErasure(ctx, tx, did, "")
	})
}

// CancelErasure cancels a scheduled erasure, and resumes the person unless they were suspended before it. If only the
// resumption fails, call Resume.
func (s *Service) CancelErasure(ctx context.Context, did string) error {
	p, err := s.Summary(ctx, did)
	if err != nil {
		return err
	}
	if p.Phone == "" && p.ID == "" {
		return reason.New(reason.PhoneTaken,
			"the person's number has been recycled; first give them a number with an update")
	}
	var wasSuspended int64
	err = store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		found, err := tx.Row(`UPDATE persons SET erase_at = 0
			WHERE did = $1 AND coalesce(phone, '') = $2 AND erase_at > $3 RETURNING was_suspended`,
			[]any{did, p.Phone, s.cfg.now().UnixMilli()}, &wasSuspended)
		if err != nil {
			return err
		}
		if !found {
			return reason.New(reason.BadRequest, "the person has no erasure that can be cancelled")
		}
		tx.Change(`DELETE FROM released_numbers WHERE phone = $1`, p.Phone)
		return tx.Err()
	})
	if err != nil {
		return err
	}
	if wasSuspended != 0 {
		return nil
	}
	return s.Resume(ctx, did)
}

// PostponeErasures starts the delay of all scheduled erasures again. A restored database has those that were cancelled
// since.
func PostponeErasures(tx *store.Tx, now time.Time) {
	tx.Change(`UPDATE persons SET erase_at = $1 WHERE erase_at > 0`, now.Add(ErasureDelay).UnixMilli())
}

// eraseDue erases some of the persons whose time has come, and queues their withdrawals.
func (s *Service) eraseDue(ctx context.Context) error {
	now := s.cfg.now()
	due, err := store.Collect(ctx, s.cfg.DB, store.Single[string],
		`SELECT did FROM persons WHERE erase_at > 0 AND erase_at <= $1 LIMIT $2`, now.UnixMilli(), MaxEnrolments)
	if err != nil {
		return err
	}
	if len(due) == 0 {
		return nil
	}
	err = s.withdrawals.queue(ctx, func(tx *store.Tx) (list []withdrawal, _ error) {
		for _, did := range slices.Sorted(slices.Values(due)) {
			// This locks the row against a cancellation and against other instances.
			if !tx.Change(`UPDATE persons SET suspended = 1 WHERE did = $1 AND erase_at > 0 AND erase_at <= $2`,
				did, now.UnixMilli()) {
				continue
			}
			more, err := erase(ctx, tx, did)
			if err != nil {
				return nil, err
			}
			s.cfg.Trail.Record(tx, audittrail.Event{
				Action: "person.erased",
				Target: "person:" + did,
				Result: audittrail.OK,
			})
			list = append(list, more...)
		}
		tx.Change(`DELETE FROM released_numbers WHERE released_at < $1`, now.Add(-releaseMemory).UnixMilli())
		return list, tx.Err()
	})
	if err != nil {
		return err
	}
	return store.Scrub(ctx, s.cfg.DB)
}
