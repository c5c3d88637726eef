package api

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// maxKeyReads bounds the records that one request for keys reads. It suffices for any single key.
	maxKeyReads = 16 * wire.MaxKeys
	// maxRekeys is the number of a key's successors among which the node looks for a rework. A thief can make the
	// chain longer, so the node does not use it to find the current key.
	maxRekeys = 64
)

func (a *api) keys(w http.ResponseWriter, r *http.Request) error {
	var q wire.KeyQueries
	if err := a.readJSON(w, r, 256<<10, 3*wire.MaxKeys+8, &q); err != nil {
		return err
	}
	if len(q.Keys) == 0 || len(q.Keys) > wire.MaxKeys {
		return reason.New(reason.BadRequest, "the request has %d keys; send 1 to %d", len(q.Keys), wire.MaxKeys)
	}
	leave, err := a.admitBatch(w, r, q.MinTreeSize)
	if err != nil {
		return err
	}
	defer leave()
	x := &keyReporter{
		ctx:     r.Context(),
		reader:  a.cfg.Reader,
		records: record.GetterOf(r.Context(), a.cfg.Reader),
		bulk:    map[string][]record.BulkRevocation{},
	}
	out := wire.KeyReports{Keys: make([]wire.KeyReport, len(q.Keys))}
	for i, query := range q.Keys {
		if err := x.report(&out.Keys[i], query); err != nil {
			return err
		}
	}
	return writeJSON(w, out)
}

// A keyReporter answers one request for keys.
type keyReporter struct {
	ctx     context.Context
	reader  record.Reader
	records record.Getter
	reads   int
	bulk    map[string][]record.BulkRevocation // by target, because the devices of a lot share them
}

// get is a record.Getter that enforces maxKeyReads.
func (x *keyReporter) get(kind record.Kind, key []byte) ([]byte, error) {
	x.reads++
	if x.reads > maxKeyReads {
		return nil, reason.New(reason.TooLarge, "the keys have more than %d records; request fewer keys", maxKeyReads)
	}
	return x.records(kind, key)
}

func (x *keyReporter) bulkRevocations(target []byte) ([]record.BulkRevocation, error) {
	if list, known := x.bulk[string(target)]; known {
		return list, nil
	}
	list, err := record.Getter(x.get).BulkRevocations(target)
	if err != nil {
		return nil, err
	}
	x.bulk[string(target)] = list
	return list, nil
}

func (x *keyReporter) report(out *wire.KeyReport, q wire.KeyQuery) error {
	key, err := ledger.ParseHash(q.Key)
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	if q.Owner == "" {
		k, err := record.ReadKey(x.get, key)
		if err != nil {
			return err
		}
		if k == nil {
			return nil
		}
		return x.describe(out, k)
	}
	raw, err := hex.DecodeString(q.Owner)
	if err != nil || len(raw) != len(ledger.OrgID{}) {
		return reason.New(reason.BadRequest, "%.80q is not the id of an organisation", q.Owner)
	}
	owner := ledger.OrgID(raw)
	if q.TBS != "" {
		if err := x.describeCertificate(out, owner, key, q.TBS); err != nil {
			return err
		}
	}
	for _, id := range []ledger.Hash{ledger.UnprovenID(owner, key), key} {
		k, err := record.ReadKey(x.get, id)
		if err != nil {
			return err
		}
		if k != nil && k.Owner == owner {
			return x.describe(out, k)
		}
	}
	advance, err := record.ReadAdvance(x.get, owner, ledger.ScopeKey, key)
	if err != nil {
		return err
	}
	if s := advance.Status; s != nil && s.Status == ledger.Revoked {
		out.Advance = s.Cause
		out.Compromised = s.Reason == ledger.KeyCompromise
	}
	return nil
}

// describeCertificate reports whether a certificate is published, and otherwise with which status it would start.
func (x *keyReporter) describeCertificate(out *wire.KeyReport, owner ledger.OrgID, key ledger.Hash, tbs string) error {
	hash, err := ledger.ParseHash(tbs)
	if err != nil {
		return reason.New(reason.BadRequest, "%v", err)
	}
	ofCertificate, err := record.ReadAdvance(x.get, owner, ledger.ScopeCertificate, hash)
	if err != nil {
		return err
	}
	if ofCertificate.Used {
		out.Published = true
		return nil
	}
	ofKey, err := record.ReadAdvance(x.get, owner, ledger.ScopeKey, key)
	if err != nil {
		return err
	}
	first := ledger.Good
	for _, s := range []*record.EntryStatus{ofCertificate.Status, ofKey.Status} {
		if s != nil {
			first = max(first, s.Status)
		}
	}
	out.Listed = ofCertificate.Listed && ofCertificate.Status.Status == ledger.Revoked
	out.StartsRevoked = first == ledger.Revoked
	out.StartsSuspended = first == ledger.Suspended
	return nil
}

// describe reports on a published key, and on the current key of its device.
func (x *keyReporter) describe(out *wire.KeyReport, k *record.Key) (err error) {
	out.Record = hex.EncodeToString(k.ID[:])
	out.Device = hex.EncodeToString(k.Device[:])
	if k.Successor != nil {
		out.Reworked, err = x.findRework(k)
		if err != nil {
			return err
		}
		k, err = x.existingKey(k.Device)
		if err != nil {
			return err
		}
		out.Current = hex.EncodeToString(k.ID[:])
	}
	// The recall of a batch is aimed at its devices, unlike the revocation of the key that has published them.
	recalls := func(target []byte) ([]record.BulkRevocation, error) {
		if len(target) != len(ledger.BatchID{}) {
			return nil, nil
		}
		return x.bulkRevocations(target)
	}
	if err := k.ApplyBulkRevocations(recalls); err != nil {
		return err
	}
	stoppedOnPurpose := k.Stopped()
	if err := k.ApplyBulkRevocations(x.bulkRevocations); err != nil {
		return err
	}
	out.StoppedInBulk = k.Stopped() && !stoppedOnPurpose
	if k.Stopped() {
		out.LastRevocation, err = k.LastRevocation(x.bulkRevocations)
		if err != nil {
			return err
		}
	}
	out.Unclaimed = k.Unclaimed
	out.Blocklisted = k.Blocklisted
	out.Retired = k.Retired
	out.Independent = k.Independent()
	for _, c := range k.Certificates {
		if c.Status == ledger.Revoked {
			out.Compromised = out.Compromised || k.Blocklisted && c.Reason == ledger.KeyCompromise
			continue
		}
		if c.Status == ledger.Suspended && c.Authority == ledger.ByQuorum {
			out.SuspendedByQuorum = true
		}
		unrevoked := wire.UnrevokedCertificate{LogIndex: c.LogIndex}
		if c.Batch != (ledger.BatchID{}) {
			unrevoked.Batch = c.Batch.String()
		}
		out.Unrevoked = append(out.Unrevoked, unrevoked)
	}
	return nil
}

// existingKey returns the key with an id or a device hash that another record names.
func (x *keyReporter) existingKey(id ledger.Hash) (*record.Key, error) {
	k, err := keyOrDevice(x.get, id)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, fmt.Errorf("%w: %x has no key record", record.ErrBadRecord, id)
	}
	return k, nil
}

// findRework returns the id of the first successor of k that the owner's admins have authorised, or "".
func (x *keyReporter) findRework(k *record.Key) (id string, err error) {
	for n := 0; n < maxRekeys && k.Successor != nil; n++ {
		k, err = x.existingKey(*k.Successor)
		if err != nil {
			return "", err
		}
		raw, err := x.reader.Entry(x.ctx, k.Certificates[0].LogIndex)
		if err != nil {
			return "", err
		}
		rekey, err := ledger.ParseEntry(raw)
		if err != nil {
			return "", err
		}
		if rekey.Op != nil && rekey.Op.Effects.Authority == ledger.ByOwner {
			return hex.EncodeToString(k.ID[:]), nil
		}
	}
	return "", nil
}
