package share

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestClient(t *testing.T) {
	for _, c := range []struct{ remote, want string }{
		{"192.0.2.1:443", "192.0.2.1"},
		{"[::ffff:192.0.2.1]:443", "192.0.2.1"},
		{"[2001:db8:1:2:3:4:5:6]:443", "2001:db8:1::/56"},
		{"[2001:db8:1:2::9]:80", "2001:db8:1::/56"},
		{"[fe80::1%eth0]:80", "fe80::/56"},
		{"@", "@"},
	} {
		if got := Client(c.remote); got != c.want {
			t.Errorf("%s: %s, want %s", c.remote, got, c.want)
		}
	}
}

func TestSlots(t *testing.T) {
	p := NewSlots(3, 2)
	take := func(client string, want error) func() {
		t.Helper()
		leave, err := p.Take(client)
		if !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v", client, err, want)
		}
		return leave
	}
	first := take("a", nil)
	take("a", nil)
	take("a", ErrShare)
	take("b", nil)
	take("b", ErrFull)
	first()
	take("b", nil)
	take("a", ErrFull)
	if len(p.by) != 2 {
		t.Errorf("the pool tracks the clients %v, want two", p.by)
	}
}

// TestSlotsAreFair checks that a full pool gives the next free slot to the client that has the fewest, and evicts a
// request that has held a slot for too long.
func TestSlotsAreFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewSlots(4, 2).WithEviction(10*time.Second, 3*time.Second)
		var ended []string
		take := func(client, name string, want error) func() {
			t.Helper()
			leave, err := p.Occupy(t.Context(), client, func() { ended = append(ended, name) })
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name, err, want)
			}
			return leave
		}
		after := func(want time.Duration, do func()) {
			t.Helper()
			at := time.Now()
			do()
			if got := time.Since(at); got != want {
				t.Errorf("returned after %v, want %v", got, want)
			}
		}
		if _, err := p.Take("b"); err != nil { // This slot cannot be evicted.
			t.Fatal(err)
		}
		a1, a2, b2 := take("a", "a1", nil), take("a", "a2", nil), take("b", "b2", nil)
		after(0, func() { take("a", "a3", ErrShare) })
		after(3*time.Second, func() { take("c", "c1", ErrFull) })
		// Client e has no slot, so it overtakes client d, which has one.
		a2()
		d1 := take("d", "d1", nil)
		var order []string
		for _, client := range []string{"d", "e"} {
			go func() {
				take(client, client, nil)
				order = append(order, client)
			}()
			synctest.Wait()
		}
		b2()
		synctest.Wait()
		a1()
		synctest.Wait()
		if want := []string{"e", "d"}; !slices.Equal(order, want) || len(p.waiting) != 0 {
			t.Errorf("the slots went to %v, want %v; %d requests are still waiting", order, want, len(p.waiting))
		}
		// A request whose context ends leaves the queue.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := p.Occupy(ctx, "f", func() {}); !errors.Is(err, ErrFull) || len(p.waiting) != 0 {
			t.Errorf("got %v with %d requests waiting, want ErrFull and none", err, len(p.waiting))
		}
		time.Sleep(7 * time.Second)
		after(3*time.Second, func() { take("f", "f", nil) })
		if want := []string{"d1"}; !slices.Equal(ended, want) {
			t.Errorf("evicted %v, want %v", ended, want)
		}
		d1() // Releasing an evicted slot must not free it twice.
		if p.taken != 4 || p.evicting != 0 || len(p.by) != 4 {
			t.Errorf("%d slots are taken by %d clients with %d evictions pending, want 4, 4 and 0",
				p.taken, len(p.by), p.evicting)
		}
	})
}

// TestBucket checks that a bucket starts full, refills over time up to its size, and gains nothing when the clock is
// set back.
func TestBucket(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	b := FullBucket(3, now)
	for i, c := range []struct {
		later time.Duration
		want  int
	}{
		{0, 3},
		{400 * time.Millisecond, 0},
		{100 * time.Millisecond, 1},
		{-time.Hour, 0},
		{time.Hour, 0},
		{time.Minute, 3},
	} {
		now = now.Add(c.later)
		got := 0
		for ; b.Has(3, 2, now); got++ {
			b.Take()
		}
		if got != c.want {
			t.Errorf("step %d: %d, want %d", i, got, c.want)
		}
	}
}

// TestPace checks that a flood gets no more than the pool's rate, and that another client passes it.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, start := NewSlots(2, 100).WithEviction(0, time.Hour).WithPace(time.Second), time.Now()
		request := func(client string) {
			leave, err := p.Occupy(t.Context(), client, nil)
			if err != nil {
				t.Error(err)
				return
			}
			leave()
		}
		var flood sync.WaitGroup
		for range 41 {
			flood.Go(func() { request("flooder") })
		}
		synctest.Wait()
		if request("other"); time.Since(start) > 2*time.Second {
			t.Errorf("the other client waited %v", time.Since(start))
		}
		if flood.Wait(); time.Since(start) != 20*time.Second {
			t.Errorf("42 requests took %v, want 20s", time.Since(start))
		}
	})
}
