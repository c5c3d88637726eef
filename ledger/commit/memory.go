package commit

import (
	"slices"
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
