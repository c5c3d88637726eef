package share

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestEviction(t *testing.T) {
	addresses := map[byte]string{
		'a': "192.0.2.1:1", 'b': "192.0.2.2:1", 'c': "192.0.2.3:1", 'd': "192.0.2.4:1", 'e': "192.0.2.5:1",
		'x': "[2001:db8:1:100::1]:1", 'y': "[2001:db8:1:200::1]:1", 'z': "[2001:db8:1:300::1]:1",
	}
	// A step adds a connection, whose first letter names its client, or changes an earlier one.
	for name, c := range map[string]struct {
		total, each    int
		steps, evicted string
	}{
		"within the limits":            {3, 2, "a1 a2 b1", ""},
		"no limits":                    {-1, -1, "a1 a2 a3", ""},
		"the largest client":           {3, 3, "b1 a1 a2 c1", "a1"},
		"a flood displaces itself":     {3, 9, "b1 a1 a2 a3 a4 a5", "a1 a2 a3"},
		"idle before busy":             {3, 3, "a1 a1:busy a2 b1 c1", "a2"},
		"idle for longest":             {3, 3, "a1 a2 a1:busy a1:idle b1 c1", "a2"},
		"slow requests":                {3, 3, "a1 a2 a1:busy a2:busy b1 c1", "a1"},
		"one connection for each":      {3, 3, "c1 b1 a1 d1 e1", "c1 b1"},
		"a client's own limit":         {9, 2, "b1 a1 a2 a3", "a1"},
		"its own requests continue":    {9, 2, "a1 a2 a1:busy a2:busy a3", "a3"},
		"a /48 counts together":        {5, 3, "a1 a2 x1 y1 z1 b1", "x1"},
		"the largest client of a /48":  {4, 3, "x1 y1 y2 y3 z1", "y1"},
		"protected connections stay":   {3, 3, "a1 a2 a1:protect a2:protect b1 c1 d1", "b1 c1"},
		"but count for their client":   {9, 2, "a1 a2 a1:protect a2:protect a3", "a3"},
		"and cannot close the pool":    {3, 3, "b1 a1 a2 b1:protect a1:protect a2:protect c1 d1", "a1 c1"},
		"a removed connection is free": {2, 2, "a1 a2 a1:remove a1:remove a1:protect b1 c1", "a2"},
	} {
		p, open := NewConnections(c.total), map[string]*Connection{}
		var evicted []string
		for step := range strings.FieldsSeq(c.steps) {
			id, change, isChange := strings.Cut(step, ":")
			if x := open[id]; isChange {
				map[string]func(){"busy": x.Busy, "idle": x.Idle, "protect": x.Protect, "remove": x.Remove}[change]()
				continue
			}
			before := len(evicted)
			x, exceeded := p.Add(Client(addresses[id[0]]), c.each, func() { evicted = append(evicted, id) })
			if open[id] = x; (exceeded != nil) != (len(evicted) > before) {
				t.Errorf("%s: adding %s returned %v", name, id, exceeded)
			}
		}
		if !slices.Equal(evicted, strings.Fields(c.evicted)) {
			t.Errorf("%s: evicted %v, want %s", name, evicted, c.evicted)
		}
		for _, x := range open {
			x.Remove()
		}
		if left := len(p.others.sites) + len(p.protected.sites) + p.others.size + p.protected.size; left != 0 {
			t.Errorf("%s: the empty pool has %d records", name, left)
		}
	}
}

// TestOneSiteCannotHoldEverySlot fills the slots from many /56 networks of one /48, with one request each.
func TestOneSiteCannotHoldEverySlot(t *testing.T) {
	p, evicted := NewSlots(8, 2).WithEviction(1, 0), 0
	for i := range 8 {
		client := Client(fmt.Sprintf("[2001:db8:1:%d00::1]:1", i))
		if _, err := p.Occupy(t.Context(), client, func() { evicted++ }); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.Take(Client("[2001:db8:1:ff00::1]:1")); err != ErrFull {
		t.Errorf("another client of that site: %v", err)
	}
	if _, err := p.Take(Client("[2001:db8:2::1]:1")); err != nil || evicted != 1 {
		t.Errorf("a client of another site: %v, with %d evictions", err, evicted)
	}
}
