package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// signerMemory is the machine's copy of what this member has signed and promised. It restricts what is signed next.
type signerMemory struct {
	chain *chain

	signed   *Signed   // the newest durable cosignature in any log, or nil
	promises Promises  // as stored on disk
	signing  bool      // a Sign awaits its Remembered
	asked    *Promises // of that Sign
	closed   uint64    // set by moveToStart, and not stored; the member signs nothing in lower logs
}

// lastSigned returns this member's newest cosignature in the open log, or nil. A cosignature in an earlier log
// restricts the member only in that log.
func (sm *signerMemory) lastSigned() *Signed {
	if sm.signed == nil || sm.signed.Log < sm.chain.log {
		return nil
	}
	return sm.signed
}

// earliestTime returns the earliest time, in Unix seconds, at which this member may cosign with a key. That is the time
// of its last cosignature, so that the time does not decrease if the clock is set back.
//
// A time in the future does not carry over to another key, and the result is then 0. A restored member may have taken
// that time from the thief of its previous key.
func (sm *signerMemory) earliestTime(key tlog.VKey, now ledger.Millis) uint64 {
	last := sm.signed
	if last == nil {
		return 0
	}
	if last.Signature.ID != key.ID() && last.Time > uint64((now+ledger.MaxTimeAhead)/1000) {
		return 0
	}
	return last.Time
}

// ownVotes returns this member's votes above the final block in the open log.
func (sm *signerMemory) ownVotes() []Voted {
	if sm.promises.Log != sm.chain.log {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(sm.promises.Votes), func(v Voted) bool {
		return v.Height <= sm.chain.finalHeight()
	})
}

// leaving reports whether this member has stopped signing in the open log.
func (sm *signerMemory) leaving() bool { return max(sm.promises.Sealed, sm.closed) > sm.chain.log }

// promised returns this member's promises, updated for the open log and the final height.
func (sm *signerMemory) promised() Promises {
	next := sm.promises
	next.Votes = sm.ownVotes()
	if next.Log < sm.chain.log {
		next.Log = sm.chain.log
		next.Opening = nil
	} else if next.Log > sm.chain.log {
		next.Votes = nil
	}
	if next.Sealed < sm.chain.log {
		next.Sealed = sm.chain.log
		next.Position = nil
	}
	return next
}
