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
		only[row.Serial] = false
		if len(only) > maxSelection {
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
	picked := make([]bool, f.count)
	named := map[string]string{}
	for _, p := range f.extents {
		s, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		var ca record.CA
		if c != nil {
			err := c.Retry(ctx, func() (err error) {
				ca, err = s.registration(ctx, c)
				return err
			})
			if err != nil {
				return nil, err
			}
		}
		for i, it := range s.Items {
			picked[p.first+i] = only.take(it.Serial)
			if s.CA == nil {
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
					return nil, sharedSubject(it.Serial, other, device)
				}
				named[it.Serial] = device
			}
			byKey := only.take(key)
			bySerial := only.take(device)
			picked[p.first+i] = picked[p.first+i] || byKey || bySerial
		}
	}
	return picked, nil
}

// sharedSubject returns the error for an entry of a selection that names two devices.
func sharedSubject(entry, first, second string) error {
	return reason.New(reason.DuplicateSerial, "%q names both %s and %s; list such values instead", entry, first, second)
}

// reportMissing reports the serials that take has not seen.
func (only Selection) reportMissing(sink Sink) error {
	for _, serial := range slices.Sorted(maps.Keys(only)) {
		if only[serial] {
			continue
		}
		if err := sink(Result{Serial: serial, Code: reason.NotInBatch}); err != nil {
			return err
		}
	}
	return nil
}

// Revoked reports whether a batch has been revoked in bulk. It verifies the answer true against the log. Nothing proves
// the answer false, so it then asks every node. It fails only if the first one does, or invents a revocation.
func Revoked(ctx context.Context, c *client.Client, id ledger.BatchID) (bool, error) {
	sources := c.Sources()
	revoked, err := revokedAt(ctx, c, id)
	if err != nil {
		return false, err
	}
	for i := 1; i < len(sources) && !revoked; i++ {
		revoked, _ = revokedAt(ctx, sources[i], id) // After a failure, the first answer stands.
	}
	return revoked, nil
}

func revokedAt(ctx context.Context, c *client.Client, id ledger.BatchID) (bool, error) {
	ctx = client.WithAnnounced(ctx) // The record only says where to look.
	var b record.Batch
	if _, err := record.GetterOf(ctx, c).Into(record.KindBatch, id[:], &b); err != nil {
		return false, err
	}
	if b.BulkRevocations == nil {
		return false, nil
	}
	event, err := c.Event(ctx, b.BulkRevocations[0].LogIndex)
	if err != nil {
		return false, err
	}
	revokesBatch := slices.ContainsFunc(event.BulkRevocations, func(e wire.BulkRevocationEffect) bool {
		return e.Scope == ledger.ScopeBatch.String() && e.Target == id.String()
	})
	if !revokesBatch {
		return false, reason.New(reason.AnswerNotTrusted, "entry %d does not revoke batch %s", event.LogIndex, id)
	}
	return true, nil
}

// Drop writes a copy of the batch without the selected serials, and reports each to sink. The copy has the same id, and
// line signs it. Drop also leaves out every device whose key is repeated, because the last of them would otherwise
// look sound. It saves the certificates that it leaves out in the directory removed; see [KeepRemoved].
func (f *File) Drop(
	ctx context.Context, out io.Writer, removed string, line ledger.Signer, only Selection, sink Sink,
) error {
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
	var gone []Item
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
				continue
			}
			if _, err := profile.Read(it.DER); err == nil {
				gone = append(gone, it)
			}
		}
		s.Items = kept
		w.count += len(kept)
		if dropped == nil {
			err = w.frame(s) // unchanged, so that the receipts file still knows it
		} else {
			err = w.flush(&openSlice{slice: *s})
		}
		if err != nil {
			return err
		}
		if err := sink.all(dropped); err != nil {
			return err
		}
	}
	if w.count == 0 {
		return errors.New("the batch would be empty")
	}
	for _, it := range gone {
		if err := KeepRemoved(removed, it); err != nil {
			return err
		}
	}
	if err := only.reportMissing(sink); err != nil {
		return err
	}
	return w.Close()
}
