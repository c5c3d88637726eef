package commit

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
)

// A sealPool holds the members' requests for a seal, and their seals. It decides when this member seals a log, and
// where the next log may start.
type sealPool struct {
	chain    *chain
	self     *identity
	memory   *signerMemory
	certs    *certificates
	verifier *verifier

	wants map[string]uint64 // the log that each peer wants sealed, by cosigner name
	want  *uint64           // the log that this member wants sealed

	byLog map[uint64]map[ledger.Hash]*ledger.SealMessage // by log and block key
	own   *ledger.SealMessage                            // this member's durable seal
}

// enterLog discards the seals of earlier logs, after the chain has entered a new one.
func (sp *sealPool) enterLog() {
	sp.own = nil
	for log := range sp.byLog {
		if log < sp.chain.log {
			delete(sp.byLog, log)
		}
	}
}

// wantsOf returns the log that each member wants sealed, highest first. If others is set, it omits this member. A
// request to seal a log also applies to all earlier logs.
func (sp *sealPool) wantsOf(others bool) (logs []uint64) {
	for _, x := range sp.chain.finalElectors().next.members {
		switch w, ok := sp.wants[x.name]; {
		case x.name == sp.self.name && !others && sp.want != nil:
			logs = append(logs, *sp.want)
		case x.name != sp.self.name && ok:
			logs = append(logs, w)
		}
	}
	slices.Sort(logs)
	slices.Reverse(logs)
	return logs
}

// next returns the seal that this member must sign next, or nil. After a crash, it returns the same seal again.
func (sp *sealPool) next() *ledger.Seal {
	key, ok := sp.self.sealKey()
	if !ok {
		return nil
	}
	seal := &ledger.Seal{Version: 1, Channel: sp.chain.channel(), Key: key}
	b := sp.chain.finalElectors().next
	if logs := sp.wantsOf(false); len(logs) >= b.quorum {
		if log := logs[b.quorum-1]; log >= sp.chain.log && log >= sp.memory.promises.Sealed {
			seal.Log = log
			seal.Position = sp.certs.highestPosition()
			return seal
		}
	}
	if p := sp.memory.promises.Position; p != nil && sp.memory.promises.Sealed > sp.chain.log && sp.own == nil {
		seal.Log = sp.memory.promises.Sealed - 1
		seal.Position = *p
		return seal
	}
	return nil
}

func (sp *sealPool) keep(s *ledger.SealMessage) {
	if sp.byLog[s.Decoded.Log] == nil {
		sp.byLog[s.Decoded.Log] = map[ledger.Hash]*ledger.SealMessage{}
	}
	if sp.byLog[s.Decoded.Log][s.Decoded.Key] == nil {
		sp.byLog[s.Decoded.Log][s.Decoded.Key] = s
	}
}

// candidateStarts returns the positions in the seals at which a log may start, highest first. A position qualifies if
// it is the final position or has a valid certificate.
func (sp *sealPool) candidateStarts(log uint64) (out []ledger.Position) {
	for _, key := range sortedKeys(sp.byLog[log-1]) {
		p := sp.byLog[log-1][key].Decoded.Position
		if !slices.Contains(out, p) && (p == sp.chain.finalPosition() || sp.certificateOf(p, log) != nil) {
			out = append(out, p)
		}
	}
	slices.SortStableFunc(out, func(a, b ledger.Position) int { return b.Compare(a) })
	return out
}

// certificateOf returns a valid certificate for a position, or nil. It looks at this member's own certificate and at
// those that came with the seals of the previous log.
func (sp *sealPool) certificateOf(p ledger.Position, log uint64) *ledger.QuorumCertificate {
	if sp.certs.newest != nil && sp.certs.newest.Position() == p {
		return sp.certs.newest
	}
	for _, key := range sortedKeys(sp.byLog[log-1]) {
		if c := sp.byLog[log-1][key].Certificate; c != nil && c.Position() == p && sp.verifier.validCertificate(c) {
			return c
		}
	}
	return nil
}

// collect adds all eligible seals to an opening, and reports whether they form the required quorums.
func (sp *sealPool) collect(o *ledger.Opening, e electors) bool {
	both := []*committee{e.now, e.next}
	members := map[uint64]bool{} // by member number, so that a member with a new block key counts in both sets
	for _, key := range sortedKeys(sp.byLog[o.Log-1]) {
		s := sp.byLog[o.Log-1][key]
		if above := s.Decoded.Position.Compare(o.Start); above > 0 || above == 0 && s.Decoded.Position != o.Start {
			continue
		}
		in := false
		for _, b := range both {
			if x, _ := b.set.ByBlockKey(key); x != nil {
				in = true
				members[x.Number] = true
			}
		}
		if !in {
			continue
		}
		o.Seals = append(o.Seals, s.Seal)
	}
	needed := both
	if o.ShowsFinal() {
		needed = both[1:]
	}
	return !slices.ContainsFunc(needed, func(b *committee) bool {
		n := 0
		for i := range b.set.Members {
			if members[b.set.Members[i].Number] {
				n++
			}
		}
		return n < b.quorum
	})
}
