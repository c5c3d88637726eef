package state_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// TestHeaderChain checks that each header names the previous one by a hash that covers its signature.
func TestHeaderChain(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.publish(x.c.Device("ACME-1", dns, 0))
	x.publish(x.c.Device("ACME-2", dns, 0))
	x.publish(x.c.Device("ACME-3", dns, 0))

	var previous ledger.Hash
	again := state.Empty(&ledgertest.MemStore{})
	var block [][]byte
	for _, raw := range x.all {
		block = append(block, raw)
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			t.Fatal(err)
		}
		if e.Epoch == nil {
			continue
		}
		if again, err = state.Fold(again, block); err != nil {
			t.Fatal(err)
		}
		block = nil
		s := e.Epoch.Header
		h, err := s.Decode()
		if err != nil {
			t.Fatal(err)
		}
		if h.Version != ledger.HeaderVersion || h.Previous != previous {
			t.Errorf("height %d has a header of version %d with the previous hash %x, want %x",
				h.Height, h.Version, h.Previous[:4], previous[:4])
		}
		previous = ledger.Sum(slices.Concat(s.Header, s.Signature))
	}
	if again.Root() != x.head.Root() || again.Channel().Header != previous {
		t.Error("folding the entries gives a different state")
	}
}

// TestHeaderVersion checks that a header of another version is neither parsed, executed nor folded.
func TestHeaderVersion(t *testing.T) {
	x := start(t, 1, plenty, nil)
	good := x.next(x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 0))}, "acme-cells/line"))
	e, err := state.Execute(x.head, good, facts)
	if err != nil {
		t.Fatal(err)
	}
	other := *good.Header
	other.Version = 1
	signed := ledger.SignHeader(&other, x.c.Key("ca-a/block"))
	if _, err := ledger.ParseBlock(ledger.EncodeBlock(signed, nil, good.Txs)); err == nil {
		t.Error("a block with a header of version 1 parses")
	}
	bad := &ledger.Block{Signed: signed, Header: &other, Hash: signed.Hash(), Txs: good.Txs}
	if _, err := state.Execute(x.head, bad, facts); !errors.Is(err, state.ErrInvalidBlock) {
		t.Errorf("header version %d: %v", other.Version, err)
	}
	if _, err := state.Fold(x.head, withHeader(t, e.Entries, signed)); !errors.Is(err, state.ErrBadEntries) {
		t.Errorf("folding header version %d: %v", other.Version, err)
	}
}

// TestGenesisHeaderVersion checks that a genesis block with another header version is rejected, which keeps out the
// ledgers of development builds.
func TestGenesisHeaderVersion(t *testing.T) {
	c := ledgertest.Bootstrap(7, 4)
	good, err := ledger.ParseBlock(c.Genesis)
	if err != nil {
		t.Fatal(err)
	}
	e, err := state.Execute(state.Empty(&ledgertest.MemStore{}), good, state.Direct{})
	if err != nil {
		t.Fatal(err)
	}
	other := *good.Header
	other.Version = 1
	signed := ledger.SignHeader(&other, c.Key("ca-a/block"))
	if _, err := ledger.ParseBlock(ledger.EncodeBlock(signed, nil, good.Txs)); err == nil {
		t.Error("a block with a header of version 1 parses")
	}
	bad := &ledger.Block{Signed: signed, Header: &other, Hash: signed.Hash(), Txs: good.Txs}
	_, err = state.Execute(state.Empty(&ledgertest.MemStore{}), bad, state.Direct{})
	if !errors.Is(err, state.ErrInvalidBlock) {
		t.Errorf("header version %d: %v", other.Version, err)
	}
	if _, err := state.Fold(state.Empty(&ledgertest.MemStore{}), withHeader(t, e.Entries, signed)); !errors.Is(err,
		state.ErrBadEntries) {
		t.Errorf("folding header version %d: %v", other.Version, err)
	}
}

// withHeader returns a block's entries with a different header.
func withHeader(t *testing.T, entries [][]byte, s ledger.SignedHeader) [][]byte {
	t.Helper()
	e, err := ledger.ParseEntry(entries[len(entries)-1])
	if err != nil {
		t.Fatal(err)
	}
	e.Epoch.Header = s
	return append(slices.Clone(entries[:len(entries)-1]), e.Epoch.Encode())
}

// TestSignedTwiceIsEvidence checks that a member that signs one header twice is found to have signed two headers.
func TestSignedTwiceIsEvidence(t *testing.T) {
	x := start(t, 4, plenty, nil)
	key := x.c.Key("ca-d/block")
	one := ledger.SignHeader(&ledger.Header{
		Version: ledger.HeaderVersion, Channel: x.head.Channel().Channel, Height: 7, View: 3, Time: 5,
		Proposer: ledger.Sum(x.c.SPKI("ca-d/block")),
	}, key)
	two := ledgertest.SignAgain(one, key, 1)
	if !bytes.Equal(one.Header, two.Header) || bytes.Equal(one.Signature, two.Signature) {
		t.Fatal("want one header with two different signatures")
	}
	check := func() *reason.Error {
		c := ledger.Contradict(ledger.TwoHeaders, ledger.Encode(one), ledger.Encode(two))
		_, refusal := c.Check(x.head.Channel().Channel, []*ledger.MemberSet{x.members()})
		return refusal
	}
	if refusal := check(); refusal != nil {
		t.Error(refusal)
	}
	two.Signature[0] ^= 1 // anybody can corrupt a signature
	if refusal := check(); refusal == nil || refusal.Code != reason.EvidenceOfNobody {
		t.Errorf("with a corrupt signature: %v", refusal)
	}
}
