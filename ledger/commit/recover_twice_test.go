package commit_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// signTwice has a leader sign its next header with two different nonces, and send each version to some of the members.
func (t *recoverySim) signTwice(o *simOrderer, c *recoveryMember, other func(member int) bool) {
	a := t.nextBlock(o, c, o.view)
	if a == nil {
		return
	}
	t.stats["headers signed twice"]++
	var opening []byte
	if a.Opening != nil {
		opening = a.Opening.Raw
	}
	b, err := ledger.ParseBlock(ledger.EncodeBlock(ledgertest.SignAgain(a.Signed, t.private[a.Header.Proposer], 1),
		opening, a.Txs))
	if err != nil {
		t.oracle.fail("a header signed twice: %v", err)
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

// TestHeaderSignedTwice has a dishonest leader send blocks that differ only in the header's signature. The signature is
// in the block's last entry, so the trees differ. The header hash covers the signature, so the members treat them as
// two blocks. They agree on one or open the next log, and they accuse the leader.
func TestHeaderSignedTwice(t *testing.T) {
	for name, victims := range map[string]string{"one victim": "c", "two victims": "bc"} {
		t.Run(name, func(t *testing.T) {
			w := signedTwice(t, victims)
			if w.oracle.err == nil {
				w.oracle.end()
			}
			if w.oracle.err != nil {
				t.Fatal(w.oracle.err)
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

// signedTwice runs four members whose leader, ca-d, signs one header twice. Each letter in victims names a member that
// gets the second version.
func signedTwice(t *testing.T, victims string) *recoverySim {
	t.Helper()
	g, err := fixtures[4]()
	if err != nil {
		t.Fatal(err)
	}
	w := newRecoverySim(g, rand.New(rand.NewPCG(1, 4)), stats{})
	w.members[3].dishonest = true
	w.orderer(0).leader = 3
	for _, c := range w.members {
		c.want.None = true
		c.restart()
	}
	w.settle()
	w.signTwice(w.orderer(0), w.members[3], func(i int) bool { return strings.Contains(victims, string(rune('a'+i))) })
	w.orderer(0).lead(w) // an honest leader takes over
	w.heal()
	return w
}
