package cosign_test

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

const file = "node/signer"

// ownKey is the key of the tests' signer.
var ownKey = tlog.VKey{
	Name:   "test.example/ca-a",
	Type:   tlog.TypeCosignature,
	Public: ed25519.NewKeyFromSeed(make([]byte, 32)).Public().(ed25519.PublicKey),
}

func config(fs vfs.FS, inception bool) cosign.Config {
	return cosign.Config{
		FS: fs, Path: file, Keys: []crypto.Signer{ed25519.NewKeyFromSeed(make([]byte, 32))}, Name: "test.example/ca-a",
		Origin: origin, Channel: ledger.Hash{7}, Inception: inception,
	}
}

func origin(log uint64) string { return fmt.Sprintf("test.example/main/%d", log) }

// sign requests a cosignature on a statement, and nothing else.
func sign(s *cosign.Signer, st commit.Statement) (commit.Signed, error) {
	out, err := s.Sign(commit.Sign{Statement: st, Key: ownKey})
	return out.Signed, err
}

func vkey() tlog.VKey {
	c := config(nil, false)
	return tlog.VKey{Name: c.Name, Type: tlog.TypeCosignature, Public: c.Keys[0].Public().(ed25519.PublicKey)}
}

func statement(height uint64) commit.Statement {
	return commit.Statement{
		Height: height, Size: 14 + 3*height, Root: ledger.Hash{byte(height)}, Header: ledger.Hash{1, byte(height)},
		Time: 1000 + height,
	}
}

func mem(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	if err := durablefs.MkdirAll(fs, ".", "node"); err != nil {
		t.Fatal(err)
	}
	return fs
}

func open(t *testing.T, fs vfs.FS, inception bool) *cosign.Signer {
	t.Helper()
	s, err := cosign.Open(config(fs, inception))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSignRemembers(t *testing.T) {
	fs := mem(t)
	s := open(t, fs, true)
	if s.Last() != nil {
		t.Fatal("a new signer has a last signature")
	}
	for h := range uint64(5) {
		out, err := sign(s, statement(h))
		if err != nil {
			t.Fatal(err)
		}
		at, ok := tlog.VerifyCosignature(tlog.Checkpoint{Origin: "test.example/main/0", Size: out.Size, Root: out.Root},
			vkey(), out.Signature)
		if !ok || at != out.Time {
			t.Fatal("the cosignature does not verify")
		}
		got := open(t, fs, false).Last()
		if got.Statement != statement(h) || !bytes.Equal(got.Signature.Bytes, out.Signature.Bytes) {
			t.Fatalf("the memory has %+v", got)
		}
	}
}

func TestMissingMemory(t *testing.T) {
	if _, err := cosign.Open(config(mem(t), false)); !errors.Is(err, cosign.ErrMissing) {
		t.Errorf("%v", err)
	}
	// Opening an existing memory with Inception does not reset it.
	fs := mem(t)
	if _, err := sign(open(t, fs, true), statement(3)); err != nil {
		t.Fatal(err)
	}
	if _, err := sign(open(t, fs, true), statement(2)); !errors.Is(err, cosign.ErrContradiction) {
		t.Errorf("%v", err)
	}
}

// TestAnotherKeyMayOnlyTakeTheTimeBack checks that a member's keys share all of the memory but its time.
func TestAnotherKeyMayOnlyTakeTheTimeBack(t *testing.T) {
	next := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32))
	nextKey := tlog.VKey{Name: ownKey.Name, Type: tlog.TypeCosignature, Public: next.Public().(ed25519.PublicKey)}
	cfg := config(mem(t), true)
	cfg.Keys = append(cfg.Keys, next)
	s, err := cosign.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sign(s, statement(5)); err != nil {
		t.Fatal(err)
	}
	smaller := statement(4)
	otherRoot := statement(5)
	otherRoot.Root[9] ^= 1
	for _, st := range []commit.Statement{smaller, otherRoot} {
		if _, err := s.Sign(commit.Sign{Statement: st, Key: nextKey}); !errors.Is(err, cosign.ErrContradiction) {
			t.Errorf("the next key signs %+v: %v", st, err)
		}
	}
	earlier := statement(5)
	earlier.Time--
	if _, err := s.Sign(commit.Sign{Statement: earlier, Key: nextKey}); err != nil {
		t.Errorf("the next key cannot sign an earlier time: %v", err)
	}
}

func TestNeverContradicts(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*commit.Statement)
		ok     bool
	}{
		"the same":                 {func(*commit.Statement) {}, true},
		"a newer time":             {func(s *commit.Statement) { s.Time++ }, true},
		"the next height":          {func(s *commit.Statement) { *s = statement(6) }, true},
		"a smaller tree":           {func(s *commit.Statement) { s.Size-- }, false},
		"a smaller tree, higher":   {func(s *commit.Statement) { s.Size--; s.Height++ }, false},
		"a lower height":           {func(s *commit.Statement) { s.Height-- }, false},
		"another root":             {func(s *commit.Statement) { s.Root[9] ^= 1 }, false},
		"another root, later":      {func(s *commit.Statement) { s.Root[9] ^= 1; s.Time += 100 }, false},
		"another header":           {func(s *commit.Statement) { s.Header[9] ^= 1 }, false},
		"an earlier time":          {func(s *commit.Statement) { s.Time-- }, false},
		"a larger tree, earlier":   {func(s *commit.Statement) { *s = statement(6); s.Time = 1 }, false},
		"two blocks of one height": {func(s *commit.Statement) { s.Size++ }, false},
		"two heights of one size":  {func(s *commit.Statement) { s.Height++ }, false},
		"an impossible time":       {func(s *commit.Statement) { s.Time = math.MaxUint64 }, false},
	} {
		for _, restart := range []bool{false, true} {
			fs := mem(t)
			s := open(t, fs, true)
			if _, err := sign(s, statement(5)); err != nil {
				t.Fatal(err)
			}
			if restart {
				s = open(t, fs, false)
			}
			st := statement(5)
			tc.change(&st)
			_, err := sign(s, st)
			if (err == nil) != tc.ok {
				t.Errorf("%s, restart %v: %v", name, restart, err)
			}
			if !tc.ok && (s.Last().Statement != statement(5) || open(t, fs, false).Last().Statement != statement(5)) {
				t.Errorf("%s: the refused statement was stored", name)
			}
		}
	}
	s := open(t, mem(t), true)
	st := statement(1)
	st.Time = 0
	if _, err := sign(s, st); err == nil {
		t.Error("the signer signed with a time that no verifier accepts")
	}
}

// TestRefusesSecondRootAtOneSize checks that nothing but the root needs to differ for a refusal. It covers a memory
// with promises, a restart, and a member that has replaced its key.
func TestRefusesSecondRootAtOneSize(t *testing.T) {
	for name, promises := range map[string]*commit.Promises{"no promises": nil, "promises": {}} {
		t.Run(name, func(t *testing.T) {
			cfg := config(mem(t), true)
			cfg.Keys = append(cfg.Keys, ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32)))
			first, second := statement(5), statement(5)
			second.Root[31] ^= 1
			for _, when := range []string{"at first", "after a restart"} {
				s, err := cosign.Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				if when == "at first" {
					if _, err := s.Sign(commit.Sign{Statement: first, Key: ownKey, Promises: promises}); err != nil {
						t.Fatal(err)
					}
				}
				for i, key := range s.VKeys() {
					out, err := s.Sign(commit.Sign{Statement: second, Key: key, Promises: promises})
					if !errors.Is(err, cosign.ErrContradiction) || len(out.Signed.Signature.Bytes) > 0 {
						t.Errorf("%s, key %d: got signature %x and error %v", when, i, out.Signed.Signature.Bytes, err)
					}
				}
				if got := s.Last().Statement; got != first {
					t.Errorf("%s: the memory has %+v", when, got)
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestCrashInSign simulates a crash at every step of Sign. The memory must be either the old or the new one, and the
// new one once Sign has returned.
func TestCrashInSign(t *testing.T) {
	seed := ledgertest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, first := range []bool{true, false} {
		fs := mem(t)
		if !first {
			if _, err := sign(open(t, fs, true), statement(4)); err != nil {
				t.Fatal(err)
			}
		}
		crashes := 0
		crash := func(done bool) {
			for _, kept := range []int{0, 100, 50, 50, 50} {
				crashes++
				s, err := cosign.Open(config(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng}),
					false))
				switch {
				case first && !done && errors.Is(err, cosign.ErrMissing):
					continue
				case err != nil:
					t.Fatalf("crash %d: %v", crashes, err)
				case s.Last().Statement == statement(5), !first && !done && s.Last().Statement == statement(4):
				default:
					t.Fatalf("crash %d: the memory has %+v", crashes, s.Last())
				}
				if _, err := sign(s, statement(6)); err != nil {
					t.Fatalf("crash %d: %v", crashes, err)
				}
			}
		}
		hook := &ledgertest.HookFS{FS: fs, Before: func(ledgertest.Op) error { crash(false); return nil }}
		if _, err := sign(open(t, hook, true), statement(5)); err != nil {
			t.Fatal(err)
		}
		crash(true)
		if hook.Steps() < 4 {
			t.Errorf("Sign took only %d file system operations", hook.Steps())
		}
	}
}

var errFault = errors.New("fault")

// failStep fails the k-th file system operation from now, before or after it takes effect, and sets hit when it does.
func failStep(hook *ledgertest.HookFS, k int, after bool, hit *bool) {
	last := hook.Steps() + k
	fail := func(op ledgertest.Op) error {
		if op.N != last {
			return nil
		}
		*hit = true
		return errFault
	}
	if after {
		hook.After = fail
	} else {
		hook.Before = fail
	}
}

// TestFaultInSign fails every step of Sign, before and after it takes effect. The state of the file is then unknown, so
// the Signer must sign nothing more. A new Signer reads the file.
func TestFaultInSign(t *testing.T) {
	for k := 1; ; k++ {
		hit := false
		for _, after := range []bool{false, true} {
			fs := mem(t)
			if _, err := sign(open(t, fs, true), statement(4)); err != nil {
				t.Fatal(err)
			}
			hook := &ledgertest.HookFS{FS: fs}
			s := open(t, hook, false)
			failStep(hook, k, after, &hit)
			_, err := sign(s, statement(5))
			if !hit {
				if err != nil {
					t.Fatal(err)
				}
				continue
			}
			if !errors.Is(err, errFault) {
				t.Fatalf("step %d: %v", k, err)
			}
			other := statement(5)
			other.Root[9] ^= 1
			if _, err := sign(s, other); err == nil {
				t.Fatalf("step %d: the signer signed after a fault", k)
			}
			if got := open(t, fs, false).Last().Statement; got != statement(4) && got != statement(5) {
				t.Fatalf("step %d: the memory has %+v", k, got)
			}
		}
		if !hit {
			return
		}
	}
}

// TestOpenedMemoryIsDurable checks that whatever Open finds after a failed write survives a power cut, because the node
// may then send it to peers.
func TestOpenedMemoryIsDurable(t *testing.T) {
	steps := map[string][2]commit.Sign{
		"cosignatures": {{Statement: statement(4), Key: ownKey}, {Statement: statement(5), Key: ownKey}},
		"votes":        {votes(6), votes(6, 7)},
	}
	for name, step := range steps {
		for k := 1; ; k++ {
			hit := false
			for _, after := range []bool{false, true} {
				fs := mem(t)
				first, err := openBlock(fs, true)
				if err == nil {
					_, err = first.Sign(step[0])
				}
				if err != nil {
					t.Fatal(err)
				}
				hook := &ledgertest.HookFS{FS: fs}
				s, err := openBlock(hook, false)
				if err != nil {
					t.Fatal(err)
				}
				failStep(hook, k, after, &hit)
				_, _ = s.Sign(step[1])
				found, err := openBlock(fs, false)
				if err != nil {
					t.Fatal(err)
				}
				left, err := openBlock(fs.CrashClone(vfs.CrashCloneCfg{}), false)
				if err != nil || !bytes.Equal(ledger.Encode(left.Promises()), ledger.Encode(found.Promises())) ||
					left.Last() != nil && left.Last().Statement != found.Last().Statement {
					t.Errorf("%s, fault at step %d, after it %v: the opened memory was lost, %v", name, k, after, err)
				}
			}
			if !hit {
				break
			}
		}
	}
}

// TestEveryBitCounts checks that a memory with a wrong length, or with a bit flipped in both copies of its only record,
// does not parse.
func TestEveryBitCounts(t *testing.T) {
	fs := mem(t)
	if _, err := sign(open(t, fs, true), statement(5)); err != nil {
		t.Fatal(err)
	}
	raw, err := durablefs.Read(fs, file, 1<<16)
	if err != nil {
		t.Fatal(err)
	}
	parse := func(b []byte) error {
		_, err := cosign.Parse(b, ledger.Hash{7}, origin, vkey())
		return err
	}
	if err := parse(raw); err != nil {
		t.Fatal(err)
	}
	const first, second = 32 << 10, 48 << 10 // the offsets of the copies
	for i := range 8 * (4 + binary.BigEndian.Uint32(raw[first:])) {
		b := bytes.Clone(raw)
		b[first+i/8] ^= 1 << (i % 8)
		b[second+i/8] ^= 1 << (i % 8)
		if parse(b) == nil {
			t.Errorf("a flip of bit %d in byte %d is not detected", i%8, i/8)
		}
	}
	for n := range raw {
		if parse(raw[:n]) == nil {
			t.Errorf("the first %d bytes parse", n)
		}
	}
	if parse(append(bytes.Clone(raw), 0)) == nil {
		t.Error("a trailing byte is accepted")
	}
	if _, err := cosign.Parse(raw, ledger.Hash{8}, origin, vkey()); err == nil {
		t.Error("the memory parses for another channel")
	}
	if _, err := cosign.Parse(raw, ledger.Hash{7}, func(uint64) string { return "test.example/main/1" },
		vkey()); err == nil {
		t.Error("the memory parses for another log")
	}
	other := vkey()
	other.Public = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, 32)).Public().(ed25519.PublicKey)
	if _, err := cosign.Parse(raw, ledger.Hash{7}, origin, other); err == nil {
		t.Error("the memory parses for another key")
	}
}
