package client

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/verify"
)

// TestHeard: a member that left is not counted, nor who signs for a member by a responder key that was replaced: it may
// have been stolen.
func TestHeard(t *testing.T) {
	set, now := ledgertest.Found(3, 4).Set, ledgertest.Found(3, 4).Set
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
		{"all by what was", []*absenceStatement{say(set, 5, 0), say(set, 5, 1), say(set, 6, 2), say(set, 5, 3)}, 4},
		{"one by what is, and the same key before", []*absenceStatement{say(set, 5, 0), say(now, 7, 2)}, 2},
		{"who left", []*absenceStatement{say(now, 7, 2), say(set, 5, 3)}, 1},
		{"a replaced key", []*absenceStatement{say(set, 5, 1), say(now, 7, 2)}, 1},
		{"and the new one, too", []*absenceStatement{say(set, 5, 1), say(now, 7, 1), say(now, 7, 2)}, 2},
	} {
		if got, _ := countMembers(c.said); got != c.want {
			t.Errorf("%s: %d members have spoken, not %d", c.name, got, c.want)
		}
	}
}
