package fsck

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// startsElsewhere reports an opening whose start block is not on the log. This is only a note if the other members
// skipped that log number: this member then opened it alone, and later followed them.
func (c *checker) startsElsewhere(o *ledger.Opening) {
	if slices.ContainsFunc(c.chain.begins, func(b beginning) bool { return b.log == o.Log }) {
		c.differs(layout.Opened, "log %d starts from a header at height %d that differs from the one on the log",
			o.Log, o.Start.Height)
		return
	}
	c.note(layout.Opened, "belongs to log %d, which the other members skipped", o.Log)
}

// checkOpened checks the file that records how the newest log began. It has an opening with a vote certificate, and the
// blocks that lead to the opening's start.
func (c *checker) checkOpened() {
	if _, ok := c.files[layout.Opened]; !ok {
		return
	}
	raw, ok := c.read(layout.Opened, layout.MaxOpened)
	if !ok {
		return
	}
	m, blocks, err := layout.ParseOpened(raw)
	if err != nil {
		c.differs(layout.Opened, "is invalid: %v", err)
		return
	}
	switch {
	case c.members != nil && m.Decoded.Channel != c.channel:
		c.differs(layout.Opened, "belongs to another channel")
		return
	case c.folded && m.Decoded.Start.Height < uint64(len(c.chain.headers)) &&
		m.Decoded.Log <= c.chain.st.Channel().Log &&
		c.chain.headers[m.Decoded.Start.Height] != m.Decoded.Start.Header:
		c.startsElsewhere(m.Decoded)
	}
	c.begun = m.Decoded.Log
	for _, b := range blocks {
		if c.members != nil && !c.proposed(b.Header, b) {
			c.differs(layout.Opened, "its block at height %d is not signed by a member's block key", b.Header.Height)
		}
	}
}
