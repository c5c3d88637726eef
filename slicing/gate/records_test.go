package gate

import (
	"log/slog"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/slicing"
)

func TestRecords(t *testing.T) {
	dir, now, callback := t.TempDir(), time.Now(), callbackKey(true, "smf/cb")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := openRecords(dir, slog.Default())
	check(err)
	want := func(when string, ofA, ofB, calledBack uint64) {
		t.Helper()
		var found uint64
		check(s.each(callback, func(*record) bool { found++; return true }))
		if used := s.usage(); used["a"] != ofA || used["b"] != ofB || found != calledBack {
			t.Fatalf("%s: the partners have %v, and %d records have the callback", when, used, found)
		}
	}
	first := &record{
		Resource: slicing.Resource{Partner: "a"}, Callbacks: [][]byte{[]byte(callback)}, Created: 1, Used: now.Unix(),
	}
	done := s.reserve(first, 1)
	want("before the answer", 1, 0, 1)
	if s.reserve(first, 1) != nil {
		t.Error("a creation in progress does not count against the limit")
	}
	check(s.replace(resourceKey(false, "1"), nil, first))
	done()
	check(s.replace(resourceKey(false, "2"), nil, first))
	want("with a shared callback", 2, 0, 2)

	check(s.replace(resourceKey(false, "1"), nil, &record{
		Resource: slicing.Resource{Partner: "b"}, Created: 2, Used: now.Add(time.Hour).Unix(),
	}))
	check(s.replace(resourceKey(false, "1"), first, nil))
	want("after an address is used again, and a late release", 1, 1, 1)

	check(s.db.Close())
	s, err = openRecords(dir, slog.Default())
	check(err)
	defer s.db.Close()
	check(s.sweep(t.Context(), now.Add(maxIdle-time.Minute)))
	want("after a restart", 1, 1, 1)
	check(s.replace(resourceKey(false, "3"), nil, first))
	check(s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	want("behind the Bloom filters", 2, 1, 2)
	check(s.sweep(t.Context(), now.Add(maxIdle+time.Minute)))
	want("after the idle time", 0, 1, 0)
}
