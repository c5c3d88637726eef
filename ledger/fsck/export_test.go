package fsck

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// FoldBlocks runs the chain over blocks of leaves; genesis is what a genesis block gives, or nil.
func FoldBlocks(deep bool, genesis [][]byte, blocks ...[][]byte) []Finding {
	c := &checker{cfg: Config{Deep: deep}, genesis: genesis}
	c.tree = &tree{c: c}
	c.chain = newChain(c)
	for _, b := range blocks {
		for _, raw := range b {
			c.chain.leaf(raw)
		}
	}
	c.chain.end()
	return c.chain.findings
}

// ReadTree runs the trees over the log files of a directory that need not fold.
func ReadTree(fs vfs.FS, dir string, size uint64, root ledger.Hash) []Finding {
	c := &checker{cfg: Config{Dir: dir}, fs: readOnly{fs}, files: map[string]int64{}}
	if err := c.list(""); err != nil {
		panic(err)
	}
	c.tree = &tree{c: c, size: size, leaf: func([]byte) {}, roots: map[uint64]tlog.Hash{}}
	c.tree.run()
	c.tree.compareRoots(anchor{size, root, "the test", true})
	return c.findings
}

// Guard runs f as everything of Pebble's is run.
func Guard(f func() error) error { return guard(f) }

// Fatal is what Pebble calls when it cannot go on.
func Fatal() { quiet{}.Fatalf("") }

// CompareLogs holds checkpoint files against the logs that blocks of leaves open. missing: the newest log has none.
func CompareLogs(newest uint64, missing bool, sealed []*tlog.Verified, blocks ...[][]byte) []Finding {
	c := &checker{folded: true, newest: newest, missing: missing, sealed: sealed}
	c.foldBlocks(blocks)
	c.compareLogs()
	return append(c.chain.findings, c.findings...)
}

// CompareLeftOut holds what a member signed, and how a log opened for it, against the logs that blocks of leaves open.
func CompareLeftOut(memory *commit.Signed, o *ledger.Opening, blocks ...[][]byte) []Finding {
	c := &checker{folded: true, newest: memory.Log, memory: memory}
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
			c.chain.leaf(raw)
		}
		c.tree.roots[c.chain.st.Size()] = c.chain.st.Root()
	}
	c.want.size = c.chain.st.Size()
}

// CompareMemory holds a signer memory of a log against the newest log that has a checkpoint, and the newest that opened
// here.
func CompareMemory(log, newest, begun uint64) []Finding {
	c := &checker{newest: newest, begun: begun, memory: &commit.Signed{Statement: commit.Statement{Log: log}}}
	c.compareMemory()
	return c.findings
}
