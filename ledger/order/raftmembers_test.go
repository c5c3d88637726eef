package order

import (
	"testing"

	"github.com/hashicorp/raft"
)

func servers(voters string, others string) (out raft.Configuration) {
	for _, n := range voters {
		out.Servers = append(out.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	for _, n := range others {
		out.Servers = append(out.Servers, raft.Server{
			Suffrage: raft.Nonvoter, ID: raft.ServerID(n), Address: raft.ServerAddress(n),
		})
	}
	return out
}

func sets(names ...string) (out [][]string) {
	for _, s := range names {
		var set []string
		for _, n := range s {
			set = append(set, string(n))
		}
		out = append(out, set)
	}
	return out
}

// TestCheckConfiguration checks that a configuration must match a member set or lie between consecutive ones, and must
// keep every remaining member.
func TestCheckConfiguration(t *testing.T) {
	for _, x := range []struct {
		voters, others string
		known          [][]string
		good           bool
	}{
		{"abcd", "", sets("abcd"), true},
		{"abcd", "e", sets("abcd"), false}, // e is not yet known as a member
		{"abcd", "e", sets("abcd", "abcde"), true},
		{"abcde", "", sets("abcd", "abcde"), true},
		{"abc", "", sets("abcd", "abcde"), false},
		{"abcd", "", sets("abcd", "abcde"), true}, // e has not been added yet
		{"abce", "d", sets("abcd", "abcde"), false},
		{"bcd", "", sets("abcd", "bcd"), true},
		{"abcdx", "", sets("abcd", "abcde"), false},
		{"bcde", "", sets("abcd", "abcde", "bcde"), true},
		{"abcde", "", sets("abcd", "abcde", "bcde"), true},
		{"ab", "", sets("abcd", "abcde", "bcde"), false},
		{"", "", sets("abcd"), false},
	} {
		err := checkConfiguration(raft.EncodeConfiguration(servers(x.voters, x.others)), x.known)
		if (err == nil) != x.good {
			t.Errorf("%s+%s of %v: %v", x.voters, x.others, x.known, err)
		}
	}
	twice := servers("abcd", "")
	twice.Servers[3] = twice.Servers[0]
	elsewhere := servers("abcd", "")
	elsewhere.Servers[3].Address = "a"
	for _, c := range []raft.Configuration{twice, elsewhere} {
		if checkConfiguration(raft.EncodeConfiguration(c), sets("abcd")) == nil {
			t.Errorf("%v was accepted", c)
		}
	}
	if checkConfiguration([]byte("a malformed configuration was accepted"), sets("abcd")) == nil {
		t.Error("a malformed configuration was accepted")
	}
}

// TestNextChange checks that a new member receives the log before it votes, and that no member is removed until all new
// ones vote.
func TestNextChange(t *testing.T) {
	have, want := servers("abcd", ""), []string{"b", "c", "d", "e"}
	behind, there := func(string) bool { return false }, func(string) bool { return true }
	if next(have.Servers, want, behind) == nil {
		t.Error("e is not added")
	}
	if next(servers("abcd", "e").Servers, []string{"a", "b", "c", "d", "e"}, behind) != nil {
		t.Error("e became a voter before it had the log")
	}
	if next(servers("abcd", "e").Servers, []string{"a", "b", "c", "d", "e"}, there) == nil {
		t.Error("e has the log, but did not become a voter")
	}
	if next(servers("bcde", "").Servers, want, there) != nil {
		t.Error("a correct configuration was changed")
	}
	if next(servers("abcde", "").Servers, want, there) == nil {
		t.Error("a was not removed")
	}
}

func TestSilentMemberHasNotCaughtUp(t *testing.T) {
	for _, x := range []struct {
		stored, applied uint64
		want            bool
	}{{0, 3, false}, {1, 3, true}, {84, 100, true}, {83, 100, false}} {
		if got := hasCaughtUp(x.stored, x.applied); got != x.want {
			t.Errorf("with %d of %d entries: got %t", x.stored, x.applied, got)
		}
	}
}

// TestIsolateConfiguration checks that a configuration entry is never sent together with other entries.
func TestIsolateConfiguration(t *testing.T) {
	log := func(types ...raft.LogType) (out []*raft.Log) {
		for i, k := range types {
			out = append(out, &raft.Log{Index: 5 + uint64(i), Type: k})
		}
		return out
	}
	for _, x := range []struct {
		in   []*raft.Log
		want int
	}{
		{log(raft.LogCommand, raft.LogBarrier), 2},
		{log(raft.LogCommand, raft.LogBarrier, raft.LogConfiguration, raft.LogCommand), 2},
		{log(raft.LogConfiguration, raft.LogCommand), 1},
		{nil, 0},
	} {
		if got := isolateConfiguration(x.in); len(got) != x.want {
			t.Errorf("got %d of %d entries, want %d", len(got), len(x.in), x.want)
		}
	}
}
