package fsck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	wal "github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// index is the Pebble store, opened for reading.
type index struct {
	lock   *pebble.Lock
	db     *pebble.DB
	newest string   // name of the newest write-ahead log
	tables []string // the live SSTables
	broken bool     // a damaged index file has been reported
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

// openIndex opens the index and reads the final record.
func (c *checker) openIndex() {
	for name := range c.files {
		if base, ok := strings.CutPrefix(name, layout.Index+"/"); ok && strings.HasSuffix(base, ".log") {
			c.index.newest = max(c.index.newest, base)
		}
	}
	var raw []byte
	err := guard(func() error {
		db, err := pebble.Open(c.path(layout.Index), &pebble.Options{FS: c.fs, ReadOnly: true, Logger: quiet{}, Lock: c.index.lock,
			ErrorIfNotExists: true, FormatMajorVersion: pebble.FormatNewest, DisableTableStats: true})
		if err != nil {
			return err
		}
		c.index.db = db
		levels, err := db.SSTables()
		if err != nil {
			return err
		}
		for _, level := range levels {
			for _, t := range level {
				c.index.tables = append(c.index.tables, t.BackingSSTNum.String()+".sst")
			}
		}
		v, closer, err := db.Get([]byte(layout.FinalKey))
		if err != nil {
			return fmt.Errorf("reading the final record: %w", err)
		}
		raw = bytes.Clone(v)
		return closer.Close()
	})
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

// reportIndexError finds and reports the file that caused a Pebble error. It looks for damaged files first, and
// otherwise uses the file that the error names.
func (c *checker) reportIndexError(err error) {
	if c.index.broken {
		return
	}
	before := len(c.findings)
	if c.index.db == nil {
		c.index.tables = nil
		for name := range c.files {
			if dir, base := path.Split(name); dir == layout.Index+"/" && strings.HasSuffix(base, ".sst") {
				c.index.tables = append(c.index.tables, base)
			}
		}
		slices.Sort(c.index.tables)
	}
	c.checkTables()
	c.checkLogs(c.differs)
	if len(c.findings) == before && c.index.db == nil {
		c.checkOptions(c.differs)
	}
	if len(c.findings) == before {
		c.differs(c.fileInError(err), "the index cannot be read: %v", err)
	}
	c.index.broken = true
}

// fileInError returns the index file that an error names, or else the index directory.
func (c *checker) fileInError(err error) string {
	text := err.Error()
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		if dir, base := path.Split(name); dir == layout.Index+"/" && strings.Contains(text, base) {
			return name
		}
	}
	if m := tableNumber.FindStringSubmatch(text); m != nil {
		return path.Join(layout.Index, m[1]+".sst")
	}
	return layout.Index
}

// tableNumber matches Pebble's message about a missing table.
var tableNumber = regexp.MustCompile(`file ([0-9]+) \(type sstable\)`)

// checkIndexFiles verifies the checksums of Pebble's files, even if every record was correct.
func (c *checker) checkIndexFiles() {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		if dir, base := path.Split(name); dir == layout.Index+"/" && !pebbleFile(base) {
			c.differs(name, "is not a file that the index writes")
		}
	}
	if c.index.broken || c.index.db == nil {
		return
	}
	c.checkTables()
	// A crash can truncate a write-ahead log, so that is normally a note. It is a difference if an earlier check found
	// a problem in the index, such as lost records.
	report := c.note
	if slices.ContainsFunc(c.findings, func(f Finding) bool { return !f.Note && strings.HasPrefix(f.Path, layout.Index) }) {
		report = c.differs
	}
	c.checkLogs(report)
	c.checkOptions(c.note)
}

// checkTables verifies the checksum of every block of every table.
func (c *checker) checkTables() {
	seen := map[string]bool{}
	for _, base := range c.index.tables {
		if seen[base] {
			continue
		}
		seen[base] = true
		name := path.Join(layout.Index, base)
		err := guard(func() error {
			f, err := c.fs.Open(c.path(name))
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
			return errors.Join(r.ValidateBlockChecksums(), r.Close())
		})
		if err != nil {
			c.index.broken = true
			c.differs(name, "%v", err)
		}
	}
}

// checkLogs reads the current manifest and the write-ahead logs to the end.
func (c *checker) checkLogs(report func(name, format string, args ...any)) {
	manifest := ""
	if desc, err := pebble.Peek(c.path(layout.Index), c.fs); err == nil && desc.Exists {
		manifest = path.Base(desc.ManifestFilename)
	}
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		dir, base := path.Split(name)
		if dir != layout.Index+"/" {
			continue
		}
		number, isLog := strings.CutSuffix(base, ".log")
		if !isLog && base != manifest {
			continue
		}
		number, _, _ = strings.Cut(number, "-")
		n, _ := strconv.ParseUint(number, 10, 64)
		if err := c.readRecords(name, n); err != nil {
			report(name, "cannot be read to its end: %v", err)
		}
	}
}

func (c *checker) readRecords(name string, number uint64) error {
	return guard(func() error {
		f, err := c.fs.Open(c.path(name))
		if err != nil {
			return err
		}
		defer f.Close()
		for r := reader(wal.NewReader, f, number); ; {
			next, err := r.Next()
			if errors.Is(err, io.EOF) {
				return checkTrailer(f, r.Offset())
			}
			if err == nil {
				_, err = io.Copy(io.Discard, next)
			}
			if err != nil {
				return fmt.Errorf("at byte %d: %w", r.Offset(), err)
			}
		}
	})
}

// trailer is the start of the marker that Pebble appends when it closes a write-ahead log: a zero checksum, a zero
// length, and the type of a full recyclable chunk. The next log's number follows.
var trailer = []byte{0, 0, 0, 0, 0, 0, 5}

// checkTrailer verifies the end marker at the given offset, of which Pebble itself reads only the log number. A
// manifest and a log that was never closed have no marker.
func checkTrailer(f io.ReaderAt, at int64) error {
	got := make([]byte, len(trailer))
	n, err := f.ReadAt(got, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if n == len(trailer) && !bytes.Equal(got, trailer) {
		return fmt.Errorf("at byte %d: the end marker is %x, not %x", at, got, trailer)
	}
	return nil
}

// reader creates a record reader. It is generic because the type of the log number is internal to Pebble.
func reader[N ~uint64](make func(io.Reader, N) *wal.Reader, r io.Reader, number uint64) *wal.Reader {
	return make(r, N(number))
}

// checkOptions reports OPTIONS files that change when they are parsed and formatted again. No record depends on them,
// but some wrong options prevent Pebble from opening.
func (c *checker) checkOptions(report func(name, format string, args ...any)) {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		if !strings.HasPrefix(name, layout.Index+"/OPTIONS-") {
			continue
		}
		raw, ok := c.read(name, 1<<20)
		if !ok {
			continue
		}
		var o pebble.Options
		o.EnsureDefaults()
		err := guard(func() error {
			if err := o.Parse(string(raw), &pebble.ParseHooks{NewFilterPolicy: filterPolicy}); err != nil {
				return err
			}
			if o.String() != string(raw) {
				return errors.New("they change when parsed and formatted again")
			}
			return nil
		})
		if err != nil {
			report(name, "wrong options: %v", err)
		}
	}
}

// filterPolicy returns the named filter policy, if nodes use it.
func filterPolicy(name string) (pebble.FilterPolicy, error) {
	for _, known := range []pebble.FilterPolicy{bloom.FilterPolicy(10), pebble.NoFilterPolicy} {
		if name == known.Name() {
			return known, nil
		}
	}
	return nil, fmt.Errorf("unknown filter policy %q", name)
}

// pebbleFile reports whether Pebble writes files of this name.
func pebbleFile(base string) bool {
	number := func(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
	head, tail, _ := strings.Cut(base, ".")
	switch {
	case base == "LOCK" || strings.HasPrefix(base, "marker."):
		return true
	case tail == "":
		kind, n, _ := strings.Cut(base, "-")
		return (kind == "MANIFEST" || kind == "OPTIONS") && number(n)
	case tail == "log":
		a, b, cut := strings.Cut(head, "-")
		return number(a) && (!cut || number(b))
	}
	return (tail == "sst" || tail == "blob") && number(head) || strings.HasSuffix(base, ".dbtmp")
}

// kinds has the display names of the record kinds.
var kinds = map[record.Kind]string{record.KindKey: "key", record.KindPublication: "publication", record.KindDevice: "device", record.KindInstance: "instance", record.KindCertID: "CertID",
	record.KindBatch: "batch", record.KindOperator: "operator certificate", record.KindOperatorDER: "operator certificate hash",
	record.KindUnprovenKey: "unproven key", record.KindUnprovenDER: "unproven certificate hash",
	record.KindTx: "transaction", record.KindOrg: "organisation", record.KindNamespace: "namespace", record.KindRegistry: "registered key",
	record.KindUsage: "usage", record.KindChunk: "status chunk", record.KindChange: "status change", record.KindLifecycle: "lifecycle event", record.KindRefusal: "refusal",
	record.KindProposal: "proposal", record.KindRule: "rule", record.KindRun: "endorsed run", record.KindCA: "CA",
	record.KindContract: "contract", record.KindValue: "value", record.KindRoles: "roles", record.KindCallRight: "call right", record.KindBusiness: "call",
	record.KindSource: "source", record.KindSignedCall: "signed call",
	record.KindImported: "imported device", record.KindMainSet: "main channel's member set", record.KindMainChunk: "main channel's status chunk",
	record.KindCrash: "crashed transaction", record.KindQuarantine: "quarantine",
	record.KindHeight: "block", record.KindChannel: "channel", record.KindRekey: "refused rekey"}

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
		c.note(layout.Index, "its records were not compared, because the log could not be verified up to size %d", c.want.size)
		return
	}
	count := 0
	differs := func(key []byte, format string, args ...any) {
		if count++; count <= maxNamed {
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
				differs(key, "differs from the record rebuilt from the log, at byte %d of %d", firstDifference(got, want), len(got))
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
	_, refused := c.chain.store[string(state.Key(record.KindRefusal, record.RefusalKey(ledger.Sum(body), tx, position)))]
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
