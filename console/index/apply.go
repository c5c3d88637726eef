package index

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A writer applies log entries in one transaction. It collects changes of counters in memory and writes them once.
type writer struct {
	*store.Tx
	source Source
	at     progress
	budget uint64 // entries and swept log indexes that the transaction may still handle

	origins  map[uint64]*origin
	originOf map[string]*origin // by encoded effects
	cohorts  map[cohortKey]*cohortChange
	activity map[int64]*Bucket // by the start of the minute
	latest   []uint64
}

// step applies entries below size in one transaction, as many as Config.Step allows.
func (x *Index) step(ctx context.Context, db *sql.DB, at progress, size uint64) (progress, error) {
	// The driver would start a goroutine for each statement to watch the context, so the loop checks it instead.
	w := &writer{
		source:   x.cfg.Source,
		at:       at,
		budget:   x.cfg.Step,
		origins:  map[uint64]*origin{},
		originOf: map[string]*origin{},
		cohorts:  map[cohortKey]*cohortChange{},
		activity: map[int64]*Bucket{},
	}
	err := store.Transact(context.WithoutCancel(ctx), db, func(tx *store.Tx) error {
		for w.Tx = tx; w.budget > 0 && w.at.size < size && ctx.Err() == nil; {
			if err := w.applyBundle(size); err != nil {
				return fmt.Errorf("indexing entry %d: %w", w.at.size, err)
			}
		}
		return w.flush()
	})
	if err != nil {
		return at, err
	}
	return w.at, nil
}

func (w *writer) exec(query string, args ...any) error {
	_, err := w.Exec(query, args...)
	return err
}

// applyBundle applies the rest of the entry bundle that the index has reached.
func (w *writer) applyBundle(size uint64) error {
	number := w.at.size / tlog.TileWidth
	tile := tlog.Tile{
		Level: tlog.EntriesLevel,
		Index: number,
		Width: int(min(size-number*tlog.TileWidth, tlog.TileWidth)),
	}
	data, err := w.source.Tile(w.Context(), tile)
	if err != nil {
		return err
	}
	entries, err := tlog.SplitBundle(data)
	if err != nil {
		return err
	}
	for _, raw := range entries[w.at.size%tlog.TileWidth:] {
		if err := w.apply(raw); err != nil {
			return err
		}
		if w.budget == 0 {
			break
		}
	}
	return nil
}

// apply applies the next entry. It does not advance past a bulk revocation that needs another transaction.
func (w *writer) apply(raw []byte) error {
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		return err
	}
	if e.Op != nil {
		done, err := w.sweep(&e.Op.Effects)
		if err != nil {
			return err
		}
		if !done {
			return nil
		}
		if err := w.operation(e.Op); err != nil {
			return err
		}
	}
	w.at = progress{size: w.at.size + 1}
	w.budget -= min(w.budget, 1)
	return nil
}

func (w *writer) operation(op *ledger.OpEntry) error {
	_, args, err := ledger.ParseBody(op.Body)
	if err != nil {
		return err
	}
	w.latest = append(w.latest, w.at.size)
	switch a := args.(type) {
	case *ledger.Publish, *ledger.Issue:
		err = w.publish(ledger.PublicationOf(a), &op.Effects, false)
	case *ledger.Foreign:
		err = w.record(a.Identity(), a.Profile, &op.Effects, true)
	case *ledger.Rekey:
		err = w.publish(ledger.PublicationOf(a), &op.Effects, true)
	case ledger.LifecycleStep:
		err = w.lifecycleStep(a, &op.Effects)
	case *ledger.Call:
		err = w.note(CallsOf(a.Contract), w.at.size)
	case *ledger.StatusChange, *ledger.AdvanceStatus, *ledger.KeepStopped, *ledger.Manifest:
		// The effects say all that the index needs.
	default:
		if topic := ChangesOf(describe.Operation(wire.OperationIn(op), describe.Names{})); topic != "" {
			err = w.note(topic, w.at.size)
		}
	}
	if err != nil {
		return err
	}
	return w.applyRuns(&op.Effects)
}

func (w *writer) note(topic Topic, entry uint64) error {
	return w.exec(`INSERT INTO topics VALUES (?, ?)`, string(topic), entry)
}

// publish records a certificate. An identity certificate also creates or updates its device.
func (w *writer) publish(p *ledger.Publish, effects *ledger.Effects, rekey bool) error {
	cert, err := p.Parse()
	if err != nil {
		return err
	}
	return w.record(cert, p.Profile, effects, rekey)
}

// record is publish for a parsed certificate, or for the identity of a foreign device.
func (w *writer) record(cert *profile.Certificate, profileID uint64, effects *ledger.Effects, rekey bool) error {
	if effects.Owner == nil {
		return errors.New("the publication has no owner")
	}
	o, err := w.originFor(effects)
	if err != nil {
		return err
	}
	o.published++
	w.bucket(effects.Time).Published++
	for _, name := range cert.DNSNames {
		private := slices.Contains(effects.PrivateNames, name)
		if err := w.exec(`INSERT OR IGNORE INTO names VALUES (?, ?, ?)`, name, w.at.size, private); err != nil {
			return err
		}
	}
	var device any // null for an operator certificate, and for one that starts revoked and so claims no device
	var id uint64
	if profileID != ledger.OperatorProfile && effects.Device != nil && effects.FirstStatus() != ledger.Revoked {
		if id, err = w.deviceFor(cert, effects); err != nil {
			return err
		}
		device = id
	}
	err = w.exec(`INSERT INTO certificates VALUES (?, ?, ?, ?, ?)`, w.at.size, o.id, device, int64(ledger.Good),
		cert.NotAfter)
	if err != nil {
		return err
	}
	if device == nil || id == w.at.size {
		return nil
	}
	return w.updateDevice(id, func(d *deviceRow) {
		if rekey {
			d.keySince = w.at.size
			d.kind = cert.Key.Kind
		}
		if rekey && effects.Batch != nil {
			d.batch = string(batchOf(effects))
		}
	})
}

// Serial returns the name of the device that an identity certificate belongs to. For a network function, that is its
// instance id. The publication's effects must name a device.
func Serial(cert *profile.Certificate, effects *ledger.Effects) (serial string, instance bool) {
	id, ok := cert.Instance()
	if ok && *effects.Device == ledger.Device(*effects.Owner, ledger.DeviceInstance, id.String()) {
		return id.String(), true
	}
	return effects.SerialOf(cert), false
}

// A certificateRow is a row of the table certificates.
type certificateRow struct {
	entry, origin uint64
	device        sql.Null[uint64]
	status        ledger.Status
}

func (c *certificateRow) columns() []any { return []any{&c.entry, &c.origin, &c.device, &c.status} }

const selectCertificates = `SELECT entry, origin, device, status FROM certificates WHERE entry >= ? AND entry < ?`

// applyRuns applies the status changes that an operation lists. Activations have a status too, but no row.
func (w *writer) applyRuns(effects *ledger.Effects) error {
	for run := range effects.StatusChanges(w.at.size) {
		rows, err := store.Collect(w.Context(), w, (*certificateRow).columns, selectCertificates, run.First,
			run.First+run.Count)
		if err != nil {
			return err
		}
		for _, c := range rows {
			if err := w.setStatus(c, run.Status, effects.Time); err != nil {
				return err
			}
		}
	}
	return nil
}

// sweep applies an entry's bulk revocations as far as the budget allows, and reports whether they are complete.
func (w *writer) sweep(effects *ledger.Effects) (done bool, err error) {
	from := w.at.size
	for _, bulkRevocation := range effects.BulkRevocations {
		from = min(from, bulkRevocation.From)
	}
	from = max(from, w.at.swept)
	if from == w.at.size {
		return true, nil
	}
	to := min(w.at.size, from+w.budget)
	rows, err := store.Collect(w.Context(), w, (*certificateRow).columns, selectCertificates, from, to)
	if err != nil {
		return false, err
	}
	for _, c := range rows {
		o, err := w.origin(c.origin)
		if err != nil {
			return false, err
		}
		if effects.BulkRevocationCovering(w.at.size, c.entry, &o.effects) != nil {
			if err := w.setStatus(c, ledger.Revoked, effects.Time); err != nil {
				return false, err
			}
		}
	}
	w.at.swept = to
	w.budget -= to - from
	return to == w.at.size, nil
}

func (w *writer) setStatus(c certificateRow, to ledger.Status, when ledger.Millis) error {
	if c.status == to || c.status == ledger.Revoked {
		return nil
	}
	if to == ledger.Revoked {
		o, err := w.origin(c.origin)
		if err != nil {
			return err
		}
		o.revoked++
		w.bucket(when).Revoked++
	}
	err := w.exec(`UPDATE certificates SET status = ? WHERE entry = ?`, int64(to), c.entry)
	if err != nil {
		return err
	}
	if !c.device.Valid {
		return nil
	}
	return w.updateDevice(c.device.V, func(*deviceRow) {})
}

// An origin is a row of the table origins. Its counters hold only the changes of this transaction.
type origin struct {
	id                 uint64
	effects            ledger.Effects
	published, revoked int64
}

func (w *writer) origin(id uint64) (*origin, error) {
	if o := w.origins[id]; o != nil {
		return o, nil
	}
	o := &origin{id: id}
	var encoded []byte
	if _, err := w.Row(`SELECT effects FROM origins WHERE id = ?`, []any{id}, &encoded); err != nil {
		return nil, err
	}
	if err := ledger.Decode(encoded, &o.effects); err != nil {
		return nil, err
	}
	w.origins[id] = o
	w.originOf[string(encoded)] = o
	return o, nil
}

// originFor returns the origin of a publication, and creates it if necessary.
func (w *writer) originFor(e *ledger.Effects) (*origin, error) {
	encoded := ledger.Encode(ledger.Effects{
		Owner:      e.Owner,
		Evidence:   e.Evidence,
		Endorser:   e.Endorser,
		Batch:      e.Batch,
		ServiceKey: e.ServiceKey,
	})
	if o := w.originOf[string(encoded)]; o != nil {
		return o, nil
	}
	id := w.at.size
	found, err := w.Row(`SELECT id FROM origins WHERE effects = ?`, []any{encoded}, &id)
	if err != nil {
		return nil, err
	}
	if found {
		return w.origin(id)
	}
	endorser := []byte{}
	if e.Endorser != nil {
		endorser = e.Endorser[:]
	}
	err = w.exec(`INSERT INTO origins (id, effects, owner, endorser, batch, time)
		VALUES (?, ?, ?, coalesce(?, x''), coalesce(?, x''), ?)`,
		id, encoded, e.Owner[:], endorser, batchOf(e), e.Time.Time().Unix())
	if err != nil {
		return nil, err
	}
	return w.origin(id)
}

// batchOf returns the id of a publication's batch, or no bytes.
func batchOf(e *ledger.Effects) []byte {
	if e.Batch == nil {
		return []byte{}
	}
	return e.Batch[:]
}

func (w *writer) bucket(when ledger.Millis) *Bucket {
	start := when.Time().Truncate(time.Minute).Unix()
	if w.activity[start] == nil {
		w.activity[start] = &Bucket{}
	}
	return w.activity[start]
}

// flush writes the counters and the progress.
func (w *writer) flush() error {
	root, err := tlog.TreeRoot(tiles{w.Context(), w.source}, w.at.size)
	if err != nil {
		return err
	}
	errs := []error{w.exec(`UPDATE progress SET size = ?, root = ?, swept = ?`, w.at.size, root[:], w.at.swept)}
	for _, o := range w.origins {
		errs = append(errs, w.exec(`UPDATE origins SET published = published + ?, revoked = revoked + ? WHERE id = ?`,
			o.published, o.revoked, o.id))
	}
	for _, c := range w.cohorts {
		errs = append(errs,
			w.exec(`UPDATE cohorts SET devices = devices + ?, lowest = min(lowest, ?), highest = max(highest, ?)
				WHERE id = ?`,
				c.devices, c.lowest, c.highest, c.id), w.exec(`DELETE FROM cohorts WHERE id = ? AND devices = 0`, c.id))
	}
	for start, b := range w.activity {
		for _, width := range []int64{minute, hour, day} {
			errs = append(errs, w.exec(`INSERT INTO activity VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE
				SET published = published + excluded.published, revoked = revoked + excluded.revoked`, width,
				start-start%width, b.Published, b.Revoked))
		}
	}
	for _, entry := range w.latest[max(0, len(w.latest)-maxLatest):] {
		errs = append(errs, w.note(Latest, entry))
	}
	return errors.Join(append(errs, w.exec(`DELETE FROM topics WHERE topic = ?1
		AND entry <= (SELECT entry FROM topics WHERE topic = ?1 ORDER BY entry DESC LIMIT 1 OFFSET ?2)`, string(Latest),
		maxLatest))...)
}
