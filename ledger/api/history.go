package api

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxHistories      = 16 // a history has this many of the newest certificates, and of the newest activations
	maxHistoryChanges = 20 // and this many of the newest status changes of each
)

func (a *api) history(w http.ResponseWriter, r *http.Request) error {
	device, err := ledger.ParseHash(chi.URLParam(r, "device"))
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	leave, err := problem.Admit(a.slots.pages, w, r)
	if err != nil {
		return err
	}
	defer leave()
	out, err := readHistory(r.Context(), a.cfg.Reader, device)
	if err != nil {
		return err
	}
	return writeJSON(w, out)
}

func readHistory(ctx context.Context, reader record.Reader, device ledger.Hash) (*wire.History, error) {
	x := historyReader{ctx, reader}
	h, err := reader.Head(ctx)
	if err != nil {
		return nil, err
	}
	out := &wire.History{
		Device:       hex.EncodeToString(device[:]),
		AsOf:         h.Time,
		Size:         h.Size,
		Certificates: []wire.PublicationHistory{},
		Activations:  []wire.ActivationHistory{},
	}
	get := record.GetterOf(ctx, reader)
	var d record.Device
	found, err := get.Into(record.KindDevice, device[:], &d)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, ledger.ErrNotFound
	}
	newest, err := record.ReadPublication(get, d.LogIndex)
	if err != nil {
		return nil, err
	}
	if out.Lifecycle, out.MoreLifecycle, err = x.lifecycle(device); err != nil {
		return nil, err
	}
	out.MoreCertificates = out.MoreLifecycle // the omitted events may include rekeys
	indexes, owner, err := x.certificates(out, newest.Key)
	if err != nil {
		return nil, err
	}
	// More certificates share the same number of changes, so that the size of the response stays bounded.
	changes := maxHistoryChanges * maxHistories / max(len(indexes), maxHistories)
	for _, index := range indexes {
		c := wire.PublicationHistory{}
		c.Publication, err = x.prove(index)
		if err != nil {
			return nil, err
		}
		c.Course, err = x.statusHistory(index, logEnd, changes, c.Publication.Publication)
		if err != nil {
			return nil, err
		}
		out.Certificates = append(out.Certificates, c)
	}
	// Go backwards, so that the limit drops the oldest activations. The response lists them oldest first.
	for _, e := range slices.Backward(out.Lifecycle) {
		if e.Lifecycle.Step != ledger.OpActivate.String() {
			continue
		}
		if len(out.Activations) == maxHistories {
			out.MoreActivations = true
			break
		}
		c := wire.ActivationHistory{LogIndex: e.LogIndex}
		if c.Course, err = x.statusHistory(e.LogIndex, logEnd, maxHistoryChanges, nil); err != nil {
			return nil, err
		}
		out.Activations = append(out.Activations, c)
	}
	slices.Reverse(out.Activations)
	if out.OperatorCertificates, err = x.operatorCertificates(newest.Key); err != nil {
		return nil, err
	}
	return out, x.organisations(out, owner)
}

// certificates returns the log indexes of a device's newest certificates, across its current and earlier keys, oldest
// first. It adds every older one that may not be revoked, because those decide the device's status too.
func (x historyReader) certificates(
	out *wire.History, key ledger.Hash,
) (indexes []uint64, owner ledger.OrgID, err error) {
	keys := []ledger.Hash{key}
	for _, e := range slices.Backward(out.Lifecycle) {
		if e.Lifecycle.Step == ledger.OpRekey.String() {
			old, err := ledger.ParseHash(e.Lifecycle.Key)
			if err != nil {
				return nil, owner, err
			}
			keys = append(keys, old)
		}
	}
	for _, id := range keys {
		k, err := record.ReadKey(record.GetterOf(x.ctx, x.reader), id)
		if err != nil {
			return nil, owner, err
		}
		if k == nil {
			return nil, owner, fmt.Errorf("device %s had key %x, which has no published certificate", out.Device, id)
		}
		owner = k.Owner
		for _, c := range slices.Backward(k.Certificates) {
			if len(indexes) >= maxHistories && c.Status == ledger.Revoked {
				out.MoreCertificates = true
				continue
			}
			indexes = append(indexes, c.LogIndex)
		}
	}
	slices.Reverse(indexes)
	return indexes, owner, nil
}

// organisations adds the registrations of the organisations that a history names.
func (x historyReader) organisations(out *wire.History, owner ledger.OrgID) error {
	ids := []string{owner.String()}
	for _, e := range out.Lifecycle {
		if !slices.Contains(ids, e.Lifecycle.Holder) {
			ids = append(ids, e.Lifecycle.Holder)
		}
	}
	out.Organisations = []wire.Proved{}
	for _, s := range ids {
		id, err := hex.DecodeString(s)
		if err != nil {
			return err
		}
		var org record.Org
		found, err := record.GetterOf(x.ctx, x.reader).Into(record.KindOrg, id, &org)
		if err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("device %s was held by %s, which is not registered", out.Device, s)
		}
		// the registration or proposal, and the deciding vote
		for _, index := range []uint64{org.LogIndex, org.Decision} {
			if index == 0 ||
				slices.ContainsFunc(out.Organisations, func(p wire.Proved) bool { return p.LogIndex == index }) {
				continue
			}
			p, err := x.prove(index)
			if err != nil {
				return err
			}
			out.Organisations = append(out.Organisations, p)
		}
	}
	return nil
}

// historyReader reads log entries and their proofs for one request.
type historyReader struct {
	ctx    context.Context
	reader record.Reader
}

// bulkRevocations returns the bulk revocations of the target with the given id.
func (x historyReader) bulkRevocations(target []byte) ([]record.BulkRevocation, error) {
	return record.BulkRevocationsOf(target, record.GetterOf(x.ctx, x.reader).Into)
}

// bulkRevokedBy returns the log indexes of the bulk revocations that cover a publication.
func (x historyReader) bulkRevokedBy(p *wire.Publication, index uint64) (out []uint64, err error) {
	for _, id := range []string{p.Endorser, p.Owner, p.ServiceKey, p.Batch} {
		if id == "" {
			continue
		}
		target, err := hex.DecodeString(id)
		if err != nil {
			return nil, err
		}
		revocations, err := x.bulkRevocations(target)
		if err != nil {
			return nil, err
		}
		for _, c := range revocations {
			if c.Covers(index) && !slices.Contains(out, c.LogIndex) {
				out = append(out, c.LogIndex)
			}
		}
	}
	return out, nil
}

// statusHistory returns an entry's status and its newest changes below the log index before, limited to most. For a
// publication, the changes include the bulk revocations that cover it.
func (x historyReader) statusHistory(
	index, before uint64, most int, pub *wire.Publication,
) (out wire.Course, err error) {
	after := record.ChangeKey(index, before)
	indexes, more, err := x.newest(record.KindChange, after[:8], after, most, func(key []byte) (uint64, error) {
		_, change, err := record.ParseChangeKey(key)
		return change, err
	})
	if err != nil {
		return out, err
	}
	if pub != nil {
		revocations, err := x.bulkRevokedBy(pub, index)
		if err != nil {
			return out, err
		}
		indexes = append(indexes, slices.DeleteFunc(revocations, func(at uint64) bool { return at >= before })...)
		slices.Sort(indexes)
		if extra := len(indexes) - most; extra > 0 {
			indexes = indexes[extra:]
			more = true
		}
	}
	out.MoreChanges = more
	if out.Changes, err = x.proveAll(indexes); err != nil {
		return out, err
	}
	s, err := x.reader.Status(x.ctx, index)
	if err != nil {
		return out, err
	}
	out.Status = s.Status.String()
	out.StatusProof = string(s.Proof)
	return out, nil
}

// lifecycle returns a device's newest lifecycle events, oldest first, and reports whether there are older ones.
func (x historyReader) lifecycle(device ledger.Hash) ([]wire.Proved, bool, error) {
	indexes, more, err := x.newest(record.KindLifecycle, device[:], nil, maxChanges, func(key []byte) (uint64, error) {
		_, index, err := record.ParseLifecycleKey(key)
		return index, err
	})
	if err != nil {
		return nil, false, err
	}
	out, err := x.proveAll(indexes)
	return out, more, err
}

// newest reads up to most log indexes from records that sort newest first. It returns them oldest first, and reports
// whether there are more.
func (x historyReader) newest(
	kind record.Kind, prefix, after []byte, most int, parse func(key []byte) (uint64, error),
) (indexes []uint64, more bool, err error) {
	for rec, err := range x.reader.Records(x.ctx, kind, prefix, after) {
		if err != nil {
			return nil, false, err
		}
		index, err := parse(rec.Key)
		if err != nil {
			return nil, false, err
		}
		if len(indexes) == most {
			more = true
			break
		}
		indexes = append(indexes, index)
	}
	slices.Reverse(indexes)
	return indexes, more, nil
}

func (x historyReader) proveAll(indexes []uint64) ([]wire.Proved, error) {
	out := []wire.Proved{}
	for _, index := range indexes {
		p, err := x.prove(index)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

func (x historyReader) prove(index uint64) (wire.Proved, error) {
	entry, err := x.reader.Entry(x.ctx, index)
	if err != nil {
		return wire.Proved{}, err
	}
	event, err := wire.Describe(index, entry)
	if err != nil {
		return wire.Proved{}, err
	}
	receipt, err := x.reader.Receipt(x.ctx, index)
	return wire.Proved{Event: event, Receipt: string(receipt)}, err
}
