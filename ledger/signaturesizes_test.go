package ledger_test

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

func generated(t *testing.T, kind profile.KeyKind) (ledger.Signer, []byte) {
	key, err := ca.GenerateKey(kind, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki, _ := ca.SPKI(key.Public())
	signer, err := ledger.NewSigner(key, spki)
	if err != nil {
		t.Fatal(err)
	}
	return signer, spki
}

func TestLargeSignaturesFit(t *testing.T) {
	for _, c := range []struct {
		kind                profile.KeyKind
		signers, operations int
	}{
		{profile.MLDSA87, 3, ledger.MaxOperations},
		{profile.MLDSA65, 4, ledger.MaxOperations},
		{profile.MLDSA44, 5, ledger.MaxOperations},
		{profile.MLDSA87, 4, ledger.OperationsFor(4)},
		{profile.MLDSA87, 10, ledger.OperationsFor(10)},
		{profile.MLDSA65, 14, ledger.OperationsFor(14)},
		{profile.MLDSA44, 16, ledger.OperationsFor(16)},
	} {
		signers := make([]ledger.Signer, c.signers)
		for i := range signers {
			signers[i], _ = generated(t, c.kind)
		}
		_, err := ledger.SignTx(ledger.Tx{Expires: 1 << 42}, make([][]byte, c.operations), ledger.ForLedger, signers...)
		if err != nil {
			t.Errorf("%d signatures of %s and %d operations: %v", c.signers, c.kind, c.operations, err)
		}
	}
}

// TestMemberSetStaysChangeable checks the numbers of members in docs/concepts/post-quantum.md.
func TestMemberSetStaysChangeable(t *testing.T) {
	for kind, most := range map[profile.KeyKind]int{
		profile.Ed25519: ledger.MaxMembers,
		profile.MLDSA44: 7,
		profile.MLDSA65: 5,
		profile.MLDSA87: 4,
	} {
		for n := most; n <= min(most+1, ledger.MaxMembers); n++ {
			set := ledgertest.Bootstrap(1, n).Set
			for _, m := range set.Members {
				_, m.Keys[ledger.KeyGovernance] = generated(t, kind)
			}
			_, err := ledger.ParseMemberSet(ledger.Encode(set))
			if n == most && err != nil ||
				n > most && (err == nil || !strings.Contains(err.Error(), "smaller governance keys")) {
				t.Errorf("%d members with %s: %v", n, kind, err)
			}
		}
	}
}
