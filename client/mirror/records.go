package mirror

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/pebbledb"
	"github.com/quorate-pki/quorate/ledger"
)

// The first byte of a key says what it holds. Values are CBOR. An index is a log index in 8 bytes, big-endian.
const (
	keyProgress    = 'p' // -> progress
	keyCertificate = 'c' // SHA-256 of the certificate -> certificateRecord
	keyIndex       = 'i' // index of a publication -> SHA-256 of the certificate
	keyDevice      = 'd' // device hash -> deviceRecord
	keyActivation  = 'a' // index of an activation or of a foreign device -> device hash
	keyStatus      = 's' // index of a publication or an activation -> entryStatus; absent while it is good
	keyChange      = 'j' // index of an entry, then index of a publication that it changed -> nothing
	keyHeld        = 'h' // index of an entry -> hash of the device that it concerns; see State.HeldChanges
	keyExpiry      = 'e' // a certificate's notAfter in 8 bytes, then the key of a record to delete with it -> nothing
	keyCAOwner     = 'w' // id of a CA's key -> id of its organisation, as it is
	keyUnpublished = 'u' // id of a CA's key, id of an organisation, then a serial number -> unpublishedRecord
	keyOnce        = 'o' // the name of a task that Mirror.Once has completed -> nothing
	keyHook        = 'x' // a hook's name, a zero byte, then its key -> its value, as it is
)

// progress is the mirror's position in the log, with the few records that every lookup needs.
type progress struct {
	Contents        string        // the hooks and CAs that the mirror was built for
	Origin          string        // of the checkpoint that proved the last entry
	Size            uint64        // number of applied log entries
	Root            ledger.Hash   // tree hash of those entries
	AsOf            int64         // Unix seconds; 0 until the end of the log is first reached
	LastChange      uint64        // State.LastChange
	BlockTime       ledger.Millis // of the last applied block
	SetBack         ledger.Millis // how far all clock resets together have taken the block time back
	MemberSet       ledger.Hash   // State.MemberSet
	Consortium      string
	Organisations   map[ledger.OrgID]string // short names; replaced, never modified, because states share the map
	PostQuantum     bool                    // only a post-quantum trust policy has verified the contents
	BulkRevocations []bulkRevocationEntry   // oldest first
}

func (p *progress) asOf() time.Time {
	if p.AsOf == 0 {
		return time.Time{}
	}
	return time.Unix(p.AsOf, 0).UTC()
}

// A bulkRevocationEntry is an entry with bulk revocations. Lookups apply them, so that they take effect at once however
// many certificates they cover.
type bulkRevocationEntry struct {
	Index   uint64
	Effects ledger.Effects // only Time, Authority and BulkRevocations
}

// A publication has what is needed to find a certificate's status.
type publication struct {
	Index  uint64 `cbor:"1,keyasint"`
	Origin []byte `cbor:"2,keyasint"` // the encoded ledger.Effects that a bulk revocation can refer to
}

// An identityRecord is the publication of an identity certificate or of a foreign device.
type identityRecord struct {
	publication
	Profile uint64 `cbor:"3,keyasint"`
}

type certificateRecord struct {
	_           struct{} `cbor:",toarray"`
	Publication publication
	Profile     uint64
	Owner       ledger.OrgID
	CA          *ledger.Hash
	Device      *ledger.Hash
	Serial      string
	Instance    string
	Zone        string
	NotBefore   int64
	NotAfter    int64
	Number      []byte       // the content octets of the serial number
	CAKey       *ledger.Hash // only in a limited mirror

	PrivateNames  []string
	ChallengeOnly bool
}

func newPublication(index uint64, effects *ledger.Effects) publication {
	origin := *effects
	origin.Runs = nil
	origin.Namespaces = nil
	origin.Device = nil
	origin.HolderID = nil
	origin.Time = 0
	origin.Serial = ""
	origin.PrivateNames = nil
	return publication{index, ledger.Encode(origin)}
}

func newCertificateRecord(
	index uint64, p *ledger.Publish, cert *profile.Certificate, effects *ledger.Effects,
) certificateRecord {
	r := certificateRecord{
		Publication: newPublication(index, effects),
		Profile:     p.Profile,
		Owner:       *effects.Owner,
		CA:          p.CA,
		Device:      effects.Device,
		Serial:      effects.SerialOf(cert),
		Zone:        cert.Zone(),
		NotBefore:   cert.NotBefore,
		NotAfter:    cert.NotAfter,
		Number:      slices.Clone(cert.Serial),

		PrivateNames:  effects.PrivateNames,
		ChallengeOnly: effects.ChallengeOnly,
	}
	if instance, ok := cert.Instance(); ok {
		// The ledger ignores the instance id of a device, and the serial of a network function.
		if effects.Device == nil ||
			*effects.Device == ledger.Device(r.Owner, ledger.DeviceInstance, instance.String()) {
			r.Serial = ""
			r.Instance = instance.String()
		}
	}
	if r.isIdentity() && effects.FirstStatus() == ledger.Revoked {
		r.Device = nil // It has not claimed the device, which may have another key or not exist.
	}
	return r
}

type deviceRecord struct {
	_           struct{} `cbor:",toarray"`
	Vendor      ledger.OrgID
	Holder      ledger.OrgID
	Identities  []identityRecord // the certificates over its current key
	Activation  uint64           // index of the holder's activation, or 0
	Independent bool             // that activation is independent and not revoked
	// while Independent: the newest profile before that activation, and those of later rekeys
	Kept    []uint64
	Foreign string // ledger.Foreign.Vendor, or empty
}

// An entryStatus is a status with the log entry that caused it.
type entryStatus struct {
	_      struct{} `cbor:",toarray"`
	Status ledger.Status
	Cause  uint64
	Since  ledger.Millis
	Reason uint64
}

func hashKey(kind byte, h ledger.Hash) []byte { return append([]byte{kind}, h[:]...) }

func indexKey(kind byte, indexes ...uint64) []byte {
	key := []byte{kind}
	for _, index := range indexes {
		key = binary.BigEndian.AppendUint64(key, index)
	}
	return key
}

func hookKey(hook string, key []byte) []byte {
	return slices.Concat([]byte{keyHook}, []byte(hook), []byte{0}, key)
}

func openDatabase(dir string, log *slog.Logger) (*pebble.DB, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	// Most keys are hashes, so each compaction rewrites the level below. Compacting late and into a large level saves
	// most of that. The cache holds the memtables, and the filters and indexes of the devices' tables for ten million
	// devices.
	options := &pebble.Options{
		CacheSize:             64 << 20,
		MemTableSize:          16 << 20,
		FormatMajorVersion:    pebble.FormatNewest,
		L0CompactionThreshold: 16,
		L0StopWritesThreshold: 40,
		LBaseMaxBytes:         256 << 20,
	}
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	options.TargetFileSizes[0] = 16 << 20 // A lookup then meets few tables.
	options.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	db, err := pebbledb.Open(dir, options, log)
	if err != nil {
		return nil, err
	}
	_ = os.RemoveAll(filepath.Join(dir, exportsName)) // A crash may have left some. They only take space.
	return db, nil
}

// get returns a copy of a value, or nil if the key is absent.
func get(r pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return append([]byte{}, value...), nil
}

// load decodes a value into v and reports whether the key is present.
func load(r pebble.Reader, key []byte, v any) (bool, error) {
	value, err := get(r, key)
	if err != nil {
		return false, err
	}
	if value == nil {
		return false, nil
	}
	if err := cbor.Unmarshal(value, v); err != nil {
		return false, fmt.Errorf("decoding the record %x: %w", key, err)
	}
	return true, nil
}

// loadNamed is load for a record that another record names, and that must therefore be present.
func loadNamed(r pebble.Reader, key []byte, v any) error {
	found, err := load(r, key, v)
	if err != nil {
		return err
	}
	if !found {
		return fmt.Errorf("the record %x is missing", key)
	}
	return nil
}

// A Record is a key with its value. Both are valid only until the iteration continues.
type Record struct{ Key, Value []byte }

// scan yields the records that have a prefix and are not less than from, in order of key. A prefix starts with one of
// the key constants.
func scan(r pebble.Reader, prefix, from []byte) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		end := slices.Clone(prefix)
		for end[len(end)-1] == 0xff {
			end = end[:len(end)-1]
		}
		end[len(end)-1]++
		it, err := r.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: end})
		if err != nil {
			yield(Record{}, err)
			return
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if !yield(Record{it.Key(), it.Value()}, nil) {
				return
			}
		}
		if err := it.Error(); err != nil {
			yield(Record{}, err)
		}
	}
}

// scanHook yields a hook's records that have a prefix.
func scanHook(r pebble.Reader, hook string, prefix []byte) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		first := hookKey(hook, prefix)
		for record, err := range scan(r, first, first) {
			if err != nil {
				yield(Record{}, err)
				return
			}
			record.Key = record.Key[len(first)-len(prefix):]
			if !yield(record, nil) {
				return
			}
		}
	}
}
