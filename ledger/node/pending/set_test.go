package pending

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// TestFirstRevocation checks that a revocation counts as the first unless another pending revocation already covers its
// target.
func TestFirstRevocation(t *testing.T) {
	var h set
	bulkRevoke := func(target byte, from uint64) []ledger.BulkRevocation {
		return []ledger.BulkRevocation{{Target: []byte{target}, From: from}}
	}
	named := &Revocation{ID: ledger.Hash{1}, Indexes: []uint64{7, 8}}
	off := &Revocation{ID: ledger.Hash{2}, bulk: bulkRevoke(5, 100)}
	first := func(name string, id ledger.Hash, indexes []uint64, bulk []ledger.BulkRevocation, want bool) {
		t.Helper()
		if got := h.first(id, indexes, bulk); got != want {
			t.Errorf("%s: first = %v", name, got)
		}
	}
	first("certificates, nothing pending", named.ID, named.Indexes, nil, true)
	first("bulk revocation, nothing pending", off.ID, nil, off.bulk, true)
	for _, x := range []*Revocation{named, off} {
		if _, err := h.take(x); err != nil {
			t.Fatal(err)
		}
	}
	other := ledger.Hash{3}
	first("the pending revocation itself", named.ID, named.Indexes, nil, true)
	first("the pending bulk revocation itself", off.ID, nil, off.bulk, true)
	first("another certificate", other, []uint64{9}, nil, true)
	first("a certificate with a pending revocation", other, []uint64{9, 8}, nil, false)
	first("the same key from a later index", other, nil, bulkRevoke(5, 101), false)
	first("the same key from an earlier index", other, nil, bulkRevoke(5, 99), true)
	first("another key", other, nil, bulkRevoke(6, 100), true)
	h.remove(off.ID)
	first("the same key after the first is final", other, nil, bulkRevoke(5, 101), true)
	if len(h.bulk) != 0 {
		t.Errorf("%d targets remain without a bulk revocation", len(h.bulk))
	}
}

// TestPendingRevocationsAreBounded checks that large revocations cannot exhaust a node's memory, and that removing one
// makes room.
func TestPendingRevocationsAreBounded(t *testing.T) {
	var h set
	raw, bytes := make([]byte, ledger.MaxSubmission), 0
	id := func(i int) ledger.Hash { return ledger.Hash{byte(i), byte(i >> 8), 1} }
	for i := range maxPending {
		if _, err := h.take(&Revocation{ID: id(i), raw: raw, Indexes: []uint64{7}}); err == nil {
			bytes += len(raw)
		}
	}
	if bytes == 0 || bytes > 64<<20 {
		t.Errorf("%d MiB are pending", bytes>>20)
	}
	next := &Revocation{ID: id(maxPending), raw: raw, Indexes: []uint64{7}}
	if _, err := h.take(next); !errors.Is(err, ledger.ErrBusy) {
		t.Errorf("got %v, want ErrBusy", err)
	}
	h.remove(id(0))
	if _, err := h.take(next); err != nil {
		t.Errorf("after a removal: %v", err)
	}
}

// TestPendingRevocationsFitInFewBlocks checks that small revocations cannot queue for longer than large ones by
// declaring much weight. The members would blame the leader for the wait.
func TestPendingRevocationsFitInFewBlocks(t *testing.T) {
	var h set
	var weight uint64
	for i := range maxPending {
		x := &Revocation{ID: ledger.Hash{byte(i), byte(i >> 8)}, raw: make([]byte, 300),
			weight: ledger.MaxWeight, Shares: []ledger.Hash{{1}}}
		if _, err := h.take(x); err == nil {
			weight += x.weight
		}
	}
	const most = maxPendingBytes / pendingShares / ledger.MaxBlock
	if blocks := weight / ledger.MaxBlockWeight; blocks == 0 || blocks > most {
		t.Errorf("one key's pending revocations fill %d blocks, want 1 to %d", blocks, most)
	}
	for _, id := range h.transactions() {
		h.remove(id)
	}
	if h.bytes != 0 {
		t.Errorf("%d bytes remain without a pending revocation", h.bytes)
	}
}

// TestPendingRevocationsPerKey checks that one key can use only a quarter of each limit, whichever keys sign with it,
// and that removing one of its revocations makes room.
func TestPendingRevocationsPerKey(t *testing.T) {
	testtier.Soak(t)
	one, other := ledger.Hash{1}, ledger.Hash{2}
	for _, c := range []struct {
		name  string
		each  Revocation
		count int
	}{
		{"transactions", Revocation{}, maxPending / 4},
		{"bytes", Revocation{raw: make([]byte, 1<<18)}, maxPendingBytes / 4 >> 18},
		{"leaves", Revocation{Indexes: make([]uint64, layout.MaxPendingIndexes)}, 1},
	} {
		var h set
		take := func(i int, signers ...ledger.Hash) error {
			x := c.each
			x.ID, x.Shares = ledger.Hash{byte(i), byte(i >> 8)}, signers
			_, err := h.take(&x)
			return err
		}
		pending := 0
		for pending <= c.count && take(pending, one, ledger.Hash{3, byte(pending), byte(pending >> 8)}) == nil {
			pending++
		}
		if pending != c.count {
			t.Errorf("%s: one key has %d pending revocations, want %d", c.name, pending, c.count)
		}
		if err := take(pending, other); err != nil {
			t.Errorf("%s: another key has no room: %v", c.name, err)
		}
		h.remove(ledger.Hash{})
		if err := take(pending+1, one); err != nil {
			t.Errorf("%s: after a removal: %v", c.name, err)
		}
		for i := range pending + 2 {
			h.remove(ledger.Hash{byte(i), byte(i >> 8)})
		}
		if len(h.by) != 0 {
			t.Errorf("%s: %d keys remain without a pending revocation", c.name, len(h.by))
		}
	}
}

// TestLeaderBlame checks that a leader is blamed for all the time that it led while a revocation waited, even across
// interruptions. A leader that orders revocations promptly is not blamed.
func TestLeaderBlame(t *testing.T) {
	at := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		leaders  string // the leader in each second; '-' means none
		decided  int    // seconds until each revocation is final
		withheld bool
	}{
		"one leader":                    {"aaaaaaaaaaaaaaaaaaaa", 1000, true},
		"one leader with gaps":          {"aaaaaaaa-aaaaaaaa-aaaaaaaa", 1000, true},
		"two alternating leaders":       {"aaaaaaaaabbbbbbbbbaaaaaaaaabbbbbbbbb", 1000, true},
		"a leader for eight seconds":    {"--aaaaaaaa", 1000, false},
		"a leader that orders promptly": {"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", 3, false},
		"nobody":                        {"--------------------", 1000, false},
	} {
		var seen leaderTime
		var waits *Revocation
		most := time.Duration(0)
		for i, leader := range strings.Split(c.leaders, "") {
			if leader == "-" {
				leader = ""
			}
			now := at.Add(time.Duration(i) * time.Second)
			seen.tick(now, leader)
			if i%c.decided == 0 {
				waits = &Revocation{ready: now, led: seen.total}
			}
			most = max(most, seen.withheld(waits))
		}
		if (most > 10*time.Second) != c.withheld {
			t.Errorf("%s: blamed for %s", name, most)
		}
	}
}

// TestLeaderBlameWithPartialProgress checks that a leader is blamed for withholding one revocation even if it orders an
// older one in each of its short terms.
func TestLeaderBlameWithPartialProgress(t *testing.T) {
	var seen leaderTime
	now, most := time.Unix(1000, 0), time.Duration(0)
	var waiting []*Revocation
	for i := range 60 {
		now = now.Add(time.Second)
		leader := "a"
		if i%9 == 8 {
			leader = ""
		}
		seen.tick(now, leader)
		if i < 8 {
			waiting = append(waiting, &Revocation{ready: now, led: seen.total}) // the last one is withheld
		}
		if i%9 == 0 && len(waiting) > 1 {
			waiting = waiting[1:]
		}
		most = max(most, seen.withheld(waiting[0]))
	}
	if most <= 10*time.Second {
		t.Errorf("blamed for %s", most)
	}
}

// TestLeaderBlameExcludesOtherTime checks that a leader is not blamed for the time before this member saw it lead, or
// for time for which it was already deposed.
func TestLeaderBlameExcludesOtherTime(t *testing.T) {
	at := time.Unix(1000, 0)
	var seen leaderTime
	x := &Revocation{ready: at}
	seen.tick(at, "a")
	seen.tick(at.Add(30*time.Second), "b")
	if got := seen.withheld(x); got != 0 {
		t.Errorf("b has only just been seen to lead, but is blamed for %s", got)
	}
	seen.tick(at.Add(31*time.Second), "a")
	if got := seen.withheld(x); got != 30*time.Second {
		t.Errorf("a, which led for 30 s, is blamed for %s", got)
	}
	seen.excuse("a")
	if a, b := seen.withheld(x), seen.total["b"]-seen.excused["b"]; a != 0 || b != time.Second {
		t.Errorf("after it was deposed, a is blamed for %s, and b for %s", a, b)
	}
}
