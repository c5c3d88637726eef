package person

// This file applies what the operator's own systems report about subscribers and their numbers.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Events that a Change reports.
const (
	Update      = "update"      // changes claims or the number; the DID and every sub stay
	SIMChange   = "sim-change"  // the number has got another SIM, which ends the keys of earlier cards
	Termination = "termination" // the contract has ended; see ScheduleErasure
	Recycled    = "recycled"    // like Termination, and the number is free for its next owner at once
	// like Recycled, but the number has left for the operator To without its subscriber's DID
	Ported = "ported"
)

// A Change is one event in the history of a subscriber or a number.
type Change struct {
	Person string `json:"person"` // a DID or an Enrolment.Handle; Recycled and Ported need a number
	Event  string `json:"event"`
	// Date is when the event happened. Only an Update without NewPhone may leave it out.
	Date     time.Time      `json:"date,omitzero"`
	NewPhone string         `json:"new_phone,omitempty"` // for Update
	Claims   map[string]any `json:"claims,omitempty"`    // for Update; null removes a claim, and unnamed claims stay
	To       string         `json:"to,omitempty"`        // for Ported; an operator's short name

	AddGroups    []string `json:"add_groups,omitempty"`    // for Update
	RemoveGroups []string `json:"remove_groups,omitempty"` // for Update
}

func (c *Change) ends() bool {
	return c.Event == Termination || c.Event == Recycled || c.Event == Ported
}

// Action returns the change's name in the audit trail. An unknown event stays out of it, because it may be any text.
func (c *Change) Action() string {
	if c.ends() || c.Event == SIMChange {
		return "person." + c.Event
	}
	return "person." + Update
}

func (c *Change) check(now time.Time) error {
	named := strings.HasPrefix(c.Person, "did:") || localID(c.Person) != ""
	switch {
	case !c.ends() && c.Event != Update && c.Event != SIMChange:
		return reason.New(reason.BadPersonData, "the event must be update, sim-change, termination, recycled or ported")
	case !phonePattern.MatchString(c.Person) && (!named || c.Event == Recycled || c.Event == Ported):
		return reason.New(reason.BadPersonData, phoneForm)
	case (c.Event == Update) != (c.NewPhone != "" || len(c.Claims)+len(c.AddGroups)+len(c.RemoveGroups) > 0):
		return reason.New(reason.BadPersonData, "an update needs a new number, a claim or a group; no other event does")
	case (c.Event == Ported) != (c.To != "") || c.To != "" && !ledger.ValidName(c.To):
		return reason.New(reason.BadPersonData,
			"the event ported needs the short name of an operator, and no other event takes one")
	case c.Date.IsZero() && (c.Event != Update || c.NewPhone != ""):
		return reason.New(reason.BadPersonData, "the event needs its date")
	}
	return checkDate(c.Date, now)
}

func checkDate(date, now time.Time) error {
	if !date.IsZero() && (date.Unix() <= 0 || date.After(now.Add(5*time.Minute))) {
		return reason.New(reason.BadPersonData, "the date %s is in the future or before 1970",
			date.Format(time.RFC3339))
	}
	return nil
}

// A step is a valid change that has yet to be stored.
type step struct {
	Change
	result     *Enrolled
	phone      string  // the number before the change; empty if the person has none
	old        *Person // nil if the change ends the subscription
	next       Record
	commitment []byte   // of next, if that differs from the old record
	dropped    []string // the ids of the keys that next lacks
	notices    notices
}

// Apply applies up to MaxEnrolments changes in order, and returns a result for each. Existing is set if a change had
// been applied before. The changes share ledger transactions. If Apply itself fails, repeat the call.
func (s *Service) Apply(ctx context.Context, changes ...Change) ([]Enrolled, error) {
	if len(changes) > MaxEnrolments {
		return nil, reason.New(reason.TooLarge, "a request can have at most %d changes", MaxEnrolments)
	}
	if err := s.departures.settle(ctx); err != nil { // A person who has just been ported is not ours to change.
		return nil, err
	}
	results := make([]Enrolled, len(changes))
	var steps []*step
	touched := map[string]bool{}
	for i := 0; i < len(changes); i++ {
		results[i] = Enrolled{}
		st := &step{Change: changes[i], result: &results[i]}
		err := s.changes.plan(ctx, st)
		if _, refused := reason.CodeOf(err); err != nil && !refused || is(err, reason.RegistryStale) {
			return nil, err
		}
		names := []string{st.Person, st.NewPhone, st.phone, st.result.DID}
		// The change depends on an earlier one.
		if slices.ContainsFunc(names, func(name string) bool { return touched[name] }) {
			if err := s.changes.commit(ctx, steps); err != nil {
				return nil, err
			}
			steps = nil
			touched = map[string]bool{}
			i--
		} else if err != nil {
			results[i] = Enrolled{DID: st.result.DID, Err: err}
		} else if !st.result.Existing {
			steps = append(steps, st)
			for _, name := range names {
				touched[name] = name != ""
			}
		}
	}
	if err := s.changes.commit(ctx, steps); err != nil {
		return results, err
	}
	for i, r := range results {
		if r.Err != nil || r.DID == "" {
			continue
		}
		duplicates, err := s.records.duplicates(ctx, r.DID, changes[i].Claims)
		if err != nil {
			return results, err
		}
		results[i].Duplicates = duplicates
	}
	return results, nil
}

// A changeApplier plans the steps of Apply, and commits them in batches.
type changeApplier struct {
	cfg         *Config
	reads       *store.Statements
	records     *recordReader
	withdrawals *withdrawalQueue
	notifier    *notifier
	suspender   *suspender
}

// plan checks a change and fills in its step. It writes nothing.
func (a *changeApplier) plan(ctx context.Context, st *step) error {
	if err := st.check(a.cfg.now()); err != nil {
		return err
	}
	var eraseAt, since int64
	found, err := store.Found(a.reads.QueryRowContext(ctx,
		`SELECT did, coalesce(phone, ''), erase_at, phone_since FROM persons
		WHERE did = $1 OR phone = $1 OR local_id = $2`, st.Person, localID(st.Person)),
		&st.result.DID, &st.phone, &eraseAt, &since)
	if err != nil {
		return err
	}
	if phonePattern.MatchString(st.Person) {
		st.phone = st.Person
		released, err := releasedAt(ctx, a.reads, st.phone)
		if err != nil {
			return err
		}
		switch order := cmp.Compare(st.Date.UnixMilli(), released); {
		case eraseAt != 0 && st.ends(): // The number is still with its former owner.
		case st.Date.IsZero() || order > 0 || order == 0 && st.Event == SIMChange:
		case order == 0 && (st.ends() || st.NewPhone != ""):
			*st.result = Enrolled{Existing: true}
			return nil
		default:
			return outdated(released)
		}
		if eraseAt != 0 && !st.ends() {
			return reason.New(reason.ErasurePending, "")
		}
		// A late report concerns a former owner.
		if !st.Date.IsZero() && st.Date.UnixMilli() < since && st.Event != SIMChange {
			return reason.New(reason.OutdatedEvent, "the subscriber got the number at %s",
				time.UnixMilli(since).UTC().Format(time.RFC3339))
		}
	}
	switch {
	case !found && st.Event != Recycled && st.Event != Ported:
		return reason.New(reason.UnknownPerson, "")
	case st.ends():
		return nil
	}
	if err := a.planRecord(ctx, st); err != nil {
		return err
	}
	if err := a.planGroups(ctx, st); err != nil {
		return err
	}
	return st.checkBare()
}

// releasedAt returns when a number last lost its owner, in Unix milliseconds, or 0.
func releasedAt(ctx context.Context, q store.Querier, phone string) (int64, error) {
	times, err := store.Collect(ctx, q, store.Single[int64],
		`SELECT released_at FROM released_numbers WHERE phone = $1`, phone)
	return cmp.Or(times...), err
}

func outdated(released int64) error {
	return reason.New(reason.OutdatedEvent, "the number lost its owner at %s",
		time.UnixMilli(released).UTC().Format(time.RFC3339))
}

// planRecord computes the person's next record.
func (a *changeApplier) planRecord(ctx context.Context, st *step) (err error) {
	if st.old, err = a.records.get(ctx, st.result.DID); err != nil {
		return err
	}
	if st.old.Phone == "" && (st.NewPhone != "" || st.Event == SIMChange) {
		return reason.New(reason.BadPersonData, "a person with an id has neither a phone number nor a SIM")
	}
	if st.NewPhone != "" && !phonePattern.MatchString(st.NewPhone) {
		return reason.New(reason.BadPersonData, phoneForm)
	}
	next := st.old.Record
	next.Phone = cmp.Or(st.NewPhone, next.Phone)
	next.Claims = mergeClaims(st.old.Claims, st.Claims)
	if err := checkClaims(next.Claims); err != nil {
		return err
	}
	if st.NewPhone != "" && st.NewPhone != st.phone {
		_, err := a.records.didOf(ctx, st.NewPhone)
		if err == nil {
			return reason.New(reason.PhoneTaken, "another subscriber has the new number")
		}
		if !is(err, reason.UnknownPerson) {
			return err
		}
	}
	// For the new number, a move to this person's SIM is a swap. A link that was sent earlier may be in the wrong
	// hands.
	moved := next.Phone != st.old.Phone
	if date := st.Date.UTC().Truncate(time.Second); (st.Event == SIMChange || moved) && date.After(next.SIMChangedAt) {
		next.SIMChangedAt = date
	}
	if moved && next.Link != nil {
		next.Link = &Link{Expires: a.cfg.now()} // Without any link, a text message could open the account.
	}
	// A person with the replaced card must no longer pass for the holder of the number's SIM.
	for _, k := range st.old.Keys {
		if st.Event == SIMChange && k.Kind == login.Card && k.AddedAt.Unix() < st.Date.Unix() {
			next.Keys = without(next.Keys, k.ID())
			next.KeyChangedAt = a.cfg.now()
			next.HadKey = true
			next.Link = nil
			st.dropped = append(st.dropped, k.ID())
		}
	}
	st.next = next
	if st.dropped != nil {
		st.notices, err = a.notifier.noticesOf(ctx, st.old, &next)
	}
	return err
}

// retracts reports whether the change makes something untrue that a credential may say.
func (st *step) retracts() bool {
	for name, value := range st.old.Claims {
		if !reflect.DeepEqual(value, st.next.Claims[name]) {
			return true
		}
	}
	return st.next.Phone != st.old.Phone
}

// commit stores steps that concern different persons and numbers, and publishes them.
func (a *changeApplier) commit(ctx context.Context, steps []*step) error {
	var calls []registry.Call
	var callers []*step
	err := a.withdrawals.queue(ctx, func(tx *store.Tx) (list []withdrawal, err error) {
		for _, st := range steps {
			if st.ends() {
				more, err := a.end(ctx, tx, st)
				if err != nil {
					return nil, err
				}
				list = append(list, more...)
				continue
			}
			if err := a.stageChange(ctx, tx, st); err != nil {
				return nil, err
			}
			if st.commitment != nil {
				call := personCall("update", idOf(st.old.DID))
				call.Arguments["version"] = st.next.Version
				call.Arguments["commitment"] = st.commitment
				calls = append(calls, call)
				callers = append(callers, st)
			}
		}
		return list, nil
	})
	if err != nil {
		return fmt.Errorf("storing the changes: %w", err)
	}
	if slices.ContainsFunc(steps, (*step).ends) {
		_ = a.withdrawals.flush(ctx) // The suspensions are in effect here, and Run retries them.
	}
	if len(calls) > 0 {
		refusals, err := a.cfg.Ledger.Call(ctx, calls...)
		if err != nil {
			return fmt.Errorf("publishing the commitments: %w", err)
		}
		for i, st := range callers {
			st.result.Err = refusals[i]
			if registry.Refused(refusals[i], refusedChanged) {
				st.result.Err = reason.New(reason.PersonChanged, "")
			}
			a.notifier.settle(ctx, st.notices, st.result.Err)
		}
	}
	return store.Transact(ctx, a.cfg.DB, func(tx *store.Tx) error {
		for _, st := range steps {
			if st.ends() || st.result.Err != nil {
				continue
			}
			st.complete(tx)
			for _, id := range st.dropped {
				a.suspender.signOut(tx, Ending{DID: st.old.DID, KeyID: id})
			}
			if len(st.RemoveGroups) > 0 {
				a.suspender.signOut(tx, Ending{DID: st.old.DID, Groups: st.RemoveGroups})
			}
			changeGroups(tx, st.old.DID, st.AddGroups, st.RemoveGroups)
		}
		return tx.Err()
	})
}

// fields returns the names of what a step changes.
func (st *step) fields() []string {
	claims := maps.Clone(st.Claims)
	maps.DeleteFunc(claims, func(name string, value any) bool { return reflect.DeepEqual(value, st.old.Claims[name]) })
	return fieldNames(claims, map[string]bool{
		"phone":          st.next.Phone != st.old.Phone,
		"keys":           st.dropped != nil,
		"sim_changed_at": !st.next.SIMChangedAt.Equal(st.old.SIMChangedAt),
		GroupsClaim:      len(st.AddGroups)+len(st.RemoveGroups) > 0,
	})
}

// stageChange records the intent of a step, and stores its record unless that equals the old one.
func (a *changeApplier) stageChange(ctx context.Context, tx *store.Tx, st *step) (err error) {
	fields := st.fields()
	st.result.Fields = fields
	st.result.Existing = len(fields) == 0
	if st.result.Existing {
		return nil
	}
	a.cfg.Trail.Record(tx, intent(st.old.DID, st.Action(), fields))
	if slices.Equal(fields, []string{GroupsClaim}) { // The groups are not part of the record.
		return nil
	}
	st.next.Version++
	st.revokeCredentials(tx)
	for _, queue := range st.notices {
		queue(tx)
	}
	st.commitment, err = storeRecord(ctx, tx, st.old.DID, st.next)
	return err
}

// revokeCredentials runs before the ledger has the change, in case of a crash, and afterwards for those issued
// meanwhile.
func (st *step) revokeCredentials(tx *store.Tx) {
	if st.retracts() {
		tx.Change(`UPDATE credentials SET did = NULL WHERE did = $1`, st.old.DID)
	}
}

// complete makes the other tables follow a record that the ledger has. It also runs for a repeated change, which
// thereby finishes one that was interrupted.
func (st *step) complete(tx *store.Tx) {
	did := st.old.DID
	st.revokeCredentials(tx)
	tx.Change(`DELETE FROM match_subscribers WHERE did = $1`, did)
	indexNames(tx, did, st.next.Claims)
	for _, id := range st.dropped {
		tx.Change(`DELETE FROM person_keys WHERE id = $1 AND did = $2`, id, did)
	}
	commitment := st.commitment
	if commitment == nil {
		commitment = st.old.Commitment
	}
	tx.Change(`DELETE FROM person_records WHERE did = $1 AND version <= $2 AND commitment <> $3`,
		did, int64(st.next.Version), commitment)
	if st.NewPhone == "" || st.NewPhone == st.phone {
		return
	}
	st.result.Existing = false
	if !tx.Change(`UPDATE persons SET phone = $2, phone_since = $3
		WHERE did = $1 AND NOT EXISTS (SELECT 1 FROM persons WHERE phone = $2)`,
		did, st.NewPhone, st.Date.UnixMilli()) {
		st.result.Err = reason.New(reason.PhoneTaken,
			"another subscriber has just got the new number; give this one another")
	} else {
		st.release(tx)
	}
}

// release records that the step's number has lost its owner.
func (st *step) release(tx *store.Tx) {
	if st.phone != "" {
		tx.Change(`INSERT INTO released_numbers (phone, released_at) VALUES ($1, $2) ON CONFLICT (phone)
			DO UPDATE SET released_at = $2 WHERE released_numbers.released_at < $2`, st.phone, st.Date.UnixMilli())
	}
}

// end stores an event that ends a subscription, and returns the withdrawals for the ledger.
func (a *changeApplier) end(ctx context.Context, tx *store.Tx, st *step) ([]withdrawal, error) {
	st.release(tx)
	switch st.Event {
	case Recycled:
		tx.Change(`DELETE FROM ported_numbers WHERE phone = $1`, st.phone)
	case Ported:
		tx.Change(`INSERT INTO ported_numbers (phone, recipient) VALUES ($1, $2) ON CONFLICT (phone) DO UPDATE
			SET did = '', holder = '', recipient = $2, expires = 0, signature = NULL
			WHERE ported_numbers.recipient <> $2`, st.phone, st.To)
	}
	if st.result.DID == "" {
		return nil, tx.Err()
	}
	if st.Event != Termination {
		tx.Change(`UPDATE persons SET phone = NULL WHERE did = $1 AND phone = $2`, st.result.DID, st.phone)
	}
	return a.suspender.scheduleErasure(ctx, tx, st.result.DID, st.Action())
}
