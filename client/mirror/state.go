package mirror

import (
	"encoding/binary"
	"iter"
	"math/big"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify"
)

// OperatorProfile is the profile of a certificate for an operator's own names.
const OperatorProfile = "operator"

// ChallengeOnlyProfile replaces OperatorProfile for a certificate whose holder has only passed ACME challenges.
const ChallengeOnlyProfile = "challenge-only"

// maxCached bounds the lookups that a cache remembers. Each takes about 400 bytes.
const maxCached = 50_000

// A Certificate is what the ledger says about a published certificate. Callers must not modify it.
type Certificate struct {
	Hash      ledger.Hash // SHA-256 of the DER
	Index     uint64      // log index of the publication
	CA        ledger.Hash // SHA-256 of the registered CA certificate that issued it; zero if it is self-issued
	CAKey     ledger.Hash // SHA-256 of that CA's SPKI; set only if the mirror is limited by Config.CAs or Config.Owner
	NotBefore time.Time
	NotAfter  time.Time
	// SerialNumber is the X.509 serial number.
	SerialNumber *big.Int

	// Status includes bulk revocations. An operator certificate is good only while its device's identity is good,
	// unless the device's activation is independent. Status does not consider the dates.
	Status ledger.Status
	Since  time.Time // when it was suspended or revoked; zero while it is good
	Reason uint64    // why, as a CRLReason of RFC 5280 section 5.3.1
	Cause  uint64    // log index of the entry that suspended or revoked it

	// Operator is the short name of the operator that issued it, or empty if it is not an operator certificate.
	Operator string
	// Zone is the zone to which that operator has assigned the device, such as "cn/beijing". It may be empty.
	Zone string
	// PrivateNames has the DNS names that the ledger does not endorse. They identify a host only with Operator.
	PrivateNames []string
	// ChallengeOnly is set if the holder has only passed that operator's ACME challenges, and has shown no credential.
	// Its profile is then ChallengeOnlyProfile, and its DID ends in "#challenge-only", so that it does not pass for one
	// of the operator's own systems.
	ChallengeOnly bool
	// Profiles has the name of an identity certificate's profile, such as "small-cell", or OperatorProfile for an
	// operator's own names. A device's operator certificate has the profiles of the device's good identity
	// certificates. Under an independent activation, it keeps the newest profile from before the activation and gains
	// others only by a rekey. Once it is not good, it has the profiles of all the device's identity certificates.
	Profiles []string
	Vendor   string // short name of the organisation that published the identity; empty for an operator's own names
	Serial   string // the device's serial or a network function's instance id; may be empty
	Holder   string // short name of the organisation that holds the device, or whose own names these are
	DID      string // of the device or network function, or else of the organisation
	// Foreign is set if the device's vendor took no part. Vendor is then OPERATOR/NAME, with the operator's name for
	// the vendor, and only that operator attests to Vendor, Serial and Profile.
	Foreign bool
	// Activation is the status of the holder's activation of the device, or ledger.NoStatus if there is none.
	Activation ledger.Status
}

// A State is the mirror after one block. It does not change, and it is safe for concurrent use.
type State struct {
	Size       uint64 // number of log entries that it covers
	Consortium string // the consortium's name; empty while Size is 0
	LastChange uint64 // log index of the newest entry that changed a published certificate or its device, or 0

	// MemberSet is the hash of the member set that the last block names. It is zero while Size is 0.
	MemberSet ledger.Hash

	blockTime     ledger.Millis // of the last block
	snapshot      *pebble.Snapshot
	statuses      *verify.Snapshot // takes the place of snapshot in a Light
	organisations map[ledger.OrgID]string
	bulk          []bulkRevocationEntry
	users         atomic.Int64
	cache         *cache
}

// A cache remembers lookups. States with the same LastChange share one, so that publications do not empty it.
type cache struct {
	certificates sync.Map // ledger.Hash -> *Certificate
	size         atomic.Int64
}

// newState returns the state after previous, which may be nil.
func newState(snapshot *pebble.Snapshot, at *progress, previous *State) *State {
	s := &State{Size: at.Size, Consortium: at.Consortium, LastChange: at.LastChange, snapshot: snapshot,
		organisations: at.Organisations, bulk: at.BulkRevocations, blockTime: at.BlockTime + at.SetBack,
		MemberSet: at.MemberSet}
	s.cache = new(cache)
	if previous != nil && previous.Size < s.Size && previous.LastChange == s.LastChange {
		s.cache = previous.cache
	}
	s.users.Store(1) // the mirror itself
	return s
}

func (s *State) release() {
	if s.users.Add(-1) == 0 {
		_ = s.snapshot.Close() // it never fails
	}
}

// Get returns the value of a key of the hook with the given name, or nil if it is absent.
func (s *State) Get(hook string, key []byte) ([]byte, error) {
	return get(s.snapshot, hookKey(hook, key))
}

// Scan yields a hook's records whose keys have a prefix, in order of key.
func (s *State) Scan(hook string, prefix []byte) iter.Seq2[Record, error] {
	return scanHook(s.snapshot, hook, prefix)
}

// LastBulkRevocation returns the log index of the newest bulk revocation that revoked anything, or 0.
func (s *State) LastBulkRevocation() uint64 {
	for _, c := range slices.Backward(s.bulk) {
		if slices.ContainsFunc(c.Effects.BulkRevocations, func(c ledger.BulkRevocationEffect) bool {
			return c.Entries > 0
		}) {
			return c.Index
		}
	}
	return 0
}

// Organisation returns the short name of an organisation that has published or held something, or that the hook passed
// to Tx.Organisation. It returns "" for any other.
func (s *State) Organisation(id ledger.OrgID) string { return s.organisations[id] }

// Lookup returns the certificate whose DER has this SHA-256, or nil if it is not published. It may also return nil
// for a certificate that expired more than [Retention] ago.
func (s *State) Lookup(hash ledger.Hash) (*Certificate, error) {
	if c, ok := s.cache.certificates.Load(hash); ok && c.(*Certificate).Index < s.Size {
		return c.(*Certificate), nil
	}
	c, err := s.read(hash)
	if c != nil && s.cache.size.Add(1) <= maxCached {
		s.cache.certificates.Store(hash, c)
	}
	return c, err
}

// read returns the certificate with a hash, or nil if the mirror does not have it.
func (s *State) read(hash ledger.Hash) (*Certificate, error) {
	var r certificateRecord
	found, err := load(s.snapshot, hashKey(keyCertificate, hash), &r)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	var d deviceRecord
	if r.Device != nil {
		if err := loadNamed(s.snapshot, hashKey(keyDevice, *r.Device), &d); err != nil {
			return nil, err
		}
	}
	return s.describe(hash, &r, &d)
}

// describe combines a certificate's record with that of its device, if it has one, and with their statuses.
func (s *State) describe(hash ledger.Hash, r *certificateRecord, d *deviceRecord) (*Certificate, error) {
	owner := s.organisations[r.Owner]
	c := &Certificate{
		Hash:         hash,
		Index:        r.Publication.Index,
		Serial:       r.Serial,
		Holder:       owner,
		SerialNumber: serialNumber(r.Number),
		NotBefore:    time.Unix(r.NotBefore, 0).UTC(),
		NotAfter:     time.Unix(r.NotAfter, 0).UTC(),
	}
	if r.CA != nil {
		c.CA = *r.CA
	}
	if r.CAKey != nil {
		c.CAKey = *r.CAKey
	}
	if r.Profile == ledger.OperatorProfile {
		c.Operator = owner
		c.Profiles = []string{OperatorProfile}
		c.Zone = r.Zone
		c.PrivateNames = r.PrivateNames
		c.ChallengeOnly = r.ChallengeOnly
	} else {
		c.Vendor = owner
		c.Profiles = []string{profileName(r.Profile)}
	}
	st, err := s.effectiveStatus(r.Publication)
	if err != nil {
		return nil, err
	}
	if r.Device != nil {
		st, err = s.addDevice(c, d, st)
		if err != nil {
			return nil, err
		}
	}
	c.Status = st.Status
	if st.Status != ledger.Good && st.Since != 0 {
		c.Since = st.Since.Time()
		c.Reason = st.Reason
		c.Cause = st.Cause
	}
	if c.Serial == "" {
		c.Serial = r.Instance
	}
	switch {
	case c.ChallengeOnly:
		c.Profiles = []string{ChallengeOnlyProfile}
		c.DID = ledger.FormatDID(s.Consortium, "org", owner) + "#" + ChallengeOnlyProfile
	case c.Foreign:
		c.DID = ledger.FormatDID(s.Consortium, "foreign", append(strings.Split(c.Vendor, "/"), c.Serial)...)
	case c.Vendor == "" || c.Serial == "":
		c.DID = ledger.FormatDID(s.Consortium, "org", owner)
	case r.Serial == "":
		c.DID = ledger.FormatDID(s.Consortium, "nf", c.Vendor, c.Serial)
	default:
		c.DID = ledger.FormatDID(s.Consortium, "device", c.Vendor, c.Serial)
	}
	return c, nil
}

// addDevice fills in the fields that come from the device's record. It returns the certificate's status, which for an
// operator certificate is the worse of its own and its device's.
func (s *State) addDevice(c *Certificate, d *deviceRecord, own entryStatus) (entryStatus, error) {
	c.Vendor = s.organisations[d.Vendor]
	c.Holder = s.organisations[d.Holder]
	c.Foreign = d.Foreign != ""
	if c.Foreign {
		c.Vendor += "/" + d.Foreign
	}
	if d.Activation != 0 {
		activation, err := s.recorded(d.Activation)
		if err != nil {
			return own, err
		}
		c.Activation = activation.Status
	}
	if c.Operator == "" {
		return own, nil
	}
	independent, err := s.independent(d)
	if err != nil {
		return own, err
	}
	independent = independent && c.Activation != ledger.Revoked
	if !independent {
		identity, err := s.identity(d)
		if err != nil {
			return own, err
		}
		if identity.Status > own.Status {
			own = identity
		}
	}
	c.Profiles, err = s.profiles(d, independent, own.Status)
	return own, err
}

// profiles returns the Profiles of a device's operator certificate that has a status. Apart from d.Kept, each rests on
// one entry that is still good. A node that hides other entries from a [Light] therefore cannot add a profile.
func (s *State) profiles(d *deviceRecord, independent bool, status ledger.Status) (names []string, err error) {
	for _, p := range d.Identities {
		st, err := s.effectiveStatus(p.publication)
		if err != nil {
			return nil, err
		}
		// Gateways admit by profile, so the vendor alone must not change that of an independent activation.
		if status != ledger.Good || st.Status == ledger.Good && (!independent || p.Index < d.Activation) {
			names = append(names, profileName(p.Profile))
		}
	}
	if independent || status != ledger.Good {
		for _, id := range d.Kept {
			names = append(names, profileName(id))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// identity returns a device's status by the ledger's rule: it is suspended if any of its certificates is, good if any
// is good, and otherwise revoked.
func (s *State) identity(d *deviceRecord) (entryStatus, error) {
	out := entryStatus{Status: ledger.Revoked}
	for _, p := range d.Identities {
		st, err := s.effectiveStatus(p.publication)
		if err != nil {
			return st, err
		}
		if st.Status == ledger.Suspended {
			return st, nil
		}
		if st.Status == ledger.Good || out.Status == ledger.Revoked && st.Cause > out.Cause {
			out = st
		}
	}
	return out, nil
}

// recorded returns the status that log entries gave to a publication or an activation by its index.
func (s *State) recorded(index uint64) (entryStatus, error) {
	if s.statuses != nil {
		return entryStatus{Status: s.statuses.Status(index)}, nil
	}
	st := entryStatus{Status: ledger.Good}
	_, err := load(s.snapshot, indexKey(keyStatus, index), &st)
	return st, err
}

// effectiveStatus returns a publication's status with bulk revocations applied.
func (s *State) effectiveStatus(p publication) (entryStatus, error) {
	st, err := s.recorded(p.Index)
	if err != nil {
		return st, err
	}
	if s.statuses != nil {
		return st, nil
	}
	return applyBulkRevocations(s.bulk, p, st)
}

// applyBulkRevocations returns the status of a publication to which other log entries gave the status st.
func applyBulkRevocations(bulk []bulkRevocationEntry, p publication, st entryStatus) (entryStatus, error) {
	if st.Status == ledger.Revoked || len(bulk) == 0 {
		return st, nil
	}
	var origin ledger.Effects
	if err := cbor.Unmarshal(p.Origin, &origin); err != nil {
		return st, err
	}
	for i := range bulk {
		entry := &bulk[i]
		if c := entry.Effects.BulkRevocationCovering(entry.Index, p.Index, &origin); c != nil {
			return entryStatus{
				Status: ledger.Revoked,
				Cause:  entry.Index,
				Since:  entry.Effects.Time,
				Reason: c.Reason,
			}, nil
		}
	}
	return st, nil
}

func profileName(id uint64) string {
	if p, ok := profile.ByID(uint16(id)); ok {
		return p.Name
	}
	return ""
}

// Changes yields the certificates whose status, holder or activation was changed by a log entry at or after an index,
// as they are now. It can yield a certificate more than once. After a bulk revocation it reads every certificate that
// was published since the first one that the revocation covers.
func (s *State) Changes(from uint64) iter.Seq2[*Certificate, error] {
	return func(yield func(*Certificate, error) bool) {
		for r, err := range scan(s.snapshot, []byte{keyChange}, indexKey(keyChange, from)) {
			if err != nil {
				yield(nil, err)
				return
			}
			c, err := s.readAt(r.Key[9:])
			if err != nil {
				yield(nil, err)
				return
			}
			if c != nil && !yield(c, nil) {
				return
			}
		}
		first := s.Size
		for _, entry := range s.bulk {
			for _, c := range entry.Effects.BulkRevocations {
				if entry.Index >= from {
					first = min(first, c.From)
				}
			}
		}
		for r, err := range scan(s.snapshot, []byte{keyIndex}, indexKey(keyIndex, first)) {
			if err != nil {
				yield(nil, err)
				return
			}
			c, err := s.readAt(r.Key[1:])
			if err != nil {
				yield(nil, err)
				return
			}
			if c == nil || c.Status != ledger.Revoked || c.Cause < from {
				continue
			}
			if !yield(c, nil) {
				return
			}
		}
	}
}

// readAt returns the certificate that was published at an encoded index, or nil if that entry publishes none.
func (s *State) readAt(index []byte) (*Certificate, error) {
	var hash ledger.Hash
	found, err := load(s.snapshot, indexKey(keyIndex, binary.BigEndian.Uint64(index)), &hash)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	return s.read(hash)
}
