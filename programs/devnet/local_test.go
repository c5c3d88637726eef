package devnet

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// TestLocalMembers checks which members run in a consortium's directory, and that removed ones are logged.
func TestLocalMembers(t *testing.T) {
	set := func(number uint64, names ...string) *ledger.MemberSet {
		s := &ledger.MemberSet{Number: number}
		for _, n := range names {
			s.Members = append(s.Members, ledger.Member{Name: n})
		}
		return s
	}
	initial := set(1, "ca-a", "ca-b", "ca-c", "ca-d")
	for name, c := range map[string]struct {
		set     *ledger.MemberSet
		here    []string
		wantLog string // If it is empty, nothing may be logged.
	}{
		"initial members": {initial, []string{"ca-a", "ca-b", "ca-c", "ca-d"}, ""},
		"one joined":      {set(2, "ca-a", "ca-b", "ca-c", "ca-d", "ca-e"), initial.Names(), ""},
		"one left": {set(2, "ca-b", "ca-c", "ca-d"), []string{"ca-b", "ca-c", "ca-d"},
			`a member that was removed" member=ca-a`},
		"one replaced": {set(2, "ca-b", "ca-c", "ca-d", "ca-e"), []string{"ca-b", "ca-c", "ca-d"},
			`a member that was removed" member=ca-a`},
	} {
		t.Run(name, func(t *testing.T) {
			var logged bytes.Buffer
			here := LocalMembers(initial, c.set, slog.New(slog.NewTextHandler(&logged, nil)))
			if !slices.Equal(bootstrap.NamesOf(here), c.here) {
				t.Fatalf("%v, want %v", bootstrap.NamesOf(here), c.here)
			}
			if !strings.Contains(logged.String(), c.wantLog) || (c.wantLog == "") != (logged.Len() == 0) {
				t.Errorf("unexpected log output %q", logged.String())
			}
		})
	}
}

// TestPortOf checks that a member's port depends only on its number, whichever members run locally.
func TestPortOf(t *testing.T) {
	for number, want := range map[uint64]int{1: 8440, 2: 8441, 4: 8443} {
		if got := portOf(8440, number); got != want {
			t.Errorf("member %d listens on port %d, want %d", number, got, want)
		}
	}
	if got := portOf(0, 3); got != 0 {
		t.Errorf("got port %d, want 0 for any free port", got)
	}
}
