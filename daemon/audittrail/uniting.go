package audittrail

// This file continues a trail on another ledger. The old ledger's anchors are verified once and saved in a file. The
// first anchor on the new ledger has the hash of that file, so verification needs neither a node of the old ledger nor
// its trust policy, and the operator cannot replace the file later.

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// ArchiveName is the file in an archive directory that has the old ledger's anchors as JSON Lines, newest first.
const ArchiveName = "audit-anchors.jsonl"

// archiveChain names a chain without records, whose head has the SHA-256 of the file ArchiveName. A backup from before
// uniting lacks that chain, so it counts as restored.
const archiveChain = "archive"

// archive returns the hash of the earlier anchors, if a is the first anchor after uniting.
func (a Anchor) archive() (hash Hash, united bool) {
	for _, h := range a.Heads {
		if h.Chain == archiveChain && a.Previous == 0 {
			return h.Hash, true
		}
	}
	return hash, false
}

// WriteArchive saves all anchors of a trail in a directory. The ledger must accept no further ones.
func WriteArchive(ctx context.Context, l Ledger, dir string) error {
	latest, err := l.Latest(ctx)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, ArchiveName), 0o600, func(file io.Writer) error {
		if latest.Number == 0 {
			return nil
		}
		w := bufio.NewWriter(file) // Flush returns the first error of a write.
		for a, err := range l.History(ctx) {
			if err != nil {
				return err
			}
			_ = json.NewEncoder(w).Encode(a)
		}
		return w.Flush()
	})
}

// openArchive opens the file of WriteArchive, and returns it with its hash.
func openArchive(dir string) (*os.File, Hash, error) {
	file, err := os.Open(filepath.Join(dir, ArchiveName))
	if err != nil {
		return nil, Hash{}, err
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, 1<<62)); err != nil {
		file.Close()
		return nil, Hash{}, err
	}
	return file, Hash(sum.Sum(nil)), nil
}

// Continue anchors the trail of a stopped service on its new ledger, together with the file that [WriteArchive] has
// saved in a directory. The numbers of the anchors continue, and every chain is anchored again. It can be repeated.
func (t *Trail) Continue(ctx context.Context, dir string, cfg KeeperConfig) error {
	file, hash, err := openArchive(dir)
	if err != nil {
		return err
	}
	file.Close()
	head := Head{Chain: archiveChain, Size: 1, Hash: hash, Time: t.cfg.Now().UnixMilli()}
	err = store.Transact(ctx, t.cfg.DB, func(tx *store.Tx) error {
		if tx.Change(`INSERT INTO audit_chains (id, size, hash, time, mac) VALUES ($1, $2, $3, $4, $5)
			ON CONFLICT DO NOTHING`, head.Chain, head.Size, head.Hash[:], head.Time, t.mac(head)) {
			tx.Change(`UPDATE audit_chains SET anchored = size - 1 WHERE anchored >= size`)
			t.Record(tx, Event{Action: "ledger.unite", Detail: "archive=" + hash.String()})
		}
		return nil
	})
	if err != nil {
		return err
	}
	k, err := NewKeeper(ctx, t, cfg)
	if err != nil {
		return err
	}
	defer k.Close()
	if err := k.Anchor(ctx); err != nil {
		return err
	}
	return k.Err()
}

// Archived is a Ledger whose history goes on with the anchors from before uniting.
type Archived struct {
	Ledger
	Dir string // has the file ArchiveName
}

// History implements Ledger. It fails with reason.TrailBroken unless the ledger names the file.
func (l Archived) History(ctx context.Context) iter.Seq2[Anchor, error] {
	return func(yield func(Anchor, error) bool) {
		var oldest Anchor
		for a, err := range l.Ledger.History(ctx) {
			oldest = a
			if !yield(a, err) || err != nil {
				return
			}
		}
		file, hash, err := openArchive(l.Dir)
		if err != nil {
			yield(Anchor{}, fmt.Errorf("reading the archive: %w", err))
			return
		}
		defer file.Close()
		if want, _ := oldest.archive(); hash != want {
			yield(Anchor{}, reason.New(reason.TrailBroken,
				"the trail's first anchor does not name %s; ask the operator for the file from uniting", file.Name()))
			return
		}
		for lines := json.NewDecoder(file); lines.More(); {
			var a Anchor
			if err := lines.Decode(&a); !yield(a, err) || err != nil {
				return
			}
		}
	}
}
