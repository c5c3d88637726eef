package enroll

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

const (
	longPoll       = 10 * time.Second       // how long a node may delay its answer while it waits for new log entries
	followPause    = 250 * time.Millisecond // between reads, so that a busy log is read in pages
	unsavedEntries = 10_000                 // the most log entries that a restart reads again
)

// A logReader brings the journal up to date with the log.
type logReader struct {
	*Service
	feed  *client.Follower // nil before the first read, and after a page that was not recorded
	saved uint64           // the position in the database
}

// follow records in the journal what the log says about the CA's certificates.
func (s *Service) follow(ctx context.Context) {
	s.repeat(ctx, "follow the log", followPause, (&logReader{Service: s}).readToEnd)
}

func (r *logReader) readToEnd(ctx context.Context) error {
	if r.feed == nil {
		if err := r.open(ctx); err != nil {
			return err
		}
	}
	for wait := longPoll; ; wait = 0 {
		page, err := r.feed.Next(ctx, wait)
		if err != nil {
			return err
		}
		position := r.feed.Known()
		if err := r.record(ctx, page.Events, position); err != nil {
			r.feed = nil
			return err
		}
		if position.Size == page.Size {
			return nil
		}
	}
}

// open continues at the stored position. Without one, it starts at the end of the log and has every certificate checked
// again, which is cheaper than reading the whole log.
func (r *logReader) open(ctx context.Context) error {
	var root []byte
	err := r.cfg.DB.QueryRowContext(ctx, `SELECT size, root FROM enroll_position`).Scan(&r.saved, &root)
	if err == nil && len(root) == len(ledger.Hash{}) {
		r.feed, err = r.cfg.Ledger.Follow(ctx, r.saved, (*ledger.Hash)(root))
		return err
	}
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	head, err := r.cfg.Ledger.Head(ctx)
	if err != nil {
		return err
	}
	if err := r.journal.write(ctx, func(t *store.Tx) { r.recheckAll(t, head.Size-1) }); err != nil {
		return err
	}
	r.saved = 0
	r.feed, err = r.cfg.Ledger.Follow(ctx, head.Size, nil)
	return err
}

// recheckAll marks every live certificate, so that its status is read again in a state that includes the given log
// entry.
func (r *logReader) recheckAll(t *store.Tx, index uint64) {
	t.Change(`UPDATE enroll_requests SET recheck = $1 WHERE recheck < $1 AND revoked = 0 AND refusal = 0
		AND (state <> 'published' OR not_after > $2)`, int64(index), r.cfg.Now().UnixMilli())
}

// record applies a page of the log to the journal, and stores the new position in the same transaction.
func (r *logReader) record(ctx context.Context, events []wire.Event, position tlog.Checkpoint) error {
	revoked, bulk := revocations(events)
	if len(revoked) == 0 && bulk == 0 && r.saved > 0 && position.Size-r.saved < unsavedEntries {
		return nil
	}
	err := r.journal.write(ctx, func(t *store.Tx) {
		for _, run := range revoked {
			t.Change(setRevoked+`log_index >= $1 AND log_index < $2`, int64(run.First), int64(run.First+run.Count))
		}
		if bulk != 0 {
			r.recheckAll(t, bulk)
		}
		t.Change(`INSERT INTO enroll_position (id, size, root) VALUES (1, $1, $2)
			ON CONFLICT (id) DO UPDATE SET size = $1, root = $2 WHERE enroll_position.size < $1`, int64(position.Size), position.Root[:])
	})
	if err == nil {
		r.saved = position.Size
	}
	return err
}

// revocations returns the log entries that the events revoke by name, and the index of the last bulk revocation or 0.
// A bulk revocation does not name what it revokes.
func revocations(events []wire.Event) (revoked []wire.StatusRun, bulk uint64) {
	for _, event := range events {
		if event.Change != nil {
			for _, run := range event.Change.Leaves {
				if run.Status == ledger.Revoked.String() {
					revoked = append(revoked, run)
				}
			}
		}
		if slices.ContainsFunc(event.CutOffs, func(c wire.CutOffEffect) bool { return c.Leaves > 0 }) {
			bulk = event.Leaf
		}
	}
	return revoked, bulk
}

// recheckCertificates reads the status of the marked certificates and of their devices. It schedules the revocation of
// each certificate whose device is revoked.
func (s *Service) recheckCertificates(ctx context.Context) (int, error) {
	var mark uint64
	err := s.cfg.DB.QueryRowContext(ctx, `SELECT COALESCE(MAX(recheck), 0) FROM enroll_requests WHERE recheck > 0`).Scan(&mark)
	if err != nil || mark == 0 {
		return 0, err
	}
	entries, err := s.journal.list(ctx, `recheck > 0 AND recheck <= $1 AND state = 'published'`, int64(mark))
	if err != nil || len(entries) == 0 {
		return 0, err
	}
	statuses, devices, err := s.currentState(ctx, entries, mark)
	if err != nil {
		return 0, err
	}
	return len(entries), s.journal.write(ctx, func(t *store.Tx) {
		for _, e := range entries {
			switch {
			case statuses[e.logIndex].Status == ledger.Revoked:
				t.Change(setRevoked+`id = $1`, e.id)
			case e.isDevice() && devices[e.device].Status == ledger.Revoked:
				t.Change(`UPDATE enroll_requests SET revoke_for = $2, recheck = 0 WHERE id = $1 AND revoked = 0`, e.id, reasonDeviceRevoked)
			default: // A mark from a later bulk revocation stays.
				t.Change(`UPDATE enroll_requests SET recheck = 0 WHERE id = $1 AND recheck <= $2`, e.id, int64(mark))
			}
		}
	})
}

// currentState returns the statuses of certificates and their devices, in a state that includes the log entry at. A
// node that is behind would hide a bulk revocation, so the devices are compared with status proofs that are new enough.
func (s *Service) currentState(ctx context.Context, entries []*entry, at uint64) (
	map[uint64]*client.Standing, map[ledger.Hash]*client.Device, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	var ids []ledger.Hash
	var indexes []uint64
	for _, e := range entries {
		if indexes = append(indexes, e.logIndex); e.isDevice() && !slices.Contains(ids, e.device) {
			ids = append(ids, e.device)
		}
	}
	var found []*client.Device
	var err error
	if len(ids) > 0 {
		if found, err = s.cfg.Ledger.Devices(ctx, ids); err != nil {
			return nil, nil, err
		}
	}
	devices := map[ledger.Hash]*client.Device{}
	for i, d := range found {
		if d == nil {
			return nil, nil, fmt.Errorf("the node does not know device %x", ids[i])
		}
		devices[ids[i]] = d
		for _, c := range d.Certificates {
			indexes = append(indexes, c.Leaf)
		}
	}
	statuses, err := s.cfg.Ledger.Standings(ctx, distinct(indexes), max(at, slices.Max(indexes)))
	if err != nil {
		return nil, nil, err
	}
	for _, d := range found {
		for _, c := range d.Certificates {
			if statuses[c.Leaf].Status != c.Status {
				return nil, nil, fmt.Errorf("the node's record of device %x is out of date", d.ID)
			}
		}
	}
	return statuses, devices, nil
}
