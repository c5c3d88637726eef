package record

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
)

// The immutable data of a publication is stored in one record, keyed by log index. The lookup records, which are keyed
// by hashes of the key, device and serial number, hold little more than that index. This reduces write amplification:
// compaction rewrites records with random keys many times, but records with sequential keys almost never.

// A Publication holds the data of a publication that never changes.
type Publication struct {
	_         struct{} `cbor:",toarray"`
	LogIndex  uint64
	Key       ledger.Hash // id of its Key; the key id for an operator certificate
	Owner     ledger.OrgID
	Device    ledger.Hash
	TBS       ledger.Hash
	DER       ledger.Hash
	Endorser  ledger.Hash // key id of the endorsing line key or CA; zero if the owner's admins endorsed it
	Published ledger.Millis
	NotAfter  ledger.Millis // the end of the certificate's validity
	Batch     []byte        // the BatchID, or empty
}

// PublicationKey returns the key of a Publication, which is the u64 log index.
func PublicationKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// A Device links a device to its key.
type Device struct {
	LogIndex uint64 `cbor:"1,keyasint"` // log index of the publication with which the key claimed the device
}

// A Key describes the certificates of one public key and the lifecycle of its device. [ReadKey] assembles it from
// the key's stored record and its publication records.
type Key struct {
	ID           ledger.Hash // the id that operations name: KeyID, an [ledger.UnprovenID] or a [ledger.Foreign.ID]
	KeyID        ledger.Hash // SHA-256(SPKI)
	Owner        ledger.OrgID
	Device       ledger.Hash
	HolderID     ledger.OrgID      // zero if the owner holds the device
	Blocklisted  bool              // the key is blocklisted, and this record can never take another certificate
	Certificates []CertificateInfo // oldest first

	Lifecycle  uint64      // log index of the device's last lifecycle event, or 0
	Activation *Activation // the current holder's activation; cleared when the holder changes
	Retired    bool
	Successor  *ledger.Hash   // id of the record that replaced this one, and that continues the device's lifecycle
	Denied     []ledger.OrgID // operators whose past activation a quorum revoked; they cannot activate it again
	// Issued lists the log indexes of the device's operator certificates, oldest first. It includes all that are still
	// valid, and has at most MaxOperatorCertificates elements.
	Issued []uint64
	// Foreign is [ledger.Foreign.Vendor] for a foreign device, and otherwise empty. Certificates then lists the
	// publications of the device, which have no certificate.
	Foreign string
	// Unclaimed means that all certificates started revoked, so the key has not claimed its device. Another key may
	// have that device, and no lifecycle step can name this one.
	Unclaimed bool
	// Overruled means that a quorum's bulk revocation has taken the activation's independence away.
	// [Key.ApplyBulkRevocations] sets it, and a rekey passes it to the new key together with the activation.
	Overruled bool
	// KeptStopped is the log index at which the key was last revoked although it was stopped already, or 0.
	KeptStopped uint64
}

// Unproven reports whether the key was first published without proof of possession.
func (k *Key) Unproven() bool { return k.ID != k.KeyID }

// Certificate returns the record's certificate whose SHA-256 is der, or nil.
func (k *Key) Certificate(der ledger.Hash) *CertificateInfo {
	for i := range k.Certificates {
		if k.Certificates[i].DER == der {
			return &k.Certificates[i]
		}
	}
	return nil
}

// Holder returns the organisation that holds the device: HolderID if it is set, and otherwise the owner.
func (k *Key) Holder() ledger.OrgID {
	if k.HolderID.IsZero() {
		return k.Owner
	}
	return k.HolderID
}

// Stopped reports whether the key has claimed its device and all its certificates are revoked. Without its owner's
// admins, such a key takes only certificates that start revoked, and signs no rekey. A key that a rekey has replaced is
// stopped too, although its device may be good under Successor. A foreign device has other rules, and is never stopped.
// The caller must have applied the bulk revocations.
func (k *Key) Stopped() bool {
	if k.Unclaimed || k.Foreign != "" {
		return false
	}
	for _, c := range k.Certificates {
		if c.Status != ledger.Revoked {
			return false
		}
	}
	return true
}

// Independent reports whether the device has an independent activation that is not revoked. Its operator certificates
// then follow that activation alone, and not the device's identity certificates.
func (k *Key) Independent() bool {
	return k.Activation != nil && k.Activation.Independent && k.Activation.Status != ledger.Revoked && !k.Overruled
}

// LastEvent returns the log index that the device's next [ledger.LifecycleStep] must name as Previous. That is its last
// lifecycle event or, if it has none, its first publication.
func (k *Key) LastEvent() uint64 {
	if k.Lifecycle == 0 && len(k.Certificates) > 0 {
		return k.Certificates[0].LogIndex
	}
	return k.Lifecycle
}

// EntryStatus is the status of a log entry, with its cause.
type EntryStatus struct {
	Status    ledger.Status
	Cause     uint64           // log index of the last status change, a status in advance, or the entry itself
	Since     ledger.Millis    // block time of the cause
	Reason    uint64           // RFC 5280 reason code, if suspended or revoked
	Authority ledger.Authority // the authority that suspended or revoked it; 0 if good
}

// An Activation is an operator's activation of a device. The activation's log entry has its own status.
type Activation struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64   // log index of the Activate operation
	By       ledger.OrgID
	EntryStatus
	Independent bool // see [ledger.Activate.Independent] and [Key.Independent]
}

// CertificateInfo describes one published certificate of a key.
type CertificateInfo struct {
	LogIndex  uint64
	TBS       ledger.Hash
	DER       ledger.Hash
	Endorser  ledger.Hash    // key id of the endorsing line key or CA; zero if the owner's admins endorsed it
	Batch     ledger.BatchID // zero if it is not part of a batch
	Published ledger.Millis
	NotAfter  ledger.Millis // the end of the certificate's validity
	EntryStatus
}

// MaxCertificatesPerKey is the maximum number of certificates in a Key.
const MaxCertificatesPerKey = 64

// keyWire is the stored form of a Key. It omits the data that is in the publication records.
type keyWire struct {
	HolderID     ledger.OrgID   `cbor:"1,keyasint,omitzero"`
	Blocklisted  bool           `cbor:"2,keyasint,omitempty"`
	Certificates []statusWire   `cbor:"3,keyasint"`
	Lifecycle    uint64         `cbor:"4,keyasint,omitempty"`
	Activation   *Activation    `cbor:"5,keyasint,omitempty"`
	Retired      bool           `cbor:"6,keyasint,omitempty"`
	Successor    *ledger.Hash   `cbor:"7,keyasint,omitempty"`
	Denied       []ledger.OrgID `cbor:"8,keyasint,omitempty"`
	Issued       []uint64       `cbor:"9,keyasint,omitempty"`
	KeyID        *ledger.Hash   `cbor:"10,keyasint,omitempty"` // set only in an unproven record
	Foreign      string         `cbor:"12,keyasint,omitempty"`
	Unclaimed    bool           `cbor:"13,keyasint,omitempty"`
	Overruled    bool           `cbor:"14,keyasint,omitempty"`
	KeptStopped  uint64         `cbor:"15,keyasint,omitempty"`
}

// statusWire is the stored status of a certificate. Cause and Since are 0 until the status first changes.
type statusWire struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64
	EntryStatus
}

// Encode returns the key's stored record. The publication records are stored separately.
func (k *Key) Encode() []byte {
	w := keyWire{
		HolderID:     k.HolderID,
		Blocklisted:  k.Blocklisted,
		Certificates: make([]statusWire, len(k.Certificates)),
		Lifecycle:    k.Lifecycle,
		Activation:   k.Activation,
		Retired:      k.Retired,
		Successor:    k.Successor,
		Denied:       k.Denied,
		Issued:       k.Issued,
		Foreign:      k.Foreign,
		Unclaimed:    k.Unclaimed,
		Overruled:    k.Overruled,
		KeptStopped:  k.KeptStopped,
	}
	if k.Unproven() {
		w.KeyID = &k.KeyID
	}
	for i, c := range k.Certificates {
		s := statusWire{LogIndex: c.LogIndex, EntryStatus: c.EntryStatus}
		if c.Cause == c.LogIndex && c.Since == c.Published {
			s.Cause = 0
			s.Since = 0
		}
		w.Certificates[i] = s
	}
	return w.append(make([]byte, 0, 64))
}

// ReadPublication returns the publication record at a log index that another record refers to. If the record is
// missing, the error wraps [ErrBadRecord].
func ReadPublication(get Getter, index uint64) (*Publication, error) {
	var p Publication
	found, err := get.Into(KindPublication, PublicationKey(index), &p)
	if err != nil {
		return nil, err
	}
	if !found || p.LogIndex != index {
		return nil, fmt.Errorf("%w: entry %d has no publication record", ErrBadRecord, index)
	}
	return &p, nil
}

// ReadKey returns the Key with the given id, or nil if there is none. A key id finds only a proven record; use
// [ReadKeyOf] to find the record of a certificate. Call [Key.ApplyBulkRevocations] on the result before reading a
// status.
func ReadKey(get Getter, key ledger.Hash) (*Key, error) {
	raw, err := get(KindKey, key[:])
	if err != nil {
		return nil, err
	}
	if raw == nil {
		return nil, nil
	}
	var w keyWire
	if !w.decodeUsual(raw) {
		if err := ledger.Decode(raw, &w); err != nil {
			return nil, fmt.Errorf("%w: key %x: %w", ErrBadRecord, key, err)
		}
	}
	k := &Key{
		ID:           key,
		KeyID:        key,
		HolderID:     w.HolderID,
		Blocklisted:  w.Blocklisted,
		Certificates: make([]CertificateInfo, len(w.Certificates)),
		Lifecycle:    w.Lifecycle,
		Activation:   w.Activation,
		Retired:      w.Retired,
		Successor:    w.Successor,
		Denied:       w.Denied,
		Issued:       w.Issued,
		Foreign:      w.Foreign,
		Unclaimed:    w.Unclaimed,
		Overruled:    w.Overruled,
		KeptStopped:  w.KeptStopped,
	}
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
			s.Cause = p.LogIndex
			s.Since = p.Published
		}
		// The owner and the device are the same in all publications of a key.
		k.Owner = p.Owner
		k.Device = p.Device
		k.Certificates[i] = CertificateInfo{
			LogIndex:    p.LogIndex,
			TBS:         p.TBS,
			DER:         p.DER,
			Endorser:    p.Endorser,
			Published:   p.Published,
			NotAfter:    p.NotAfter,
			EntryStatus: s.EntryStatus,
		}
		copy(k.Certificates[i].Batch[:], p.Batch)
	}
	return k, nil
}

// An Instance permanently binds a network function's instance id to the organisation that first published it, and
// to the first DNS name of that certificate. An operator certificate leaves the name empty.
type Instance struct {
	Owner    ledger.OrgID `cbor:"1,keyasint"`
	Name     string       `cbor:"2,keyasint"`
	LogIndex uint64       `cbor:"3,keyasint"` // log index of the publication that bound it
}

// DeviceWith returns the hash that the record's device has if its serial is the given one.
func (k *Key) DeviceWith(serial string) ledger.Hash {
	if k.Foreign != "" {
		return ledger.Device(k.Owner, ledger.DeviceForeign, k.Foreign+"/"+serial)
	}
	return ledger.Device(k.Owner, ledger.DeviceSerial, serial)
}

// OperatorCertificate is the state of an operator certificate.
type OperatorCertificate struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64
	Key      ledger.Hash  // SHA-256 of its SPKI
	Owner    ledger.OrgID // the operator
	CAKey    ledger.Hash  // id of the CA's key
	Issuer   ledger.Hash  // id of the service key
	Device   ledger.Hash  // device hash; zero for the operator's own names
	NotAfter int64        // seconds since 1970
	Previous uint64       // log index of the operator's previous certificate for the same key, or 0
	EntryStatus

	// The certificate is suspended while either of these is set. A bulk revocation visits no device, so it can leave
	// DeviceSuspended out of date until the operator's service corrects the certificate's status.
	SuspendedBy     ledger.Authority // the authority that suspended the certificate itself, or 0
	DeviceSuspended bool             // its device, or the device's activation, is suspended
}

// ReadOperatorCertificate returns the operator certificate at a log index, or nil if there is none. It applies the bulk
// revocations that revocations returns for the certificate's service key, CA key and operator.
func ReadOperatorCertificate(
	get Getter, index uint64, revocations func(target []byte) ([]BulkRevocation, error),
) (*OperatorCertificate, error) {
	c := new(OperatorCertificate)
	found, err := get.Into(KindOperator, PublicationKey(index), c)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	if c.LogIndex != index {
		return nil, fmt.Errorf("%w: the operator certificate stored for entry %d names entry %d",
			ErrBadRecord, index, c.LogIndex)
	}
	if c.Status == ledger.Revoked {
		return c, nil
	}
	for _, target := range [][]byte{c.Issuer[:], c.CAKey[:], c.Owner[:]} {
		all, err := revocations(target)
		if err != nil {
			return nil, err
		}
		for _, revocation := range all {
			if revocation.Covers(index) && (c.Status != ledger.Revoked || revocation.LogIndex < c.Cause) {
				c.EntryStatus = EntryStatus{
					Status:    ledger.Revoked,
					Cause:     revocation.LogIndex,
					Since:     revocation.Time,
					Reason:    revocation.Reason,
					Authority: revocation.Authority,
				}
			}
		}
	}
	return c, nil
}

// FindOperatorCertificate returns the log index of the operator certificate whose SHA-256 is der, and false if there is
// none.
func FindOperatorCertificate(get Getter, der ledger.Hash) (uint64, bool, error) {
	var r CertID
	found, err := get.Into(KindOperatorDER, der[:], &r)
	return r.LogIndex, found, err
}
