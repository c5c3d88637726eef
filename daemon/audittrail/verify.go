package audittrail

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxProblems  = 100
	maxClockSkew = 5 * time.Minute // between a service and the ledger
)

// ReadExport parses an export, which has one JSON value on each line: a Header, and then the records.
func ReadExport(r io.Reader) (h Header, records iter.Seq2[Record, error], _ error) {
	lines := bufio.NewScanner(r)
	n := 0
	next := func(v any) (more bool, err error) {
		n++
		more = lines.Scan()
		err = lines.Err()
		if more {
			err = input.StrictJSON(lines.Bytes(), v)
		}
		if err != nil {
			return true, reason.New(reason.Malformed, "line %d of the export: %v", n, err)
		}
		return more, nil
	}
	if more, err := next(&h); err != nil {
		return h, nil, err
	} else if !more || h.Organisation == "" || h.Trail == "" {
		return h, nil, reason.New(reason.Malformed, "the file does not begin with the header of an export")
	}
	return h, func(yield func(Record, error) bool) {
		for {
			var r Record
			if more, err := next(&r); !more || !yield(r, err) || err != nil {
				return
			}
		}
	}, nil
}

// A Report is the result of Verify.
type Report struct {
	Organisation string `json:"organisation"`
	Trail        string `json:"trail"`
	Records      int64  `json:"records"`
	// Unanchored counts the records that no anchor covers yet. Nothing proves that they are unchanged.
	Unanchored int64 `json:"unanchored"`
	// AnchoredAt is the time of the newest anchor whose records the export must have. Later counts the anchors after
	// it.
	AnchoredAt time.Time `json:"anchored_at,omitzero"`
	Later      int       `json:"later_anchors"`
	// ExpiredAt is the time of the newest anchor that is past its retention. The records up to it may have been purged.
	ExpiredAt time.Time `json:"expired_at,omitzero"`
	// LacksArchive is set if the trail came from another ledger, whose anchors were not checked; see [Archived].
	LacksArchive bool     `json:"lacks_archive,omitempty"`
	Gaps         []*Gap   `json:"gaps,omitempty"`
	Problems     []string `json:"problems,omitempty"` // at most the first 100

	swept time.Time // of the newest anchor that is older than the export, and had room for all chains
}

// A Gap is a restore that the operator has accepted. The ledger proves its period, but not its cause.
type Gap struct {
	Period
	Lost int64 `json:"lost_records"` // only those that were anchored

	after int64 // the number of the last anchor before the gap
}

// Err returns reason.TrailBroken if the report has a problem.
func (r *Report) Err() error {
	if len(r.Problems) == 0 {
		return nil
	}
	return reason.New(reason.TrailBroken, "%s", r.Problems[0])
}

func (r *Report) problem(chain, format string, args ...any) {
	if len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, fmt.Sprintf("chain %q: ", chain)+fmt.Sprintf(format, args...))
	}
}

// A promise is an anchored head.
type promise struct {
	Head
	required bool // whether the anchor is older than the export, and within its retention
	gap      *Gap // set if a restore may have lost the records
}

// A chainCheck is the progress of Verify through one chain.
type chainCheck struct {
	promises  map[int64][]promise // by size
	purgeable int64               // up to this sequence, records may be absent
	from      int64               // where the oldest promise begins; it comes from the database, and excuses nothing
	anchored  int64               // where the furthest promise ends
	skipped   bool                // whether an anchor has passed over one of the records
	last      Record
	tail      int64 // records since the last anchored one
}

// Verify checks an export against all anchors of the trail that its header names. It trusts only l. Its error means
// that it could not finish; see Report.Err for the verdict.
func Verify(ctx context.Context, l Ledger, h Header, records iter.Seq2[Record, error]) (*Report, error) {
	report := &Report{Organisation: h.Organisation, Trail: h.Trail}
	chains, err := readPromises(ctx, l, h, report)
	if err != nil {
		return nil, err
	}
	for r, err := range records {
		if err != nil {
			return nil, err
		}
		if chains[r.Chain] == nil {
			chains[r.Chain] = new(chainCheck)
		}
		chains[r.Chain].add(r, report)
	}
	for _, id := range slices.Sorted(maps.Keys(chains)) {
		chains[id].finish(id, report)
	}
	return report, nil
}

// readPromises walks the anchors from the newest back to the first one that concerns neither a retained record nor one
// in the export. Each anchor says when the promises of all earlier ones end.
func readPromises(ctx context.Context, l Ledger, h Header, report *Report) (map[string]*chainCheck, error) {
	latest, err := l.Latest(ctx)
	if err != nil {
		return nil, err
	}
	if latest.Number == 0 {
		return nil, reason.New(reason.NotFound, "the ledger has no anchor of the trail %s/%s yet",
			h.Organisation, h.Trail)
	}
	now := min(h.Time.Unix(), latest.AsOf.Unix())
	chains := map[string]*chainCheck{}
	first := true
	var open []*Gap // the gaps that include the anchor at hand
	for a, err := range l.History(ctx) {
		if err != nil {
			return nil, err
		}
		if first && a.Number < latest.Number {
			return nil, errors.New("the node's history of the anchors is out of date; try again")
		}
		first = false
		_, report.LacksArchive = a.archive()
		at := time.Unix(a.Time, 0).UTC()
		open = slices.DeleteFunc(open, func(g *Gap) bool {
			if a.Number <= g.after {
				g.From = at
			}
			return a.Number <= g.after
		})
		due := a.Number <= h.Anchor || at.Add(maxClockSkew).Before(h.Time)
		expired := a.KeepUntil < now
		if !due {
			report.Later++
		} else if report.AnchoredAt.IsZero() {
			report.AnchoredAt = at
		}
		if due && len(a.Heads) < maxHeads && report.swept.IsZero() {
			report.swept = at
		}
		if expired && report.ExpiredAt.IsZero() {
			report.ExpiredAt = at
		}
		allExpired := expired && a.EarlierUntil < now
		if allExpired && at.Add(maxClockSkew).Before(h.Oldest) && traced(chains) {
			break
		}
		for _, head := range a.Heads {
			if head.Chain == archiveChain {
				continue
			}
			p := promise{Head: head, required: due && !expired}
			if len(open) > 0 {
				p.gap = open[len(open)-1]
			}
			if chains[head.Chain] == nil {
				chains[head.Chain] = &chainCheck{promises: map[int64][]promise{}}
			}
			chains[head.Chain].expect(p, expired)
		}
		if a.RestoredTo != nil && !allExpired {
			gap := &Gap{Period: Period{To: at}, after: *a.RestoredTo}
			open = append(open, gap)
			report.Gaps = append(report.Gaps, gap)
		}
	}
	return chains, nil
}

// expect adds a promise that is older than those added so far. A later, shorter promise does not cut it short.
func (c *chainCheck) expect(p promise, expired bool) {
	c.promises[p.Size] = append(c.promises[p.Size], p)
	c.from = p.From
	c.anchored = max(c.anchored, p.Size)
	if expired {
		c.purgeable = max(c.purgeable, p.Size)
	} else {
		c.purgeable = min(c.purgeable, p.From)
	}
}

// traced reports whether each chain has been followed back to its beginning, or to an anchor that has expired.
func traced(chains map[string]*chainCheck) bool {
	for _, c := range chains {
		if c.from > c.purgeable {
			return false
		}
	}
	return true
}

// add checks the next record of a chain.
func (c *chainCheck) add(r Record, report *Report) {
	report.Records++
	switch previous := c.last.Sequence; {
	case r.Sequence <= previous:
		report.problem(r.Chain, "record %d is out of order", r.Sequence)
		return
	case r.Sequence == previous+1 && r.Previous != c.last.Hash:
		report.problem(r.Chain, "record %d does not follow record %d; one of them was replaced", r.Sequence, previous)
	case r.Sequence == previous+1:
	case r.Sequence-1 > c.purgeable && (c.promises != nil || previous > 0):
		report.problem(r.Chain, "records %d to %d were removed", max(previous, c.purgeable)+1, r.Sequence-1)
	default: // Retention has purged the link to the earlier records.
		report.Unanchored += c.tail
		c.tail = 0
	}
	if r.sum() != r.Hash {
		report.problem(r.Chain, "record %d was edited", r.Sequence)
	}
	if r.Sequence > c.anchored && !c.skipped && r.Time.Add(maxClockSkew).Before(report.swept) {
		c.skipped = true
		report.problem(r.Chain,
			"later anchors leave out the records from %d on; they are forged, or the chain was changed", r.Sequence)
	}
	c.last = r
	c.tail++
	for _, p := range c.promises[r.Sequence] {
		c.tail = 0
		if p.Hash != r.Hash {
			report.problem(r.Chain, "the records up to %d are not those that the ledger has anchored", r.Sequence)
		}
	}
}

// finish checks that a chain reaches its anchors.
func (c *chainCheck) finish(id string, report *Report) {
	report.Unanchored += c.tail
	end := max(c.last.Sequence, c.purgeable)
	removed := end
	for _, promises := range c.promises {
		for _, p := range promises {
			switch {
			case p.Size <= end:
			case p.gap != nil:
				p.gap.Lost += p.Size - max(end, p.From)
			case p.required:
				removed = max(removed, p.Size)
			}
		}
	}
	if removed > end {
		report.problem(id, "records %d to %d were removed", end+1, removed)
	}
}
