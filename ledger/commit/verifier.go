package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A verifier checks certificates and openings against the chain. It caches the results until the final state or the
// open log changes.
type verifier struct {
	chain *chain

	results map[verifiedKey]bool
}

// validCertificate reports whether a certificate is valid, and caches the result. If the certified block is missing, it
// must be above the final block, and the check assumes that the member set does not change in between.
func (vf *verifier) validCertificate(c *ledger.QuorumCertificate) bool {
	i := vf.chain.stateIndex(c.Height, c.Header)
	key := verifiedKey{ledger.Sum(ledger.Encode(c)), i >= 0}
	ok, known := vf.results[key]
	if !known {
		ok = vf.verifyCertificate(c, i)
		vf.results[key] = ok
	}
	return ok
}

// verifiedKey identifies a verified opening or certificate, and whether its block was available for the check.
type verifiedKey struct {
	hash ledger.Hash
	here bool
}

func (vf *verifier) verifyCertificate(c *ledger.QuorumCertificate, i int) bool {
	channel := vf.chain.channel()
	if i >= 0 {
		e := vf.chain.electors(vf.chain.states()[i])
		return e.now.set != nil && c.Check(channel, e.now.set, e.next.set) == nil
	}
	// If the member set changes, some voters are unknown until the block arrives. A quorum of the known voters is
	// reason enough to fetch it.
	set := vf.chain.finalElectors().next.set
	return set != nil && c.Height > vf.chain.finalHeight() && c.Among(set).Check(channel, set, set) == nil
}

// openingRank ranks an opening whose start block may not be here yet. It returns 2 if a quorum voted for the opening, 1
// if it is its proposer's turn, and 0 otherwise. The machine keeps one opening per log and any member can sign one, so
// the rank stops a bad opening from blocking a good one.
func (vf *verifier) openingRank(p *ledger.OpeningMessage) int {
	if c := p.Certificate; c != nil && vf.verifyCertificate(c, vf.chain.stateIndex(c.Height, c.Header)) {
		return 2
	}
	if slices.ContainsFunc(vf.chain.states(), func(s *state.State) bool {
		set := vf.chain.electors(s).next.set
		return set != nil && set.Proposer(p.Decoded.Log) == p.Decoded.Key
	}) {
		return 1
	}
	return 0
}

// plausible reports whether an opening follows from its seals, as far as that can be checked without its start block.
// The opening must have a certificate for the start, and the member set must not change there. In other cases the
// member later receives the start block by catching up from tiles.
func (vf *verifier) plausible(p *ledger.OpeningMessage) bool {
	set := vf.chain.finalElectors().next.set
	d := p.Decoded
	if set == nil || d.Certificate == nil || d.Log <= vf.chain.log {
		return false
	}
	key := verifiedKey{hash: p.Opening.Hash()}
	if _, known := vf.results[key]; !known {
		err := p.Opening.Check(d, vf.chain.channel(), d.Start.Header, d.Start.Height, tlog.Checkpoint{}, set, set)
		vf.results[key] = err == nil
	}
	return vf.results[key]
}

// validOpening reports whether an opening is valid at its start state s. Only successes are cached, because a dishonest
// member could otherwise fill the cache with invalid openings.
func (vf *verifier) validOpening(s *state.State, p *ledger.OpeningMessage) bool {
	key := verifiedKey{p.Opening.Hash(), true}
	if !vf.results[key] && s.CheckOpening(&p.Opening, p.Decoded) == nil {
		vf.results[key] = true
	}
	return vf.results[key]
}
