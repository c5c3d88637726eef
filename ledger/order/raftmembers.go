package order

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The Raft configuration follows the ledger's member sets. Once a set is active in the final state, the leader changes
// the configuration one member at a time. Each follower checks those changes against the sets that it has executed. A
// new member first receives the log as a non-voter, and becomes a voter when it has caught up.

// memberSteps is the number of consecutive member sets that one configuration may mix. Member sets can change faster
// than the configuration follows.
const memberSteps = 4

// configuration decodes a configuration from a peer. It recovers from the library's panic on invalid input.
func configuration(data []byte) (c raft.Configuration, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = invalidMessage("a configuration that does not decode")
		}
	}()
	return raft.DecodeConfiguration(data), nil
}

// checkConfiguration returns an error unless the encoded configuration matches a known member set or is a step between
// consecutive known sets.
func checkConfiguration(data []byte, known [][]string) error {
	c, err := configuration(data)
	if err != nil {
		return err
	}
	voters := map[string]bool{}
	all := map[string]bool{}
	for _, s := range c.Servers {
		if string(s.ID) != string(s.Address) || all[string(s.ID)] ||
			s.Suffrage != raft.Voter && s.Suffrage != raft.Nonvoter {
			return invalidMessage("a configuration with %q at %q", s.ID, s.Address)
		}
		all[string(s.ID)] = true
		voters[string(s.ID)] = s.Suffrage == raft.Voter
	}
	for i := range known {
		stay := slices.Clone(known[i])
		any := map[string]bool{}
		for _, set := range known[i:min(len(known), i+memberSteps)] {
			stay = slices.DeleteFunc(stay, func(name string) bool { return !slices.Contains(set, name) })
			for _, name := range set {
				any[name] = true
			}
			ok := !slices.ContainsFunc(stay, func(name string) bool { return !voters[name] })
			for name := range all {
				ok = ok && any[name]
			}
			if ok {
				return nil
			}
		}
	}
	return fmt.Errorf("%w: a configuration that matches no known member set", errMessage)
}

// isolateConfiguration truncates a batch so that a configuration entry is sent in a message of its own. A follower
// rejects a configuration until it has executed the block that caused it, and must not reject that block along with it.
func isolateConfiguration(entries []*raft.Log) []*raft.Log {
	for i, e := range entries {
		if e.Type == raft.LogConfiguration && e.Index > 1 {
			return entries[:max(i, 1)]
		}
	}
	return entries
}

// progress records the highest log index that each peer has acknowledged.
type progress struct {
	mu sync.Mutex
	of map[string]uint64
}

func (x *progress) note(peer string, index uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = map[string]uint64{}
	}
	x.of[peer] = index
}

func (x *progress) get(peer string) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.of[peer]
}

// membership keeps the Raft configuration in line with the member sets, and knows who can vote and lead.
type membership struct {
	cfg       *RaftConfig
	life      *lifecycle
	transport *transport
	changing  sync.Mutex // allows one configuration change at a time
}

// followMembers updates the Raft configuration to the current member set while this member leads.
func (m *membership) followMembers() {
	every := time.NewTicker(m.cfg.Heartbeat)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-m.life.ctx.Done():
			return
		}
		if engine, err := m.life.running(); err == nil && engine.State() == raft.Leader {
			if err := m.step(engine); err != nil && m.life.ctx.Err() == nil {
				m.cfg.Log.Warn("cannot update the Raft configuration to the member set yet", "err", err)
			}
		}
	}
}

// awaitRemovals waits until the configuration contains no member that a delivered block has removed. Otherwise the
// library would send that member the next block, which it may not see. The configuration changes once the removing
// block is final, and no later block could be cosigned before then anyway. A leader that was itself removed does not
// wait, because its app assembles no more blocks.
func (m *membership) awaitRemovals(ctx context.Context) error {
	again := time.NewTicker(m.cfg.Heartbeat / 10)
	defer again.Stop()
	for {
		known := m.cfg.Known()
		newest := known[len(known)-1]
		f := m.life.library().GetConfiguration()
		if err := f.Error(); err != nil {
			return err
		}
		left := slices.ContainsFunc(f.Configuration().Servers, func(s raft.Server) bool {
			return !slices.Contains(newest, string(s.ID))
		})
		if !left || !slices.Contains(newest, m.cfg.Self) {
			return nil
		}
		_ = m.step(m.life.library()) // followMembers logs any error
		select {
		case <-again.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// voters returns the names of the voters in the newest configuration.
func (m *membership) voters() (names []string) {
	for _, s := range m.life.library().GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			names = append(names, string(s.ID))
		}
	}
	return names
}

// soleVoter reports whether this member wins an election with its own vote.
func (m *membership) soleVoter() bool {
	return slices.Equal(m.voters(), []string{m.cfg.Self}) && !m.transport.rejoining.Load()
}

// handOver transfers leadership to the most up-to-date voter that may lead. The library's own choice might be an
// excluded member, which would lose the election and then reject entries because of its higher term.
func (m *membership) handOver(engine *raft.Raft) {
	f := engine.GetConfiguration()
	if engine.State() != raft.Leader || f.Error() != nil {
		return
	}
	var to raft.Server
	for _, s := range f.Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != m.cfg.Self && m.transport.mayLead(string(s.ID)) &&
			(to.ID == "" || m.transport.progress.get(string(s.ID)) > m.transport.progress.get(string(to.ID))) {
			to = s
		}
	}
	if to.ID != "" {
		_ = engine.LeadershipTransferToServer(to.ID, to.Address).Error() // if this fails, the members hold an election
	}
}

// removesItself reports whether this member is leaving, and must lead until it has removed itself. Nobody can dial a
// removed member for its vote, so one other voter could not win an election.
func (m *membership) removesItself() bool {
	known := m.cfg.Known()
	return !slices.Contains(known[len(known)-1], m.cfg.Self) && len(m.voters()) <= 2
}

// step makes the next configuration change, if one is needed.
func (m *membership) step(engine *raft.Raft) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	names, _ := m.cfg.Now()
	if !slices.Contains(names, m.cfg.Self) && !m.removesItself() {
		m.handOver(engine) // the next leader removes this member
		return nil
	}
	f := engine.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	change := next(f.Configuration().Servers, names, func(name string) bool {
		return hasCaughtUp(m.transport.progress.get(name), engine.AppliedIndex())
	})
	if change == nil {
		return nil
	}
	// Entries after this barrier are sent with a commit index that covers all earlier entries. A follower can then
	// execute the membership change before it checks the configuration.
	if err := m.life.await(m.life.ctx, engine.Barrier(m.cfg.Stuck)); err != nil {
		return err
	}
	return m.life.await(m.life.ctx, change(engine, m.cfg.Stuck))
}

// hasCaughtUp reports whether a member that has acknowledged the Raft index stored may vote. A member that has never
// answered has not caught up, however short the log is.
func hasCaughtUp(stored, applied uint64) bool { return stored > 0 && stored+2*maxEntries >= applied }

// next returns the next configuration change, or nil. It adds new members as non-voters, promotes them when they have
// caught up, and then removes members that have left.
func next(
	have []raft.Server, want []string, caughtUp func(name string) bool,
) func(*raft.Raft, time.Duration) raft.IndexFuture {
	has := map[string]raft.ServerSuffrage{}
	for _, s := range have {
		has[string(s.ID)] = s.Suffrage
	}
	for _, name := range want {
		id := raft.ServerID(name)
		at := raft.ServerAddress(name)
		suffrage, there := has[name]
		switch {
		case !there:
			return func(r *raft.Raft, d time.Duration) raft.IndexFuture { return r.AddNonvoter(id, at, 0, d) }
		case suffrage != raft.Voter && caughtUp(name):
			return func(r *raft.Raft, d time.Duration) raft.IndexFuture { return r.AddVoter(id, at, 0, d) }
		}
	}
	for _, s := range have {
		if !slices.Contains(want, string(s.ID)) {
			return func(r *raft.Raft, d time.Duration) raft.IndexFuture { return r.RemoveServer(s.ID, 0, d) }
		}
	}
	return nil
}
