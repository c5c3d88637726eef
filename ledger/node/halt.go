package node

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"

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

// attempts tracks the execution of blocks. The loop owns it.
type attempts struct {
	file       vfs.File
	synced     bool           // the file has been synced since it was opened
	unfinished layout.Attempt // the block that an earlier process did not finish; zero if there is none
	waiting    *ledger.Block  // that block, once the node has declined to execute it
}

// write overwrites the file. Without sync, the content survives the process but perhaps not the machine.
func (a *attempts) write(x layout.Attempt, sync bool) error {
	_, err := a.file.WriteAt(x.Encode(), 0)
	if err == nil && sync {
		a.synced, err = true, a.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("recording which block is being executed: %w", err)
	}
	return nil
}

// openAttempts reads the file that an earlier process left, or creates it.
func (n *Node) openAttempts() error {
	name := path.Join(n.cfg.Dir, layout.Executing)
	raw, err := durablefs.Read(n.cfg.FS, name, layout.MaxAttempt)
	if errors.Is(err, fs.ErrNotExist) {
		err = durablefs.Replace(n.cfg.FS, name, layout.Attempt{}.Encode())
	}
	if err != nil {
		return fmt.Errorf("opening %s: %w", layout.Executing, err)
	}
	file, err := n.cfg.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("opening %s: %w", layout.Executing, err)
	}
	n.attempts = attempts{file: file, unfinished: layout.ParseAttempt(raw)}
	return nil
}

// unfinished returns the attempt that an earlier process did not finish. It returns zero if that no longer matters: the
// height is final, a later log starts below it, or a newer statement has arrived.
func (n *Node) unfinished() layout.Attempt {
	a := n.attempts.unfinished
	abandoned := n.opened != nil && n.opened.Decoded.Log > a.Log && n.opened.Decoded.Start.Height < a.Height
	if a.Height <= n.machine.Final().Channel().Height || abandoned || int(a.Refused) != len(n.refusedIn(a.Block)) {
		return layout.Attempt{}
	}
	return a
}

// halted reports whether the node has stopped executing. It runs on the loop.
func (n *Node) halted() bool { return n.unfinished().Count >= maxAttempts }

// execute executes a block for the commit machine, and counts the attempt. An error counts like a crash, because the
// node then stops too. It runs on the loop.
//
// A first attempt costs two small writes and no sync. Only the first block after a start is synced, in case the block
// takes down the whole machine. The last attempt durably names each transaction before it runs.
func (n *Node) execute(parent *state.State, b *ledger.Block) (*state.Executed, error) {
	watch := state.Supervision{Refuse: n.refusedIn(b.Hash)}
	now := layout.Attempt{Log: b.Header.Log, Height: b.Header.Height, Block: b.Hash, Count: 1, Refused: uint32(len(watch.Refuse))}
	afterwards := n.unfinished()
	if afterwards.Block == b.Hash {
		now.Count, afterwards = afterwards.Count+1, layout.Attempt{}
	}
	if now.Count > maxAttempts {
		n.attempts.waiting = b
		return nil, commit.ErrDeferred
	}
	last := now.Count == maxAttempts
	if last {
		n.cfg.Log.Warn("the node stopped while it executed this block, and tries once more", "height", now.Height)
		n.lastAttempt.Lock()
		defer n.lastAttempt.Unlock()
		watch.Running = func(id ledger.Hash) error {
			now.Transaction = id
			return n.attempts.write(now, true)
		}
	}
	if err := n.attempts.write(now, last || !n.attempts.synced); err != nil {
		return nil, err
	}
	x, err := state.ExecuteSupervised(parent, b, n.stateFacts(), watch)
	if err != nil && !errors.Is(err, state.ErrInvalidBlock) {
		return nil, err
	}
	n.attempts.unfinished = afterwards
	if err := n.attempts.write(afterwards, last); err != nil {
		return nil, err
	}
	return x, err
}

// stateFacts returns the facts with which transactions are checked and blocks are executed.
func (n *Node) stateFacts() state.Facts {
	if n.cfg.facts != nil {
		return n.cfg.facts(n.facts)
	}
	return n.facts
}

// haltReport describes the block at which the node has halted, or returns nil. It runs on the loop.
func (n *Node) haltReport() *wire.Halt {
	if !n.halted() {
		return nil
	}
	a := n.unfinished()
	h := &wire.Halt{Height: a.Height, Block: hex.EncodeToString(a.Block[:]), Refused: wire.HexIDs(n.refusedIn(a.Block))}
	if a.Transaction != (ledger.Hash{}) {
		h.Transaction = hex.EncodeToString(a.Transaction[:])
	}
	if b := n.attempts.waiting; b != nil {
		for _, tx := range b.Txs {
			if tx.ID == a.Transaction {
				h.Signers = wire.HexIDs(tx.Tx.Signers)
			}
		}
	}
	return h
}

// logHalt logs that the node has started in the halted state.
func (n *Node) logHalt() {
	if h := n.haltReport(); h != nil {
		n.cfg.Log.Error("HALTED: this node crashed twice in one block and does not execute it again", "height", h.Height, "block", h.Block,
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
func (n *Node) noticeRetry() error {
	if n.attempts.unfinished.Count < maxAttempts {
		return nil
	}
	if there, err := durablefs.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Executing)); there || err != nil {
		return err
	}
	n.cfg.Log.Warn("the admin has asked this node to try the block again", "height", n.attempts.unfinished.Height)
	old := n.attempts.file
	if err := n.openAttempts(); err != nil {
		return err
	}
	return old.Close()
}
