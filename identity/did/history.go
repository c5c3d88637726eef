package did

import (
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A history holds the indexes of all entries that made a version of a device's document.
type history struct {
	all  []uint64     // in log order
	keys [][][]uint64 // for each key, newest first, and each certificate over it: the publication, then its changes
}

// deviceVersion finds the entries that prove one version of a device's document. They are the entries that created the
// first, the requested and the next version, and each certificate over the key of that time with its last change. Their
// number does not grow with the history.
func (x *index) deviceVersion(id ledger.Hash, includes func(*entry) bool) ([]uint64, error) {
	h, exists, err := x.history(id)
	if err != nil {
		return nil, err
	}
	if !exists {
		return nil, nil
	}
	n := sort.Search(len(h.all), func(i int) bool {
		if err != nil { // A search cannot be stopped, so it runs to its end without reading.
			return true
		}
		var e *entry
		e, err = x.entry(h.all[i])
		return err != nil || !includes(e)
	})
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, nil
	}
	version := h.all[n-1]
	found := append([]uint64{h.all[0]}, h.all[n-1:min(n+1, len(h.all))]...)
	key := slices.IndexFunc(h.keys, func(certificates [][]uint64) bool { return certificates[0][0] <= version })
	for _, entries := range h.keys[key] {
		if n, _ := slices.BinarySearch(entries, version+1); n > 0 {
			found = append(found, entries[0], entries[n-1])
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// history returns the history of a device, and reports whether the device exists.
func (x *index) history(id ledger.Hash) (*history, bool, error) {
	var rec record.Device
	found, err := x.get.Into(record.KindDevice, id[:], &rec)
	if err != nil {
		return nil, false, err
	}
	if !found {
		return nil, false, nil
	}
	publication, err := record.ReadPublication(x.get, rec.LogIndex)
	if err != nil {
		return nil, false, err
	}
	h := new(history)
	for keyID := &publication.Key; keyID != nil; {
		if keyID, err = x.addKey(h, *keyID); err != nil {
			return nil, false, err
		}
	}
	slices.Sort(h.all)
	h.all = slices.Compact(h.all)
	return h, true, nil
}

// addKey adds the entries of one key to a history. It returns the id of the key that this one replaced, or nil.
func (x *index) addKey(h *history, id ledger.Hash) (*ledger.Hash, error) {
	key, err := record.ReadKey(x.get, id)
	if err != nil {
		return nil, err
	}
	if key == nil || len(key.Certificates) == 0 {
		return nil, fmt.Errorf("%w: key %x has no certificate", record.ErrBadRecord, id)
	}
	if key.Retired {
		h.all = append(h.all, key.Lifecycle)
	}
	var certificates [][]uint64
	for _, c := range key.Certificates {
		e, err := x.entry(c.LogIndex)
		if err != nil {
			return nil, err
		}
		if e.Op.Effects.FirstStatus() == ledger.Revoked {
			continue
		}
		entries, err := x.changes(key.Owner, c)
		if err != nil {
			return nil, err
		}
		certificates = append(certificates, entries)
		h.all = append(h.all, entries...)
	}
	h.keys = append(h.keys, certificates)
	first, err := x.entry(key.Certificates[0].LogIndex)
	if err != nil {
		return nil, err
	}
	if rekey, ok := first.args.(*ledger.Rekey); ok {
		return &rekey.Target, nil
	}
	return nil, nil
}

// changes finds the publication of a certificate and the entries that changed its status, in log order. They end with
// its first revocation, because a later one can change only the reason.
func (x *index) changes(owner ledger.OrgID, c record.CertificateInfo) ([]uint64, error) {
	// A key's report of its compromise leaves no change record in other organisations' records of that key.
	statuses := map[uint64]ledger.Status{c.Cause: c.Status}
	for rec, err := range x.ledger.Records(x.ctx, record.KindChange, record.PublicationKey(c.LogIndex), nil) {
		if err != nil {
			return nil, fmt.Errorf("reading the changes of entry %d: %w", c.LogIndex, err)
		}
		_, at, err := record.ParseChangeKey(rec.Key)
		if err != nil {
			return nil, err
		}
		var change record.Change
		if err := ledger.Decode(rec.Value, &change); err != nil {
			return nil, fmt.Errorf("reading the change in entry %d: %w", at, err)
		}
		statuses[at] = change.Status
	}
	// A bulk revocation leaves none either. It shows on a copy of the certificate that nothing else has revoked.
	untouched := record.Key{Owner: owner, Certificates: []record.CertificateInfo{c}}
	untouched.Certificates[0].Status = ledger.Good
	if err := untouched.ApplyBulkRevocations(x.get.BulkRevocations); err != nil {
		return nil, err
	}
	if bulk := untouched.Certificates[0]; bulk.Status == ledger.Revoked {
		statuses[bulk.Cause] = ledger.Revoked
	}
	found := []uint64{c.LogIndex}
	for _, at := range slices.Sorted(maps.Keys(statuses)) {
		if at <= c.LogIndex {
			continue // A status in advance makes no version, because the publication starts with it.
		}
		found = append(found, at)
		if statuses[at] == ledger.Revoked {
			break
		}
	}
	return found, nil
}
