package index

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
)

// The widths of the stored buckets, in seconds.
const (
	minute = 60
	hour   = 60 * minute
	day    = 24 * hour
)

// Counts are numbers of identity and operator certificates.
type Counts struct{ Published, Revoked int64 }

// A Bucket counts the certificates that were published or revoked in a span of block time.
type Bucket struct {
	Start time.Time
	Counts
}

// Activity returns n consecutive buckets, the last of which contains now. The width is a minute, an hour or whole days.
func (x *Index) Activity(ctx context.Context, width time.Duration, n int, now time.Time) ([]Bucket, error) {
	first := now.UTC().Truncate(width).Add(-time.Duration(n-1) * width)
	buckets := make([]Bucket, n)
	for i := range buckets {
		buckets[i].Start = first.Add(time.Duration(i) * width)
	}
	err := x.read(ctx, func(s *store.Tx) error {
		stored, err := store.Collect(s.Context(), s,
			func(b *Bucket) []any { return []any{seconds{&b.Start}, &b.Published, &b.Revoked} },
			`SELECT start, published, revoked FROM activity WHERE width = ? AND start >= ?`,
			min(int64(width.Seconds()), day), first.Unix())
		if err != nil {
			return err
		}
		for _, b := range stored {
			into := &buckets[min(int(b.Start.Sub(first)/width), n-1)] // Block time can be ahead of this node's clock.
			into.Published += b.Published
			into.Revoked += b.Revoked
		}
		return nil
	})
	return buckets, err
}

// Totals counts all certificates, and returns the time of the first publication.
func (x *Index) Totals(ctx context.Context) (c Counts, since time.Time, err error) {
	err = x.read(ctx, func(s *store.Tx) error {
		_, err := s.Row(`SELECT coalesce(sum(published), 0), coalesce(sum(revoked), 0), (SELECT time FROM origins
			ORDER BY id LIMIT 1)
			FROM activity WHERE width = ?`, []any{day}, &c.Published, &c.Revoked, seconds{&since})
		return err
	})
	return c, since, err
}

// EndorsedBy counts the certificates that a line key or a CA's key endorsed.
func (x *Index) EndorsedBy(ctx context.Context, key ledger.Hash) (c Counts, err error) {
	err = x.read(ctx, func(s *store.Tx) error {
		_, err := s.Row(`SELECT coalesce(sum(published), 0), coalesce(sum(revoked), 0) FROM origins WHERE endorser = ?`,
			[]any{key[:]},
			&c.Published, &c.Revoked)
		return err
	})
	return c, err
}

// A Batch is a factory batch with at least one published certificate.
type Batch struct {
	Entry  uint64 // the log index of its first certificate
	ID     ledger.BatchID
	Vendor ledger.OrgID
	Time   time.Time
	Counts
	Holders map[ledger.OrgID]int64 // how many of its devices each organisation holds
}

// Batches returns up to limit batches, newest first. If before is not 0, it returns only batches with a lower Entry.
// It uses only the filter's Vendor, Batch and Holder. A batch matches a holder that has one of its devices.
func (x *Index) Batches(ctx context.Context, f Filter, before uint64, limit int) (batches []Batch, err error) {
	condition := "length(batch) > 0"
	var args []any
	and := func(term string, value []byte, given bool) {
		if given {
			condition += " AND " + term
			args = append(args, value)
		}
	}
	and("owner = ?", f.Vendor[:], !f.Vendor.IsZero())
	and("batch = ?", f.Batch[:], f.Batch != ledger.BatchID{})
	and("batch IN (SELECT batch FROM cohorts WHERE holder = ? AND devices > 0)", f.Holder[:], !f.Holder.IsZero())
	err = x.read(ctx, func(s *store.Tx) error {
		batches, err = store.Collect(s.Context(), s, func(b *Batch) []any {
			return []any{&b.Entry, fixed(b.ID[:]), fixed(b.Vendor[:]), seconds{&b.Time}, &b.Published, &b.Revoked}
		}, `SELECT min(id) AS first, batch, owner, time, sum(published), sum(revoked) FROM origins WHERE `+condition+`
			GROUP BY batch HAVING first < ? ORDER BY first DESC LIMIT ?`, append(args, below(before), limit)...)
		if err != nil {
			return err
		}
		return countHolders(s, batches)
	})
	return batches, err
}

// countHolders fills in the Holders of batches from the cohorts' counters.
func countHolders(s *store.Tx, batches []Batch) error {
	entries := []uint64{}
	holders := map[ledger.BatchID]map[ledger.OrgID]int64{}
	for i, b := range batches {
		batches[i].Holders = map[ledger.OrgID]int64{}
		entries = append(entries, b.Entry)
		holders[b.ID] = batches[i].Holders
	}
	type holding struct {
		batch   ledger.BatchID
		holder  ledger.OrgID
		devices int64
	}
	holdings, err := store.Collect(s.Context(), s,
		func(h *holding) []any { return []any{fixed(h.batch[:]), fixed(h.holder[:]), &h.devices} },
		`SELECT batch, holder, sum(devices) FROM cohorts WHERE devices > 0
			AND batch IN (SELECT batch FROM origins WHERE id IN (SELECT value FROM json_each(?)))
			GROUP BY batch, holder`, jsonArray(entries))
	if err != nil {
		return err
	}
	for _, h := range holdings {
		holders[h.batch][h.holder] = h.devices
	}
	return nil
}

// A Topic names a list of log entries.
type Topic string

// Latest is the topic of the last few operations of any kind.
const Latest Topic = "latest"

const maxLatest = 8

// CallsOf returns the topic of a contract's accepted calls.
func CallsOf(contract string) Topic { return Topic("calls " + contract) }

// ChangesOf returns the topic of all operations on the same record as x, or "" if x changes no record. The topic lists
// only operations with a log entry of their own, and not those inside proposals.
func ChangesOf(x *describe.Description) Topic { return Topic(x.Record) }

// Entries returns up to limit log indexes of a topic, newest first. If before is not 0, it returns only lower ones.
func (x *Index) Entries(ctx context.Context, topic Topic, before uint64, limit int) (entries []uint64, err error) {
	err = x.read(ctx, func(s *store.Tx) error {
		entries, err = store.Collect(s.Context(), s, store.Single[uint64],
			`SELECT entry FROM topics WHERE topic = ? AND entry < ? ORDER BY entry DESC LIMIT ?`,
			string(topic), below(before), limit)
		return err
	})
	return entries, err
}
