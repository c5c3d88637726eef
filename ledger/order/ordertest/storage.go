package ordertest

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"hash/crc32"
	"io"
	"path"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/order"
)

// StorageOn returns a value for order.RaftConfig.Storage that writes through fs, so that a test can run an engine in
// memory and simulate crashes. That storage never compacts its log. For the real disk, the result is nil.
func StorageOn(fs vfs.FS) func(dir string) (order.Storage, error) {
	if fs == vfs.Default {
		return nil
	}
	return func(dir string) (order.Storage, error) {
		if err := durablefs.MkdirAll(fs, path.Dir(dir), dir); err != nil {
			return order.Storage{}, err
		}
		file, err := fs.OpenReadWrite(path.Join(dir, "raft.db"), vfs.WriteCategoryUnspecified)
		if err != nil {
			return order.Storage{}, err
		}
		j := &journal{InmemStore: raft.NewInmemStore(), file: file}
		if err := errors.Join(j.replay(), file.Sync(), durablefs.SyncDir(fs, dir)); err != nil {
			return order.Storage{}, errors.Join(err, file.Close())
		}
		return order.Storage{Logs: j, Votes: j, Snapshots: &noSnapshots{}, Close: file.Close}, nil
	}
}

// A journal is a store in memory that first appends each change to a file, as {u32 length, u32 CRC-32, change}.
type journal struct {
	*raft.InmemStore
	mu   sync.Mutex
	file vfs.File
	size int64 // of the complete records
}

// A change stores entries, deletes a range of them, or sets a key to a value or a number.
type change struct {
	Logs        []*raft.Log
	First, Last uint64
	Key, Value  []byte
	Number      uint64
}

func (c change) apply(s *raft.InmemStore) error {
	switch {
	case c.Logs != nil:
		return s.StoreLogs(c.Logs)
	case c.Value != nil:
		return s.Set(c.Key, c.Value)
	case c.Key != nil:
		return s.SetUint64(c.Key, c.Number)
	}
	return s.DeleteRange(c.First, c.Last)
}

// replay applies the records up to the first one that a crash has left incomplete.
func (j *journal) replay() error {
	data, err := io.ReadAll(j.file)
	for err == nil && len(data) > 8 {
		end := 8 + int(binary.BigEndian.Uint32(data))
		if end == 8 || end > len(data) || crc32.ChecksumIEEE(data[8:end]) != binary.BigEndian.Uint32(data[4:]) {
			break
		}
		var c change
		if err = gob.NewDecoder(bytes.NewReader(data[8:end])).Decode(&c); err == nil {
			err = c.apply(j.InmemStore)
		}
		data, j.size = data[end:], j.size+int64(end)
	}
	return err
}

func (j *journal) write(c change) error {
	buffer := bytes.NewBuffer(make([]byte, 8))
	if err := gob.NewEncoder(buffer).Encode(c); err != nil {
		return err
	}
	record := buffer.Bytes()
	binary.BigEndian.PutUint32(record, uint32(len(record)-8))
	binary.BigEndian.PutUint32(record[4:], crc32.ChecksumIEEE(record[8:]))
	j.mu.Lock()
	defer j.mu.Unlock()
	if _, err := j.file.WriteAt(record, j.size); err != nil {
		return err
	}
	if err := j.file.Sync(); err != nil {
		return err
	}
	j.size += int64(len(record))
	return c.apply(j.InmemStore)
}

func (j *journal) StoreLog(l *raft.Log) error       { return j.StoreLogs([]*raft.Log{l}) }
func (j *journal) StoreLogs(logs []*raft.Log) error { return j.write(change{Logs: logs}) }
func (j *journal) DeleteRange(first, last uint64) error {
	return j.write(change{First: first, Last: last})
}
func (j *journal) Set(key, value []byte) error          { return j.write(change{Key: key, Value: value}) }
func (j *journal) SetUint64(key []byte, n uint64) error { return j.write(change{Key: key, Number: n}) }

// noSnapshots refuses snapshots, so that the library keeps the whole log.
type noSnapshots struct{ raft.DiscardSnapshotStore }

func (*noSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64,
	raft.Transport) (raft.SnapshotSink, error) {
	return nil, errors.ErrUnsupported
}
