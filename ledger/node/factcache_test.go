package node_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/reason"
)

// TestStrangersCertificatesAreNotVerified checks that a node verifies no certificate for an unknown signer.
func TestStrangersCertificatesAreNotVerified(t *testing.T) {
	c := ledgertest.Bootstrap(7, 1)
	n, _ := startSingle(t, c)
	body := ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0))
	dry := ledgertest.TxOptions{Purpose: ledger.ForDryRun}
	_, tried := n.DryRun(t.Context(), c.Tx(ledgertest.Start, dry, [][]byte{body}, "nobody"))
	_, submitted := n.Submit(t.Context(), c.Tx(ledgertest.Start, ledgertest.TxOptions{}, [][]byte{body}, "nobody"))
	for _, err := range []error{tried, submitted} {
		if code, _ := reason.CodeOf(err); code != reason.NotAuthenticated || n.Checked(ledger.Sum(body)) {
			t.Errorf("got %v, want not-authenticated and an unverified certificate", err)
		}
	}
}

// TestFactCacheIsBounded checks that the cache is limited in bytes. Anyone can add a body that names a CA, and the
// largest bodies are 30 times the usual size.
func TestFactCacheIsBounded(t *testing.T) {
	body := ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
		Profile: 1, Certificate: make([]byte, 16_000), CA: &ledger.Hash{},
	})
	if kept := node.Examine(body, 1<<15); kept > 40<<20 {
		t.Errorf("the cache keeps %d MiB", kept>>20)
	}
	if usual := body[:500]; node.Examine(usual, 1<<13) < 500<<13 {
		t.Error("the cache does not keep a few blocks of bodies of the usual size")
	}
}

// TestFactCacheKeepsVerifiedSignatures checks that a signature is verified only once, even if many other bodies arrive
// before its transaction is executed.
func TestFactCacheKeepsVerifiedSignatures(t *testing.T) {
	c := ledgertest.Bootstrap(7, 1)
	if !node.StaysChecked(ledgertest.Publish(c.Device("ACME-1", "acme-cells.example", 0)), 1<<15) {
		t.Error("the cache forgot a verified signature")
	}
}
