package order

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// StoredBlocks returns the newest blocks in the directory of a stopped Raft engine, at most limit of them. It writes
// nothing. The blocks are unverified, and need not have been committed.
func StoredBlocks(dir string, limit int) (blocks [][]byte, err error) {
	if err := CheckStore(dir); err != nil {
		return nil, err
	}
	db, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, StoreFile),
		BoltOptions: &bbolt.Options{Timeout: time.Second, ReadOnly: true},
	})
	if err != nil {
		return nil, fmt.Errorf("opening the Raft log in %s: %w", dir, err)
	}
	defer db.Close()
	store := pieces{db}
	index, err := store.LastIndex()
	if err != nil {
		return nil, err
	}
	for ; index > 0 && len(blocks) < limit; index-- {
		var l raft.Log
		err := store.GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // Earlier entries were compacted.
		}
		if err != nil {
			return blocks, err
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if block, err := entryBlock(l.Data); err == nil {
			blocks = append(blocks, block)
		}
	}
	return blocks, nil
}
