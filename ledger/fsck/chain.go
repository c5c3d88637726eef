package fsck

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
)

// chain replays the log block by block with state.Revalidate, and remembers where each block and each log begins.
type chain struct {
	c        *checker
	st       *state.State
	store    records
	stopped  bool
	newer    error // state.ErrNewerProtocol, if this build cannot read further
	findings []Finding

	block [][]byte // entries of the current block

	bySize       map[uint64]blockAt // keyed by the tree size after the block
	headers      []ledger.Hash      // by height
	begins       []beginning        // logs above 0, in order
	certificates uint64
}

// beginning is the start of a numbered log: the height of its first block, and the tree size before that block.
type beginning struct{ log, height, size uint64 }

type blockAt struct {
	height uint64
	header ledger.Hash
}

func newChain(c *checker) *chain {
	store := records{}
	return &chain{c: c, store: store, st: state.Empty(store), bySize: map[uint64]blockAt{}}
}

func (ch *chain) at() uint64 { return ch.st.Size() + uint64(len(ch.block)) }

func (ch *chain) stop(index uint64, format string, args ...any) {
	ch.stopped = true
	ch.differs(index, format, args...)
}

func (ch *chain) differs(index uint64, format string, args ...any) {
	ch.findings = append(ch.findings, Finding{Path: ch.c.tree.entryFile(index), What: fmt.Sprintf(format, args...)})
}

// entry processes the next log entry.
func (ch *chain) entry(raw []byte) {
	if ch.stopped {
		return
	}
	at := ch.at()
	e, err := ledger.ParseEntry(raw)
	if err != nil {
		ch.stop(at, "entry %d is malformed: %v", at, err)
		return
	}
	ch.block = append(ch.block, raw)
	if e.Op != nil {
		if _, args, err := ledger.ParseBody(e.Op.Body); err == nil && ledger.PublicationOf(args) != nil {
			ch.certificates++
		}
	}
	if e.Epoch == nil {
		return
	}
	ch.newer = ch.st.CheckProtocolVersion()
	if ch.newer != nil {
		ch.stopped = true // This is not a difference: the build is too old to check the rest.
		return
	}
	ch.finish(e.Epoch)
	ch.block = nil
}

// end must be called after the last entry.
func (ch *chain) end() {
	if !ch.stopped && len(ch.block) > 0 {
		ch.stop(ch.st.Size(), "the log ends inside the block that begins at entry %d", ch.st.Size())
	}
}

// finish checks a complete block and applies it to the state.
func (ch *chain) finish(e *ledger.Epoch) {
	first := ch.st.Size()
	if first == 0 && ch.c.genesis != nil && !slices.EqualFunc(ch.block, ch.c.genesis, bytes.Equal) {
		ch.differs(first, "block 0 does not match %s", layout.Genesis)
	}
	next, revalidation, err := state.Revalidate(ch.st, ch.block, ch.c.facts, nil)
	if err != nil {
		ch.stop(first, "the block at entries %d to %d cannot be applied: %v", first, ch.at()-1, err)
		return
	}
	for _, d := range revalidation.Differs {
		ch.differs(d.LogIndex, "height %d fails validation: %v", next.Channel().Height, d)
	}
	for k, v := range next.Writes() {
		ch.store[k] = v
	}
	next.Detach()
	if log := next.Channel().Log; log != ch.st.Channel().Log {
		ch.begins = append(ch.begins, beginning{log, next.Channel().Height, first})
	}
	ch.st = next
	ch.headers = append(ch.headers, e.Header.Hash())
	ch.bySize[next.Size()] = blockAt{next.Channel().Height, e.Header.Hash()}
}
