package order

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// checkedLogs is a log store that validates the leader's own blocks before storing them. Followers validate blocks in
// vet. A member acknowledges only what it stores, so a block commits only if a majority accepts it.
type checkedLogs struct {
	raft.LogStore
	r *Raft
}

// StoreLog implements raft.LogStore.
func (c checkedLogs) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// GetLog implements raft.LogStore. At startup the library reads every entry after its snapshot.
//
// A no-op entry is returned as a barrier, which also has no effect. The library compacts only up to the last entry that
// it passed to the state machine, and never passes no-ops. A leader that sent only no-ops could otherwise fill the
// disk.
func (c checkedLogs) GetLog(index uint64, l *raft.Log) error {
	err := c.LogStore.GetLog(index, l)
	if err != nil {
		return err
	}
	if l.Type == raft.LogNoop {
		l.Type = raft.LogBarrier
	}
	c.configured(l)
	return nil
}

// configured records l if it is a configuration entry.
func (c checkedLogs) configured(l *raft.Log) {
	if l.Type != raft.LogConfiguration {
		return
	}
	if servers, err := configuration(l.Data); err == nil {
		c.r.history.configure(l.Index, servers)
	}
}

// StoreLogs implements raft.LogStore.
func (c checkedLogs) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type != raft.LogCommand || !c.r.leads() {
			continue
		}
		if err := c.r.validate(l.Term, l.Data); err != nil {
			c.r.cfg.Log.Warn("a block is refused", "index", l.Index, "term", l.Term, "err", err)
			return fmt.Errorf("entry %d: %w", l.Index, err)
		}
	}
	if err := c.LogStore.StoreLogs(logs); err != nil {
		// The library would retry forever, and a member with a full disk would appear healthy.
		err = fmt.Errorf("storing entries of the orderer's log: %w", err)
		c.r.fail(err)
		return err
	}
	for i, l := range logs {
		if i == 0 {
			c.r.history.replaced(l.Index)
		}
		c.configured(l)
	}
	return nil
}

// validate asks the app to check the block in an entry's data.
func (r *Raft) validate(term uint64, data []byte) error {
	block, err := entryBlock(data)
	if err != nil {
		return err
	}
	return r.app.Validate(r.ctx, term, block)
}

// leads reports whether this member is the leader. In StoreLogs, that means that the entries are its own.
func (r *Raft) leads() bool {
	r.mu.Lock()
	engine := r.raft
	r.mu.Unlock()
	return engine != nil && engine.State() == raft.Leader
}

func entryBlock(data []byte) ([]byte, error) {
	if len(data) < 1 || data[0] != entryVersion || len(data) > 1+ledger.MaxBlock {
		return nil, errors.New("the entry has an unsupported version or size")
	}
	return data[1:], nil
}
