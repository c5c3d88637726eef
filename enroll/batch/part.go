package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxSelection bounds the memory of a Selection.
const maxSelection = 1_000_000

// A Selection names a part of a batch by serials, and notes which of them were found. It serves one call. A nil
// Selection is the whole batch.
type Selection map[string]bool

// Select reads a Selection. It fails if any row is unreadable.
func Select(rows *Rows) (Selection, error) {
	only := Selection{}
	for row := range rows.All {
		if row.Err != nil {
			return nil, fmt.Errorf("%s: %w", row.Serial, row.Err)
		}
		if only[row.Serial] = false; len(only) > maxSelection {
			return nil, fmt.Errorf("the list has more than %d serials; divide it", maxSelection)
		}
	}
	return only, rows.err
}

// take reports whether a serial is selected, and notes that the batch has it.
func (only Selection) take(serial string) bool {
	_, selected := only[serial]
	if selected {
		only[serial] = true
	}
	return selected
}

// pick reports for each item of f whether it is selected. A CA-issued certificate also answers to the SHA-256 of its
// key and, unless c is nil, to its serial on the ledger. Such certificates may share a subject, so pick fails if one
// entry names several devices.
func (only Selection) pick(ctx context.Context, f *File, c *client.Client) ([]bool, error) {
	if only == nil {
		return slices.Repeat([]bool{true}, f.count), nil
	}
	picked, named := make([]bool, f.count), map[string]string{}
	for _, p := range f.extents {
		var ca record.CA
		s, err := f.slice(p)
		if err == nil && c != nil {
			err = c.Retry(ctx, func() (err error) { ca, err = s.registration(ctx, c); return err })
		}
		if err != nil {
			return nil, err
		}
		for i, it := range s.Items {
			if picked[p.first+i] = only.take(it.Serial); s.CA == nil {
				continue
			}
			cert, err := profile.Read(it.DER)
			if err != nil {
				continue
			}
			key := fmt.Sprintf("%x", ledger.Sum(cert.SPKI))
			device := key
			if serial, _ := ca.Identifier.Serial(cert, ca.Key); c != nil && serial != "" {
				device = serial
			}
			if picked[p.first+i] {
				if other := cmp.Or(named[it.Serial], device); other != device {
					return nil, reason.New(reason.DuplicateSerial, "%q names both %s and %s; list such values instead",
						it.Serial, other, device)
				}
				named[it.Serial] = device
			}
			byKey, bySerial := only.take(key), only.take(device)
			picked[p.first+i] = picked[p.first+i] || byKey || bySerial
		}
	}
	return picked, nil
}

// reportMissing reports the serials that take has not seen.
func (only Selection) reportMissing(sink Sink) (err error) {
	for _, serial := range slices.Sorted(maps.Keys(only)) {
		if !only[serial] && err == nil {
			err = sink(Result{Serial: serial, Code: reason.NotInBatch})
		}
	}
	return err
}

// A change is the operation for one device, or only the reason why there is none.
type change struct {
	Result
	body []byte
}

// A changer applies one kind of operation to devices of a batch.
type changer struct {
	// decide returns the change for the certificate der. d is nil if the nodes report that it is not published.
	decide func(d *client.Device, der []byte) change
	// send receives the operations of one transaction. It returns their verdicts, or nil if it did not submit them.
	send func(bodies [][]byte) ([]ledger.Verdict, error)
}

// run changes the selected devices, and reports each serial to sink.
func (x changer) run(ctx context.Context, c *client.Client, f *File, only Selection, sink Sink) error {
	picked, err := only.pick(ctx, f, c)
	if err != nil {
		return err
	}
	var unreadable error
	selected := func(yield func(Item) bool) {
		n := 0
		for it, err := range f.Items() {
			if unreadable = err; err != nil || picked[n] && !yield(it) {
				return
			}
			n++
		}
	}
	work := func(ctx context.Context, items []Item) ([]change, error) { return x.prepare(ctx, c, items) }
	seen := newIndex()
	err = pipeline(ctx, inFlight, chunks(selected, maxSliceItems), work, func(changes []change) error {
		// Two certificates of one device may need only one operation.
		return x.apply(slices.DeleteFunc(changes, func(d change) bool {
			return d.body != nil && seen.add(d.body, 1) != 0
		}), sink)
	})
	if err = cmp.Or(err, unreadable); err != nil {
		return err
	}
	return only.reportMissing(sink)
}

func (x changer) prepare(ctx context.Context, c *client.Client, items []Item) ([]change, error) {
	ders := make([][]byte, len(items))
	for i, it := range items {
		ders[i] = it.DER
	}
	var devices []*client.Device
	err := c.Retry(ctx, func() (err error) {
		devices, err = c.DevicesOf(ctx, ders)
		return err
	})
	out := make([]change, len(devices))
	for i, d := range devices {
		out[i] = x.decide(d, ders[i])
		out[i].Serial = items[i].Serial
	}
	return out, err
}

func (x changer) apply(changes []change, sink Sink) (err error) {
	var bodies [][]byte
	var verdicts []ledger.Verdict
	for _, d := range changes {
		if d.body != nil {
			bodies = append(bodies, d.body)
		}
	}
	if len(bodies) > 0 {
		verdicts, err = x.send(bodies)
	}
	for _, d := range changes {
		if d.body != nil && len(verdicts) > 0 {
			d.Code, d.LogIndex, verdicts = verdicts[0].Code, verdicts[0].LogIndex, verdicts[1:]
		}
		if err == nil {
			err = sink(d.Result)
		}
	}
	return err
}

// RecallConfig describes the revocation of a part of a batch.
type RecallConfig struct {
	Client *client.Client
	Only   Selection
	Reason uint64       // RFC 5280 section 5.3.1
	Owner  ledger.OrgID // the batch's organisation
	// Send receives the operations of one transaction at a time. It returns their verdicts, or nil if it did not submit
	// them.
	Send func(bodies [][]byte) ([]ledger.Verdict, error)
}

// Recall revokes the certificates that a batch has for the selected serials. It revokes those that are not published in
// advance, because a device can publish its own CA-issued certificate later. A certificate that is already revoked
// counts as done, so Recall may be called again after an interruption.
func Recall(ctx context.Context, f *File, cfg RecallConfig, sink Sink) error {
	decide := func(d *client.Device, der []byte) change {
		if d == nil {
			return revokeInAdvance(der, cfg)
		}
		cert := d.Certificate(der)
		if cert.Status == ledger.Revoked {
			return change{Result: Result{Code: reason.AlreadyRevoked}}
		}
		return change{
			body: ledger.EncodeBody(ledger.OpStatus,
				ledger.StatusChange{
					Action:   ledger.Revoke,
					Scope:    ledger.ScopeCertificate,
					Target:   d.Key,
					LogIndex: &cert.LogIndex,
					Reason:   cfg.Reason,
				}),
		}
	}
	return changer{decide, cfg.Send}.run(ctx, cfg.Client, f, cfg.Only, func(r Result) error {
		if r.Code == reason.AlreadyRevoked {
			r.Code, r.Detail = reason.Accepted, "already revoked"
		}
		return sink(r)
	})
}

// revokeInAdvance returns the change for a certificate that the nodes deny. If they lie, the ledger refuses it with
// reason.TargetPublished.
func revokeInAdvance(der []byte, cfg RecallConfig) change {
	cert, err := profile.Read(der)
	if err != nil {
		return change{Result: Result{Code: reason.UnreadableItem}}
	}
	return change{Result{Detail: "not published"}, ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner: cfg.Owner, Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: cert.TBSHash,
		Reason: cfg.Reason,
	})}
}

// Missed reports each item of f to sink. It refuses the certificates that a bulk revocation of the batch with the given
// id leaves usable. Those that the owner has published outside the batch get reason.NotInBatch. Those that nobody has
// published get reason.UnknownCertificate. Another batch can still publish them, and a device can publish its own
// CA-issued one.
//
// Only a person can decide whether to revoke them: the holder of the line key can copy any certificate into the file.
func Missed(ctx context.Context, f *File, c *client.Client, owner ledger.OrgID, id ledger.BatchID, sink Sink) error {
	decide := func(d *client.Device, der []byte) (x change) {
		if d == nil {
			if _, err := profile.Read(der); err == nil {
				x.Code, x.Detail = reason.UnknownCertificate, "not published yet"
			}
			return x
		}
		cert := d.Certificate(der)
		if in := cert.Effects.Batch; d.Owner == owner && cert.Status != ledger.Revoked && (in == nil || *in != id) {
			x.Code, x.Detail = reason.NotInBatch, "published outside the batch, as "+d.Serial
		}
		return x
	}
	return changer{decide: decide}.run(ctx, c, f, nil, sink)
}

// Revoked reports whether a batch has been revoked in bulk. It verifies the answer true against the log. Nothing proves
// the answer false, so it then asks every node. It fails only if the first one does, or invents a revocation.
func Revoked(ctx context.Context, c *client.Client, id ledger.BatchID) (bool, error) {
	sources := c.Sources()
	revoked, err := revokedAt(ctx, c, id)
	for i := 1; i < len(sources) && !revoked && err == nil; i++ {
		revoked, _ = revokedAt(ctx, sources[i], id) // After a failure, the first answer stands.
	}
	return revoked, err
}

func revokedAt(ctx context.Context, c *client.Client, id ledger.BatchID) (bool, error) {
	var b record.Batch
	if _, err := record.GetterOf(ctx, c).Into(record.KindBatch, id[:], &b); err != nil || b.BulkRevocations == nil {
		return false, err
	}
	event, err := c.Event(ctx, b.BulkRevocations[0].LogIndex)
	if err == nil && !slices.ContainsFunc(event.BulkRevocations, func(e wire.BulkRevocationEffect) bool {
		return e.Scope == ledger.ScopeBatch.String() && e.Target == id.String()
	}) {
		err = reason.New(reason.AnswerNotTrusted, "entry %d does not revoke batch %s", event.LogIndex, id)
	}
	return err == nil, err
}

// Drop writes a copy of the batch without the selected serials, and reports each to sink. The copy has the same id, and
// line signs it. Drop also leaves out every device whose key is repeated, because the last of them would otherwise
// look sound.
func (f *File) Drop(ctx context.Context, out io.Writer, line ledger.Signer, only Selection, sink Sink) error {
	repeated, err := f.repeatedKeys(ctx, nil, keysPerPass)
	if err != nil {
		return err
	}
	picked, err := only.pick(ctx, f, nil)
	if err != nil {
		return err
	}
	w, err := NewWriter(out, WriterConfig{
		Organisation: f.Organisation(),
		LineKey:      line,
		Extend:       &File{header: f.header},
	})
	if err != nil {
		return err
	}
	for _, p := range f.extents {
		s, err := f.slice(p)
		if err != nil {
			return err
		}
		var kept []Item
		var dropped []Result
		for i, it := range s.Items {
			if repeated[p.first+i] {
				dropped = append(dropped, Result{Serial: it.Serial, Detail: "repeated " + repeatedKey(it).Detail})
			} else if only != nil && picked[p.first+i] {
				dropped = append(dropped, Result{Serial: it.Serial})
			} else {
				kept = append(kept, it)
			}
		}
		if s.Items, w.count = kept, w.count+len(kept); dropped == nil {
			err = w.frame(s) // unchanged, so that the receipts file still knows it
		} else {
			err = w.flush(&openSlice{slice: *s})
		}
		if err = cmp.Or(err, sink.all(dropped)); err != nil {
			return err
		}
	}
	if w.count == 0 {
		return errors.New("the batch would be empty")
	}
	return cmp.Or(only.reportMissing(sink), w.Close())
}
