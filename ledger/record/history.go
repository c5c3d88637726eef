package record

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Change records one status change of a publication. The Change records of a publication form its status history.
type Change struct {
	Status ledger.Status `cbor:"1,keyasint"` // the resulting status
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

// A Lifecycle is an event in a device's lifecycle.
type Lifecycle struct {
	Op ledger.Op `cbor:"1,keyasint"`
}

// LifecycleKey returns the key of a Lifecycle: device || u64 ^index, where index is the log index of the event.
// The complement makes the newest event sort first.
func LifecycleKey(device ledger.Hash, index uint64) []byte {
	return binary.BigEndian.AppendUint64(device[:], ^index)
}

// ParseLifecycleKey is the inverse of [LifecycleKey].
func ParseLifecycleKey(key []byte) (device ledger.Hash, index uint64, err error) {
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
func RefusalKey(body ledger.Hash, tx uint64, position uint16) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(body[:], ^tx), position)
}

// ParseRefusalKey is the inverse of [RefusalKey].
func ParseRefusalKey(key []byte) (body ledger.Hash, tx uint64, position uint16, err error) {
	if len(key) != len(body)+10 {
		return body, 0, 0, fmt.Errorf("invalid key size for a refusal record: %d bytes", len(key))
	}
	copy(body[:], key)
	return body, ^binary.BigEndian.Uint64(key[len(body):]), binary.BigEndian.Uint16(key[len(body)+8:]), nil
}

// RekeyKey returns the key of a [KindRekey] record: u64 tx || u16 position, where tx is the log index of the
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

// A Tx locates an executed transaction. These records are never deleted, so no transaction can run twice.
type Tx struct {
	LogIndex uint64 `cbor:"1,keyasint"`
	Height   uint64 `cbor:"2,keyasint"`
}
