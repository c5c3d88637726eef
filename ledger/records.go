package ledger

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// The records of the final state are derived from the log entries. They are encoded as canonical CBOR, so that the
// states of two nodes can be compared byte for byte. The encoding is not a wire format, and it may change if the index
// is rebuilt.

// An InstanceRecord permanently binds a network function's instance id to the organisation that first published it, and
// to the first DNS name of that certificate. An operator certificate leaves the name empty.
type InstanceRecord struct {
	Owner    OrgID  `cbor:"1,keyasint"`
	Name     string `cbor:"2,keyasint"`
	LogIndex uint64 `cbor:"3,keyasint"` // log index of the publication that bound it
}

// An OpeningRecord says where a log begins.
type OpeningRecord struct {
	LogIndex uint64 `cbor:"1,keyasint"` // log index of its opening
	Height   uint64 `cbor:"2,keyasint"` // height of its first block
	From     uint64 `cbor:"3,keyasint"` // log number of the preceding block
}

// A Change records one status change of a publication. The Change records of a publication form its status history.
type Change struct {
	Status Status `cbor:"1,keyasint"` // the resulting status
}

// ChangeKey returns the key of a Change: u64 index || u64 ^change. index is the log index of the publication, and
// change is that of the status change. The complement makes the newest change sort first.
func ChangeKey(index, change uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, index), ^change)
}

// ParseChangeKey is the inverse of [ChangeKey].
func ParseChangeKey(key []byte) (index, change uint64, err error) {
	if len(key) != 16 {
		return 0, 0, fmt.Errorf("invalid key size for a status change record: %d bytes", len(key))
	}
	return binary.BigEndian.Uint64(key), ^binary.BigEndian.Uint64(key[8:]), nil
}

// A LifecycleRecord is an event in a device's lifecycle.
type LifecycleRecord struct {
	Op Op `cbor:"1,keyasint"`
}

// LifecycleKey returns the key of a LifecycleRecord: device || u64 ^index, where index is the log index of the event.
// The complement makes the newest event sort first.
func LifecycleKey(device Hash, index uint64) []byte {
	return binary.BigEndian.AppendUint64(device[:], ^index)
}

// ParseLifecycleKey is the inverse of [LifecycleKey].
func ParseLifecycleKey(key []byte) (device Hash, index uint64, err error) {
	if len(key) != len(device)+8 {
		return device, 0, fmt.Errorf("invalid key size for a lifecycle record: %d bytes", len(key))
	}
	copy(device[:], key)
	return device, ^binary.BigEndian.Uint64(key[len(device):]), nil
}

// A Refusal records a rejected operation of a transaction that is on the log.
type Refusal struct {
	Code reason.Code `cbor:"1,keyasint"`
}

// RefusalKey returns the key of a Refusal: body || u64 ^tx || u16 position. body is the SHA-256 of the operation's
// body, which is itself not on the log. tx is the log index of the transaction, and its complement makes the newest
// refusal sort first.
func RefusalKey(body Hash, tx uint64, position uint16) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(body[:], ^tx), position)
}

// ParseRefusalKey is the inverse of [RefusalKey].
func ParseRefusalKey(key []byte) (body Hash, tx uint64, position uint16, err error) {
	if len(key) != len(body)+10 {
		return body, 0, 0, fmt.Errorf("invalid key size for a refusal record: %d bytes", len(key))
	}
	copy(body[:], key)
	return body, ^binary.BigEndian.Uint64(key[len(body):]), binary.BigEndian.Uint16(key[len(body)+8:]), nil
}

// RekeyKey returns the key of a [RecordRekey] record: u64 tx || u16 position, where tx is the log index of the
// transaction.
func RekeyKey(tx uint64, position uint16) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, tx), position)
}

// ParseRekeyKey is the inverse of [RekeyKey].
func ParseRekeyKey(key []byte) (tx uint64, position uint16, err error) {
	if len(key) != 10 {
		return 0, 0, fmt.Errorf("invalid key size for a refused rekey record: %d bytes", len(key))
	}
	return binary.BigEndian.Uint64(key), binary.BigEndian.Uint16(key[8:]), nil
}

// A TxRecord locates an executed transaction. These records are never deleted, so no transaction can run twice.
type TxRecord struct {
	LogIndex uint64 `cbor:"1,keyasint"`
	Height   uint64 `cbor:"2,keyasint"`
}

// An OrgRecord is a registered organisation.
type OrgRecord struct {
	Organisation
	LogIndex uint64 `cbor:"20,keyasint"`           // log index of the operation or proposal that registered it
	Decision uint64 `cbor:"21,keyasint,omitempty"` // log index of the deciding vote, if there was a proposal

	State           OrgState               `cbor:"22,keyasint,omitempty"`
	BulkRevocations []BulkRevocationRecord `cbor:"23,keyasint,omitempty"` // bulk revocations, oldest first
}

// A NamespaceRecord is a granted namespace.
type NamespaceRecord struct {
	Namespace
	LogIndex uint64 `cbor:"20,keyasint"` // log index of the operation or proposal that granted it
	Decision uint64 `cbor:"21,keyasint,omitempty"`
	Ended    uint64 `cbor:"22,keyasint,omitempty"` // log index of the entry that ended it; 0 while it is active
	// Delegator is the organisation that delegated the namespace, or nil if it has no parent.
	Delegator *OrgID `cbor:"23,keyasint,omitempty"`
}

// Roles of a registered key.
const (
	KeyRoleLine       uint64 = 1
	KeyRoleAdmin      uint64 = 2
	KeyRoleGovernance uint64 = 3
	KeyRoleRetired    uint64 = 4 // a former admin key, which can neither sign nor be registered again
	KeyRoleCA         uint64 = 5 // a registered CA's key, which signs certificates but not transactions
)

// A RegisteredKey is a key that may sign transactions, or the key of a registered CA.
type RegisteredKey struct {
	Role            uint64                 `cbor:"1,keyasint"`
	Owner           OrgID                  `cbor:"2,keyasint"`
	SPKI            []byte                 `cbor:"3,keyasint"`
	Line            *LineKey               `cbor:"4,keyasint,omitempty"` // set for KeyRoleLine
	Member          uint64                 `cbor:"5,keyasint,omitempty"` // the member's number, for KeyRoleGovernance
	LogIndex        uint64                 `cbor:"6,keyasint"`           // log index of the operation or proposal that registered it
	Decision        uint64                 `cbor:"7,keyasint,omitempty"`
	BulkRevocations []BulkRevocationRecord `cbor:"8,keyasint,omitempty"` // bulk revocations of a line key or CA, oldest first

	// Unproven is set for an admin key that an organisation named when it was admitted, without proof of possession.
	// Another organisation can take the key over by proving possession.
	Unproven bool `cbor:"12,keyasint,omitempty"`
}

// Usage holds the counters of a key, organisation or batch that quotas are checked against.
type Usage struct {
	Day       uint32 `cbor:"1,keyasint"` // UTC day of the daily counts
	Published uint64 `cbor:"2,keyasint"` // publications on that day; for a governance key, proposals and parts of sources
	Suspended uint64 `cbor:"3,keyasint"` // suspensions on that day
	Total     uint64 `cbor:"4,keyasint"`
	Work      uint64 `cbor:"12,keyasint,omitempty"` // work that an organisation declared for contract calls on that day

	Bytes ByteCount `cbor:"13,keyasint,omitzero"` // what an account or a key's reserve has added to the log

	// These fields list the endorsed entries for bulk revocation. Runs is the number of completed runs, which are
	// stored under RunKey. First and Count describe the latest run.
	Runs  uint64 `cbor:"5,keyasint,omitempty"`
	First uint64 `cbor:"6,keyasint,omitempty"`
	Count uint64 `cbor:"7,keyasint,omitempty"`
}

// A ByteCount is a leaky bucket of the bytes that a party has added to the log. It falls by the party's allowance in a day.
type ByteCount struct {
	_      struct{} `cbor:",toarray"`
	Used   uint64   // may exceed the allowance
	Second uint64   // the Unix time at which Used was computed
}

// At returns the count at a time, given the daily allowance in bytes.
func (c ByteCount) At(now Millis, allowance uint64) uint64 {
	const day = 24 * 60 * 60
	elapsed := max(uint64(now/1000), c.Second) - c.Second
	return c.Used - min(c.Used, allowance/day*elapsed+allowance%day*elapsed/day)
}

// Add returns the count after adding bytes at a time.
func (c ByteCount) Add(bytes uint64, now Millis, allowance uint64) ByteCount {
	return ByteCount{Used: c.At(now, allowance) + bytes, Second: uint64(now / 1000)}
}

// RunKey returns the key of an endorser's nth EndorsedRun, counted from 0: endorser || u64 n. endorser is its
// id.
func RunKey(endorser []byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clone(endorser), n)
}

// A BlockRecord locates a block in the log.
type BlockRecord struct {
	First  uint64 `cbor:"1,keyasint"` // log index of the block's first entry
	Epoch  uint64 `cbor:"2,keyasint"` // log index of its epoch entry
	Header Hash   `cbor:"3,keyasint"` // header hash
	Time   Millis `cbor:"4,keyasint"`
}

// A ChannelRecord holds the channel's parameters and the position of its last block.
type ChannelRecord struct {
	Channel         Hash   `cbor:"1,keyasint"`
	Consortium      string `cbor:"2,keyasint"`
	Name            string `cbor:"3,keyasint"`
	ProtocolVersion uint64 `cbor:"4,keyasint"`
	MemberSet       []byte `cbor:"5,keyasint"`
	Log             uint64 `cbor:"6,keyasint"`
	Height          uint64 `cbor:"7,keyasint"`
	Header          Hash   `cbor:"8,keyasint"` // hash of the last header
	View            uint64 `cbor:"9,keyasint"`
	Time            Millis `cbor:"10,keyasint"`
	Size            uint64 `cbor:"11,keyasint"` // number of log entries, including the last epoch
	// NextProtocolVersion is the protocol version from the next height on, or 0 if it does not change. It is cleared at
	// the end of each block, so it is never stored.
	NextProtocolVersion uint64 `cbor:"12,keyasint,omitempty"`
	Delay               Millis `cbor:"13,keyasint,omitempty"` // minimum activation delay of proposals that grant privileges
	Main                *Hash  `cbor:"14,keyasint,omitempty"` // id of the main channel; nil in the main channel itself
	MainSet             *Hash  `cbor:"15,keyasint,omitempty"` // hash of the main channel's newest member set that a Relay has proved
	// QuorumRevocations lists the entries in which a quorum revoked in bulk, oldest first. Each is a big-endian u64 log
	// index.
	QuorumRevocations []byte `cbor:"16,keyasint,omitempty"`
	// Wasted counts, by the id of a member's block key, the bytes of its epochs that list transactions without an entry.
	Wasted        map[Hash]ByteCount `cbor:"17,keyasint,omitempty"`
	Continuations Continuations      `cbor:"18,keyasint,omitempty"` // as in the last [Epoch]
}

// QuorumRevocationsHash returns the SHA-256 of QuorumRevocations, or nil if that is empty.
func (c *ChannelRecord) QuorumRevocationsHash() *Hash {
	if len(c.QuorumRevocations) == 0 {
		return nil
	}
	return new(Sum(c.QuorumRevocations))
}
