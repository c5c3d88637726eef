package commit

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
)

// certificates holds the highest quorum certificates that this member knows. They decide what it executes and cosigns.
type certificates struct {
	chain *chain

	newest *ledger.QuorumCertificate // the newest valid certificate
	hint   *ledger.QuorumCertificate // for a missing block; it cannot be fully verified without that block
}

// highestPosition returns the highest position that is certified or final at this member.
func (cs *certificates) highestPosition() ledger.Position {
	p := cs.chain.finalPosition()
	if cs.newest != nil && cs.newest.Position().Compare(p) > 0 {
		return cs.newest.Position()
	}
	return p
}

// signable returns the states that this member may cosign, oldest first. It omits states that no certificate covers,
// and states above a handover that is not final.
func (cs *certificates) signable() []*state.State {
	out := []*state.State{cs.chain.final}
	covered := cs.covered()
	for i, p := range cs.chain.pending {
		if i >= covered {
			break // no quorum has voted for this block or a later one
		}
		out = append(out, p.State)
		if cs.chain.electors(p.State).handover() {
			break
		}
	}
	return out
}

// noteHint keeps a certificate for a missing block as a hint. The certificate is valid only if the member set does not
// change before that block, so the machine uses it only to fetch the block.
func (cs *certificates) noteHint(c *ledger.QuorumCertificate) {
	if c.Log == cs.chain.log && (cs.hint == nil || c.Position().Compare(cs.hint.Position()) > 0) {
		cs.hint = c
	}
}

// keep keeps a verified certificate if it is higher than the current one.
func (cs *certificates) keep(c *ledger.QuorumCertificate) {
	if cs.newest == nil || c.Position().Compare(cs.newest.Position()) > 0 {
		cs.newest = c
	}
}

// covered returns the number of pending blocks that the open log's newest certificate covers.
func (cs *certificates) covered() int {
	if cs.newest == nil || cs.newest.Log != cs.chain.log {
		return 0
	}
	for i, p := range cs.chain.pending {
		if p.Block.Header.Height == cs.newest.Height && p.Block.Hash == cs.newest.Header {
			return i + 1
		}
	}
	return 0
}

// adopt keeps a verified certificate. If its block is missing, it keeps the certificate only as a hint.
func (cs *certificates) adopt(c *ledger.QuorumCertificate) {
	if cs.chain.stateIndex(c.Height, c.Header) >= 0 {
		cs.keep(c)
	} else if c.Opening == nil {
		cs.noteHint(c)
	}
}
