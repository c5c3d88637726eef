package order

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/ledger"
)

// checkedLogs is a log store that validates the leader's own blocks before storing them. Followers validate blocks in
// vet. A member acknowledges only what it stores, so a block commits only if a majority accepts it.
type checkedLogs struct {
	raft.LogStore
	log  *slog.Logger
	life *lifecycle
	fsm  *fsm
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
		c.fsm.history.configure(l.Index, servers)
	}
}

// StoreLogs implements raft.LogStore.
func (c checkedLogs) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type != raft.LogCommand || !c.life.leads() {
			continue
		}
		if err := c.fsm.validate(l.Term, l.Data); err != nil {
			c.log.Warn("a block is refused", "index", l.Index, "term", l.Term, "err", err)
			return fmt.Errorf("entry %d: %w", l.Index, err)
		}
	}
	if err := c.LogStore.StoreLogs(logs); err != nil {
		// The library would retry forever, and a member with a full disk would appear healthy.
		err = fmt.Errorf("storing entries of the orderer's log: %w", err)
		c.life.fail(err)
		return err
	}
	for i, l := range logs {
		if i == 0 {
			c.fsm.history.replaced(l.Index)
		}
		c.configured(l)
	}
	return nil
}

func entryBlock(data []byte) ([]byte, error) {
	if len(data) < 1 || data[0] != entryVersion || len(data) > 1+ledger.MaxBlock {
		return nil, errors.New("the entry has an unsupported version or size")
	}
	return data[1:], nil
}
