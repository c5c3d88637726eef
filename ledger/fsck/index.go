package fsck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// index is the Pebble store, opened for reading.
type index struct {
	lock   *pebble.Lock
	db     *pebble.DB
	broken bool // an error of Pebble has been reported
}

func (i *index) close() {
	if i.db != nil {
		_ = guard(i.db.Close)
	}
}

// guard runs f in its own goroutine, and turns a panic or a call of Pebble's Fatalf into an error.
func guard(f func() error) (err error) {
	done := make(chan struct{})
	err = errors.New("fatal error in Pebble")
	go func() {
		defer close(done)
		defer func() {
			if r := recover(); r != nil {
				err = fmt.Errorf("panic: %v", r)
			}
		}()
		err = f()
	}()
	<-done
	return err
}

// quiet is a Pebble logger that discards messages. Fatalf must not return, so it ends the goroutine that guard started.
type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(string, ...any) { runtime.Goexit() }

// open opens the store in dir for reading.
func (i *index) open(fsys vfs.FS, dir string) error {
	return guard(func() (err error) {
		i.db, err = pebble.Open(dir, &pebble.Options{FS: fsys, ReadOnly: true, Logger: quiet{}, Lock: i.lock,
			ErrorIfNotExists: true, FormatMajorVersion: pebble.FormatNewest, DisableTableStats: true})
		return err
	})
}

// get returns a record, or pebble.ErrNotFound.
func (i *index) get(key []byte) (value []byte, err error) {
	err = guard(func() error {
		v, closer, err := i.db.Get(key)
		if err != nil {
			return err
		}
		value = bytes.Clone(v)
		return closer.Close()
	})
	return value, err
}

// openIndex opens the index and reads the final record.
func (c *checker) openIndex() {
	if err := c.index.open(c.fs, c.path(layout.Index)); err != nil {
		c.reportIndexError(err)
		return
	}
	c.checkTables()
	raw, err := c.index.get([]byte(layout.FinalKey))
	if errors.Is(err, pebble.ErrNotFound) {
		c.differs(layout.Index, "final record: is missing")
		return
	}
	if err != nil {
		c.reportIndexError(err)
		return
	}
	f, err := layout.ParseFinal(raw)
	if err != nil {
		c.differs(layout.Index, "final record: %v", err)
		return
	}
	c.final = f
}

// reportIndexError reports the first error of Pebble. Later errors usually have the same cause.
func (c *checker) reportIndexError(err error) {
	if !c.index.broken {
		c.differs(layout.Index, "cannot be read: %v", err)
	}
	c.index.broken = true
}

// checkTables asks Pebble to verify the checksums of its live tables. Reading every record is not enough, because that
// skips the Bloom filters, which a node's lookups need.
func (c *checker) checkTables() {
	levels, err := c.index.db.SSTables()
	if err != nil {
		c.reportIndexError(err)
	}
	for _, table := range slices.Concat(levels...) {
		name := path.Join(layout.Index, table.BackingSSTNum.String()+".sst")
		if err := guard(func() error { return verifyTable(c.fs, c.path(name)) }); err != nil {
			c.index.broken = true
			c.differs(name, "%v", err)
		}
	}
}

func verifyTable(fsys vfs.FS, name string) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), readable, sstable.ReaderOptions{})
	if err != nil {
		return err
	}
	err = r.ValidateBlockChecksums()
	return errors.Join(err, r.Close())
}

// kinds has the display names of the record kinds.
var kinds = map[record.Kind]string{
	record.KindKey:          "key",
	record.KindPublication:  "publication",
	record.KindDevice:       "device",
	record.KindInstance:     "instance",
	record.KindCertID:       "CertID",
	record.KindProposedName: "proposed name",
	record.KindAdvance:      "status in advance",
	record.KindBatch:        "batch",
	record.KindOperator:     "operator certificate",
	record.KindOperatorDER:  "operator certificate hash",
	record.KindUnprovenKey:  "unproven key",
	record.KindUnprovenDER:  "unproven certificate hash",
	record.KindTx:           "transaction",
	record.KindOrg:          "organisation",
	record.KindNamespace:    "namespace",
	record.KindRegistry:     "registered key",
	record.KindUsage:        "usage",
	record.KindChunk:        "status chunk",
	record.KindChange:       "status change",
	record.KindLifecycle:    "lifecycle event",
	record.KindRefusal:      "refusal",
	record.KindProposal:     "proposal",
	record.KindRule:         "rule",
	record.KindRun:          "endorsed run",
	record.KindCA:           "CA",
	record.KindContract:     "contract",
	record.KindValue:        "value",
	record.KindRoles:        "roles",
	record.KindCallRight:    "call right",
	record.KindBusiness:     "call",
	record.KindSource:       "source",
	record.KindSignedCall:   "signed call",
	record.KindImported:     "imported device",
	record.KindMainSet:      "main channel's member set",
	record.KindMainChunk:    "main channel's status chunk",
	record.KindCrash:        "crashed transaction",
	record.KindQuarantine:   "quarantine",
	record.KindHeight:       "block",
	record.KindChannel:      "channel",
	record.KindAdmission:    "admission",
	record.KindRekey:        "refused rekey",
}

func recordName(key []byte) string {
	kind, ok := kinds[record.Kind(key[0])]
	if !ok {
		return fmt.Sprintf("record %x of unknown kind", key)
	}
	return fmt.Sprintf("%s record %x", kind, key[1:])
}

// maxNamed is the number of differing records that are listed. The rest are only counted.
const maxNamed = 50

// compareRecords compares the index with the state rebuilt from the log. It reports extra, different and missing
// records.
func (c *checker) compareRecords() {
	if c.index.db == nil {
		return
	}
	if !c.folded {
		c.note(layout.Index, "its records were not compared, because the log could not be verified up to size %d",
			c.want.size)
		return
	}
	count := 0
	differs := func(key []byte, format string, args ...any) {
		count++
		if count <= maxNamed {
			c.differs(layout.Index, "%s: %s", recordName(key), fmt.Sprintf(format, args...))
		}
	}
	// Each record that the index has is deleted from missing, so the rest are those that it lacks.
	missing := maps.Clone(c.chain.store)
	err := guard(func() error {
		it, err := c.index.db.NewIter(nil)
		if err != nil {
			return err
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			key := bytes.Clone(it.Key())
			got, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			if string(key) == layout.FinalKey || bytes.HasPrefix(key, []byte(layout.ChangedPrefix)) {
				continue
			}
			c.sum.Records++
			if c.refusedRekey(key, got) {
				continue
			}
			want, known := c.chain.store[string(key)]
			delete(missing, string(key))
			switch {
			case len(key) == 0 || !known:
				differs(append(key, make([]byte, max(0, 1-len(key)))...), "does not follow from the log")
			case !bytes.Equal(got, want):
				differs(key, "differs from the record rebuilt from the log, at byte %d of %d",
					firstDifference(got, want), len(got))
			}
		}
		return it.Error()
	})
	if err != nil {
		c.reportIndexError(err)
		return // Records that seem to be missing may just not have been read.
	}
	for _, key := range slices.Sorted(mapKeys(missing)) {
		differs([]byte(key), "is missing")
	}
	if count > maxNamed {
		c.differs(layout.Index, "and %d more records", count-maxNamed)
	}
}

// refusedRekey reports whether a record is the node's copy of a rekey operation that the log shows as rejected.
func (c *checker) refusedRekey(key, body []byte) bool {
	if len(key) == 0 || record.Kind(key[0]) != record.KindRekey {
		return false
	}
	tx, position, err := record.ParseRekeyKey(key[1:])
	_, refused := c.chain.store[string(state.Key(record.KindRefusal,
		record.RefusalKey(ledger.Sum(body), tx, position)))]
	return err == nil && refused
}

func firstDifference(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

var _ state.Store = records{}
