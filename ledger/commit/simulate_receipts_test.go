package commit_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// issuedReceipt is a receipt that a member issued when the certificate became final there.
type issuedReceipt struct {
	by      int
	height  uint64 // the checkpoint's height
	entry   []byte
	der     []byte
	receipt []byte
}

// issueReceipts has a member issue receipts for the certificates that it has just finalised. Only the first member to
// finalise a certificate issues one, because published checks that all members have the same root.
func (o *oracle) issueReceipts(m *simMember, f commit.Finalise) {
	var note []byte
	for _, p := range f.Blocks {
		for _, index := range o.w.h.published[p.Block.Header.Height] {
			if _, ok := o.given[index]; ok {
				continue
			}
			if note == nil {
				note = o.w.h.note(f.Checkpoint, f.Cosigners)
			}
			receipt, der, err := receiptOf(m.disk.entries, index, note)
			if err != nil {
				o.fail("%s cannot issue a receipt for log index %d: %v", name(m.id), index, err)
				return
			}
			o.given[index] = issuedReceipt{m.id, m.disk.height, m.disk.entries[index], der, receipt}
			o.w.stats["receipts"]++
		}
	}
}

// checkReceipts checks that every issued receipt still verifies offline, and that every honest member has its entry.
func (o *oracle) checkReceipts() {
	for _, index := range slices.Sorted(maps.Keys(o.given)) {
		g := o.given[index]
		if pub, err := verify.Receipt(o.trust[g.height], g.receipt, g.der); err != nil || pub.LogIndex != index {
			o.fail("the receipt for log index %d from %s does not verify: %v", index, name(g.by), err)
		}
		for _, m := range o.w.members {
			if !m.honest() || index >= o.w.h.cps[m.due()].Size {
				continue
			}
			if index >= uint64(len(m.disk.entries)) || !bytes.Equal(m.disk.entries[index], g.entry) {
				o.fail("%s issued a receipt for log index %d, but %s lacks that entry", name(g.by), index, name(m.id))
			}
		}
	}
}

// receiptOf returns a receipt as ledger/node builds it, and its certificate. The certificate is nil if the entry
// publishes none.
func receiptOf(entries [][]byte, index uint64, note []byte) (receipt, der []byte, err error) {
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, nil, err
	}
	path, err := tlog.InclusionProof(leafTile(entries), index, cp.Size)
	if err != nil {
		return nil, nil, err
	}
	extra, der, err := ledger.ReceiptOf(entries[index])
	return (&tlog.Proof{Extra: extra, Index: index, Path: path, Note: note}).Format(), der, err
}

// leafTile serves the hashes of a log that fits in one tile.
type leafTile [][]byte

// ReadTile implements tlog.TileReader.
func (t leafTile) ReadTile(tile tlog.Tile) ([]byte, error) {
	if tile.Level != 0 || tile.Index != 0 || tile.Width > len(t) {
		return nil, fmt.Errorf("no tile %s in a log of %d entries", tile.Path(), len(t))
	}
	var out []byte
	for _, l := range t[:tile.Width] {
		h := tlog.LeafHash(l)
		out = append(out, h[:]...)
	}
	return out, nil
}

// note returns a checkpoint with the cosignatures, and with a log signature from a member at its height.
func (h *history) note(cp tlog.Checkpoint, cosigners []tlog.Signature) []byte {
	log := tlog.SignCheckpoint(cp, cp.Origin, h.c.Key(h.now[h.height[cp.Size]].Witnesses[0].Name+"/log"))
	return tlog.FormatNote(cp, append([]tlog.Signature{log}, cosigners...))
}

// extendTrust records the trust with which a client that has only the genesis policy verifies the next height. After a
// handover, the client must follow the proven chain of member sets.
func (h *history) extendTrust(s *state.State) error {
	height := s.Channel().Height
	if !h.handover(int(height)) {
		h.trust = append(h.trust, h.trust[height])
		return nil
	}
	epoch, _, err := receiptOf(slices.Concat(h.entries...), s.Size()-1,
		h.note(h.cps[height], h.disks[height][0].cosigners))
	if err != nil {
		return err
	}
	t, err := h.trust[0].Follow(&ledger.MemberChain{Version: 1, Links: s.MemberLinks(h.c.Set.Number), Epoch: epoch})
	if err != nil {
		return fmt.Errorf("following the member sets from genesis to height %d: %w", height, err)
	}
	h.trust = append(h.trust, t)
	return nil
}
