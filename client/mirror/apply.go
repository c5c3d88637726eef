package mirror

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// An Entry is a verified log entry. A contract's key is set or deleted by an entry with Write.
type Entry struct {
	Index uint64
	*ledger.Entry
	Args any // the operation, as ledger.ParseBody returns it; nil unless Op is set
	// the certificate that the entry publishes, or nil; also nil if Config.CAs excludes it
	Certificate *profile.Certificate
}

// A Tx is the transaction in which the mirror applies whole blocks. Its methods reach only the hook's own records, and
// they see what the transaction has written so far.
type Tx struct {
	ctx    context.Context
	mirror *Mirror
	batch  *pebble.Batch
	at     *progress
	hook   string // name of the hook that is running

	stored  *pebble.Iterator     // on the database without the batch
	written map[ledger.Hash]bool // the devices that the batch has stored
}

// loadDevice reads a device's record and reports whether there is one. Most publications are of new devices, and a
// reused iterator finds that out sooner than Get, which opens a table in each level again.
func (tx *Tx) loadDevice(device ledger.Hash, d *deviceRecord) (bool, error) {
	key := hashKey(keyDevice, device)
	if !tx.written[device] && !tx.stored.SeekPrefixGE(key) {
		return false, tx.stored.Error()
	}
	return load(tx.batch, key, d)
}

// Get returns the value of a key, or nil if it is absent.
func (tx *Tx) Get(key []byte) ([]byte, error) { return get(tx.batch, hookKey(tx.hook, key)) }

// Scan yields the records whose keys have a prefix, in order of key.
func (tx *Tx) Scan(prefix []byte) iter.Seq2[Record, error] {
	return scanHook(tx.batch, tx.hook, prefix)
}

// Set stores a value.
func (tx *Tx) Set(key, value []byte) error { return tx.batch.Set(hookKey(tx.hook, key), value, nil) }

// Delete removes a key.
func (tx *Tx) Delete(key []byte) error { return tx.batch.Delete(hookKey(tx.hook, key), nil) }

// Organisation returns the verified short name of a registered organisation. The first call for an id asks a node.
// State.Organisation knows the name from then on.
func (tx *Tx) Organisation(id ledger.OrgID) (string, error) {
	if name, ok := tx.at.Organisations[id]; ok {
		return name, nil
	}
	org, err := tx.mirror.cfg.Client.Registry().OrganisationOf(tx.ctx, id)
	if err != nil {
		return "", fmt.Errorf("looking up organisation %s: %w", id, err)
	}
	names := map[ledger.OrgID]string{id: org.Name}
	maps.Copy(names, tx.at.Organisations)
	tx.at.Organisations = names
	return org.Name, nil
}

func (tx *Tx) put(key []byte, v any) error {
	value, err := cbor.Marshal(v)
	if err != nil {
		return err
	}
	return tx.batch.Set(key, value, nil)
}

// apply applies one log entry and passes it to the hooks.
func (tx *Tx) apply(index uint64, raw []byte) (err error) {
	e := &Entry{Index: index}
	if e.Entry, err = ledger.ParseEntry(raw); err != nil {
		return err
	}
	if e.Epoch != nil {
		header, err := e.Epoch.Header.Decode()
		if err != nil {
			return err
		}
		tx.at.SetBack += tx.at.BlockTime - min(tx.at.BlockTime, header.Time)
		tx.at.BlockTime = header.Time
		tx.at.MemberSet = e.Epoch.MemberSet
	}
	if e.Op != nil {
		if _, e.Args, err = ledger.ParseBody(e.Op.Body); err != nil {
			return err
		}
		if err := tx.operation(e); err != nil {
			return err
		}
	}
	for _, hook := range tx.mirror.cfg.Hooks {
		tx.hook = hook.Name
		if err := hook.Apply(tx, e); err != nil {
			return err
		}
	}
	return nil
}

// limited reports whether the mirror keeps only the certificates of some CAs.
func (tx *Tx) limited() bool {
	return len(tx.mirror.issuers) > 0 || tx.mirror.cfg.Owner != ledger.OrgID{}
}

// operation applies the effects that the members recorded for an operation.
func (tx *Tx) operation(e *Entry) error {
	effects := &e.Op.Effects
	if c, ok := e.Args.(*ledger.Consortium); ok {
		tx.at.Consortium = c.Name
	}
	if p := ledger.PublicationOf(e.Args); p != nil {
		if err := tx.publish(e, p); err != nil {
			return err
		}
	} else if a, ok := e.Args.(*ledger.Foreign); ok && !tx.limited() {
		if err := tx.foreign(e, a); err != nil {
			return err
		}
	} else if step, ok := e.Args.(ledger.LifecycleStep); ok && !tx.limited() {
		if err := tx.lifecycleStep(e, step); err != nil {
			return err
		}
	}
	if tx.limited() {
		if err := tx.noteUnpublished(e); err != nil {
			return err
		}
	}
	for run := range effects.StatusChanges(e.Index) {
		to := entryStatus{Status: run.Status, Cause: e.Index, Since: effects.Time}
		if a := effects.Advance; a != nil && run.First == e.Index {
			to.Since = a.Time
			to.Reason = a.Reason
		} else if run.Status == ledger.Suspended {
			to.Reason = ledger.CertificateHold
		} else if change := ledger.ChangeOf(e.Args); change != nil {
			to.Reason = change.Reason
		}
		for index := run.First; index < run.First+run.Count; index++ {
			if err := tx.setStatus(index, to); err != nil {
				return err
			}
		}
	}
	if len(effects.BulkRevocations) > 0 {
		tx.at.LastChange = e.Index
		by := ledger.ByQuorum // a vote has enacted them
		if _, direct := e.Args.(*ledger.BulkRevocation); direct {
			by = effects.Authority
		}
		tx.at.BulkRevocations = append(slices.Clip(tx.at.BulkRevocations), bulkRevocationEntry{e.Index, ledger.Effects{
			Time:            effects.Time,
			Authority:       by,
			BulkRevocations: effects.BulkRevocations,
		}})
	}
	return tx.noteHeld(e)
}

// publish records a certificate. An identity certificate also creates or updates its device.
func (tx *Tx) publish(e *Entry, p *ledger.Publish) error {
	owner := e.Op.Effects.Owner
	only := tx.mirror.cfg.Owner
	if tx.limited() && p.CA == nil || only != (ledger.OrgID{}) && owner != nil && *owner != only {
		return nil
	}
	cert, err := p.Parse()
	if err != nil {
		return err
	}
	if len(tx.mirror.issuers) > 0 &&
		!slices.ContainsFunc(tx.mirror.issuers, func(i issuer) bool { return i.issued(cert, *p.CA) }) {
		return nil
	}
	e.Certificate = cert
	effects := &e.Op.Effects
	if effects.Owner == nil {
		return errors.New("the publication has no owner")
	}
	if _, err := tx.Organisation(*effects.Owner); err != nil {
		return err
	}
	record := newCertificateRecord(e.Index, p, cert, effects)
	if tx.limited() {
		record.Device = nil
		record.CAKey = effects.Endorser
	}
	hash := ledger.Sum(p.Certificate)
	if err := tx.put(hashKey(keyCertificate, hash), record); err != nil {
		return err
	}
	if err := tx.put(indexKey(keyIndex, e.Index), hash); err != nil {
		return err
	}
	if !record.isIdentity() {
		return tx.expire(record.NotAfter, hashKey(keyCertificate, hash), indexKey(keyIndex, e.Index))
	}
	var d deviceRecord
	known, err := tx.loadDevice(*effects.Device, &d)
	if err != nil {
		return err
	}
	if known {
		tx.at.LastChange = e.Index // Its operator certificates depend on its identity certificates.
	}
	if _, rekey := e.Args.(*ledger.Rekey); rekey {
		d.Identities = nil
		if d.Independent && !slices.Contains(d.Kept, p.Profile) {
			d.Kept = append(d.Kept, p.Profile)
		}
	}
	d.Identities = append(d.Identities, identityRecord{record.Publication, p.Profile})
	return tx.putDevice(&d, effects)
}

// foreign records a foreign device. Its earlier publications are revoked, so the new one replaces them.
func (tx *Tx) foreign(e *Entry, a *ledger.Foreign) error {
	effects := &e.Op.Effects
	origin := ledger.Encode(ledger.Effects{Owner: effects.Owner, Endorser: effects.Endorser})
	known, err := load(tx.batch, hashKey(keyDevice, a.Device()), new(deviceRecord))
	if err != nil {
		return err
	}
	if known {
		tx.at.LastChange = e.Index // Its operator certificates depend on it.
	}
	d := deviceRecord{Identities: []identityRecord{{publication{e.Index, origin}, a.Profile}}, Foreign: a.Vendor}
	if err := tx.put(indexKey(keyActivation, e.Index), effects.Device); err != nil {
		return err
	}
	return tx.putDevice(&d, effects)
}

// lifecycleStep records a change of a device's holder or activation.
func (tx *Tx) lifecycleStep(e *Entry, step ledger.LifecycleStep) error {
	effects := &e.Op.Effects
	if effects.Device == nil || effects.Owner == nil {
		return errors.New("the lifecycle step names no device")
	}
	var d deviceRecord
	if err := loadNamed(tx.batch, hashKey(keyDevice, *effects.Device), &d); err != nil {
		return err
	}
	switch a := step.(type) {
	case *ledger.Activate:
		d.Activation = e.Index
		d.Independent = a.Frees(effects)
		d.Kept = []uint64{d.Identities[len(d.Identities)-1].Profile}
		if err := tx.put(indexKey(keyActivation, e.Index), effects.Device); err != nil {
			return err
		}
	case *ledger.Transfer, *ledger.Return:
		d.Activation = 0
		d.Independent = false
	}
	if err := tx.putDevice(&d, effects); err != nil {
		return err
	}
	return tx.noteIdentities(&d, e.Index)
}

// putDevice stores a device with the vendor and the holder that the effects name.
func (tx *Tx) putDevice(d *deviceRecord, effects *ledger.Effects) error {
	d.Vendor = *effects.Owner
	d.Holder = *effects.Owner
	if effects.HolderID != nil {
		d.Holder = *effects.HolderID
	}
	if _, err := tx.Organisation(d.Holder); err != nil {
		return err
	}
	tx.written[*effects.Device] = true
	return tx.put(hashKey(keyDevice, *effects.Device), d)
}

// setStatus changes the status of a publication or an activation, and notes the certificates that this concerns.
func (tx *Tx) setStatus(index uint64, to entryStatus) error {
	var hash ledger.Hash // of the certificate, or of the activation's device
	published, err := load(tx.batch, indexKey(keyIndex, index), &hash)
	if err != nil {
		return err
	}
	if !published {
		activation, err := load(tx.batch, indexKey(keyActivation, index), &hash)
		if err != nil {
			return err
		}
		if !activation {
			return nil // The mirror does not keep this entry, or no longer does.
		}
	}
	if published && to.Status == ledger.Revoked {
		if to, err = tx.keepEarlierRevocation(hash, to); err != nil {
			return err
		}
	}
	if to.Status == ledger.Good {
		err = tx.batch.Delete(indexKey(keyStatus, index), nil)
	} else {
		err = tx.put(indexKey(keyStatus, index), to)
	}
	if err != nil {
		return err
	}
	if published {
		if err := tx.noteChange(to.Cause, index); err != nil {
			return err
		}
		return tx.expireWith(hash, indexKey(keyStatus, index), indexKey(keyChange, to.Cause, index))
	}
	var d deviceRecord
	if err := loadNamed(tx.batch, hashKey(keyDevice, hash), &d); err != nil {
		return err
	}
	d.Independent = d.Independent && to.Status != ledger.Revoked
	if err := tx.put(hashKey(keyDevice, hash), &d); err != nil {
		return err
	}
	return tx.noteIdentities(&d, to.Cause)
}

// keepEarlierRevocation returns the status that a revocation leaves a certificate with. One that is revoked already
// keeps its date, as it does on the ledger, so that the thief of its key cannot move the date. It also keeps its
// reason, unless the new one is keyCompromise.
func (tx *Tx) keepEarlierRevocation(hash ledger.Hash, to entryStatus) (entryStatus, error) {
	var r certificateRecord
	found, err := load(tx.batch, hashKey(keyCertificate, hash), &r)
	if err != nil {
		return to, err
	}
	if !found {
		return to, nil
	}
	recorded := entryStatus{Status: ledger.Good}
	if _, err := load(tx.batch, indexKey(keyStatus, r.Publication.Index), &recorded); err != nil {
		return to, err
	}
	earlier, err := applyBulkRevocations(tx.at.BulkRevocations, r.Publication, recorded)
	if err != nil {
		return to, err
	}
	if earlier.Status != ledger.Revoked {
		return to, nil
	}
	to.Since = earlier.Since
	if to.Reason != ledger.KeyCompromise {
		to.Reason = earlier.Reason
	}
	return to, nil
}

// noteChange notes that a log entry changed the certificate that was published at an index.
func (tx *Tx) noteChange(entry, index uint64) error {
	tx.at.LastChange = entry
	return tx.batch.Set(indexKey(keyChange, entry, index), nil, nil)
}

// noteIdentities notes that a log entry changed a device's identity certificates.
func (tx *Tx) noteIdentities(d *deviceRecord, entry uint64) error {
	for _, p := range d.Identities {
		if err := tx.noteChange(entry, p.Index); err != nil {
			return err
		}
	}
	return nil
}
