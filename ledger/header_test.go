package ledger_test

import (
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// TestHeaderHash checks that the hash covers the signature, so that a header signed twice has two hashes.
func TestHeaderHash(t *testing.T) {
	key := ledgertest.WithoutGenesis(1).Key("ca-a/block")
	s := ledger.SignHeader(&ledger.Header{Version: ledger.HeaderVersion, Height: 7, View: 3, Time: 1 << 40}, key)
	if s.Hash() != sha256.Sum256(slices.Concat(s.Header, s.Signature)) {
		t.Error("the hash does not cover the header and its signature")
	}
	if again := ledgertest.SignAgain(s, key, 1); again.Hash() == s.Hash() {
		t.Error("signed twice, the header has one hash")
	}
}

// TestHeaderHashAllocatesNothing matters because the hash is computed for every block and every vote.
func TestHeaderHashAllocatesNothing(t *testing.T) {
	s := ledger.SignHeader(&ledger.Header{Version: 2, Height: 7, View: 3, Time: 1 << 40},
		ledgertest.WithoutGenesis(1).Key("ca-a/block"))
	if n := testing.AllocsPerRun(100, func() { s.Hash() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
