package commit_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// signTwice has a leader sign its next header twice, by two nonces, and give some members the block with the one
// signature and the others that with the other.
func (t *town) signTwice(o *ordering, c *citizen, other func(member int) bool) {
	a := t.block1(o, c, o.view)
	if a == nil {
		return
	}
	t.stats["headers signed twice"]++
	var opening []byte
	if a.Opening != nil {
		opening = a.Opening.Raw
	}
	b, err := ledger.ParseBlock(ledger.EncodeBlock(ledgertest.SignAgain(a.Signed, t.private[a.Header.Proposer], 1), opening, a.Txs))
	if err != nil {
		t.judge.fail("a header signed twice: %v", err)
		return
	}
	for i := range o.given {
		if other(i) {
			o.given[i] = append(o.given[i], b)
		} else {
			o.given[i] = append(o.given[i], a)
		}
	}
}

// TestHeaderSignedTwice: a dishonest leader signs one header twice, and gives members blocks that differ in that
// signature alone. It is in the last leaf, so their trees would differ while all votes named one header. The hash
// covers the signature, so these are two blocks: a quorum votes for one, which the others take too, or for none and the
// members go on in the next log; and the leader is accused.
func TestHeaderSignedTwice(t *testing.T) {
	for name, victims := range map[string]string{"one has another": "c", "two have another": "bc"} {
		t.Run(name, func(t *testing.T) {
			w := signedTwice(t, victims)
			if w.judge.err == nil {
				w.judge.end()
			}
			if w.judge.err != nil {
				t.Fatal(w.judge.err)
			}
			if w.stats["equivocations"] < 3 {
				t.Errorf("%d of 3 members accuse the leader", w.stats["equivocations"])
			}
			if w.stats["recoveries"] != len(victims)-1 {
				t.Errorf("%d recoveries", w.stats["recoveries"])
			}
		})
	}
}

// signedTwice is a town of four whose leader, ca-d, does it once. Victims are members by their letter.
func signedTwice(t *testing.T, victims string) *town {
	t.Helper()
	g, err := grounds[4]()
	if err != nil {
		t.Fatal(err)
	}
	w := newTown(g, rand.New(rand.NewPCG(1, 4)), stats{})
	w.members[3].liar = true
	w.orderer(0).leader = 3
	for _, c := range w.members {
		c.want.None = true
		c.restart()
	}
	w.settle()
	w.signTwice(w.orderer(0), w.members[3], func(i int) bool { return strings.Contains(victims, string(rune('a'+i))) })
	w.orderer(0).lead(w) // it has done enough
	w.heal()
	return w
}
