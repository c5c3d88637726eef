package node

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

// FuzzParseBundle checks that an accepted bundle is within the limits and has one encoding.
func FuzzParseBundle(f *testing.F) {
	const cosigner = "quorate.example/ca-a"
	cp := tlog.Checkpoint{Origin: "quorate.example/main/0", Size: 7, Root: tlog.Hash{1}}
	note := tlog.FormatNote(cp, []tlog.Signature{
		tlog.Cosign(cp, cosigner, 9, ed25519.NewKeyFromSeed(make([]byte, 32))),
	})
	want := uint64(3)
	for _, b := range []bundle{
		{},
		{Notes: [][]byte{note}},
		{Notes: [][]byte{note}, Votes: [][]byte{{1}}, Seals: [][]byte{{2}}, Openings: [][]byte{{3}}, Want: &want},
		{Want: &want},
	} {
		raw := b.encode()
		f.Add(raw)
		f.Add(raw[:len(raw)/2])
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		b, err := parseBundle(raw)
		if err != nil {
			return
		}
		if again := b.encode(); !bytes.Equal(again, raw) {
			t.Errorf("%x was accepted, but encodes to %x", raw, again)
		}
		in, err := b.inputs(cosigner)
		if err != nil {
			return
		}
		if len(in) > maxNotes+maxVotes+maxSeals+maxOpenings || len(raw) > maxMessage {
			t.Errorf("%d inputs in %d bytes", len(in), len(raw))
		}
	})
}
