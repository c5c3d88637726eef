package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
)

// TestReadersWhileABundleCompletes reads every final entry at each file system operation while a block completes an
// entry bundle. An acknowledged entry must always be found.
func TestReadersWhileABundleCompletes(t *testing.T) {
	c := ledgertest.Bootstrap(6, 1)
	mem := vfs.NewMem()
	mustInit(t, c, mem)
	hook := &ledgertest.HookFS{FS: mem}
	n, err := node.Open(t.Context(), nodetest.Config(c, hook, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	work := workload(c)
	var final, asked atomic.Uint64
	hook.Watch(func(op ledgertest.Op) error {
		if !strings.HasPrefix(op.Path, path.Join("node", "log")) {
			return nil
		}
		until := final.Load()
		for i := range until {
			asked.Add(1)
			if _, err := n.Entry(t.Context(), i); err != nil && !errors.Is(err, ledger.ErrStopping) {
				t.Errorf("entry %d of %d before %s %s: %v", i, until, op.Kind, op.Path, err)
			}
		}
		if until > 0 {
			if _, err := n.Receipt(t.Context(), until-1); err != nil && !errors.Is(err, ledger.ErrStopping) {
				t.Errorf("receipt before %s %s: %v", op.Kind, op.Path, err)
			}
		}
		return nil
	})
	for _, w := range work[:4] {
		head, err := n.Head(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		final.Store(head.Size)
		if _, err := n.Submit(t.Context(), w.Raw); err != nil {
			t.Fatal(err)
		}
	}
	final.Store(0)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if asked.Load() == 0 {
		t.Error("the test read no entries")
	}
}

// TestRecordLookup checks that a lookup by key agrees with a scan. A scan treats its argument as a prefix, and a lookup
// requires the exact key.
func TestRecordLookup(t *testing.T) {
	c := ledgertest.Bootstrap(8, 1)
	n, _ := startSingle(t, c)
	if _, err := n.Submit(t.Context(), workload(c)[2].Raw); err != nil {
		t.Fatal(err)
	}
	walk := func(kind record.Kind, prefix, after []byte) (out []record.Record) {
		t.Helper()
		for r, err := range n.Records(t.Context(), kind, prefix, after) {
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, r)
		}
		return out
	}
	one := func(kind record.Kind, key []byte) []byte {
		t.Helper()
		value, err := n.Record(t.Context(), kind, key)
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	for _, kind := range []record.Kind{
		record.KindKey, record.KindPublication, record.KindDevice, record.KindCertID, record.KindTx, record.KindOrg,
		record.KindNamespace, record.KindRegistry, record.KindUsage, record.KindChunk, record.KindHeight,
		record.KindChannel,
	} {
		all := walk(kind, nil, nil)
		if len(all) == 0 {
			t.Errorf("no records of kind %c", kind)
		}
		for i, want := range all[:min(len(all), 20)] {
			got := walk(kind, want.Key, nil)
			if len(got) == 0 || !bytes.Equal(got[0].Key, want.Key) || !bytes.Equal(got[0].Value, want.Value) ||
				len(got) > 1 && len(want.Key) > 0 {
				t.Errorf("kind %c, record %d: %x, want %x", kind, i, got, want)
			}
			if got := one(kind, want.Key); !bytes.Equal(got, want.Value) {
				t.Errorf("kind %c, record %d: the lookup returned %x, want %x", kind, i, got, want.Value)
			}
			if len(want.Key) == 0 {
				continue
			}
			for _, other := range [][]byte{append(bytes.Clone(want.Key), 0), want.Key[:len(want.Key)-1]} {
				if got := one(kind, other); got != nil {
					t.Errorf("kind %c, record %d: got %x for the wrong key %x", kind, i, got, other)
				}
			}
			if got := walk(kind, want.Key, want.Key); len(got) != 0 {
				t.Errorf("kind %c, record %d: a scan that starts after the key returned %x", kind, i, got)
			}
			if got := walk(kind, append(bytes.Clone(want.Key), 0), nil); len(got) != 0 {
				t.Errorf("kind %c, record %d: a scan with a longer prefix returned %x", kind, i, got)
			}
			if got := walk(kind, want.Key[:len(want.Key)-1], nil); !slices.ContainsFunc(got,
				func(r record.Record) bool { return bytes.Equal(r.Value, want.Value) }) {
				t.Errorf("kind %c, record %d: a scan with a shorter prefix missed it", kind, i)
			}
		}
	}
	if got := walk(record.KindKey, make([]byte, 32), nil); len(got) != 0 {
		t.Errorf("a scan for an unknown key returned %x", got)
	}
}

// TestConcurrentRecordLookups checks that concurrent readers get the right records while blocks are published.
func TestConcurrentRecordLookups(t *testing.T) {
	c := ledgertest.Bootstrap(8, 1)
	n, _ := startSingle(t, c)
	work := workload(c)
	if _, err := n.Submit(t.Context(), work[2].Raw); err != nil {
		t.Fatal(err)
	}
	type asked struct {
		kind record.Kind
		record.Record
	}
	var all []asked
	// these records never change
	for _, kind := range []record.Kind{record.KindPublication, record.KindCertID, record.KindRegistry} {
		for r, err := range n.Records(t.Context(), kind, nil, nil) {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, asked{kind, r})
		}
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for i := range 8 {
		readers.Go(func() {
			for at := i; ; at++ {
				select {
				case <-stop:
					return
				default:
				}
				want := all[at%len(all)]
				if got, err := n.Record(t.Context(), want.kind, want.Key); err != nil || !bytes.Equal(got, want.Value) {
					t.Errorf("kind %c, key %x: %x, %v; want %x", want.kind, want.Key, got, err, want.Value)
					return
				}
			}
		})
	}
	for _, w := range work[3:] {
		if _, err := n.Submit(t.Context(), w.Raw); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	readers.Wait()
}

// TestCloseWithActiveReaders checks that a scan in progress completes when the node is closed, and that later reads
// return ErrStopping.
func TestCloseWithActiveReaders(t *testing.T) {
	c := ledgertest.Bootstrap(8, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, &ledgertest.Clock{}))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Submit(t.Context(), workload(c)[2].Raw); err != nil {
		t.Fatal(err)
	}
	var readers sync.WaitGroup
	for i := range 4 {
		readers.Go(func() {
			for {
				_, err1 := n.Head(t.Context())
				_, err2 := n.Receipt(t.Context(), uint64(i))
				if errors.Is(err1, ledger.ErrStopping) || errors.Is(err2, ledger.ErrStopping) {
					return
				}
				if err := errors.Join(err1, err2); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	begun, closed := make(chan struct{}), make(chan error, 1)
	go func() { <-begun; closed <- n.Close() }()
	count := 0
	for _, err := range n.Records(t.Context(), record.KindKey, nil, nil) {
		if err != nil {
			t.Fatal(err)
		}
		if count++; count == 1 {
			close(begun)
			// Wait until Close has begun, and the node rejects new reads.
			for _, err := n.Head(t.Context()); err == nil; _, err = n.Head(t.Context()) {
				continue
			}
		}
	}
	if count != 238 {
		t.Errorf("the scan returned %d records", count)
	}
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	readers.Wait()
	if err := n.Close(); err != nil {
		t.Fatalf("the second Close: %v", err)
	}
}

// TestDuplicateSubmissionsCountOnce submits one revocation many times while nothing can be ordered. It must count once
// in the pool and in the key's rate limit.
func TestDuplicateSubmissionsCountOnce(t *testing.T) {
	c := ledgertest.Bootstrap(9, 1)
	fs := vfs.NewMem()
	mustInit(t, c, fs)
	fast := &ledgertest.Clock{}
	fast.Advance(time.Minute)
	n, err := node.Open(t.Context(), nodetest.Config(c, fs, fast))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Submit(t.Context(), workload(c)[0].Raw); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	// The clock is now a minute behind the last block, so no block can be proposed.
	clock := &ledgertest.Clock{}
	cfg := nodetest.Config(c, fs, clock)
	cfg.Tick = time.Millisecond
	if n, err = node.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	index := firstIndex
	raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: 77}, [][]byte{
		ledgertest.Change(ledger.StatusChange{
			Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &index,
			Target: ledger.Sum(c.SPKI("device/ACME-0")), SPKI: c.SPKI("device/ACME-0"),
		}),
	}, "device/ACME-0")
	results := make(chan error, 30)
	for range cap(results) {
		go func() {
			res, err := n.Submit(t.Context(), raw)
			if err == nil && res.Verdicts[0].Code != 0 {
				err = fmt.Errorf("verdict %s", res.Verdicts[0].Code)
			}
			results <- err
		}()
	}
	clock.Advance(time.Minute)
	for range cap(results) {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestCertIDRecordPrefixes checks that a CertID record is found by its whole key and by a prefix of it, but not by a
// longer key.
func TestCertIDRecordPrefixes(t *testing.T) {
	c := ledgertest.Bootstrap(4, 1)
	n, _ := startSingle(t, c)
	der := c.Device("ACME-1", "acme-cells.example", 0)
	_, err := n.Submit(t.Context(),
		c.Tx(ledgertest.Start, ledgertest.TxOptions{}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	walk := func(prefix []byte) (keys [][]byte) {
		for rec, err := range n.Records(t.Context(), record.KindCertID, prefix, nil) {
			if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, rec.Key)
		}
		return keys
	}
	all := walk(nil)
	if len(all) != 1 {
		t.Fatalf("got %d CertID records, want 1", len(all))
	}
	for _, n := range []int{1, 31, len(all[0])} {
		if got := walk(all[0][:n]); len(got) != 1 || !bytes.Equal(got[0], all[0]) {
			t.Errorf("a prefix of %d bytes returned %x", n, got)
		}
	}
	for _, other := range [][]byte{append(bytes.Clone(all[0]), 0), append([]byte{1}, all[0]...)} {
		if got := walk(other); len(got) != 0 {
			t.Errorf("a different key returned %x", got)
		}
	}
}
