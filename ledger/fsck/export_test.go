package fsck

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// CheckWith is like Check, but takes the facts in place of the engines.
func CheckWith(cfg Config, facts state.Facts) ([]Finding, Summary, error) { return check(cfg, facts) }

// FoldBlocks checks a series of blocks. The genesis argument has the entries of the genesis block, or is nil.
func FoldBlocks(genesis [][]byte, blocks ...[][]byte) []Finding {
	c := &checker{facts: state.Direct{}, genesis: genesis}
	c.tree = &tree{c: c}
	c.chain = newChain(c)
	for _, b := range blocks {
		for _, raw := range b {
			c.chain.entry(raw)
		}
	}
	c.chain.end()
	return c.chain.findings
}

// ReadTree checks the tiles in a directory, whose entries need not fold.
func ReadTree(fs vfs.FS, dir string, size uint64, root ledger.Hash) []Finding {
	c := &checker{cfg: Config{Dir: dir}, fs: readOnly{fs}, files: map[string]int64{}}
	if err := c.list(""); err != nil {
		panic(err)
	}
	c.tree = &tree{c: c, size: size, onEntry: func([]byte) {}, roots: map[uint64]tlog.Hash{}}
	c.tree.run()
	c.tree.compareRoots(anchor{size, root, "the test", true})
	return c.findings
}

// Guard runs f with the protection that all calls to Pebble have.
func Guard(f func() error) error { return guard(f) }

// Fatal calls the function that Pebble calls on a fatal error.
func Fatal() { quiet{}.Fatalf("") }

// CompareLogs compares checkpoint files with the logs that the blocks open. If missing is set, the newest log has no
// file.
func CompareLogs(newest uint64, missing bool, sealed []*tlog.Verified, blocks ...[][]byte) []Finding {
	c := &checker{facts: state.Direct{}, folded: true, newest: newest, missing: missing, sealed: sealed}
	c.foldBlocks(blocks)
	c.compareLogs()
	return append(c.chain.findings, c.findings...)
}

// CompareLeftOut compares a member's signer memory and opening with the logs that the blocks open.
func CompareLeftOut(memory *commit.Signed, o *ledger.Opening, blocks ...[][]byte) []Finding {
	c := &checker{facts: state.Direct{}, folded: true, newest: memory.Log, memory: memory}
	c.foldBlocks(blocks)
	c.compareMemory()
	c.startsElsewhere(o)
	return append(c.chain.findings, c.findings...)
}

func (c *checker) foldBlocks(blocks [][][]byte) {
	c.tree = &tree{c: c, roots: map[uint64]tlog.Hash{}}
	c.chain = newChain(c)
	for _, b := range blocks {
		for _, raw := range b {
			c.chain.entry(raw)
		}
		c.tree.roots[c.chain.st.Size()] = c.chain.st.Root()
	}
	c.want.size = c.chain.st.Size()
}

// CompareMemory compares the log number of a signer memory with the newest log that has a checkpoint, and with the
// newest that this node opened.
func CompareMemory(log, newest, begun uint64) []Finding {
	c := &checker{newest: newest, begun: begun, memory: &commit.Signed{Statement: commit.Statement{Log: log}}}
	c.compareMemory()
	return c.findings
}
