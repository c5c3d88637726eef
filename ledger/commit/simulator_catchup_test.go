package commit_test

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// catchUp copies the final blocks of a random peer, as ledger/node does. It applies their entries, creates a new
// machine, and redelivers the blocks above them. The orderer keeps its position.
func (m *simMember) catchUp() { m.catchUpWith(m.w.randomMember()) }

// catchUpFutureMembers has the members that have not joined yet catch up.
func (w *sim) catchUpFutureMembers() {
	for _, m := range w.members {
		for _, p := range w.members {
			if m.up() && w.oracle.err == nil && !has(w.h.now[m.disk.height], m) && !has(w.h.next[m.disk.height], m) &&
				int(m.disk.height) < m.due() {
				m.catchUpWith(p)
				m.restart()
			}
		}
	}
	w.settle()
}

func has(p *tlog.Policy, m *simMember) bool {
	return slices.ContainsFunc(p.Witnesses, func(x tlog.PolicyWitness) bool { return x.Name == name(m.id) })
}

func (m *simMember) catchUpWith(peer *simMember) {
	w := m.w
	if !m.up() || m.busy() || m.m.Divergence() != nil || peer.byzantine || peer.disk.height <= m.disk.height {
		return
	}
	w.log("%s catches up with %s, height %d", name(m.id), name(peer.id), peer.disk.height)
	w.stats["catches up"]++
	height, cosigners := peer.disk.height, peer.disk.cosigners
	st := m.m.Final()
	for h := m.disk.height + 1; h <= height; h++ {
		var err error
		if st, err = state.Fold(st, w.h.entries[h]); err != nil {
			w.oracle.fail("%s cannot apply height %d: %v", name(m.id), h, err)
			return
		}
		m.disk.store.Put(st.Writes())
		for _, l := range w.h.entries[h] {
			m.disk.frontier.Append(tlog.LeafHash(l))
			m.disk.entries = append(m.disk.entries, l)
		}
		st.Detach()
	}
	m.disk.height, m.disk.cosigners = height, cosigners
	w.oracle.durable(m)
	if w.rng.IntN(8) == 0 {
		m.crash() // a crash after the write, before the machine learns of it
		return
	}
	above := m.m.Above(height)
	m.least = max(m.least, w.h.cps[height].Size)
	if len(above) > 0 {
		w.stats["catches up below its executed blocks"]++
	}
	machine, err := commit.New(commit.Config{
		Final: st, Cosigners: cosigners, Self: w.h.names[m.id], Keys: w.h.vkeys[m.id], Memory: m.m.Memory(),
		Promises: m.disk.promises, BlockKeys: w.h.blockKeys(m.id), MinSize: m.least, Seen: m.m.Traces(),
		Facts: w.h.facts,
	})
	if err != nil {
		w.oracle.fail("%s cannot continue from height %d: %v", name(m.id), height, err)
		return
	}
	m.m = machine
	if w.bug != forgetAbove {
		for _, p := range above {
			m.step(p)
		}
	}
	m.step(w.tickOf())
}

// wipe deletes everything on a member's disk except its keys.
func (m *simMember) wipe() {
	if m.byzantine || m.rolledBack {
		return
	}
	m.w.log("%s is wiped", name(m.id))
	m.w.stats["wiped"]++
	m.crash()
	m.disk = m.w.h.disks[0][m.id].clone()
	m.wiped, m.w.crashBefore = true, true
	m.w.oracle.wiped(m)
}

// recall asks a quorum for a wiped member's newest signature and for their largest final size, as ledger/node does. It
// returns false if too few peers answer.
func (m *simMember) recall() (newest *commit.Signed, least uint64, ok bool) {
	w := m.w
	heard := 1
	for _, p := range w.members {
		if p == m || p.wiped || !p.up() && !p.byzantine {
			continue
		}
		if heard++; p.byzantine {
			continue // a dishonest peer reports nothing
		}
		least = max(least, p.m.Final().Size())
		cp, sig, known := p.m.Trace(w.h.names[m.id])
		if !known || newest != nil && newest.Size >= cp.Size {
			continue
		}
		for _, v := range w.h.now[0].Witnesses {
			if at, ok := tlog.VerifyCosignature(cp, v.Key, sig); ok {
				newest = &commit.Signed{
					Signature: sig,
					Statement: commit.Statement{Size: cp.Size, Root: cp.Root, Time: at},
				}
			}
		}
	}
	if heard < w.h.now[0].Quorum {
		return nil, 0, false
	}
	w.oracle.recalled(m, newest, least)
	if w.bug == recallNothing {
		return nil, 0, true
	}
	return newest, least, true
}
