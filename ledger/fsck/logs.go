package fsck

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A channel's numbered logs share one Merkle tree, whose files are in the directory of log 0. Each log has its own
// directory with a checkpoint file. A sealed log's file no longer changes, and its tree is never larger than the tree
// that the next log began with.

// logs finds the checkpoint files and the number of the newest log. It takes that number from the final record's
// checkpoint, if that verifies.
func (c *checker) logs(final *tlog.Verified) {
	var numbers []uint64
	for name := range c.files {
		if n, ok := logOf(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	switch {
	case final != nil:
		c.newest = final.Log()
	case len(numbers) > 0:
		c.newest = numbers[len(numbers)-1]
	}
	for _, n := range numbers {
		switch {
		case n > c.newest:
			c.differs(checkpointOf(n), "belongs to log %d, but the newest is %d", n, c.newest)
		case n < c.newest:
			if v := c.checkpoint(n); v != nil {
				c.sealed = append(c.sealed, v)
			}
		}
	}
}

// logOf returns the log number in the path of a checkpoint file.
func logOf(name string) (uint64, bool) {
	text, ok := strings.CutSuffix(strings.TrimPrefix(name, "log/"), "/"+layout.Checkpoint)
	n, err := strconv.ParseUint(text, 10, 64)
	return n, ok && err == nil && checkpointOf(n) == name
}

// checkpoint reads and verifies a log's checkpoint file. On failure it reports a difference and returns nil.
func (c *checker) checkpoint(log uint64) *tlog.Verified {
	name := checkpointOf(log)
	raw, ok := c.read(name, tlog.MaxNote)
	if !ok || len(c.policies) == 0 {
		return nil
	}
	v, err := c.verify(raw)
	if err != nil {
		c.differs(name, "does not verify: %v", err)
		return nil
	}
	if v.Log() != log {
		c.differs(name, "does not verify: it belongs to log %d", v.Log())
		return nil
	}
	return v
}

// compareLogs compares the checkpoint files with the openings in the log.
func (c *checker) compareLogs() {
	if !c.folded {
		return
	}
	if last := c.chain.st.Channel().Log; last > c.newest {
		c.differs(layout.Index, "the last block belongs to log %d, but the newest checkpoint to log %d", last, c.newest)
	}
	for _, v := range c.sealed {
		name := checkpointOf(v.Log())
		if root := c.tree.roots[v.Size]; v.Size > c.want.size || root != v.Root {
			c.differs(name, "the tree has a different root at size %d", v.Size)
			continue
		}
		for _, b := range c.chain.begins {
			if b.log > v.Log() && v.Size > b.size {
				c.differs(name, "has size %d, but log %d began at size %d", v.Size, b.log, b.size)
				break
			}
		}
	}
	if !c.missing {
		return
	}
	// The node writes the file after the index record, when it is idle or at the next start. A crash can come in
	// between.
	n := len(c.chain.begins)
	if n > 0 && c.chain.begins[n-1].log == c.newest &&
		c.chain.st.Channel().Height-c.chain.begins[n-1].height >= ledger.MaxPending {
		c.differs(checkpointOf(c.newest), "is missing")
		return
	}
	c.note(checkpointOf(c.newest),
		"is missing; this is normal after a crash at the start of a log, and the next start writes it")
}
