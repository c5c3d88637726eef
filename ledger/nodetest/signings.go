package nodetest

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// signings is a file system that observes everything a member's cosigning key signs, even across a wipe of its
// directory. It fails the test if the key signs a smaller tree or an earlier time than before, or two roots at one
// size.
type signings struct {
	vfs.FS
	t      testing.TB
	member string
	parse  func(raw []byte) (*cosign.Memory, error)

	mu    sync.Mutex
	last  *commit.Signed
	roots map[signedSize]ledger.Hash
	seen  map[string]bool // known signatures; a node rewrites its newest one at startup
}

// signedSize identifies a tree for which a member may sign only one root.
type signedSize struct{ log, size uint64 }

func newSignings(t testing.TB, c *ledgertest.Consortium, member string) *signings {
	s := &signings{FS: vfs.Default, t: t, member: member, roots: map[signedSize]ledger.Hash{}, seen: map[string]bool{}}
	s.parse = func(raw []byte) (*cosign.Memory, error) {
		err := os.ErrNotExist
		for generation := 1; generation <= 3; generation++ {
			key := tlog.VKey{Name: c.Set.CosignerName(member), Type: tlog.TypeCosignature,
				Public: c.Key(ledgertest.KeyName(member, ledger.KeyCosigning, generation)).Public().(ed25519.PublicKey)}
			var m *cosign.Memory
			if m, err = cosign.Parse(raw, c.Channel, c.Set.Origin, key); err == nil {
				return m, nil
			}
		}
		return nil, err
	}
	return s
}

// Rename implements vfs.FS. A signature counts once the signer memory has been renamed into place.
func (s *signings) Rename(from, to string) error {
	if err := s.FS.Rename(from, to); err != nil || filepath.Base(to) != layout.Signer {
		return err
	}
	return s.observe(to)
}

// OpenReadWrite implements vfs.FS. A signature that is written in place counts once the file is synced.
func (s *signings) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.OpenReadWrite(name, c, o...)
	if err != nil || filepath.Base(name) != layout.Signer {
		return f, err
	}
	return signingFile{f, s, name}, nil
}

type signingFile struct {
	vfs.File
	s    *signings
	name string
}

// SyncData implements vfs.File.
func (f signingFile) SyncData() error {
	if err := f.File.SyncData(); err != nil {
		return err
	}
	return f.s.observe(f.name)
}

func (s *signings) observe(name string) error {
	raw, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	m, err := s.parse(raw)
	if err != nil {
		s.t.Errorf("%s wrote a signer memory that does not open: %v", s.member, err)
		return nil
	}
	now := m.Last()
	if now == nil {
		return nil // The memory has no cosignature yet.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen[string(now.Signature.Bytes)] {
		return nil
	}
	s.seen[string(now.Signature.Bytes)] = true
	// Only a recovery plan skips so many logs, and it may take the time back. So may another key.
	if l := s.last; l != nil && now.Log < l.Log+ledger.ContinuationGap &&
		(now.Log < l.Log || now.Log == l.Log && now.Size < l.Size ||
			now.Signature.ID == l.Signature.ID && now.Time < l.Time) {
		s.t.Errorf("%s signed size %d of log %d at %d after size %d of log %d at %d",
			s.member, now.Size, now.Log, now.Time, l.Size, l.Log, l.Time)
	}
	at := signedSize{now.Log, now.Size}
	if root, ok := s.roots[at]; ok && root != now.Root {
		s.t.Errorf("%s signed two roots at size %d of log %d", s.member, now.Size, now.Log)
	}
	s.last, s.roots[at] = now, now.Root
	return nil
}

// Signed returns the tree sizes that a member has cosigned so far.
func (c *Cluster) Signed(name string) map[uint64]bool {
	s := c.signed[name]
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[uint64]bool{}
	for at := range s.roots {
		out[at.size] = true
	}
	return out
}
