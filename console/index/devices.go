package index

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// A Device is a row of a device list.
type Device struct {
	Entry          uint64 // the log index of its first certificate
	Hash           ledger.Hash
	Serial         string
	Vendor, Holder ledger.OrgID
	Batch          ledger.BatchID // of its first certificate or its latest rework; zero if there is none
	Status         Status
	Key            profile.KeyKind // of its current key
	Published      time.Time
	Expires        time.Time
}

const selectDevices = `SELECT d.id, hash, serial, vendor, holder, batch, status, kind, published, expires
	FROM devices d CROSS JOIN cohorts c ON c.id = d.cohort `

func (d *Device) columns() []any {
	return []any{
		&d.Entry,
		fixed(d.Hash[:]),
		&d.Serial,
		fixed(d.Vendor[:]),
		fixed(d.Holder[:]),
		fixed(d.Batch[:]),
		&d.Status,
		&d.Key,
		seconds{&d.Published},
		seconds{&d.Expires},
	}
}

// fixed scans a blob into an array.
type fixed []byte

func (f fixed) Scan(value any) error {
	b, _ := value.([]byte)
	copy(f, b)
	return nil
}

// seconds scans seconds since 1970 into a time.
type seconds struct{ t *time.Time }

func (s seconds) Scan(value any) error {
	n, _ := value.(int64)
	*s.t = time.Unix(n, 0).UTC()
	return nil
}

func readDevices(s *store.Tx, now time.Time, condition string, args ...any) ([]Device, error) {
	devices, err := store.Collect(s.Context(), s, (*Device).columns, selectDevices+condition, args...)
	if err != nil {
		return nil, err
	}
	for i := range devices {
		devices[i].Status = devices[i].Status.At(now.Unix(), devices[i].Expires.Unix())
	}
	return devices, nil
}

// A Filter selects devices. A zero field selects all.
type Filter struct {
	Vendor, Holder ledger.OrgID
	Batch          ledger.BatchID
	Status         Status
	Key            profile.KeyKind
	ExpiresAfter   time.Time // inclusive
	ExpiresBefore  time.Time // exclusive
	// Match is the start of the batch id in hex, or of the UTC date of publication or of expiry, such as "2030-01".
	Match string
}

// A selection is a filter in terms of the tables: a condition on cohorts, and a range [from, to) of expiry times.
type selection struct {
	condition string
	args      []any
	from, to  int64
}

func (f Filter) selection(now time.Time) selection {
	s := selection{to: math.MaxInt64}
	if !f.ExpiresAfter.IsZero() {
		s.from = f.ExpiresAfter.Unix()
	}
	if !f.ExpiresBefore.IsZero() {
		s.to = f.ExpiresBefore.Unix()
	}
	switch f.Status {
	case Good:
		s.from = max(s.from, now.Unix())
	case Expired:
		s.to = min(s.to, now.Unix())
		f.Status = Good
	}
	s.condition = "day > ? AND day < ?"
	s.args = []any{s.from - day, s.to}
	equal := func(column string, value any, given bool) {
		if given {
			s.condition += " AND " + column + " = ?"
			s.args = append(s.args, value)
		}
	}
	equal("vendor", f.Vendor[:], !f.Vendor.IsZero())
	equal("holder", f.Holder[:], !f.Holder.IsZero())
	equal("batch", f.Batch[:], f.Batch != ledger.BatchID{})
	equal("status", string(f.Status), f.Status != "")
	equal("kind", int64(f.Key), f.Key != 0)
	if f.Match != "" {
		s.condition += ` AND instr(' ' || hex(batch) || ' ' || date(since, 'unixepoch') || ' ' ||
			date(day, 'unixepoch'), ' ' || upper(?)) > 0`
		s.args = append(s.args, f.Match)
	}
	return s
}

// A KeyCount is the number of devices with one kind of key.
type KeyCount struct {
	Kind    profile.KeyKind
	Devices int64
}

// count adds up the cohorts' counters, for each kind of key and in total. It counts devices only in the cohorts that a
// bound of the expiry time splits.
func (sel selection) count(s *store.Tx) (keys []KeyCount, total int64, err error) {
	keys, err = store.Collect(s.Context(), s, func(k *KeyCount) []any { return []any{&k.Kind, &k.Devices} },
		fmt.Sprintf(`SELECT kind, sum(CASE WHEN day >= ?1 AND day + %d <= ?2 THEN devices
		ELSE (SELECT count(*) FROM devices WHERE cohort = c.id AND expires >= ?1 AND expires < ?2) END) AS n
		FROM cohorts c WHERE %s GROUP BY kind HAVING n > 0 ORDER BY kind`, day, sel.condition),
		append([]any{sel.from, sel.to}, sel.args...)...)
	if err != nil {
		return nil, 0, err
	}
	for _, k := range keys {
		total += k.Devices
	}
	return keys, total, nil
}

// newest returns the highest ids of selected devices below an id, in descending order. It visits the cohorts from the
// newest, and stops at the first one that cannot improve the result.
func (sel selection) newest(s *store.Tx, before uint64, limit int) (ids []uint64, err error) {
	cohorts, err := s.Tx.QueryContext(s.Context(),
		`SELECT id, highest FROM cohorts WHERE lowest < ? AND `+sel.condition+` ORDER BY highest DESC`,
		append([]any{before}, sel.args...)...)
	if err != nil {
		return nil, err
	}
	defer cohorts.Close()
	for floor := uint64(0); cohorts.Next(); {
		var cohort, highest uint64
		if err := cohorts.Scan(&cohort, &highest); err != nil {
			return nil, err
		}
		if highest <= floor {
			return ids, nil
		}
		more, err := store.Collect(s.Context(), s, store.Single[uint64],
			`SELECT id FROM devices INDEXED BY devices_by_cohort
			WHERE cohort = ? AND id > ? AND id < ? AND expires >= ? AND expires < ? ORDER BY id DESC LIMIT ?`, cohort,
			floor, before, sel.from, sel.to, limit)
		if err != nil {
			return nil, err
		}
		ids = append(ids, more...)
		slices.Sort(ids)
		slices.Reverse(ids)
		if len(ids) >= limit {
			ids = ids[:limit]
			floor = ids[limit-1]
		}
	}
	return ids, cohorts.Err()
}

// A DevicePage is one page of a device list.
type DevicePage struct {
	Devices []Device
	Total   int64      // devices that match the filter, on all pages
	Keys    []KeyCount // the same devices, by their kind of key
	Next    uint64     // the argument before of the next page; 0 on the last page
	Indexed uint64     // log entries that the page reflects
}

// Devices returns up to limit devices, newest first. If before is not 0, it returns only devices with a lower Entry.
func (x *Index) Devices(
	ctx context.Context, f Filter, now time.Time, before uint64, limit int,
) (page DevicePage, err error) {
	sel := f.selection(now)
	err = x.read(ctx, func(s *store.Tx) error {
		if _, err := s.Row(`SELECT size FROM progress`, nil, &page.Indexed); err != nil {
			return err
		}
		page.Keys, page.Total, err = sel.count(s)
		if err != nil {
			return err
		}
		if page.Total == 0 {
			return nil
		}
		ids, err := sel.newest(s, below(before), limit+1)
		if err != nil {
			return err
		}
		if len(ids) > limit {
			ids = ids[:limit]
			page.Next = ids[limit-1]
		}
		page.Devices, err = readDevices(s, now, `WHERE d.id IN (SELECT value FROM json_each(?)) ORDER BY d.id DESC`,
			jsonArray(ids))
		return err
	})
	return page, err
}

func jsonArray(ids []uint64) string { return strings.ReplaceAll(fmt.Sprint(ids), " ", ",") }

// below turns a paging cursor into an exclusive bound that SQLite can hold.
func below(before uint64) uint64 {
	if before == 0 {
		return math.MaxInt64
	}
	return min(before, math.MaxInt64)
}

// Count returns the number of devices that match a filter.
func (x *Index) Count(ctx context.Context, f Filter, now time.Time) (n int64, err error) {
	err = x.read(ctx, func(s *store.Tx) error {
		_, n, err = f.selection(now).count(s)
		return err
	})
	return n, err
}

// lastRune sorts after every character that can follow a prefix.
const lastRune = "\U0010FFFF"

// BySerial returns up to limit devices whose serial starts with a prefix, in order of serial. It ignores ASCII case.
func (x *Index) BySerial(ctx context.Context, prefix string, now time.Time, limit int) (devices []Device, err error) {
	err = x.read(ctx, func(s *store.Tx) error {
		devices, err = readDevices(s, now, `WHERE serial >= ? AND serial < ? ORDER BY serial LIMIT ?`, prefix,
			prefix+lastRune, limit)
		return err
	})
	return devices, err
}

// Uncounted is the Total of a page that [Index.Search] returns, because counting would read every match.
const Uncounted = -1

// Search is like [Index.Devices] for the devices whose serial starts with a prefix, in order of serial. It ignores
// ASCII case. after is 0, or the Next of the previous page. If few of many devices with the prefix match the filter, a
// page may be short or empty although it is not the last.
func (x *Index) Search(
	ctx context.Context, prefix string, f Filter, now time.Time, after uint64, limit int,
) (page DevicePage, err error) {
	page.Total = Uncounted
	err = x.read(ctx, func(s *store.Tx) error {
		if _, err := s.Row(`SELECT size FROM progress`, nil, &page.Indexed); err != nil {
			return err
		}
		var ids []uint64
		if ids, page.Next, err = f.selection(now).search(s, prefix, after, limit, x.cfg.SearchBudget); err != nil {
			return err
		}
		page.Devices, err = readDevices(s, now, `WHERE d.id IN (SELECT value FROM json_each(?)) ORDER BY serial, d.id`,
			jsonArray(ids))
		return err
	})
	return page, err
}

// search returns the ids of selected devices with a prefix, and the cursor of the next page. It reads the selected
// cohorts if they fit into the budget, and otherwise the serials in their order until the budget is used up.
func (sel selection) search(
	s *store.Tx, prefix string, after uint64, limit, budget int,
) (ids []uint64, next uint64, err error) {
	start := prefix
	inCohorts := 0
	if after != 0 {
		found, err := s.Row(`SELECT max(serial, ?) FROM devices WHERE id = ?`, []any{prefix, below(after)}, &start)
		if err != nil {
			return nil, 0, err
		}
		if !found {
			return nil, 0, nil
		}
	}
	if _, err := s.Row(`SELECT coalesce(sum(devices), 0) FROM cohorts WHERE `+sel.condition, sel.args,
		&inCohorts); err != nil {
		return nil, 0, err
	}
	tables := `devices d INDEXED BY devices_by_serial CROSS JOIN cohorts c WHERE `
	var args []any
	if inCohorts <= budget {
		tables = `cohorts c CROSS JOIN devices d INDEXED BY devices_by_cohort WHERE ` + sel.condition + ` AND `
		args = sel.args
	}
	rows, err := s.Tx.QueryContext(s.Context(), `SELECT d.id, `+sel.condition+` AND expires >= ? AND expires < ?
		FROM `+tables+`c.id = d.cohort AND serial >= ? AND serial < ? AND (serial > ? OR d.id > ?)
		ORDER BY serial, d.id`,
		slices.Concat(sel.args, []any{sel.from, sel.to}, args, []any{start, prefix + lastRune, start, after})...)
	if err != nil {
		return nil, 0, err
	}
	defer rows.Close()
	for last := uint64(0); rows.Next(); budget-- {
		var id uint64
		var selected bool
		if err := rows.Scan(&id, &selected); err != nil {
			return nil, 0, err
		}
		if budget == 0 || selected && len(ids) == limit {
			return ids, last, nil
		}
		last = id
		if selected {
			ids = append(ids, id)
		}
	}
	return ids, 0, rows.Err()
}

// A Name is a DNS name in a published certificate.
type Name struct {
	Name   string
	Entry  uint64 // the certificate's log index
	Owner  ledger.OrgID
	Status Status // of the certificate
	// Private is set if the ledger does not endorse the name. Other operators may have it too.
	Private bool
}

// ByName returns up to limit DNS names that start with a prefix, in alphabetical order. It ignores case.
func (x *Index) ByName(ctx context.Context, prefix string, now time.Time, limit int) (names []Name, err error) {
	prefix = strings.ToLower(prefix)
	type row struct {
		Name
		Identity
	}
	err = x.read(ctx, func(s *store.Tx) error {
		rows, err := store.Collect(s.Context(), s, func(r *row) []any {
			return []any{&r.Name.Name, &r.Private, &r.Entry, fixed(r.Owner[:]), &r.Identity.Status, &r.Expires}
		}, `SELECT name, private, n.entry, owner, status, expires FROM names n
			CROSS JOIN certificates c ON c.entry = n.entry CROSS JOIN origins o ON o.id = c.origin
			WHERE name >= ? AND name < ? ORDER BY name, n.entry LIMIT ?`, prefix, prefix+lastRune, limit)
		if err != nil {
			return err
		}
		for _, r := range rows {
			r.Name.Status = Status(r.Identity.Status.String()).At(now.Unix(), r.Expires)
			names = append(names, r.Name)
		}
		return nil
	})
	return names, err
}
