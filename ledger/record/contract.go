package record

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// A Value is the current value of a contract's key.
type Value struct {
	_        struct{} `cbor:",toarray"`
	LogIndex uint64   // the index of the write
	Value    []byte   // empty if the key is deleted
}

// ContractKey returns the key of a record that belongs to a contract: its name, a zero byte, and the rest.
func ContractKey(name string, rest []byte) []byte {
	return slices.Concat([]byte(name), []byte{0}, rest)
}

// BusinessPrefix returns the prefix of the KindBusiness keys that list the calls with a business id.
func BusinessPrefix(name, business string) []byte {
	id := ledger.Sum([]byte(business))
	return ContractKey(name, id[:])
}

// EventsPrefix returns the prefix of the KindBusiness keys that list the calls that emitted events.
func EventsPrefix(name string) []byte { return ContractKey(name, make([]byte, len(ledger.Hash{}))) }

// CallKey returns the key of a KindBusiness record: a prefix and the index of the call's entry.
func CallKey(prefix []byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(prefix), index)
}

// A CallRight is a service key's current right to call one contract. The zero value allows nothing.
type CallRight struct {
	_        struct{} `cbor:",toarray"`
	Granted  bool
	Commands []string // if empty, all commands
}

// Allows reports whether the right covers a command.
func (r *CallRight) Allows(command string) bool {
	return r.Granted && (len(r.Commands) == 0 || slices.Contains(r.Commands, command))
}

// CallRightKey returns the key of a KindCallRight record: key id || contract name.
func CallRightKey(key ledger.Hash, name string) []byte { return append(key[:], name...) }

// ReadSource joins the stored parts of a source text and checks their hashes. It returns nil if a part is missing.
func ReadSource(get Getter, parts []ledger.Hash) (source []byte, err error) {
	for _, id := range parts {
		var part ledger.Source
		found, err := get.Into(KindSource, id[:], &part)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, nil
		}
		if ledger.Sum(part.Text) != id {
			return nil, fmt.Errorf("%w: source part %x has another hash", ErrBadRecord, id)
		}
		source = append(source, part.Text...)
	}
	return source, nil
}

// A Contract is a contract as it is deployed now.
type Contract struct {
	ledger.Deploy
	Code ledger.Hash `cbor:"20,keyasint"` // SHA-256 of the source text
	// log index of the proposal or genesis operation that deployed it
	LogIndex uint64 `cbor:"21,keyasint"`
	Decision uint64 `cbor:"22,keyasint,omitempty"` // log index of the vote that approved the proposal
}

// ReadContract returns the record of a contract, or nil.
func ReadContract(get Getter, name string) (*Contract, error) {
	c := new(Contract)
	found, err := get.Into(KindContract, ContractKey(name, nil), c)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	return c, nil
}

// RolesKey returns the key of a KindRoles record. Each organisation's appointments of a key have their own record, so
// that they cannot raise the cost of reading another's, or count against another's limit.
func RolesKey(name string, key ledger.Hash, by ledger.OrgID) []byte {
	return ContractKey(name, append(key[:], by[:]...))
}

// An Appointment is one role of a key. A KindRoles record is a list of them, oldest first.
type Appointment struct {
	_           struct{} `cbor:",toarray"`
	Role, Scope string
	Bare        bool // the key was a bare key; the role does not count if it becomes a device's or a service's
}
