package ledger

import (
	"errors"
)

// Execution cannot read another channel. An additional channel therefore learns of the main channel's devices from
// proofs in its own transactions. See docs/decisions/24-private-channels.md.
const (
	OpImport Op = 36
	OpRelay  Op = 37
)

const (
	// ImportLifetime is how long a status from the main channel counts, from the time of its cosignatures.
	ImportLifetime Millis = 12 * 60 * 60 * 1000
)

// An Import lets a device of the main channel sign contract calls in this channel. The organisation's admins sign it,
// or its service key with RightAccept. The device counts once a [Relay] has proved its status.
type Import struct {
	Organisation OrgID  `cbor:"1,keyasint"`
	Certificate  []byte `cbor:"2,keyasint"` // DER of an identity certificate with a proven key
	// from the main channel; without it, the organisation removes its import
	Receipt []byte `cbor:"3,keyasint,omitempty"`
}

func (a *Import) weight() uint64 { return checkpointWeight(a.Receipt) }

// A Relay carries one proof from the main channel. The proof speaks for itself, so any key that may sign a transaction
// can submit it, and so can a member's block key.
type Relay struct {
	// Members is the member set that genesis names, or the successor of a relayed one. It becomes the current set once
	// a Status names it, because signatures alone do not prove that a set took effect.
	Members *MemberSetLink `cbor:"1,keyasint,omitempty"`
	// Status is a status proof. It counts for all entries of its chunk, and needs no cause.
	Status []byte `cbor:"2,keyasint,omitempty"`
}

func (r *Relay) weight() uint64 {
	if r.Members != nil {
		return twice * membersWeight(r.Members.Signatures)
	}
	return checkpointWeight(r.Status)
}

func (r *Relay) check() error {
	if (r.Members == nil) == (r.Status == nil) {
		return errors.New("a relay needs exactly one of a member set and a status proof")
	}
	return nil
}
