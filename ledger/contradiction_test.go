package ledger_test

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A tree is a list of leaf hashes. Two trees can differ in one leaf.
type tree struct{ entries []tlog.Hash }

func treeOf(n, odd int) (t tree) {
	for i := range n {
		entry := []byte{byte(i)}
		if i == odd {
			entry = []byte("another")
		}
		t.entries = append(t.entries, tlog.LeafHash(entry))
	}
	return t
}

func (t tree) at(origin string, size int) tlog.Checkpoint {
	return tlog.Checkpoint{Origin: origin, Size: uint64(size), Root: tlog.Root(t.entries[:size])}
}

// consistency computes a consistency proof by the definition in RFC 6962, section 2.1.2.
func (t tree) consistency(m, n int) []tlog.Hash {
	var sub func(m, lo, hi int, whole bool) []tlog.Hash
	sub = func(m, lo, hi int, whole bool) []tlog.Hash {
		if m == hi-lo {
			if whole {
				return nil
			}
			return []tlog.Hash{tlog.Root(t.entries[lo:hi])}
		}
		k := 1
		for k*2 < hi-lo {
			k *= 2
		}
		if m <= k {
			return append(sub(m, lo, lo+k, whole), tlog.Root(t.entries[lo+k:hi]))
		}
		return append(sub(m-k, lo+k, hi, false), tlog.Root(t.entries[lo:lo+k]))
	}
	return sub(m, 0, n, true)
}

// TestContradictionEvidence checks which pairs of signed statements prove misbehaviour.
func TestContradictionEvidence(t *testing.T) {
	x := ledgertest.Bootstrap(5, 4)
	ch := x.Channel
	honest, fork := treeOf(20, -1), treeOf(20, 3)
	note := func(cp tlog.Checkpoint, time uint64) []byte {
		return x.Cosigned(cp, "ca-d", "ca-d/cosigning", time)
	}
	origin := x.Set.Origin(0)
	two := func(a, b []byte) *ledger.Contradiction { return ledger.Contradict(ledger.TwoCheckpoints, a, b) }
	sizes := func(small tree, m int, large tree, n int) *ledger.Contradiction {
		root := large.at(origin, m).Root
		return &ledger.Contradiction{
			Version: 1, Kind: ledger.TwoCheckpoints, First: note(small.at(origin, m), 1),
			Second: note(large.at(origin, n), 2), Root: &root, Consistency: large.consistency(m, n),
		}
	}
	header := func(mutate func(a, b *ledger.Header), keys ...string) *ledger.Contradiction {
		a := ledger.Header{
			Version: ledger.HeaderVersion, Channel: ch, Height: 7, View: 3, Time: 5,
			Proposer: ledger.Sum(x.SPKI("ca-d/block")),
		}
		b := a
		b.Time++
		mutate(&a, &b)
		return ledger.Contradict(ledger.TwoHeaders, ledger.Encode(ledger.SignHeader(&a, x.Key(keys[0]))),
			ledger.Encode(ledger.SignHeader(&b, x.Key(keys[1]))))
	}
	d := []string{"ca-d/block", "ca-d/block"}
	votes := func(mutate func(a, b *ledger.LogVote)) *ledger.Contradiction {
		a := ledger.LogVote{
			Version: 1, Channel: ch, Log: 2, Height: 7, Header: ledger.Hash{1}, Key: ledger.Sum(x.SPKI("ca-d/block")),
		}
		b := a
		b.Header = ledger.Hash{2}
		mutate(&a, &b)
		return ledger.Contradict(ledger.TwoVotes, ledger.Encode(ledger.SignVote(&a, x.Key(d[0]))),
			ledger.Encode(ledger.SignVote(&b, x.Key(d[1]))))
	}
	opening, other := ledger.Hash{8}, ledger.Hash{9}
	mutated := func(c *ledger.Contradiction, mutate func(c *ledger.Contradiction)) *ledger.Contradiction {
		mutate(c)
		return c
	}
	for _, tc := range []struct {
		name string
		c    *ledger.Contradiction
		want reason.Code
	}{
		{"two headers", header(func(a, b *ledger.Header) {}, d...), reason.Accepted},
		{"one header twice", header(func(a, b *ledger.Header) { *b = *a }, d...), reason.BadEvidence},
		{"of two views", header(func(a, b *ledger.Header) { b.View++ }, d...), reason.EvidenceProvesNothing},
		{"of two heights", header(func(a, b *ledger.Header) { b.Height++ }, d...), reason.EvidenceProvesNothing},
		{"of two logs", header(func(a, b *ledger.Header) { b.Log++ }, d...), reason.EvidenceProvesNothing},
		{"of two proposers", header(func(a, b *ledger.Header) { b.Proposer = ledger.Sum(x.SPKI("ca-c/block")) }, d[0],
			"ca-c/block"), reason.EvidenceProvesNothing},
		{"of another channel", header(func(a, b *ledger.Header) { a.Channel[0]++; b.Channel[0]++ }, d...),
			reason.EvidenceOfNobody},
		{"second header signed by another key", header(func(a, b *ledger.Header) {}, d[0], "ca-c/block"),
			reason.EvidenceOfNobody},
		{"first header signed by another key", header(func(a, b *ledger.Header) {}, "ca-c/block", d[0]),
			reason.EvidenceOfNobody},
		{"by an unknown key", header(func(a, b *ledger.Header) {
			a.Proposer = ledger.Sum(x.SPKI("nobody"))
			b.Proposer = a.Proposer
		}, "nobody", "nobody"), reason.EvidenceOfNobody},
		{"by a governance key", header(func(a, b *ledger.Header) {
			a.Proposer = ledger.Sum(x.SPKI("ca-d/log"))
			b.Proposer = a.Proposer
		}, "ca-d/log", "ca-d/log"), reason.EvidenceOfNobody},
		{"genesis", header(func(a, b *ledger.Header) { a.Height, b.Height = 0, 0 }, d...),
			reason.EvidenceProvesNothing},
		{"out of order", mutated(header(func(a, b *ledger.Header) {}, d...),
			func(c *ledger.Contradiction) { c.First, c.Second = c.Second, c.First }), reason.BadEvidence},
		{"of an unknown version", mutated(header(func(a, b *ledger.Header) {}, d...),
			func(c *ledger.Contradiction) { c.Version = 2 }), reason.BadEvidence},
		{"headers as votes", mutated(header(func(a, b *ledger.Header) {}, d...),
			func(c *ledger.Contradiction) { c.Kind = ledger.TwoVotes }), reason.BadEvidence},

		{"two roots of a size", two(note(honest.at(origin, 9), 1), note(fork.at(origin, 9), 2)), reason.Accepted},
		{"one root twice", two(note(honest.at(origin, 9), 1), note(honest.at(origin, 9), 2)),
			reason.EvidenceProvesNothing},
		{"two logs", two(note(honest.at(origin, 9), 1), note(fork.at(x.Set.Origin(1), 9), 2)),
			reason.EvidenceProvesNothing},
		{"log 3", two(note(honest.at(x.Set.Origin(3), 9), 1), note(fork.at(x.Set.Origin(3), 9), 2)), reason.Accepted},
		{"another consortium's log", two(note(honest.at("example.org/main/0", 9), 1),
			note(fork.at("example.org/main/0", 9), 2)), reason.EvidenceOfNobody},
		{"a non-canonical log name", two(note(honest.at(x.Set.Origin(0)+"0", 9), 1),
			note(fork.at(x.Set.Origin(0)+"0", 9), 2)), reason.EvidenceOfNobody},
		{"a fork and a larger log", sizes(fork, 10, honest, 17), reason.Accepted},
		{"a fork at a power of two", sizes(fork, 8, honest, 20), reason.Accepted},
		{"two sizes of one log", sizes(honest, 11, honest, 17), reason.EvidenceProvesNothing},
		{"a size before the fork", sizes(honest, 3, fork, 17), reason.EvidenceProvesNothing},
		{"a root that is not the larger tree's", mutated(sizes(honest, 10, honest, 17),
			func(c *ledger.Contradiction) { c.Root = &other }), reason.EvidenceProvesNothing},
		{"a wrong consistency proof", mutated(sizes(fork, 10, honest, 17),
			func(c *ledger.Contradiction) { c.Consistency[0][0]++ }), reason.EvidenceProvesNothing},
		{"two sizes without a proof", two(note(honest.at(origin, 9), 1), note(fork.at(origin, 10), 2)),
			reason.BadEvidence},
		{"by two members", two(note(honest.at(origin, 9), 1),
			x.Cosigned(fork.at(origin, 9), "ca-c", "ca-c/cosigning", 2)), reason.EvidenceProvesNothing},
		{"a bad signature", two(note(honest.at(origin, 9), 1), corruptNote(note(fork.at(origin, 9), 2))),
			reason.EvidenceOfNobody},

		{"two votes", votes(func(a, b *ledger.LogVote) {}), reason.Accepted},
		{"votes at two heights", votes(func(a, b *ledger.LogVote) { b.Height++ }), reason.EvidenceProvesNothing},
		{"votes in two logs", votes(func(a, b *ledger.LogVote) { b.Log++ }), reason.EvidenceProvesNothing},
		{"votes for two openings", votes(func(a, b *ledger.LogVote) {
			a.Opening, b.Opening, b.Height = &opening, &other, 8
		}), reason.Accepted},
		{"a vote for an opening, and again when its start is final", votes(func(a, b *ledger.LogVote) {
			a.Opening, b.Opening, b.Header, b.Final = &opening, &opening, a.Header, true
		}), reason.EvidenceProvesNothing},
		{"a vote for a header and one for an opening", votes(func(a, b *ledger.LogVote) { a.Opening = &opening }),
			reason.EvidenceProvesNothing},
		{"votes in another channel", votes(func(a, b *ledger.LogVote) { a.Channel[0]++; b.Channel[0]++ }),
			reason.EvidenceOfNobody},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, err := ledger.ParseContradiction(tc.c.Encode())
			if err == nil {
				if _, refusal := c.Check(ch, []*ledger.MemberSet{x.Set}); refusal != nil {
					err = refusal
				}
			}
			if got, _ := reason.CodeOf(err); got != tc.want || (err == nil) != tc.want.OK() {
				t.Errorf("got %v, want %s", err, tc.want)
			}
		})
	}
}

// corruptNote changes the last byte of a note's signature.
func corruptNote(note []byte) []byte {
	cp, sigs, err := tlog.ParseNote(note)
	if err != nil {
		panic(err)
	}
	sigs[0].Bytes[len(sigs[0].Bytes)-1] ^= 1
	return tlog.FormatNote(cp, sigs)
}

// TestContradictionOfFormerKey checks that evidence stays valid after the member has replaced the key or has left.
func TestContradictionOfFormerKey(t *testing.T) {
	c := ledgertest.BootstrapGoverned(5, 4, 0)
	rotated := testkit.Must(ledger.ParseMemberSet(c.After(c.Set, c.Rotates("ca-d", 2, ledger.KeyBlock))))
	left := testkit.Must(ledger.ParseMemberSet(c.After(rotated, ledgertest.Leaves("ca-d"))))
	sets := []*ledger.MemberSet{left, rotated, c.Set}
	for _, key := range []string{"ca-d/block", "ca-d/block-2"} {
		evidence := c.TwoHeaders(key, ledger.Header{Channel: c.Channel, Height: 7, View: 3})
		if fact, refusal := evidence.Check(c.Channel, sets); refusal != nil || fact.Member != 4 {
			t.Errorf("%s: got %+v, %v, want a fact about member 4", key, fact, refusal)
		}
	}
}
