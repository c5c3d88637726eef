package cosign_test

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

var blockKey = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{5}, 32))

func blockKeyID() ledger.Hash {
	return ledger.Sum(ledger.Ed25519SPKI(blockKey.Public().(ed25519.PublicKey)))
}

func openBlock(fs vfs.FS, inception bool) (*cosign.Signer, error) {
	c := config(fs, inception)
	c.Block = []crypto.Signer{blockKey}
	return cosign.Open(c)
}

func header(height uint64) ledger.Hash { return ledger.Hash{2, byte(height)} }

func voteAt(log, height uint64) *ledger.LogVote {
	return &ledger.LogVote{
		Version: 1, Channel: ledger.Hash{7}, Log: log, Height: height, Header: header(height), Key: blockKeyID(),
	}
}

func voted(heights ...uint64) (out []commit.Voted) {
	for _, h := range heights {
		out = append(out, commit.Voted{Height: h, Header: header(h)})
	}
	return out
}

// votes returns a request to vote at the last of the heights in log 0, with promises for all of them.
func votes(heights ...uint64) commit.Sign {
	return commit.Sign{
		Votes:    []*ledger.LogVote{voteAt(0, heights[len(heights)-1])},
		Promises: &commit.Promises{Votes: voted(heights...)},
	}
}

// seal returns a request to seal a log at a height.
func seal(log, height uint64) commit.Sign {
	at := ledger.Position{Log: log, Height: height, Header: header(height)}
	return commit.Sign{
		Seal:     &ledger.Seal{Version: 1, Channel: ledger.Hash{7}, Log: log, Position: at, Key: blockKeyID()},
		Promises: &commit.Promises{Sealed: log + 1, Position: &at, Votes: voted(6, 7)},
	}
}

// TestPromisesRemembered signs votes, a cosignature and a seal in turn. Each must verify, and must be in the memory
// when it is reopened.
func TestPromisesRemembered(t *testing.T) {
	fs := mem(t)
	s, err := openBlock(fs, true)
	if err != nil {
		t.Fatal(err)
	}
	both := votes(6, 7)
	both.Statement, both.Key = statement(6), ownKey
	for i, step := range []commit.Sign{votes(6), both, seal(0, 6)} {
		out, err := s.Sign(step)
		if err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		for j := range out.Votes {
			v, err := out.Votes[j].Decode()
			if err != nil || *v != *step.Votes[j] || !out.Votes[j].VerifiedBy(blockKey.Public().(ed25519.PublicKey)) {
				t.Errorf("step %d: vote %+v, %v", i, v, err)
			}
		}
		if (out.Seal != nil) != (step.Seal != nil) ||
			out.Seal != nil && !out.Seal.VerifiedBy(blockKey.Public().(ed25519.PublicKey)) {
			t.Errorf("step %d: seal %+v", i, out.Seal)
		}
		again, err := openBlock(fs, false)
		if err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		if !bytes.Equal(ledger.Encode(again.Promises()), ledger.Encode(step.Promises)) ||
			(again.Last() != nil) != (i > 0) {
			t.Errorf("step %d: the memory has %+v, %+v", i, again.Promises(), again.Last())
		}
		if i%2 == 1 {
			s = again
		}
	}
	if s.Last().Statement != statement(6) {
		t.Errorf("the cosignature was lost: %+v", s.Last())
	}
}

// TestNeverBreaksPromises checks that the signer refuses anything that contradicts a stored vote, seal or certificate,
// also after a restart.
func TestNeverBreaksPromises(t *testing.T) {
	opening, other := ledger.Hash{8}, ledger.Hash{9}
	openingVote := func(log uint64, o ledger.Hash) commit.Sign {
		v := voteAt(log, 6)
		v.Opening = &o
		return commit.Sign{Votes: []*ledger.LogVote{v}, Promises: &commit.Promises{Sealed: log, Log: log, Opening: &o}}
	}
	cert := &ledger.QuorumCertificate{
		Version: 1, Channel: ledger.Hash{7}, Height: 6, Header: header(6), Votes: []ledger.CertifiedBy{},
	}
	lower := *cert
	lower.Height = 5
	certified := votes(6, 7)
	certified.Promises.Certificate = cert
	withCert := func(c *ledger.QuorumCertificate) commit.Sign {
		s := votes(6, 7, 8)
		s.Promises.Certificate = c
		return s
	}
	edit := func(s commit.Sign, f func(*commit.Sign)) commit.Sign { f(&s); return s }
	for name, tc := range map[string]struct {
		before, then commit.Sign
		ok           bool
	}{
		"the same vote":           {votes(6, 7), votes(6, 7), true},
		"the next vote":           {votes(6, 7), votes(6, 7, 8), true},
		"a final vote is dropped": {votes(6, 7), votes(7, 8), true},
		"another header": {votes(6, 7), edit(votes(6, 7), func(s *commit.Sign) {
			s.Votes[0].Header[9]++
			s.Promises.Votes[1].Header[9]++
		}), false},
		"a vote missing from the promises": {votes(6, 7),
			edit(votes(6, 7), func(s *commit.Sign) { s.Votes[0].Height = 8 }), false},
		"a vote below":               {votes(7), votes(6), false},
		"a vote between":             {votes(6, 8), votes(6, 7, 8), false},
		"the newest vote is dropped": {votes(6, 7), votes(6), false},
		"out of order":               {votes(6), votes(6, 8, 7), false},
		"a vote after the seal": {seal(0, 6), edit(votes(6, 7, 8), func(s *commit.Sign) {
			s.Promises.Sealed = 1
			s.Promises.Position = seal(0, 6).Promises.Position
		}), false},
		"a vote that unseals":          {seal(0, 6), votes(6, 7, 8), false},
		"a cosignature after the seal": {seal(0, 6), commit.Sign{Statement: statement(9), Key: ownKey}, false},
		"the same seal":                {seal(0, 6), seal(0, 6), true},
		"another position":             {seal(0, 6), seal(0, 5), false},
		"a seal missing from the promises": {seal(0, 6),
			edit(seal(1, 6), func(s *commit.Sign) { s.Promises = seal(0, 6).Promises }), false},
		"the next log's opening": {seal(0, 6), edit(openingVote(1, opening), func(s *commit.Sign) {
			s.Promises.Position = seal(0, 6).Promises.Position
		}), true},
		"a smaller tree in the next log": {openingVote(1, opening), commit.Sign{
			Statement: commit.Statement{Log: 1, Height: 4, Size: 20, Time: 2000},
			Key:       ownKey,
		}, true},
		"another opening":              {openingVote(1, opening), openingVote(1, other), false},
		"an opening of a later log":    {openingVote(1, opening), openingVote(2, other), true},
		"an opening of an earlier log": {openingVote(2, opening), openingVote(1, other), false},
		"a vote in the log before": {openingVote(1, opening),
			edit(votes(8), func(s *commit.Sign) { s.Promises.Sealed = 1 }), false},
		"a cosignature in the log before": {openingVote(1, opening), commit.Sign{Statement: statement(9), Key: ownKey},
			false},
		"the same certificate":   {certified, withCert(cert), true},
		"no certificate":         {certified, withCert(nil), false},
		"a lower certificate":    {certified, withCert(&lower), false},
		"a vote and no promises": {votes(6), commit.Sign{Votes: votes(7).Votes}, false},
	} {
		for _, restart := range []bool{false, true} {
			fs := mem(t)
			s, err := openBlock(fs, true)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := s.Sign(commit.Sign{Statement: statement(5), Key: ownKey}); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Sign(tc.before); err != nil {
				t.Fatalf("%s: before: %v", name, err)
			}
			if restart {
				if s, err = openBlock(fs, false); err != nil {
					t.Fatal(err)
				}
			}
			kept := ledger.Encode(s.Promises())
			_, err = s.Sign(tc.then)
			if (err == nil) != tc.ok ||
				err != nil && !errors.Is(err, cosign.ErrContradiction) && name != "out of order" {
				t.Errorf("%s, restart %v: %v", name, restart, err)
			}
			again, err := openBlock(fs, false)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if !tc.ok && !bytes.Equal(ledger.Encode(again.Promises()), kept) {
				t.Errorf("%s: the refused request was stored", name)
			}
		}
	}
}

// TestCrashInPromise simulates a crash at every step of the first promise, which creates the file, and of later ones,
// which are written in place. The memory must be either the old or the new one, and the new one once Sign has returned.
func TestCrashInPromise(t *testing.T) {
	seed := ledgertest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for before := range 4 {
		fs := mem(t)
		s, err := openBlock(fs, true)
		if err != nil {
			t.Fatal(err)
		}
		heights := []uint64{5}
		if _, err := s.Sign(commit.Sign{Statement: statement(5), Key: ownKey}); err != nil {
			t.Fatal(err)
		}
		for range before {
			heights = append(heights, heights[len(heights)-1]+1)
			if _, err := s.Sign(votes(heights...)); err != nil {
				t.Fatal(err)
			}
		}
		old := ledger.Encode(s.Promises())
		next := votes(append(heights, 90)...)
		crashes := 0
		crash := func(done bool) {
			for _, kept := range []int{0, 100, 50, 50, 50, 50, 50, 50} {
				crashes++
				s, err := openBlock(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng}), false)
				if err != nil {
					t.Fatalf("after %d, crash %d: %v", before, crashes, err)
				}
				got := ledger.Encode(s.Promises())
				if !bytes.Equal(got, ledger.Encode(next.Promises)) && (done || !bytes.Equal(got, old)) {
					t.Fatalf("after %d, crash %d, done %v: the memory has %+v", before, crashes, done, s.Promises())
				}
				if s.Last() == nil || s.Last().Statement != statement(5) {
					t.Fatalf("after %d, crash %d: the cosignature was lost", before, crashes)
				}
				if _, err := s.Sign(next); err != nil {
					t.Fatalf("after %d, crash %d: %v", before, crashes, err)
				}
			}
		}
		hook := &ledgertest.HookFS{FS: fs, Before: func(ledgertest.Op) error { crash(false); return nil }}
		again, err := openBlock(hook, false)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := again.Sign(next); err != nil {
			t.Fatal(err)
		}
		crash(true)
		if hook.Steps() < 2 {
			t.Errorf("Sign took only %d file system operations", hook.Steps())
		}
	}
}

// TestDamagedSector checks that the memory loses nothing if any one byte or sector is damaged.
func TestDamagedSector(t *testing.T) {
	fs := mem(t)
	s, err := openBlock(fs, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []commit.Sign{votes(6), votes(6, 7), votes(6, 7, 8)} {
		if _, err := s.Sign(step); err != nil {
			t.Fatal(err)
		}
	}
	raw, err := durablefs.Read(fs, file, cosign.MaxFile)
	if err != nil {
		t.Fatal(err)
	}
	want := ledger.Encode(s.Promises())
	for at := 0; at < len(raw); at += 7 {
		b := bytes.Clone(raw)
		b[at] ^= 0x10
		m, err := cosign.Parse(b, ledger.Hash{7}, origin, vkey())
		if err != nil || !bytes.Equal(ledger.Encode(m.Promises()), want) {
			t.Fatalf("byte %d: %v", at, err)
		}
	}
	for at := 0; at < len(raw); at += 512 {
		b := bytes.Clone(raw)
		clear(b[at : at+512])
		m, err := cosign.Parse(b, ledger.Hash{7}, origin, vkey())
		if err != nil || !bytes.Equal(ledger.Encode(m.Promises()), want) {
			t.Fatalf("sector at %d: %v", at, err)
		}
		if damaged := cosign.DamagedSlots(b); damaged != 1 && at%(16<<10) == 0 && at > 0 {
			t.Errorf("sector at %d: %d copies are reported as damaged", at, damaged)
		}
	}
	if damaged := cosign.DamagedSlots(raw); damaged != 0 {
		t.Errorf("%d copies of an intact memory are reported as damaged", damaged)
	}
}

// TestTornSlot checks that the previous memory survives if the sectors of the last write contain garbage.
func TestTornSlot(t *testing.T) {
	fs := mem(t)
	s, err := openBlock(fs, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, heights := range [][]uint64{{6}, {6, 7}, {6, 7, 8}, {6, 7, 8, 9}} {
		before, err := durablefs.Read(fs, file, cosign.MaxFile)
		want := ledger.Encode(s.Promises())
		if _, err := s.Sign(votes(heights...)); err != nil {
			t.Fatal(err)
		}
		if err != nil || len(heights) == 1 {
			continue // the first vote creates the file
		}
		after, err := durablefs.Read(fs, file, cosign.MaxFile)
		if err != nil {
			t.Fatal(err)
		}
		damaged := false
		for at := 0; at < len(after); at += 512 {
			if !bytes.Equal(before[at:at+512], after[at:at+512]) {
				copy(after[at:at+512], bytes.Repeat([]byte{0xa5}, 512))
				after[0], damaged = 0, true
			}
		}
		if m, err := cosign.Parse(after, ledger.Hash{7}, origin, vkey()); !damaged || err != nil ||
			!bytes.Equal(ledger.Encode(m.Promises()), want) {
			t.Errorf("after vote %d: %v", len(heights), err)
		}
	}
}
