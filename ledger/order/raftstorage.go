package order

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/quorate-pki/quorate/internal/durable"
)

// Storage is the durable state of a Raft engine. Every write must be durable when it returns.
type Storage struct {
	Logs      raft.LogStore
	Votes     raft.StableStore // the current term and the last vote
	Snapshots raft.SnapshotStore
	Close     func() error
}

// openStorage opens the database and the snapshots in a directory on a real disk.
func openStorage(dir string, log hclog.Logger) (Storage, error) {
	db, err := openBolt(dir)
	if err != nil {
		return Storage{}, err
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, log)
	if err != nil {
		return Storage{}, errors.Join(fmt.Errorf("opening the snapshots: %w", err), db.Close())
	}
	if err := durable.SyncDir(dir); err != nil {
		return Storage{}, errors.Join(fmt.Errorf("opening the snapshots: %w", err), db.Close())
	}
	return Storage{Logs: pieces{db}, Votes: db, Snapshots: snapshots, Close: db.Close}, nil
}

// openBolt opens and syncs the store for entries, terms and votes. The previous process may have left writes that are
// not yet durable, and the library acknowledges stored entries without writing them again.
func openBolt(dir string) (*raftboltdb.BoltStore, error) {
	if err := CheckStore(dir); err != nil {
		return nil, err
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, StoreFile),
		BoltOptions: &bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}})
	if err != nil {
		return nil, err
	}
	if err := store.Sync(); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return store, nil
}

// bootstrap writes the initial configuration into an empty log, and reports whether it did. All initial members write
// the same one. Members that join later get it from the leader. So does a member that began the log alone and has lost
// it, because that configuration would make it a majority again.
func (r *Raft) bootstrap(c *raft.Config, logs raft.LogStore, servers raft.Configuration) (bool, error) {
	if !slices.Contains(r.cfg.Members, r.cfg.Self) || len(r.cfg.Members) == 1 && r.transport.rejoining.Load() {
		return false, nil
	}
	votes := r.storage.Votes
	known, err := raft.HasExistingState(logs, votes, r.storage.Snapshots)
	if err != nil {
		return false, err
	}
	if known {
		// The library writes the term before the entry. After a crash between the two, the term would stop it.
		votes = raft.NewInmemStore()
	}
	err = raft.BootstrapCluster(c, logs, votes, r.storage.Snapshots, r.transport, servers)
	if errors.Is(err, raft.ErrCantBootstrap) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, nil
}

// checkedVotes stores no vote while this member recovers its log. The member may pass through an old configuration in
// which it is the only voter. It then wins an election without sending a message that the transport could hold back.
type checkedVotes struct {
	raft.StableStore
	rejoining *atomic.Bool
}

// Set implements raft.StableStore. The library calls it only for a vote, which counts once it is stored.
func (c checkedVotes) Set(key, value []byte) error {
	if c.rejoining.Load() {
		return errRejoins
	}
	return c.StableStore.Set(key, value)
}
