package ledger

import "slices"

// A Continuation is a point at which a channel may have lost entries, and then used their log indexes again. Several
// members continue in a log that is at least [ContinuationGap] above that of the previous block. The only member of a
// channel stays in its log, and continues in the view that [ContinuationView] returns.
type Continuation struct {
	_    struct{} `cbor:",toarray"`
	Log  uint64
	Size uint64 // the number of entries that were kept
	Time uint64 // the Unix time of the first new block if the channel stayed in its log, and otherwise 0
}

const (
	// ContinuationGap is how far at least the log after a lost quorum is above the newest known one. The members may have
	// opened logs that no surviving copy shows, and must never sign in one of those again.
	ContinuationGap = 4
	// MaxContinuations bounds [Epoch.Continuations].
	MaxContinuations = 64
)

// ContinuationView returns the view in which the only member of a channel continues after a loss, if the last block that it
// kept has the given view. An ordinary restart advances the view by one, and so never gets that far.
func ContinuationView(kept uint64) uint64 { return (kept>>32 + 1) << 32 }

// Continuations lists the last MaxContinuations of a channel's continuations, oldest first.
type Continuations []Continuation

// With returns the list after a further continuation. It does not change cs.
func (cs Continuations) With(c Continuation) Continuations {
	all := append(slices.Clip(cs), c)
	return all[max(0, len(all)-MaxContinuations):]
}

// Last returns the newest continuation, or the zero value if there is none.
func (cs Continuations) Last() Continuation {
	if len(cs) == 0 {
		return Continuation{}
	}
	return cs[len(cs)-1]
}

// Lost reports whether the entry at a log index was lost. The entry comes from a checkpoint of the given log, which was
// cosigned at the given Unix time.
func (cs Continuations) Lost(index, log, cosigned uint64) bool {
	return slices.ContainsFunc(cs, func(c Continuation) bool {
		return index >= c.Size && (log < c.Log || log == c.Log && cosigned < c.Time)
	})
}
