package tlog_test

import (
	"bytes"
	"errors"
	"testing"

	fproof "github.com/transparency-dev/formats/proof"
	"golang.org/x/mod/sumdb/note"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Each fuzz target checks that the parser does not panic, that an accepted input is formatted back byte for byte, that
// a refusal has a reason, and that the standard parser of the format also accepts the input.

func FuzzParseNote(f *testing.F) {
	f.Add([]byte(exampleNote))
	f.Add(signed(testCheckpoint(), 0, 1, 2))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, sigs, err := tlog.ParseNote(data)
		if err != nil {
			wantReason(t, err, reason.BadCheckpoint)
			return
		}
		if !bytes.Equal(tlog.FormatNote(c, sigs), data) {
			t.Errorf("%q does not round-trip", data)
		}
		// x/mod has no keys here, so it must report a well-formed note without a known signer.
		var unverified *note.UnverifiedNoteError
		if _, err := note.Open(data, nil); !errors.As(err, &unverified) || unverified.Note.Text != c.Body() {
			t.Errorf("x/mod does not parse %q as a note: %v", data, err)
		}
		if _, err := testPolicy(4, 3).Verify(data); err == nil && c != testCheckpoint() {
			t.Errorf("%q is forged", data)
		}
	})
}

func FuzzParseProof(f *testing.F) {
	f.Add(testProof(f, 5, 20, []byte("extra")).Format())
	f.Add(testProof(f, 0, 1, nil).Format())
	f.Add([]byte("c2sp.org/tlog-proof@v1\nindex 0\n\n" + exampleNote))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := tlog.ParseProof(data)
		if err != nil {
			if code, ok := reason.CodeOf(err); !ok || code != reason.BadProofFile && code != reason.BadCheckpoint {
				t.Errorf("refused without a reason: %v", err)
			}
			return
		}
		if !bytes.Equal(p.Format(), data) {
			t.Errorf("%q does not round-trip", data)
		}
		var other fproof.TLogProof
		if err := other.Unmarshal(data); err != nil || !bytes.Equal(other.Marshal(), data) {
			t.Errorf("transparency-dev/formats parses %q differently: %v", data, err)
		}
	})
}

func FuzzParsePolicy(f *testing.F) {
	f.Add(testPolicy(1, 1).Format())
	f.Add(testPolicy(4, 3).Format())
	f.Add([]byte("log " + logVKey(0).String() + "\nwitness a " + memberVKey(0).String() + "\nquorum a\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		p, err := tlog.ParsePolicy(data)
		if err != nil {
			if code, ok := reason.CodeOf(err); !ok || code != reason.BadPolicy && code != reason.PolicyBreaksQuorum {
				t.Errorf("refused without a reason: %v", err)
			}
			return
		}
		if 3*p.Quorum <= 2*p.N() {
			t.Errorf("%q has a quorum of %d of %d", data, p.Quorum, p.N())
		}
		text := p.Format()
		again, err := tlog.ParsePolicy(text)
		if err != nil || !bytes.Equal(again.Format(), text) {
			t.Errorf("%q does not round-trip: %v", text, err)
		}
	})
}

func FuzzParseTilePath(f *testing.F) {
	for _, path := range []string{"tile/0/x001/x234/067.p/8", "tile/entries/000", "tile/63/999"} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		tile, err := tlog.ParseTilePath(path)
		if err != nil {
			return
		}
		if tile.Path() != path || tile.Level < tlog.EntriesLevel || tile.Level > 63 || tile.Width < 1 ||
			tile.Width > 256 {
			t.Errorf("%q parsed as %+v", path, tile)
		}
	})
}

func FuzzSplitBundle(f *testing.F) {
	f.Add([]byte("\x00\x01a\x00\x00\x00\x02bc"))
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, err := tlog.SplitBundle(data)
		if err != nil {
			return
		}
		if len(entries) > 256 || !bytes.Equal(joinBundle(t, entries), data) {
			t.Errorf("%x does not round-trip", data)
		}
	})
}

func FuzzParseVKey(f *testing.F) {
	f.Add(logVKey(0).String())
	f.Add(memberVKey(0).String())
	f.Fuzz(func(t *testing.T, s string) {
		v, err := tlog.ParseVKey(s)
		if err != nil {
			return
		}
		if v.String() != s {
			t.Errorf("%q is written back as %q", s, v)
		}
		if v.Type == tlog.TypeLog {
			if _, err := note.NewVerifier(s); err != nil {
				t.Errorf("x/mod does not parse %q as a key: %v", s, err)
			}
		}
	})
}
