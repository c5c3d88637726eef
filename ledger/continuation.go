package ledger

import (
	"cmp"
	"slices"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A Continuation is a point at which a channel may have lost entries, and then used their log indexes again. The
// members continue in a log that is at least [ContinuationGap] above that of the previous block.
type Continuation struct {
	_    struct{} `cbor:",toarray"`
	Log  uint64
	Size uint64 // the number of entries that were kept
	// Time is the Unix time of the first new block if the channel has one member, and otherwise 0. No peer keeps that
	// member from restoring a backup twice, and so from using a log number again.
	Time uint64
	// Misdated is [ClockReset.From] if the new log has reset the clock, and otherwise 0. The entries that were kept may
	// be dated up to then, and so later than the epochs that follow them.
	Misdated Millis
}

const (
	// ContinuationGap is how far at least the log after a lost quorum is above the newest known one. The members may
	// have opened logs that no surviving copy shows, and must never sign in one of those again.
	ContinuationGap = 4
	// MaxContinuations bounds [Epoch.Continuations].
	MaxContinuations = 64
)

// Continuations lists the last MaxContinuations of a channel's continuations, oldest first.
type Continuations []Continuation

// With returns the list after a further continuation. It does not change cs. A clock reset also takes back the times of
// earlier continuations to that of its block, or all new receipts would count as lost until then.
func (cs Continuations) With(c Continuation, blockTime Millis) Continuations {
	all := append(slices.Clip(cs), c)
	for i := range all {
		if c.Misdated != 0 {
			all[i].Time = min(all[i].Time, uint64(blockTime/1000))
		}
	}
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
		return index >= c.Size && (log < c.Log || cosigned < c.Time)
	})
}

// An EntryPosition says where a verified receipt places its entry in a channel's history.
type EntryPosition struct {
	Index     uint64
	BlockTime Millis // of the entry's block
	Log       uint64 // of the receipt's checkpoint
	Cosigned  uint64 // the Unix time of that checkpoint
}

// Position returns the position of an entry that a receipt has proved at a log index, under a checkpoint. Only
// operations and writes have a status, and so a block time.
func (e *Entry) Position(index uint64, checkpoint *tlog.Verified) EntryPosition {
	p := EntryPosition{Index: index, Log: checkpoint.Log(), Cosigned: checkpoint.Time}
	switch {
	case e.Op != nil:
		p.BlockTime = e.Op.Effects.Time
	case e.Write != nil:
		p.BlockTime = e.Write.Time
	}
	return p
}

// An EpochPosition says where a verified status proof or snapshot lies in a channel's history.
type EpochPosition struct {
	Log           uint64 // of the checkpoint
	BlockTime     Millis // of the epoch's block
	Continuations Continuations
}

// Covers checks that the epoch's status at an entry's log index is the status of that entry. It is the only rule that
// joins a receipt and a status. The error has the code reason.ReceiptMismatch if the entry was lost. It has the code
// reason.IndexNotCovered if the epoch may be lost, so that its status may be that of an earlier entry at the same
// index.
func (p EpochPosition) Covers(entry EntryPosition) error {
	misdated := func(c Continuation) bool { return entry.Index < c.Size && entry.BlockTime <= c.Misdated }
	switch {
	case p.Continuations.Lost(entry.Index, entry.Log, entry.Cosigned):
		return reason.New(reason.ReceiptMismatch,
			"the receipt's entry %d was lost when the log continued from an older copy", entry.Index)
	case entry.Log > p.Log && entry.Log-p.Log >= ContinuationGap:
		return reason.New(reason.IndexNotCovered,
			"the status is from log %d, whose entries the receipt's log %d may have lost", p.Log, entry.Log)
	case p.BlockTime < entry.BlockTime && !slices.ContainsFunc(p.Continuations, misdated):
		return reason.New(reason.IndexNotCovered, "the status is from a block before that of entry %d", entry.Index)
	}
	return nil
}

// Compare orders two epochs by their logs and their last continuations. The result is 0 if neither separates them, and
// the sizes of their trees then tell which is newer.
func (p EpochPosition) Compare(o EpochPosition) int {
	return cmp.Or(cmp.Compare(p.Log, o.Log), cmp.Compare(p.Continuations.Last().Time, o.Continuations.Last().Time))
}
