package ledger

import (
	"context"
	"errors"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// Errors that a Reader or Submitter returns.
var (
	// ErrNotFound means that the item is not in the final state. It may appear later.
	ErrNotFound = errors.New("not found in the final state")
	// ErrBusy means that the node has no result yet. It may have kept the transaction, which can then become final
	// until it expires. Send the same bytes again after a pause.
	ErrBusy = errors.New("busy; send the same bytes again later")
	// ErrStopping means that the node is shutting down. Use another node.
	ErrStopping = errors.New("the node is stopping")
)

// Head describes the latest final checkpoint.
type Head struct {
	Channel Hash   // channel id
	Origin  string // the checkpoint's origin, which names the log
	Height  uint64
	Size    uint64
	Root    Hash
	Note    []byte    // the checkpoint, signed by the log key and cosigned by a quorum
	Time    time.Time // the q-th latest cosignature time; no larger tree was final before it
}

// A StatusAnswer is the status of a log entry in the final state, with its proof.
type StatusAnswer struct {
	LogIndex uint64
	Status   Status
	Proof    []byte // status proof: a tlog-proof of the epoch entry with StatusExtra
}

// A Verdict is the result of validating one operation.
type Verdict struct {
	Code     reason.Code
	LogIndex uint64       // log index of the operation, or of the existing publication; valid if Code.OK()
	Call     *CallOutcome // set for a contract call; may be nil if the call was refused
}

// Result is the recorded outcome of a transaction.
type Result struct {
	ID       Hash
	LogIndex uint64 // log index of the transaction's entry
	Height   uint64
	Verdicts []Verdict
}

// A Submitter accepts transactions. It is safe for concurrent use.
type Submitter interface {
	// Submit submits an encoded Submission, waits until it is final and returns its result. Submitting the same bytes
	// again is always safe and gives the same result. The caller must not modify submission afterwards.
	//
	// A *reason.Error means that the transaction was rejected and nothing was recorded. After any other error the
	// transaction may still become final, until it expires. After ErrBusy, send the same bytes again later.
	Submit(ctx context.Context, submission []byte) (Result, error)
	// DryRun validates a transaction that is signed with ForDryRun against the current state, and returns the verdicts
	// that it would get. It records nothing.
	DryRun(ctx context.Context, submission []byte) ([]Verdict, error)
}
