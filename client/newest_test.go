package client

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/verify"
)

// TestCountMembers checks that statements by a former member or by a replaced responder key, which may have been
// stolen, are not counted.
func TestCountMembers(t *testing.T) {
	set, now := ledgertest.Bootstrap(3, 4).Set, ledgertest.Bootstrap(3, 4).Set
	now.Members = now.Members[:3]
	now.Members[1].Keys[ledger.KeyResponder] = []byte("another key")
	say := func(s *ledger.MemberSet, size uint64, i int) *absenceStatement {
		return &absenceStatement{&verify.Absent{Member: &s.Members[i]}, &verify.Epoch{Size: size}, s}
	}
	for _, c := range []struct {
		name string
		said []*absenceStatement
		want uint64
	}{
		{"all from the old set", []*absenceStatement{say(set, 5, 0), say(set, 5, 1), say(set, 6, 2), say(set, 5, 3)},
			4},
		{"one from the new set, and an unchanged key from the old", []*absenceStatement{say(set, 5, 0), say(now, 7, 2)},
			2},
		{"a former member", []*absenceStatement{say(now, 7, 2), say(set, 5, 3)}, 1},
		{"a replaced key", []*absenceStatement{say(set, 5, 1), say(now, 7, 2)}, 1},
		{"a replaced key and its successor", []*absenceStatement{say(set, 5, 1), say(now, 7, 1), say(now, 7, 2)}, 2},
	} {
		if got, _ := countMembers(c.said); got != c.want {
			t.Errorf("%s: counted %d members, want %d", c.name, got, c.want)
		}
	}
}
