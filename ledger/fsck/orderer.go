package fsck

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// This file has an independent reader for the local orderer's segments. A segment is named <view>-<number>.blocks, with
// both numbers in hexadecimal. Each record is {u32 length, u32 CRC-32C of what follows, u64 view, block}.
const (
	segmentForm   = "%016x-%08x.blocks"
	segmentHeader = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkOrderer reads every segment, and compares its blocks with the log.
func (c *checker) checkOrderer() {
	c.ordered = map[uint64]ledger.Hash{}
	if c.several() {
		c.checkRaft()
		return
	}
	var names []string
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		base, ok := strings.CutPrefix(name, layout.Orderer+"/")
		if !ok {
			continue
		}
		var view, number uint64
		if _, err := fmt.Sscanf(base, segmentForm, &view, &number); err != nil || fmt.Sprintf(segmentForm, view, number) != base {
			c.differs(name, "is not a file that the orderer writes")
			continue
		}
		names = append(names, base)
	}
	for _, base := range names {
		c.segment(base)
	}
}

// several reports whether the consortium has more than one member, and so uses Raft.
func (c *checker) several() bool { return c.members != nil && len(c.members.Members) > 1 }

// checkRaft reports unexpected files in the Raft directory. It does not read Raft's log or snapshots: their final
// blocks are checked in the ledger's log, and the others are not final.
func (c *checker) checkRaft() {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		base, ok := strings.CutPrefix(name, layout.Orderer+"/")
		if number, rest, of := strings.Cut(base, "/"); of && ofLaterLog(number) {
			base = rest
		}
		switch {
		case !ok || base == "raft.db" || strings.HasPrefix(base, "snapshots/"):
		case base == layout.Rejoin:
			c.note(name, "the member lost its Raft log, and will not vote in elections until it has caught up")
		default:
			c.differs(name, "is not a file that the orderer writes")
		}
	}
}

// ofLaterLog reports whether a directory name is a log number above 0. Each log has its own orderer.
func ofLaterLog(name string) bool {
	n, err := strconv.ParseUint(name, 10, 64)
	return err == nil && n > 0 && strconv.FormatUint(n, 10) == name
}

// segment checks one segment file. A crash may have truncated its last record, but not if that block became final.
func (c *checker) segment(base string) {
	name := path.Join(layout.Orderer, base)
	data, ok := c.read(name, 1<<32)
	if !ok {
		return
	}
	var view, number uint64
	fmt.Sscanf(base, segmentForm, &view, &number)
	at, next := 0, uint64(0)
	for len(data) > at {
		raw, recordView, err := cutRecord(data[at:])
		if err != nil {
			c.torn(name, at, err, c.wasFinal(next, view, number))
			return
		}
		b, err := ledger.ParseBlock(raw)
		if err != nil {
			c.differs(name, "the block at byte %d: %v", at, err)
			return
		}
		c.orderedBlock(name, at, b, recordView, view)
		at += segmentHeader + len(raw)
		next = b.Header.Height + 1
	}
}

// wasFinal reports whether the first unreadable record held a block that became final, and so was once complete.
func (c *checker) wasFinal(next, view, number uint64) bool {
	if c.final == nil {
		return false
	}
	if next > 0 {
		return c.final.Height >= next
	}
	return c.final.View == view && number == 0
}

func (c *checker) torn(name string, at int, err error, final bool) {
	if !final {
		c.note(name, "the record at byte %d is truncated (%v); this is normal after a crash", at, err)
		return
	}
	c.differs(name, "the record at byte %d is broken: %v", at, err)
}

func cutRecord(data []byte) (block []byte, view uint64, err error) {
	if len(data) < segmentHeader {
		return nil, 0, fmt.Errorf("%d bytes", len(data))
	}
	n, sum := uint64(binary.BigEndian.Uint32(data)), binary.BigEndian.Uint32(data[4:])
	if n > ledger.MaxBlock || uint64(len(data)) < segmentHeader+n {
		return nil, 0, fmt.Errorf("%d bytes of %d", len(data)-segmentHeader, n)
	}
	if crc32.Checksum(data[8:segmentHeader+n], castagnoli) != sum {
		return nil, 0, fmt.Errorf("the checksum is wrong")
	}
	return data[segmentHeader : segmentHeader+n], binary.BigEndian.Uint64(data[8:]), nil
}

// orderedBlock compares a block from a segment with the log and with the other segments.
func (c *checker) orderedBlock(name string, at int, b *ledger.Block, recordView, segmentView uint64) {
	h := b.Header
	if recordView != h.View || h.View > segmentView {
		c.differs(name, "the block at byte %d has view %d, but is recorded as %d in a segment of view %d", at, h.View, recordView, segmentView)
	}
	if c.members != nil {
		if !c.proposed(h, b) {
			c.differs(name, "the block at byte %d is not signed by a member's block key", at)
		}
	}
	if hash, ok := c.ordered[h.Height]; ok && hash != b.Hash {
		c.differs(name, "the block at byte %d is not the one that another record has at height %d", at, h.Height)
	}
	c.ordered[h.Height] = b.Hash
	if headers := c.chain.headers; c.folded && h.Height < uint64(len(headers)) {
		if headers[h.Height] != b.Hash {
			c.differs(name, "the block at byte %d is not the one that the log has at height %d", at, h.Height)
		}
	} else if previous, ok := c.ordered[h.Height-1]; ok && previous != h.Previous {
		c.differs(name, "the block at byte %d does not follow height %d", at, h.Height-1)
	}
}
