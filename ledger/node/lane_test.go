package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/reason"
)

// TestUrgentLane checks which transactions are urgent. A revocation is urgent with a few other operations, and is
// refused with too many. A suspension is urgent only without publications.
func TestUrgentLane(t *testing.T) {
	c := ledgertest.Bootstrap(6, 1)
	index := uint64(20)
	status := func(a ledger.Action, why uint64) []byte {
		return ledgertest.Change(ledger.StatusChange{
			Action: a, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: why,
			Target: ledger.Sum(c.SPKI("device/ACME-0")),
		})
	}
	revoke, suspend := status(ledger.Revoke, ledger.Superseded), status(ledger.Suspend, ledger.CertificateHold)
	line := ledger.Sum(c.SPKI("acme-cells/line"))
	bulkRevoke := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:],
	})
	publish := func(n int) (out [][]byte) {
		for i := range n {
			out = append(out, ledgertest.Publish(c.Device(fmt.Sprintf("ACME-%d", i), "acme-cells.example", 0)))
		}
		return out
	}
	n, _ := startSingle(t, c)
	for i, x := range []struct {
		name            string
		bodies          [][]byte
		urgent, refused bool
	}{
		{"one revocation", [][]byte{revoke}, true, false},
		{"only status changes", [][]byte{suspend, revoke, suspend}, true, false},
		{"a suspension", [][]byte{suspend}, true, false},
		{"a suspension and a publication", append(publish(1), suspend), false, false},
		{"publications", publish(3), false, false},
		{"a revocation and a publication", append(publish(1), revoke), true, false},
		{"sixteen", append(publish(15), revoke), true, false},
		{"seventeen", append(publish(16), revoke), false, true},
		{"sixteen bulk revocations", slices.Repeat([][]byte{bulkRevoke}, 16), true, false},
		{"seventeen bulk revocations", slices.Repeat([][]byte{bulkRevoke}, 17), true, true},
	} {
		raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Nonce: uint64(i)}, x.bodies, "acme-cells/line")
		if who, urgent := node.Classify(raw); urgent != x.urgent || who == "" {
			t.Errorf("%s: urgent %v, submitter %x", x.name, urgent, who)
		}
		_, err := n.Submit(t.Context(), raw)
		if code, _ := reason.CodeOf(err); (code == reason.TooLarge) != x.refused {
			t.Errorf("%s: %v", x.name, err)
		}
		_, err = n.DryRun(t.Context(), raw)
		code, _ := reason.CodeOf(err)
		if (code == reason.TooLarge) != (x.refused && ledger.CountBulkRevocations(x.bodies) > 0) {
			t.Errorf("%s, dry run: %v", x.name, err)
		}
	}
}

// TestWorkIsNeverUrgent checks that a transaction that declares work never enters the urgent lane, where it would delay
// revocations.
func TestWorkIsNeverUrgent(t *testing.T) {
	c := ledgertest.Bootstrap(6, 1)
	index := uint64(20)
	for action, why := range map[ledger.Action]uint64{
		ledger.Revoke:  ledger.Superseded,
		ledger.Suspend: ledger.CertificateHold,
	} {
		body := ledgertest.Change(ledger.StatusChange{
			Action: action, Scope: ledger.ScopeCertificate, LogIndex: &index, Reason: why,
		})
		for _, work := range []uint64{0, ledger.MinCallWork} {
			raw := c.Tx(ledgertest.Start, ledgertest.TxOptions{Work: work}, [][]byte{body}, "acme-cells/line")
			if _, urgent := node.Classify(raw); urgent != (work == 0) {
				t.Errorf("action %v with work %d: urgent = %v", action, work, urgent)
			}
		}
	}
}
