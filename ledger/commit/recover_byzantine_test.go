package commit_test

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// propose has the leader of a log send a block to the members, honestly or not.
func (t *recoverySim) propose(log uint64) {
	o := t.orderer(log)
	c := t.members[o.leader]
	if !c.knows(c) {
		o.leader, o.view = t.rng.IntN(t.n), o.view+1 // a majority elects another leader
		return
	}
	if !c.up() || c.m.Log() != log {
		return
	}
	if !c.dishonest {
		if c.behind() || c.m.Pending() >= ledger.MaxPending || c.busy() {
			return
		}
		at := [2]uint64{c.m.Head().Channel().Height, o.view}
		if o.signed[at] {
			// The leader has already signed a block for this height and view, which had no effect, so it steps down.
			o.lead(t)
			return
		}
		if b := t.nextBlock(o, c, o.view); b != nil {
			o.signed[at] = true
			for i := range o.given {
				o.given[i] = append(o.given[i], b)
			}
		}
		return
	}
	t.stats["dishonest proposals"]++
	if !t.fewerFaults && t.rng.IntN(5) == 0 {
		t.signTwice(o, c, func(int) bool { return t.rng.IntN(2) == 0 })
		return
	}
	switch t.rng.IntN(5) {
	case 0, 1: // two different blocks, in the same view or in consecutive views
		a := t.nextBlock(o, c, o.view)
		view := o.view
		if t.rng.IntN(3) == 0 {
			view++
		}
		b := t.nextBlock(o, c, view)
		if a == nil || b == nil {
			return
		}
		for i := range o.given {
			o.given[i] = append(o.given[i], []*ledger.Block{a, b}[t.rng.IntN(2)])
		}
	case 2: // a block for only some members
		if b := t.nextBlock(o, c, o.view); b != nil {
			for i := range o.given {
				if t.rng.IntN(2) == 0 {
					o.given[i] = append(o.given[i], b)
				}
			}
		}
	case 3: // a block that overwrites undelivered ones
		if b := t.nextBlock(o, c, o.view); b != nil {
			for i, m := range t.members {
				if m.up() && m.m.Log() == log && m.next < len(o.given[i]) {
					o.given[i] = o.given[i][:m.next]
				}
				o.given[i] = append(o.given[i], b)
			}
		}
	default: // a branch from any known block
		at := t.nearHead(c)
		if at == nil {
			return
		}
		b := t.blockOn(o, c, at.block, o.view)
		for i := range o.given {
			if b != nil && t.rng.IntN(2) == 0 {
				o.given[i] = append(o.given[i], b)
			}
		}
	}
}

// nearHead returns a random executed block near a member's head.
func (t *recoverySim) nearHead(c *recoveryMember) *executedBlock {
	height := c.m.Head().Channel().Height
	height -= min(height, uint64(t.rng.IntN(3)))
	if height == 0 || len(t.made[height]) == 0 {
		return nil
	}
	return t.nodes[t.made[height][t.rng.IntN(len(t.made[height]))]]
}

// nextBlock returns a block on top of a member's own head.
func (t *recoverySim) nextBlock(o *simOrderer, c *recoveryMember, view uint64) *ledger.Block {
	on := c.m.Head().Channel()
	var opening *ledger.SignedOpening
	if on.Log < c.m.Log() {
		if opening = t.opened(c); opening == nil {
			return nil
		}
	}
	return t.newBlock(c, opening, on, view)
}

// blockOn returns a block on top of the given block, which must be in the member's log.
func (t *recoverySim) blockOn(o *simOrderer, c *recoveryMember, on *ledger.Block, view uint64) *ledger.Block {
	h := on.Header
	if h.Log != c.m.Log() {
		return nil
	}
	return t.newBlock(c, nil, record.Channel{
		Channel: t.c.Channel, Log: h.Log, Height: h.Height, Header: on.Hash, Time: h.Time,
	}, view)
}

func (t *recoverySim) newBlock(
	c *recoveryMember, opening *ledger.SignedOpening, on record.Channel, view uint64,
) *ledger.Block {
	tx := t.txs[t.next%len(t.txs)] // a reused transaction is a replay, but its block is still valid
	t.next++
	txs, key := [][]byte{tx}, name(c.id)+"/block"
	if t.changesMembers {
		x := t.nodes[on.Header]
		if key = t.keyOf(c, x.after); key == "" {
			return nil
		}
		txs = append(t.change(x, max(c.clock(), on.Time+1), opening != nil), txs...)
	}
	b, _, err := t.c.BlockOf(key, opening, on, c.clock().Time(), view, txs...)
	if err != nil {
		t.oracle.fail("%s cannot build a block: %v", name(c.id), err)
		return nil
	}
	return b
}

// opened returns the opening of a member's current log.
func (t *recoverySim) opened(c *recoveryMember) *ledger.SignedOpening {
	if o := c.disk.opened; o != nil && o.Decoded.Log == c.m.Log() {
		return &o.Opening
	}
	return nil
}

// lie has a dishonest member send false messages to some members.
func (t *recoverySim) lie() {
	liars := slices.DeleteFunc(slices.Clone(t.members), func(c *recoveryMember) bool { return !c.dishonest || !c.up() })
	if len(liars) == 0 || t.calm {
		return
	}
	c := liars[t.rng.IntN(len(liars))]
	var in []commit.Input
	t.stats["lies"]++
	switch t.rng.IntN(8) {
	case 0, 1:
		in = t.falseVotes(c)
	case 2:
		in = t.falseCosignatures(c)
	case 3, 4:
		in = t.falseSeals(c)
	case 5:
		w := commit.Wanted{
			Member: t.names[c.id],
			Log:    c.m.Log() + []uint64{0, 0, 1, 1 << 60}[t.rng.IntN(4)],
			None:   t.rng.IntN(3) == 0,
		}
		in = []commit.Input{w}
	default:
		in = t.falseOpenings(c)
	}
	for _, x := range in {
		for _, p := range t.members {
			if p != c && t.rng.IntN(3) > 0 {
				t.flight = append(t.flight, envelope{c.id, p.id, x})
			}
		}
	}
}

func (t *recoverySim) falseVotes(c *recoveryMember) (in []commit.Input) {
	own := t.anyKey(c)
	key := t.private[own]
	height := c.m.Final().Channel().Height + uint64(t.rng.IntN(4))
	for _, hash := range t.made[height] {
		b := t.nodes[hash].block
		v := &ledger.LogVote{
			Version: 1, Channel: t.c.Channel, Log: b.Header.Log, Height: height, Header: hash, Key: own,
		}
		in = append(in, commit.Vote{
			Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, key), Header: &b.Signed, Decoded: v},
		})
	}
	for _, s := range t.openings {
		hash := s.Opening.Hash()
		if t.rng.IntN(4) > 0 || s.Decoded.Log <= c.m.Log() {
			continue
		}
		v := &ledger.LogVote{
			Version: 1, Channel: t.c.Channel, Log: s.Decoded.Log, Height: s.Decoded.Start.Height,
			Header: s.Decoded.Start.Header, Key: own, Opening: &hash,
			Final: s.Decoded.ShowsFinal() != (t.rng.IntN(4) == 0),
		}
		in = append(in, commit.Vote{Message: &ledger.VoteMessage{Vote: ledger.SignVote(v, key), Decoded: v}})
	}
	return in
}

func (t *recoverySim) falseCosignatures(c *recoveryMember) (in []commit.Input) {
	height := c.m.Final().Channel().Height + uint64(t.rng.IntN(4))
	key := t.anyCosigningKey(c)
	for _, hash := range t.made[height] {
		x := t.nodes[hash]
		cp := tlog.Checkpoint{
			Origin: t.c.Set.Origin(c.m.Log() - min(c.m.Log(), uint64(t.rng.IntN(2)))),
			Size:   x.size,
			Root:   x.root,
		}
		if t.rng.IntN(8) == 0 {
			cp.Root[0] ^= 1
		}
		s := commit.Cosigned{
			Checkpoint: cp,
			Signature:  tlog.Cosign(cp, t.names[c.id], uint64(c.clock()/1000), t.private[idOf(key)]),
		}
		t.oracle.cosigned(s)
		in = append(in, s)
	}
	return in
}

// position returns a random position: that of a real certificate, of a real block in a possibly wrong log, or of
// nothing.
func (t *recoverySim) position(c *recoveryMember) (ledger.Position, *ledger.QuorumCertificate) {
	log := c.m.Log()
	switch r := t.rng.IntN(4); {
	case r < 2 && len(t.certs) > 0:
		x := t.certs[t.rng.IntN(len(t.certs))]
		return x.Position(), x
	case r == 2 && c.m.Head().Channel().Height > 0:
		if x := t.nearHead(c); x != nil {
			return ledger.Position{Log: log + uint64(t.rng.IntN(3)), Height: x.height, Header: x.block.Hash}, nil
		}
	}
	return ledger.Position{
		Log:    log,
		Height: c.m.Final().Channel().Height + uint64(t.rng.IntN(3)),
		Header: ledger.Hash{byte(t.rng.IntN(3))},
	}, nil
}

func (t *recoverySim) falseSeals(c *recoveryMember) []commit.Input {
	p, cert := t.position(c)
	log := max(p.Log, c.m.Log()+uint64(t.rng.IntN(2)))
	s := &ledger.Seal{Version: 1, Channel: t.c.Channel, Log: log, Position: p, Key: t.anyKey(c)}
	m := &ledger.SealMessage{Seal: ledger.SignSeal(s, t.private[s.Key]), Certificate: cert, Decoded: s}
	t.seals[log] = append(t.seals[log], m)
	return []commit.Input{commit.Sealed{Message: m}}
}

// falseOpenings returns openings of a log that the dishonest member may propose and has seals for. They may omit seals,
// have a false start, or contradict each other.
func (t *recoverySim) falseOpenings(c *recoveryMember) (in []commit.Input) {
	var of []uint64
	set := t.anySet()
	for log := range uint64(12) {
		if len(t.seals[log]) > 0 && log >= c.m.Log() && slices.Contains(t.keys[c.id], set.Proposer(log+1)) {
			of = append(of, log)
		}
	}
	if len(of) == 0 {
		return nil
	}
	log := of[t.rng.IntN(len(of))]
	most := t.n - t.f
	if t.changesMembers {
		most = int(set.Quorum) + t.rng.IntN(3)
	}
	for range 1 + t.rng.IntN(2) {
		o := &ledger.Opening{Version: 1, Channel: t.c.Channel, Log: log + 1, Key: set.Proposer(log + 1)}
		taken := map[ledger.Hash]bool{}
		for _, i := range t.rng.Perm(len(t.seals[log])) {
			s := t.seals[log][i]
			if len(o.Seals) < most && !taken[s.Decoded.Key] {
				taken[s.Decoded.Key] = true
				o.Seals = append(o.Seals, s.Seal)
				if len(o.Seals) == 1 || s.Decoded.Position.Compare(o.Start) > 0 {
					o.Start = s.Decoded.Position
				}
			}
		}
		if t.rng.IntN(3) == 0 {
			o.Start, _ = t.position(c)
		}
		if o.Start.Log > log {
			continue
		}
		t.addStartProof(c, o)
		s := ledger.SignOpening(o, t.private[o.Key])
		d, err := s.Decode()
		if err != nil {
			continue
		}
		m := &ledger.OpeningMessage{Opening: s, Decoded: d}
		t.openings = append(t.openings, m)
		t.stats["dishonest openings"]++
		in = append(in, commit.Opening{Message: m})
	}
	return in
}

// addStartProof adds a real or forged proof of its start to an opening.
func (t *recoverySim) addStartProof(c *recoveryMember, o *ledger.Opening) {
	for _, x := range t.certs {
		if x.Position() == o.Start {
			o.Certificate = x
			return
		}
	}
	if len(c.disk.cosigners) > 0 && t.rng.IntN(4) > 0 {
		o.Final = &ledger.Finality{Log: o.Start.Log}
		for _, s := range c.disk.cosigners {
			o.Final.Cosigners = append(o.Final.Cosigners, ledger.Cosignature{ID: uint64(s.ID), Bytes: s.Bytes})
		}
		return
	}
	if len(t.certs) == 0 {
		return
	}
	x := *t.certs[t.rng.IntN(len(t.certs))]
	x.Log, x.Height, x.Header = o.Start.Log, o.Start.Height, o.Start.Header
	o.Certificate = &x
}
