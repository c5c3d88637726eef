package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

func TestCanHaltByQuorum(t *testing.T) {
	for members, want := range map[int]bool{1: true, 2: true, 3: true, 4: false} {
		x := start(t, members, plenty, nil)
		if got := state.CanHalt(x.head, "ca-a", 0, 1<<40); got != want {
			t.Errorf("one of %d members can halt: %v, want %v", members, got, want)
		}
		for _, name := range []string{"acme-cells", "nobody", ""} {
			if state.CanHalt(x.head, name, 0, 1<<40) {
				t.Errorf("%q is not among %d members, and can halt", name, members)
			}
		}
	}
}

// TestCanHaltAcrossMemberSets goes from four members to three, and to four again.
func TestCanHaltAcrossMemberSets(t *testing.T) {
	x := startGoverned(t)
	const hour, ever = 3600, 1 << 40
	headTime := func() int64 { return x.head.Channel().Time.Time().Unix() }
	change := func(edit func(*ledger.MemberSet), with []string) int64 {
		x.now = x.now.Add(time.Hour)
		code := x.setMembers(x.c.After(x.members(), edit), with, gov("ca-b", "ca-c", "ca-d")...)
		if code != reason.Accepted {
			t.Fatal(code)
		}
		return headTime()
	}
	three := change(ledgertest.Leaves("ca-a"), nil)
	four := change(x.c.Joins("ca-e"), gov("ca-e"))
	if !state.CanHalt(x.head, "ca-b", four+hour, ever) {
		t.Error("the old set does not count, although the new one has no block yet")
	}
	x.now = x.now.Add(2 * time.Hour)
	x.publish(x.c.Device("ACME-1", dns, 0))
	resumed := headTime()
	x.reload()
	for _, test := range []struct {
		what, organisation string
		start, end         int64
		want               bool
	}{
		{"until the change", "ca-b", 0, three, false},
		{"into the change", "ca-b", 0, three + 1, true},
		{"four members at both ends", "ca-b", 0, ever, true},
		{"during a delayed handover", "ca-b", four + hour, four + hour + 1, true},
		{"from the new set's first block", "ca-b", resumed, ever, true},
		{"after it", "ca-b", resumed + 1, ever, false},
		{"an empty interval", "ca-b", four, four, false},
		{"the member that left", "ca-a", 0, ever, false},
		{"the member that joined", "ca-e", 0, ever, false},
	} {
		if got := state.CanHalt(x.head, test.organisation, test.start, test.end); got != test.want {
			t.Errorf("%s: %s can halt: %v, want %v", test.what, test.organisation, got, test.want)
		}
	}
}
