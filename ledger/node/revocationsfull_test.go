package node_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// TestNoRoomForPendingRevocation checks that a revocation beyond a key's share is refused as busy and never reaches the
// orderer. Other keys are not affected, and the same transaction is accepted once there is room.
func TestNoRoomForPendingRevocation(t *testing.T) {
	c := ledgertest.Bootstrap(16, 1)
	n, clock := startSingle(t, c)
	var entries [3]uint64
	for i, device := range []string{"ACME-0", "ACME-1", "ACME-2"} {
		published, err := n.Submit(t.Context(), c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: uint64(i)},
			[][]byte{ledgertest.Publish(c.Device(device, "acme-cells.example", 0))}, "acme-cells/line"))
		if err != nil {
			t.Fatal(err)
		}
		entries[i] = published.Verdicts[0].LogIndex
	}
	revocation := func(i int, signers ...string) []byte {
		spki := c.SPKI(fmt.Sprintf("device/ACME-%d", i))
		return c.Tx(clock.Now(), ledgertest.TxOptions{Nonce: 10}, [][]byte{
			ledgertest.Change(ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeCertificate,
				LogIndex: &entries[i], Target: ledger.Sum(spki), SPKI: spki, Reason: ledger.KeyCompromise}),
		}, signers...)
	}
	full := n.FillPending(ledger.Sum(c.SPKI("acme-cells/admin-1")))
	raw := revocation(0, "acme-cells/admin-1", "acme-cells/admin-2")
	if _, err := n.Submit(t.Context(), raw); !errors.Is(err, ledger.ErrBusy) {
		t.Errorf("got %v, want ErrBusy", err)
	}
	if _, err := n.Submit(t.Context(), revocation(1, "device/ACME-1")); err != nil {
		t.Errorf("by another key: %v", err)
	}
	if st, err := n.Status(t.Context(), entries[0]); err != nil || st.Status != ledger.Good {
		t.Errorf("the refused revocation changed the status to %v (%v)", st.Status, err)
	}
	n.RemovePending(full[0])
	if _, err := n.Submit(t.Context(), raw); err != nil {
		t.Errorf("with room: %v", err)
	}
	// All device keys of an organisation have one share together, which is separate from its admins' shares.
	acme := c.Org("acme-cells")
	n.FillPending(ledger.Sum(append([]byte("devices of "), acme[:]...)))
	if _, err := n.Submit(t.Context(), revocation(2, "device/ACME-2")); !errors.Is(err, ledger.ErrBusy) {
		t.Errorf("by a device key when the devices' share is full: %v", err)
	}
	if _, err := n.Submit(t.Context(), revocation(2, "acme-cells/admin-2", "acme-cells/admin-3")); err != nil {
		t.Errorf("by the owner's admins: %v", err)
	}
}
