package ledger

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
)

// The immutable data of a publication is stored in one record, keyed by log index. The lookup records, which are keyed
// by hashes of the key, device and serial number, hold little more than that index. This reduces write amplification:
// compaction rewrites records with random keys many times, but records with sequential keys almost never.

// A PublicationRecord holds the data of a publication that never changes.
type PublicationRecord struct {
	_         struct{} `cbor:",toarray"`
	LogIndex  uint64
	Key       Hash // id of its KeyRecord; the key id for an operator certificate
	Owner     OrgID
	Device    Hash
	TBS       Hash
	DER       Hash
	Endorser  Hash // key id of the endorsing line key or CA; zero if the owner's admins endorsed it
	Published Millis
	NotAfter  Millis // the end of the certificate's validity
	Batch     []byte // the BatchID, or empty
}

// PublicationKey returns the key of a PublicationRecord, which is the u64 log index.
func PublicationKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// A DeviceRecord links a device to its key.
type DeviceRecord struct {
	LogIndex uint64 `cbor:"1,keyasint"` // log index of the key's first publication, which may be a rekey
}

// A KeyRecord describes the certificates of one public key and the lifecycle of its device. [ReadKey] assembles it from
// the key's stored record and its publication records.
type KeyRecord struct {
	ID           Hash // the id that operations name: KeyID, an [UnprovenID] or a [Foreign.ID]
	KeyID        Hash // SHA-256(SPKI)
	Owner        OrgID
	Device       Hash
	HolderID     OrgID             // zero if the owner holds the device
	Blocklisted  bool              // the key is blocklisted, and this record can never take another certificate
	Certificates []CertificateInfo // oldest first

	Lifecycle  uint64      // log index of the device's last lifecycle event, or 0
	Activation *Activation // the current holder's activation; cleared when the holder changes
	Retired    bool
	Successor  *Hash   // id of the record that replaced this one, and that continues the device's lifecycle
	Denied     []OrgID // operators whose past activation a quorum revoked; they cannot activate it again
	// Issued lists the log indexes of the device's operator certificates, oldest first. It includes all that are still
	// valid, and has at most MaxOperatorCertificates elements.
	Issued []uint64
	// Foreign is [Foreign.Vendor] for a foreign device, and otherwise empty. Certificates then lists the publications
	// of the device, which have no certificate.
	Foreign string

	overruled bool // set by ApplyBulkRevocations: a quorum's bulk revocation has taken the activation's independence away
}

// Unproven reports whether the key was first published without proof of possession.
func (k *KeyRecord) Unproven() bool { return k.ID != k.KeyID }

// Certificate returns the record's certificate whose SHA-256 is der, or nil.
func (k *KeyRecord) Certificate(der Hash) *CertificateInfo {
	for i := range k.Certificates {
		if k.Certificates[i].DER == der {
			return &k.Certificates[i]
		}
	}
	return nil
}

// Holder returns the organisation that holds the device: HolderID if it is set, and otherwise the owner.
func (k *KeyRecord) Holder() OrgID {
	if k.HolderID.IsZero() {
		return k.Owner
	}
	return k.HolderID
}

// Independent reports whether the device has an independent activation that is not revoked. Its operator certificates
// then follow that activation alone, and not the device's identity certificates.
func (k *KeyRecord) Independent() bool {
	return k.Activation != nil && k.Activation.Independent && k.Activation.Status != Revoked && !k.overruled
}

// LastEvent returns the log index that the device's next [LifecycleStep] must name as Previous. That is its last
// lifecycle event or, if it has none, its first publication.
func (k *KeyRecord) LastEvent() uint64 {
	if k.Lifecycle == 0 && len(k.Certificates) > 0 {
		return k.Certificates[0].LogIndex
	}
	return k.Lifecycle
}

// EntryStatus is the status of a log entry, with its cause.
type EntryStatus struct {
	Status    Status
	Cause     uint64    // log index of the last status change, or of the entry itself
	Since     Millis    // block time of the cause
	Reason    uint64    // RFC 5280 reason code, if suspended or revoked
	Authority Authority // the authority that suspended or revoked it; 0 if good
}

// An Activation is an operator's activation of a device. The activation's log entry has its own status.
type Activation struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64   // log index of the Activate operation
	By       OrgID
	EntryStatus
	Independent bool // see [Activate.Independent] and [KeyRecord.Independent]
}

// CertificateInfo describes one published certificate of a key.
type CertificateInfo struct {
	LogIndex  uint64
	TBS       Hash
	DER       Hash
	Endorser  Hash    // key id of the endorsing line key or CA; zero if the owner's admins endorsed it
	Batch     BatchID // zero if it is not part of a batch
	Published Millis
	NotAfter  Millis // the end of the certificate's validity
	EntryStatus
}

// MaxCertificatesPerKey is the maximum number of certificates in a KeyRecord.
const MaxCertificatesPerKey = 64

// keyWire is the stored form of a KeyRecord. It omits the data that is in the publication records.
type keyWire struct {
	HolderID     OrgID        `cbor:"1,keyasint,omitzero"`
	Blocklisted  bool         `cbor:"2,keyasint,omitempty"`
	Certificates []statusWire `cbor:"3,keyasint"`
	Lifecycle    uint64       `cbor:"4,keyasint,omitempty"`
	Activation   *Activation  `cbor:"5,keyasint,omitempty"`
	Retired      bool         `cbor:"6,keyasint,omitempty"`
	Successor    *Hash        `cbor:"7,keyasint,omitempty"`
	Denied       []OrgID      `cbor:"8,keyasint,omitempty"`
	Issued       []uint64     `cbor:"9,keyasint,omitempty"`
	KeyID        *Hash        `cbor:"10,keyasint,omitempty"` // set only in an unproven record
	Foreign      string       `cbor:"12,keyasint,omitempty"`
}

// statusWire is the stored status of a certificate. Cause and Since are 0 until the status first changes.
type statusWire struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64
	EntryStatus
}

// Encode returns the key's stored record. The publication records are stored separately.
func (k *KeyRecord) Encode() []byte {
	w := keyWire{HolderID: k.HolderID, Blocklisted: k.Blocklisted, Certificates: make([]statusWire, len(k.Certificates)),
		Lifecycle: k.Lifecycle, Activation: k.Activation, Retired: k.Retired, Successor: k.Successor, Denied: k.Denied, Issued: k.Issued, Foreign: k.Foreign}
	if k.Unproven() {
		w.KeyID = &k.KeyID
	}
	for i, c := range k.Certificates {
		s := statusWire{LogIndex: c.LogIndex, EntryStatus: c.EntryStatus}
		if c.Cause == c.LogIndex && c.Since == c.Published {
			s.Cause, s.Since = 0, 0
		}
		w.Certificates[i] = s
	}
	return w.append(make([]byte, 0, 64))
}

// A GetRecord function returns a record of the final state, or nil if there is none.
type GetRecord func(kind RecordKind, key []byte) ([]byte, error)

// Into decodes a record into v and reports whether the record exists. If it does not decode, the error wraps
// [ErrBadRecord].
func (get GetRecord) Into(kind RecordKind, key []byte, v any) (bool, error) {
	raw, err := get(kind, key)
	if err != nil || raw == nil {
		return false, err
	}
	if err := Decode(raw, v); err != nil {
		return false, fmt.Errorf("reading a %q record: %w: %w", kind, ErrBadRecord, err)
	}
	return true, nil
}

// getter is an optional interface of a Reader. Record looks up one record by its full key, which is faster than
// iterating. It returns nil if there is no such record.
type getter interface {
	Record(ctx context.Context, kind RecordKind, key []byte) ([]byte, error)
}

// RecordsOf returns a GetRecord that reads from r, usually a [Reader]. Successive reads may see different heights.
func RecordsOf(ctx context.Context, r interface {
	Records(ctx context.Context, kind RecordKind, prefix, after []byte) iter.Seq2[Record, error]
}) GetRecord {
	if g, ok := r.(getter); ok {
		return func(kind RecordKind, key []byte) ([]byte, error) { return g.Record(ctx, kind, key) }
	}
	return func(kind RecordKind, key []byte) ([]byte, error) {
		for rec, err := range r.Records(ctx, kind, key, nil) {
			if err != nil {
				return nil, err
			}
			if len(rec.Key) == len(key) {
				return rec.Value, nil
			}
			break // an exact match would have come first
		}
		return nil, nil
	}
}

// ErrBadRecord means that a record cannot be decoded or contradicts another record. Either the store is corrupt or the
// node that served the record is dishonest.
var ErrBadRecord = errors.New("a state record is malformed or inconsistent")

// ReadPublication returns the publication record at a log index that another record refers to. If the record is
// missing, the error wraps [ErrBadRecord].
func ReadPublication(get GetRecord, index uint64) (*PublicationRecord, error) {
	var p PublicationRecord
	found, err := get.Into(RecordPublication, PublicationKey(index), &p)
	if err == nil && (!found || p.LogIndex != index) {
		err = fmt.Errorf("%w: entry %d has no publication record", ErrBadRecord, index)
	}
	return &p, err
}

// ReadKey returns the KeyRecord with the given id, or nil if there is none. A key id finds only a proven record; use
// [ReadKeyOf] to find the record of a certificate. Call [KeyRecord.ApplyBulkRevocations] on the result before reading a
// status.
func ReadKey(get GetRecord, key Hash) (*KeyRecord, error) {
	var w keyWire
	if found, err := get.Into(RecordKey, key[:], &w); err != nil || !found {
		return nil, err
	}
	k := &KeyRecord{ID: key, KeyID: key, HolderID: w.HolderID, Blocklisted: w.Blocklisted, Certificates: make([]CertificateInfo, len(w.Certificates)),
		Lifecycle: w.Lifecycle, Activation: w.Activation, Retired: w.Retired, Successor: w.Successor, Denied: w.Denied, Issued: w.Issued, Foreign: w.Foreign}
	if w.KeyID != nil {
		k.KeyID = *w.KeyID
	}
	for i, s := range w.Certificates {
		p, err := ReadPublication(get, s.LogIndex)
		if err != nil {
			return nil, err
		}
		if p.Key != key {
			return nil, fmt.Errorf("%w: entry %d published another key", ErrBadRecord, s.LogIndex)
		}
		if s.Cause == 0 {
			s.Cause, s.Since = p.LogIndex, p.Published
		}
		k.Owner, k.Device = p.Owner, p.Device // the same in all publications of a key
		k.Certificates[i] = CertificateInfo{LogIndex: p.LogIndex, TBS: p.TBS, DER: p.DER, Endorser: p.Endorser, Published: p.Published,
			NotAfter: p.NotAfter, EntryStatus: s.EntryStatus}
		copy(k.Certificates[i].Batch[:], p.Batch)
	}
	return k, nil
}
