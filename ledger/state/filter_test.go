package state_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// TestFilterAccuracy checks that a growing filter has no false negatives and few false positives. It adds keys both in
// publication order and sorted, as loading a state does.
func TestFilterAccuracy(t *testing.T) {
	t.Run("published", func(t *testing.T) { testFilter(t, func([][]byte) {}) })
	t.Run("loaded", func(t *testing.T) { testFilter(t, func(keys [][]byte) { slices.SortFunc(keys, bytes.Compare) }) })
}

func testFilter(t *testing.T, order func(keys [][]byte)) {
	f := state.NewFilter()
	key := func(n uint64) []byte {
		h := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
		return h[:]
	}
	const keys = 300_000 // three parts
	added := make([][]byte, keys)
	for n := range added {
		added[n] = key(uint64(n))
	}
	order(added)
	for _, k := range added {
		f.Add(k)
	}
	for _, k := range added {
		if !f.MayHave(k) {
			t.Fatalf("false negative for key %x", k)
		}
	}
	wrong := 0
	for n := range uint64(100_000) {
		if f.MayHave(key(keys + n)) {
			wrong++
		}
	}
	if wrong > 100 {
		t.Errorf("%d false positives among 100,000 keys", wrong)
	}
	t.Logf("%d false positives among 100,000 keys", wrong)
}

func BenchmarkFilter(b *testing.B) {
	f := state.NewFilter()
	var keys [][]byte
	for n := range uint64(1 << 20) {
		h := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
		keys = append(keys, h[:])
		if n%2 == 0 {
			f.Add(h[:])
		}
	}
	for i := 0; b.Loop(); i++ {
		f.MayHave(keys[(i*2+1)%len(keys)])
	}
}

// TestLoadFilterLater checks that a state finds the keys from before and after its loading, both while the filter is
// incomplete and once it is complete.
func TestLoadFilterLater(t *testing.T) {
	x := start(t, 1, plenty, nil)
	x.publish(x.c.Device("ACME-1", dns, 0))
	var edge tlog.Frontier
	for _, l := range x.all {
		edge.Append(tlog.LeafHash(l))
	}
	before := x.store.Clone()
	var err error
	if x.head, err = state.LoadWithoutFilter(x.store, edge); err != nil {
		t.Fatal(err)
	}
	loaded := x.head
	x.publish(x.c.Device("ACME-2", dns, 0))
	findBoth := func(when string) {
		t.Helper()
		for _, name := range []string{"device/ACME-1", "device/ACME-2"} {
			if k, err := x.head.Key(ledger.Sum(x.c.SPKI(name))); k == nil {
				t.Errorf("%s: the key of %s is missing: %v", when, name, err)
			}
		}
	}
	findBoth("without the filter")
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := loaded.LoadFilter(cancelled, before); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled load returned %v", err)
	}
	findBoth("after a cancelled load")
	if err := loaded.LoadFilter(t.Context(), before); err != nil {
		t.Fatal(err)
	}
	findBoth("with the filter")
}
