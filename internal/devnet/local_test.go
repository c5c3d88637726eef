package devnet

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/ledger"
)

// TestResidents: who runs in a founded directory, and who is said not to.
func TestResidents(t *testing.T) {
	set := func(number uint64, names ...string) *ledger.MemberSet {
		s := &ledger.MemberSet{Number: number}
		for _, n := range names {
			s.Members = append(s.Members, ledger.Member{Name: n})
		}
		return s
	}
	founders := set(1, "ca-a", "ca-b", "ca-c", "ca-d")
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "orgs", "ca-e"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "orgs", "ca-e", bootstrap.MemberKeys[ledger.KeyCosigning]), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		set  *ledger.MemberSet
		here []string
		says string // "": nothing
	}{
		"the founders":         {founders, []string{"ca-a", "ca-b", "ca-c", "ca-d"}, ""},
		"one joined":           {set(2, "ca-a", "ca-b", "ca-c", "ca-d", "ca-e"), []string{"ca-a", "ca-b", "ca-c", "ca-d", "ca-e"}, ""},
		"one joined elsewhere": {set(2, "ca-a", "ca-b", "ca-c", "ca-d", "ca-f"), []string{"ca-a", "ca-b", "ca-c", "ca-d"}, `whose keys are not in orgs" member=ca-f`},
		"one left":             {set(2, "ca-b", "ca-c", "ca-d"), []string{"ca-b", "ca-c", "ca-d"}, `a member that was removed" member=ca-a`},
		"one in its place":     {set(2, "ca-b", "ca-c", "ca-d", "ca-e"), []string{"ca-b", "ca-c", "ca-d", "ca-e"}, `a member that was removed" member=ca-a`},
	} {
		t.Run(name, func(t *testing.T) {
			var said bytes.Buffer
			here, err := LocalMembers(dir, founders, c.set, slog.New(slog.NewTextHandler(&said, nil)))
			if err != nil || !slices.Equal(bootstrap.NamesOf(here), c.here) {
				t.Fatalf("%v, want %v (%v)", bootstrap.NamesOf(here), c.here, err)
			}
			if !strings.Contains(said.String(), c.says) || (c.says == "") != (said.Len() == 0) {
				t.Errorf("says %q", said.String())
			}
		})
	}
}

// TestPortOf: members are where `quorate up` says, whoever of them runs here.
func TestPortOf(t *testing.T) {
	for number, want := range map[uint64]int{1: 8440, 2: 8441, 4: 8443} {
		if got := portOf(8440, number); got != want {
			t.Errorf("member %d listens on port %d, not %d", number, got, want)
		}
	}
	if got := portOf(0, 3); got != 0 {
		t.Errorf("port %d, not any that is free", got)
	}
}
