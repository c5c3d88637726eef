package ocsp

import (
	"context"
	"time"
)

// Source provides certificate statuses from the ledger's final state. The responder trusts a cached status only while
// Freshness.Version is unchanged.
//
// All methods must be safe for concurrent use. They may block, and ctx is cancelled when the client disconnects. An
// error results in internalError, and the client can then try another responder. A Source must never report a failure
// as an unknown or Good status.
type Source interface {
	// Freshness returns the time that a quorum attested for this node's newest final checkpoint. For a quorum of q,
	// that is the q-th latest time among its cosignatures. The zero time means that no checkpoint is final yet.
	//
	// The responder calls Freshness once per request, before any call of Status. Status must then read that checkpoint
	// or a later one, so that no status is reported as fresher than it is.
	Freshness(ctx context.Context) (Freshness, error)

	// Status returns the status of the published certificate that matches all fields of id. A result with Known false
	// is signed as a statement that no such certificate is published, so it must not be used for a failed lookup. id is
	// untrusted: its Serial may be negative or thousands of bytes long. Status must not modify or retain its slices.
	//
	// Status reports only final state, so a revocation does not count before it is final.
	Status(ctx context.Context, id CertID) (CertStatus, error)

	// Issuers returns the currently registered CAs in any order. It is called once per Version, after Freshness.
	Issuers(ctx context.Context) ([]RegisteredCA, error)

	// Proofs returns the proofs for a log index that Status returned, against the newest checkpoint.
	Proofs(ctx context.Context, index uint64) (Proofs, error)
}

// indexedSource is a Source that can also read a status by a log index that Status returned. A CertID always identifies
// the same log entry, so the responder can cache the index and skip most of the lookup. StatusOf has the same contract
// as Status.
type indexedSource interface {
	StatusOf(ctx context.Context, index uint64) (CertStatus, error)
}

// noIndex means that a certificate's log index is not known.
const noIndex = ^uint64(0)

// statusAt returns the status of id. It uses the log index if that is not noIndex and s supports it.
func statusAt(ctx context.Context, s Source, id CertID, index uint64) (CertStatus, error) {
	if p, ok := s.(indexedSource); ok && index != noIndex {
		return p.StatusOf(ctx, index)
	}
	return s.Status(ctx, id)
}

// RegisteredCA identifies a CA that an organisation has registered on the ledger.
type RegisteredCA struct {
	Name    []byte // DER of its subject
	KeyBits []byte // content of the BIT STRING of its key
	SPKI    []byte // DER of its key
}

// Freshness holds the time and the version of the ledger state.
type Freshness struct {
	Time time.Time
	// Version changes whenever any status may have changed, and never returns to an earlier value. The responder reuses
	// cached statuses while it stays the same.
	Version uint64
}

// State is the status of a published certificate.
type State uint8

// The zero State is invalid, so that an unset field cannot mean Good.
const (
	Good      State = iota + 1 // published by a quorum and neither suspended nor revoked
	Suspended                  // reversible; reported as revoked with the reason certificateHold
	Revoked                    // permanent
)

// CertStatus is the ledger's status for one CertID.
type CertStatus struct {
	Known bool // false if the certificate is not published; the other fields are then unused
	State State
	// At is the time of the block that suspended or revoked the certificate.
	At time.Time
	// Reason is the CRLReason of a Revoked certificate (RFC 5280 section 5.3.1), or 0 if none was given. It must not be
	// certificateHold (6), which Suspended represents, or removeFromCRL (8).
	Reason   int
	LogIndex uint64 // log index of the publication, for Source.Proofs
}

// CRLReason values that this package treats specially.
const (
	reasonUnspecified     = 0
	reasonCertificateHold = 6
)

// revocationReason reports whether reason is a valid CRLReason for a permanent revocation.
func revocationReason(reason int) bool {
	switch reason {
	case 0, 1, 2, 3, 4, 5, 9, 10: // 7 is unassigned; for 6 and 8, see CertStatus.Reason
		return true
	}
	return false
}
