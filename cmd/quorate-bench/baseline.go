package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// raftBaseline is a plain hashicorp/raft cluster. Its voters run in one process and connect over loopback
// without TLS. They use the same log store as order.Raft and a state machine that does nothing. Its commit latency is
// the lower bound that the ledger's latency is compared with.
type raftBaseline struct {
	voters []*raft.Raft
	stores []*raftboltdb.BoltStore
	leader *raft.Raft
}

// newRaftBaseline starts n voters with their data under dir, and waits until one is the leader. If via is not nil, it
// returns the address of a proxy through which the others reach the voter at an address.
func newRaftBaseline(dir string, n int, via func(address string) (string, error)) (*raftBaseline, error) {
	b := &raftBaseline{}
	if err := b.start(dir, n, via); err != nil {
		return nil, errors.Join(fmt.Errorf("starting a bare raft: %w", err), b.Close())
	}
	return b, nil
}

func (b *raftBaseline) start(dir string, n int, via func(string) (string, error)) error {
	quiet := hclog.NewNullLogger()
	var servers []raft.Server
	var transports []*raft.NetworkTransport
	for i := range n {
		t, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 3, 10*time.Second, quiet)
		if err != nil {
			return err
		}
		address := string(t.LocalAddr())
		if via != nil {
			if address, err = via(address); err != nil {
				return err
			}
		}
		transports = append(transports, t)
		servers = append(servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: raft.ServerAddress(address)})
	}
	for i, t := range transports {
		c := raft.DefaultConfig()
		c.LocalID = servers[i].ID
		c.Logger = quiet
		c.NoLegacyTelemetry = true
		own := filepath.Join(dir, fmt.Sprint(i))
		if err := os.MkdirAll(own, 0o700); err != nil {
			return err
		}
		store, err := raftboltdb.New(raftboltdb.Options{
			Path:        filepath.Join(own, "raft.db"),
			BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}, // as in order.Raft
		})
		if err != nil {
			return err
		}
		b.stores = append(b.stores, store)
		snapshots := raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(c, store, store, snapshots, t,
			raft.Configuration{Servers: servers}); err != nil {
			return err
		}
		v, err := raft.NewRaft(c, nopFSM{}, store, store, snapshots, t)
		if err != nil {
			return err
		}
		b.voters = append(b.voters, v)
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, v := range b.voters {
			if v.State() == raft.Leader {
				b.leader = v
				return v.Barrier(0).Error()
			}
		}
	}
	return errors.New("no leader was elected")
}

// Commit appends an entry and waits until a majority of the voters has stored it.
func (b *raftBaseline) Commit(data []byte) error { return b.leader.Apply(data, 0).Error() }

// Close stops the voters.
func (b *raftBaseline) Close() error {
	var errs []error
	for _, v := range b.voters {
		errs = append(errs, v.Shutdown().Error())
	}
	for _, s := range b.stores {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}

// nopFSM is a raft.FSM and a raft.FSMSnapshot that does nothing.
type nopFSM struct{}

func (nopFSM) Apply(*raft.Log) any                 { return nil }
func (nopFSM) Snapshot() (raft.FSMSnapshot, error) { return nopFSM{}, nil }
func (nopFSM) Restore(r io.ReadCloser) error       { return r.Close() }
func (nopFSM) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (nopFSM) Release()                            {}
