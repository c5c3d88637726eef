package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Hash is a SHA-256 value.
type Hash = tlog.Hash

// OrgID identifies an organisation within a channel. Namespace ids use the same type.
type OrgID [16]byte

func (id OrgID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether id is all zeros, which means no organisation.
func (id OrgID) IsZero() bool { return id == OrgID{} }

// Millis is a time in milliseconds since 1970-01-01 UTC, or a duration in milliseconds.
type Millis uint64

// MillisOf converts t to Millis. Times before 1970 become 0.
func MillisOf(t time.Time) Millis { return Millis(max(0, t.UnixMilli())) }

// Time converts m to a time in UTC.
func (m Millis) Time() time.Time { return time.UnixMilli(int64(m)).UTC() }

// Day returns the number of the UTC day that contains m. Daily quotas use it.
func (m Millis) Day() uint32 { return uint32(m / 86_400_000) }

// Sum returns the SHA-256 of b.
func Sum(b []byte) Hash { return sha256.Sum256(b) }

// RecordID returns the id of an organisation or namespace: the first 16 bytes of SHA-256(seed || u16 position).
// position is that of the creating operation. seed is the transaction id, [GenesisSeed] in genesis, or [ProposalSeed]
// in a proposal.
func RecordID(seed Hash, position uint16) OrgID {
	var b [34]byte
	copy(b[:], seed[:])
	binary.BigEndian.PutUint16(b[32:], position)
	h := sha256.Sum256(b[:])
	return OrgID(h[:16])
}

// GenesisSeed returns the [RecordID] seed for genesis records, which is the SHA-256 of the genesis transaction's nonce.
// The transaction id cannot be used, because it covers the member set, which contains these record ids.
func GenesisSeed(nonce [16]byte) Hash { return sha256.Sum256(nonce[:]) }

// Device returns the hash that identifies a device: SHA-256(owner || kind || serial). kind is one of the constants
// below.
func Device(owner OrgID, kind uint8, serial string) Hash {
	b := make([]byte, 0, 17+len(serial))
	b = append(b, owner[:]...)
	b = append(b, kind)
	b = append(b, serial...)
	return sha256.Sum256(b)
}

// Kinds of device identifier.
const (
	DeviceSerial   uint8 = 1 // the serial number of the certificate's subject
	DeviceInstance uint8 = 2 // the instance id of a network function, 36 characters in lower case
	DeviceForeign  uint8 = 3 // the name of a foreign device; the owner is its operator
)

// ParseHash parses a hash from 64 hexadecimal digits.
func ParseHash(s string) (Hash, error) {
	var h Hash
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(h) {
		return h, fmt.Errorf("%q is not 64 hexadecimal digits", s)
	}
	copy(h[:], b)
	return h, nil
}
