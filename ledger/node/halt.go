package node

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Go cannot recover from running out of memory or stack, so a block may kill the process each time it is executed. The
// node therefore notes in a file which block it is executing. After two unfinished attempts it halts: it does
// everything except execute that block. It resumes when the others make the block final, when a quorum's statement
// arrives (statements.go), or when its admin calls Retry.

// maxAttempts is the number of times that a node begins a block before it halts.
const maxAttempts = 2

// The guard keeps a block from crashing the member again and again. The loop owns it.
type guard struct {
	cfg      *Config
	tasks    *tasks
	facts    *factCache
	failure  *failure
	roster   *roster
	peers    *peers
	ordering *ordering

	// contractCode keeps dry runs and queries from running during the last attempt at a block. A crash that one of
	// those causes is then never blamed on a transaction.
	contractCode sync.Locker
	attempts     attempts
	statements   map[ledger.Hash]*statement // crash statements that the final log lacks, by block
}

// progress says how far the log has come, and so which blocks no longer matter.
type progress struct {
	finalHeight uint64
	opened      *ledger.OpeningMessage // opening of the newest log; nil in log 0
}

// attempts tracks the execution of blocks. The loop owns it.
type attempts struct {
	file       vfs.File
	synced     bool           // the file has been synced since it was opened
	unfinished layout.Attempt // the block that an earlier process did not finish; zero if there is none
	waiting    *ledger.Block  // that block, once the node has declined to execute it
}

// write overwrites the file. Without sync, the content survives the process but perhaps not the machine.
func (a *attempts) write(x layout.Attempt, sync bool) error {
	if _, err := a.file.WriteAt(x.Encode(), 0); err != nil {
		return fmt.Errorf("recording which block is being executed: %w", err)
	}
	if !sync {
		return nil
	}
	a.synced = true
	if err := a.file.Sync(); err != nil {
		return fmt.Errorf("recording which block is being executed: %w", err)
	}
	return nil
}

// openAttempts reads the file that an earlier process left, or creates it.
func (g *guard) openAttempts() error {
	name := path.Join(g.cfg.Dir, layout.Executing)
	raw, err := durablefs.Read(g.cfg.FS, name, layout.MaxAttempt)
	if errors.Is(err, fs.ErrNotExist) {
		err = durablefs.Replace(g.cfg.FS, name, layout.Attempt{}.Encode())
	}
	if err != nil {
		return fmt.Errorf("opening %s: %w", layout.Executing, err)
	}
	file, err := g.cfg.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("opening %s: %w", layout.Executing, err)
	}
	g.attempts = attempts{file: file, unfinished: layout.ParseAttempt(raw)}
	return nil
}

// unfinished returns the attempt that an earlier process did not finish. It returns zero if that no longer matters: the
// height is final, a later log starts below it, or a newer statement has arrived.
func (g *guard) unfinished(at progress) layout.Attempt {
	a := g.attempts.unfinished
	abandoned := at.opened != nil && at.opened.Decoded.Log > a.Log && at.opened.Decoded.Start.Height < a.Height
	if a.Height <= at.finalHeight || abandoned || int(a.Refused) != len(g.refusedIn(a.Block)) {
		return layout.Attempt{}
	}
	return a
}

// halted reports whether the node has stopped executing. It runs on the loop.
func (g *guard) halted(at progress) bool { return g.unfinished(at).Count >= maxAttempts }

// execute executes a block for the commit machine, and counts the attempt. An error counts like a crash, because the
// node then stops too. It runs on the loop.
//
// A first attempt costs two small writes and no sync. Only the first block after a start is synced, in case the block
// takes down the whole machine. The last attempt durably names each transaction before it runs.
func (g *guard) execute(at progress, parent *state.State, b *ledger.Block) (*state.Executed, error) {
	watch := state.Supervision{Refuse: g.refusedIn(b.Hash)}
	now := layout.Attempt{
		Log:     b.Header.Log,
		Height:  b.Header.Height,
		Block:   b.Hash,
		Count:   1,
		Refused: uint32(len(watch.Refuse)),
	}
	afterwards := g.unfinished(at)
	if afterwards.Block == b.Hash {
		now.Count = afterwards.Count + 1
		afterwards = layout.Attempt{}
	}
	if now.Count > maxAttempts {
		g.attempts.waiting = b
		return nil, commit.ErrDeferred
	}
	last := now.Count == maxAttempts
	if last {
		g.cfg.Log.Warn("the node stopped while it executed this block, and tries once more", "height", now.Height)
		g.contractCode.Lock()
		defer g.contractCode.Unlock()
		watch.Running = func(id ledger.Hash) error {
			now.Transaction = id
			return g.attempts.write(now, true)
		}
	}
	if err := g.attempts.write(now, last || !g.attempts.synced); err != nil {
		return nil, err
	}
	x, err := state.ExecuteSupervised(parent, b, g.facts.forState(), watch)
	if err != nil && !errors.Is(err, state.ErrInvalidBlock) {
		return nil, err
	}
	g.attempts.unfinished = afterwards
	if err := g.attempts.write(afterwards, last); err != nil {
		return nil, err
	}
	return x, err
}

// haltReport describes the block at which the node has halted, or returns nil. It runs on the loop.
func (g *guard) haltReport(at progress) *wire.Halt {
	if !g.halted(at) {
		return nil
	}
	a := g.unfinished(at)
	h := &wire.Halt{Height: a.Height, Block: hex.EncodeToString(a.Block[:]), Refused: wire.HexIDs(g.refusedIn(a.Block))}
	if a.Transaction != (ledger.Hash{}) {
		h.Transaction = hex.EncodeToString(a.Transaction[:])
	}
	if b := g.attempts.waiting; b != nil {
		for _, tx := range b.Txs {
			if tx.ID == a.Transaction {
				h.Signers = wire.HexIDs(tx.Tx.Signers)
			}
		}
	}
	return h
}

// logHalt logs that the node has started in the halted state.
func (g *guard) logHalt(at progress) {
	if h := g.haltReport(at); h != nil {
		g.cfg.Log.Error("HALTED: this node crashed twice in one block and does not execute it again", "height",
			h.Height, "block", h.Block,
			"transaction", h.Transaction, "then", `see "A block crashes the nodes" in docs/guides/member/operations.md`)
	}
}

// ErrNotHalted means that Retry has nothing to do.
var ErrNotHalted = errors.New("the node has not halted")

// Retry makes the halted node in dir begin its block again, and returns the block's height. The node may be running. It
// gets two more attempts. Retry returns ErrNotHalted if the node has attempts left.
func Retry(fsys vfs.FS, dir string) (height uint64, err error) {
	name := path.Join(dir, layout.Executing)
	raw, err := durablefs.Read(fsys, name, layout.MaxAttempt)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	a := layout.ParseAttempt(raw)
	if a.Count < maxAttempts {
		return 0, ErrNotHalted
	}
	if err := fsys.Remove(name); err != nil {
		return 0, err
	}
	return a.Height, durablefs.SyncDir(fsys, dir)
}

// noticeRetry resets the count if Retry has removed the file. It runs on the loop, once per tick.
func (g *guard) noticeRetry() error {
	if g.attempts.unfinished.Count < maxAttempts {
		return nil
	}
	there, err := durablefs.Exists(g.cfg.FS, path.Join(g.cfg.Dir, layout.Executing))
	if err != nil {
		return err
	}
	if there {
		return nil
	}
	g.cfg.Log.Warn("the admin has asked this node to try the block again", "height", g.attempts.unfinished.Height)
	old := g.attempts.file
	if err := g.openAttempts(); err != nil {
		return err
	}
	return old.Close()
}

// close closes the file of attempts, if it is open.
func (g *guard) close() error {
	if g.attempts.file == nil {
		return nil
	}
	return g.attempts.file.Close()
}
