package audit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// firstBlockAt returns the lowest height whose block time is t or later. If there is none, it returns the next height.
func (c *ledgerCopy) firstBlockAt(t time.Time) (uint64, error) {
	lo, hi := uint64(0), c.state.Channel().Height+1
	for lo < hi {
		mid := (lo + hi) / 2
		b, err := c.block(mid)
		if err != nil {
			return 0, err
		}
		if b.Time.Time().Before(t) {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo, nil
}

// period finds the first and last block in [from, to).
func (c *ledgerCopy) period(out *Report, from, to time.Time) error {
	low := uint64(0)
	if !from.IsZero() {
		start, err := c.firstBlockAt(from)
		if err != nil {
			return err
		}
		low = start
	}
	high := c.state.Channel().Height
	if !to.IsZero() {
		end, err := c.firstBlockAt(to)
		if err != nil {
			return err
		}
		if end == 0 {
			return errors.New("the log begins after the period")
		}
		high = end - 1
	}
	if low > high {
		return errors.New("the copy has no block in the period")
	}
	a, err := c.block(low)
	if err != nil {
		return err
	}
	b, err := c.block(high)
	if err != nil {
		return err
	}
	out.Period = Period{
		From:        a.Time.Time(),
		To:          b.Time.Time(),
		FirstHeight: low,
		LastHeight:  high,
		FirstIndex:  a.First,
		LastIndex:   b.Epoch,
		Begun:       time.Unix(c.Begun, 0).UTC(),
		Last:        time.Unix(c.Last, 0).UTC(),
	}
	return nil
}

// walker counts the effects of the entries in a period.
type walker struct {
	c       *ledgerCopy
	out     *Report
	rows    map[ledger.OrgID]*OrganisationRow
	spaces  map[ledger.OrgID]*NamespaceRow
	refused map[reason.Code]uint64
	edge    tlog.Frontier // tree of the entries read so far; verifies the copy if the report covers all of it
}

func (c *ledgerCopy) walker(out *Report) (*walker, error) {
	w := &walker{
		c:       c,
		out:     out,
		rows:    map[ledger.OrgID]*OrganisationRow{},
		spaces:  map[ledger.OrgID]*NamespaceRow{},
		refused: map[reason.Code]uint64{},
	}
	for rec, err := range c.index.Records(record.KindOrg, nil) {
		if err != nil {
			return nil, fmt.Errorf("reading an organisation: %w", err)
		}
		var o record.Org
		if err := ledger.Decode(rec.Value, &o); err != nil {
			return nil, fmt.Errorf("reading an organisation: %w", err)
		}
		id := ledger.OrgID(rec.Key)
		w.rows[id] = &OrganisationRow{
			ID:         id.String(),
			Name:       o.Name,
			LegalName:  o.LegalName,
			Roles:      ledger.RoleNames(o.Roles),
			State:      o.State.String(),
			Namespaces: []NamespaceRow{},
		}
	}
	return w, nil
}

// each calls do for every entry from first to last, inclusive.
func (c *ledgerCopy) each(first, last uint64, do func(at uint64, raw []byte) error) error {
	for at := first; at <= last; {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, at/tlog.TileWidth, c.Size)
		data, err := c.ReadTile(tile)
		if err != nil {
			return fmt.Errorf("reading the copy: %w", damaged(err))
		}
		entries, _ := tlog.SplitBundle(data) // The store has encoded it, with tile.Width entries.
		for _, raw := range entries[at%tlog.TileWidth:] {
			if at > last {
				return nil
			}
			if err := do(at, raw); err != nil {
				return fmt.Errorf("entry %d of the copy: %w", at, err)
			}
			at++
		}
	}
	return nil
}

// entry counts the effects of one entry.
func (w *walker) entry(at uint64, raw []byte) error {
	w.edge.Append(tlog.LeafHash(raw))
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		return reason.New(reason.CopyDamaged, "%v", err)
	}
	switch {
	case e.Tx != nil:
		for _, code := range e.Tx.Codes {
			if code != reason.Accepted {
				w.refused[code]++
			}
		}
		return nil
	case e.Epoch != nil, e.Write != nil:
		return nil
	case e.Op == nil:
		return w.decided(at, raw) // an entry about the log itself, such as an opening
	}
	_, args, err := ledger.ParseBody(e.Op.Body)
	if err != nil {
		return err
	}
	if err := w.statuses(at, &e.Op.Effects); err != nil {
		return err
	}
	if ledger.PublicationOf(args) != nil && e.Op.Effects.Owner != nil {
		w.row(*e.Op.Effects.Owner).Published++
		for _, id := range e.Op.Effects.Namespaces {
			w.space(id).Published++
		}
	}
	switch args.(type) {
	case *ledger.Publish, *ledger.Manifest, *ledger.Issue, *ledger.Foreign, *ledger.StatusChange, *ledger.AdvanceStatus:
		return nil // Counted above. There may be millions.
	case *ledger.Call, *ledger.Appoint, *ledger.Source, *ledger.KeepStopped:
		return nil // re-executed, but too many to list
	case ledger.LifecycleStep:
		if e.Op.Effects.Owner != nil {
			w.row(*e.Op.Effects.Owner).Lifecycle++
		}
		return nil
	}
	return w.decided(at, raw)
}

// decided adds an entry to the report's decisions, in the format of the change feed.
func (w *walker) decided(at uint64, raw []byte) error {
	event, err := wire.Describe(at, raw)
	if err != nil {
		return err
	}
	w.out.Decisions = append(w.out.Decisions, event)
	return nil
}

// statuses counts, per owner, the status changes that an entry made. A status in advance counts when a
// publication starts with it.
func (w *walker) statuses(at uint64, e *ledger.Effects) error {
	for r := range e.StatusChanges(at) {
		p, err := record.ReadPublication(w.c.index.record, r.First)
		if errors.Is(err, record.ErrBadRecord) {
			continue // An activation ended. It has no certificate.
		}
		if err != nil {
			return err
		}
		row := w.row(p.Owner)
		switch r.Status {
		case ledger.Revoked:
			row.Revoked += r.Count
		case ledger.Suspended:
			row.Suspended += r.Count
		case ledger.Good:
			row.Resumed += r.Count
		}
	}
	for _, revocation := range e.BulkRevocations {
		if owner, ok := w.bulkRevocationOwner(revocation); ok {
			w.row(owner).BulkRevoked += revocation.Entries
		}
	}
	return nil
}

// bulkRevocationOwner returns the organisation whose certificates a bulk revocation revokes.
func (w *walker) bulkRevocationOwner(revocation ledger.BulkRevocationEffect) (owner ledger.OrgID, ok bool) {
	switch len(revocation.Target) {
	case len(ledger.OrgID{}):
		return ledger.OrgID(revocation.Target), true
	case len(ledger.BatchID{}):
		var b record.Batch
		found, err := record.Getter(w.c.index.record).Into(record.KindBatch, revocation.Target, &b)
		return b.Owner, err == nil && found
	case len(ledger.Hash{}):
		var k record.RegisteredKey
		found, err := record.Getter(w.c.index.record).Into(record.KindRegistry, revocation.Target, &k)
		return k.Owner, err == nil && found
	}
	return owner, false
}

func (w *walker) row(id ledger.OrgID) *OrganisationRow {
	if w.rows[id] == nil {
		// The organisation is not registered, which an alarm reports.
		w.rows[id] = &OrganisationRow{ID: id.String(), Namespaces: []NamespaceRow{}}
	}
	return w.rows[id]
}

func (w *walker) space(id ledger.OrgID) *NamespaceRow {
	if w.spaces[id] == nil {
		w.spaces[id] = &NamespaceRow{ID: id.String()}
	}
	return w.spaces[id]
}

// end sorts the rows, and lists each namespace under its current owner.
func (w *walker) end() error {
	for rec, err := range w.c.index.Records(record.KindNamespace, nil) {
		if err != nil {
			return fmt.Errorf("reading a namespace: %w", err)
		}
		var n record.GrantedNamespace
		if err := ledger.Decode(rec.Value, &n); err != nil {
			return fmt.Errorf("reading a namespace: %w", err)
		}
		x := w.space(ledger.OrgID(rec.Key))
		x.Type = ledger.NamespaceTypeName(n.Type)
		x.Value = n.Value
		x.Ended = n.Ended != 0
		row := w.row(n.Owner)
		row.Namespaces = append(row.Namespaces, *x)
	}
	for _, row := range w.rows {
		slices.SortFunc(row.Namespaces, func(a, b NamespaceRow) int {
			return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Value, b.Value), cmp.Compare(a.ID, b.ID))
		})
		w.out.Organisations = append(w.out.Organisations, *row)
	}
	slices.SortFunc(w.out.Organisations, func(a, b OrganisationRow) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	for _, code := range slices.Sorted(maps.Keys(w.refused)) {
		w.out.Refused = append(w.out.Refused, RefusalCount{code, w.refused[code]})
	}
	return nil
}
