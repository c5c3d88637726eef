package match

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"time"

	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	"github.com/cloudflare/circl/oprf"
	"golang.org/x/sync/errgroup"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	keyLifetime   = 30 * 24 * time.Hour
	buildInterval = 5 * time.Minute  // between builds that nobody requested
	pollInterval  = 2 * time.Second  // between checks for requests that another instance received
	retryInterval = 30 * time.Second // after a failed build
	pageSize      = 2000             // rows that a build holds at a time
)

// Run keeps the tag list and the ledger's counts current until ctx ends, and rotates the key every 30 days.
func (s *Service) Run(ctx context.Context) {
	defer s.closePeers()
	for {
		pause := pollInterval
		if err := s.maintain(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("cannot publish the tag list; retrying", "error", err)
			s.failure.Store(new(err.Error()))
			pause = retryInterval
		} else {
			s.failure.Store(nil)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(pause):
		}
	}
}

// maintain reports the counts, builds the list and announces the operator, if that was requested or is due.
func (s *Service) maintain(ctx context.Context) error {
	m, err := s.membership(ctx)
	if isCode(err, reason.NotMatching) {
		return nil
	}
	if err != nil {
		return err
	}
	if m.requested == m.completed && s.cfg.Now().Sub(time.UnixMilli(m.builtAt)) < buildInterval {
		return nil
	}
	if err := s.reportUsage(ctx); err != nil && ctx.Err() == nil { // An outage of the ledger must not hold up the list.
		s.cfg.Logger.Warn("cannot report the query counts to the ledger; the next build retries", "error", err)
	}
	stored, err := s.build(ctx)
	if err != nil {
		return err
	}
	if !stored {
		return nil
	}
	if err := s.announce(ctx); err != nil {
		return fmt.Errorf("announcing the operator on the ledger: %w", err)
	}
	_, err = s.cfg.DB.ExecContext(ctx,
		`UPDATE match_membership SET completed = $1, built_at = $2 WHERE completed <= $1 AND client_key = $3`,
		m.requested, s.cfg.Now().UnixMilli(), m.encrypted)
	return err
}

// An epochKey is an OPRF key. Its epoch is the time of its creation in Unix milliseconds.
type epochKey struct {
	epoch int64
	oprf.Server
}

// currentKey returns the newest key. It first generates one if there is none, if that is too old, or if rotate is set.
func (s *Service) currentKey(ctx context.Context, rotate bool) (key epochKey, err error) {
	var seed []byte
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT epoch, seed FROM match_keys ORDER BY epoch DESC LIMIT 1`).Scan(
		&key.epoch, &seed)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return key, err
	}
	if now := s.cfg.Now(); rotate || now.Sub(time.UnixMilli(key.epoch)) >= keyLifetime {
		epoch := max(now.UnixMilli(), key.epoch+1)
		if seed, err = s.cfg.Secrets.Encrypt(ctx, s.cfg.DB, "match_keys.seed", epoch, newSeed()); err != nil {
			return key, err
		}
		_, err := s.cfg.DB.ExecContext(ctx,
			`INSERT INTO match_keys (epoch, membership, seed) VALUES ($1, 1, $2) ON CONFLICT DO NOTHING`, epoch, seed)
		if err != nil {
			return key, err
		}
		return s.currentKey(ctx, false)
	}
	seed, err = s.cfg.Secrets.Decrypt("match_keys.seed", key.epoch, seed)
	if err != nil {
		return key, err
	}
	key.Server, err = newEvaluator(seed)
	return key, err
}

// A listHead describes the list that other operators get. Its version is 0 if there is none.
type listHead struct {
	version, epoch, size int64
	digest               string // of the epoch and the entries
	seed                 []byte // of the list's key
}

func (s *Service) listHead(ctx context.Context) (h listHead, err error) {
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT l.version, l.epoch, l.size, l.digest, k.seed FROM match_lists l
		JOIN match_keys k ON k.epoch = l.epoch ORDER BY l.version DESC LIMIT 1`).Scan(&h.version, &h.epoch, &h.size,
		&h.digest, &h.seed)
	if errors.Is(err, sql.ErrNoRows) {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	h.seed, err = s.cfg.Secrets.Decrypt("match_keys.seed", h.epoch, h.seed)
	return h, err
}

// build stores the list of the blocked numbers and the subscribers under the newest key. It reports false if another
// instance stored a list in the meantime, which may be older or newer.
func (s *Service) build(ctx context.Context) (stored bool, err error) {
	old, err := s.listHead(ctx)
	if err != nil {
		return false, err
	}
	key, err := s.currentKey(ctx, false)
	if err != nil {
		return false, err
	}
	if _, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM match_blocklist WHERE expires <= $1`,
		s.cfg.Now().UnixMilli()); err != nil {
		return false, err
	}
	list := make(tagList, 0, old.size*entrySize)
	for _, from := range []source{blockedNumbers(), s.subscribers()} {
		if list, err = s.appendEntries(ctx, list, from, key); err != nil {
			return false, err
		}
	}
	sort.Sort(list) // The order must not reveal the numbers or the kinds.
	sum := sha256.Sum256(list)
	digest := strconv.FormatInt(key.epoch, 10) + "-" + hex.EncodeToString(sum[:])
	if digest != old.digest {
		added, err := store.Affected(s.cfg.DB.ExecContext(ctx,
			`INSERT INTO match_lists (version, epoch, digest, size, entries)
			VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING`,
			old.version+1, key.epoch, digest, list.Len(), []byte(list)))
		if err != nil {
			return false, err
		}
		if added == 0 {
			return false, nil
		}
	}
	head, err := s.listHead(ctx)
	if err != nil {
		return false, err
	}
	if head.digest != digest {
		return false, nil
	}
	if _, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM match_lists WHERE version < $1`, head.version); err != nil {
		return false, err
	}
	_, err = s.cfg.DB.ExecContext(ctx, `DELETE FROM match_keys WHERE epoch < $1`, head.epoch)
	if err != nil {
		return false, err
	}
	return true, nil
}

// A row is a blocked number or a subscriber, with its cached entries.
type row struct {
	phone, did, reason string
	expires, epoch     int64
	entries            []byte
}

// A source is a table whose rows go into the tag list.
type source struct {
	page  string // selects the fields of up to $2 rows whose numbers follow $1
	tag   func(context.Context, oprf.Server, *row) (tagList, error)
	save  string // caches a row's entries, unless the row has changed or is gone
	saved func(*row) []any
}

// appendEntries appends the entries of all rows of a source. It computes only those that are not cached under this key,
// so an interrupted build continues where it stopped.
func (s *Service) appendEntries(ctx context.Context, list tagList, from source, key epochKey) (tagList, error) {
	fields := func(r *row) []any { return []any{&r.phone, &r.did, &r.reason, &r.expires, &r.epoch, &r.entries} }
	for after := ""; ; {
		rows, err := store.Collect(ctx, s.cfg.DB, fields, from.page, after, pageSize)
		if err != nil {
			return list, err
		}
		if len(rows) == 0 {
			return list, nil
		}
		if err := s.tagRows(ctx, rows, from, key); err != nil {
			return nil, err
		}
		for _, r := range rows {
			list = append(list, r.entries...)
		}
		if list.Len() > maxEntries {
			return nil, fmt.Errorf("the tag list has more than %d entries", maxEntries)
		}
		after = rows[len(rows)-1].phone
	}
}

// tagRows computes and caches the entries of the rows that have none under this key.
func (s *Service) tagRows(ctx context.Context, rows []row, from source, key epochKey) error {
	var stale []*row
	for i := range rows {
		if rows[i].epoch != key.epoch {
			stale = append(stale, &rows[i])
		}
	}
	var workers errgroup.Group
	for share := range slices.Chunk(stale, len(stale)/runtime.GOMAXPROCS(0)+1) {
		workers.Go(func() (err error) {
			for _, r := range share {
				r.epoch = key.epoch
				if r.entries, err = from.tag(ctx, key.Server, r); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	_, err := store.ExecEach(ctx, s.cfg.DB, from.save,
		slices.DeleteFunc(stale, func(r *row) bool { return r.entries == nil }), from.saved)
	return err
}

func blockedNumbers() source {
	return source{
		page: `SELECT phone, '', reason, expires, epoch, entries FROM match_blocklist WHERE phone > $1
			ORDER BY phone LIMIT $2`,
		tag: func(_ context.Context, key oprf.Server, r *row) (tagList, error) {
			output, err := key.FullEvaluate(numberInput(r.phone))
			if err != nil {
				return nil, err
			}
			value := uint64(max(0, slices.Index(Reasons(), r.reason)))<<reasonShift | uint64(r.expires/1000)
			return tagList{}.add(blockedEntry, output, value), nil
		},
		save:  `UPDATE match_blocklist SET epoch = $1, entries = $2 WHERE phone = $3 AND reason = $4 AND expires = $5`,
		saved: func(r *row) []any { return []any{r.epoch, r.entries, r.phone, r.reason, r.expires} },
	}
}

func (s *Service) subscribers() source {
	return source{
		page: `SELECT p.phone, p.did, '', 0, coalesce(m.epoch, 0), m.entries FROM persons p
			LEFT JOIN match_subscribers m ON m.did = p.did WHERE p.phone > $1 ORDER BY p.phone LIMIT $2`,
		tag: s.tagSubscriber,
		save: `INSERT INTO match_subscribers (did, epoch, entries) SELECT did, $1, $2 FROM persons WHERE did = $3
			ON CONFLICT (did) DO UPDATE SET epoch = excluded.epoch, entries = excluded.entries`,
		saved: func(r *row) []any { return []any{r.epoch, r.entries, r.did} },
	}
}

// tagSubscriber returns a subscriber's entries, or nil if the ledger does not confirm the subscriber. Package person
// deletes the cached entries when the number or the claims change.
func (s *Service) tagSubscriber(ctx context.Context, key oprf.Server, r *row) (tagList, error) {
	p, err := s.cfg.Persons.Get(ctx, r.did)
	if isCode(err, reason.UnknownPerson) || isCode(err, reason.RecordMismatch) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	number, err := key.FullEvaluate(numberInput(p.Phone))
	if err != nil {
		return nil, err
	}
	name, _ := p.Claims["name"].(string)
	idNumber, _ := p.Claims["id_number"].(string)
	input := identityInput(p.Phone, name, idNumber)
	if input == nil {
		return tagList{}.add(subscriberEntry, number, 0), nil
	}
	identity, err := key.FullEvaluate(input)
	if err != nil {
		return nil, err
	}
	return tagList{}.add(subscriberEntry, number, 1).add(identityEntry, identity, 0), nil
}
