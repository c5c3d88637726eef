package backup

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
)

// checkFolder reads the files that a restore or the next start needs, and returns the configuration. A running daemon
// has its keys in memory, so nothing else would notice that one is gone.
func (b *backup) checkFolder(ctx context.Context) (*installation.Config, error) {
	cfg, err := installation.ReadForBackup(b.folder.config)
	if err != nil {
		return nil, err
	}
	service := cfg.Service
	if service != nil {
		if err := service.CheckForBackup(ctx, b.now); err != nil {
			return nil, err
		}
	}
	if cfg.Node == nil {
		return cfg, nil
	}
	if err := cfg.Node.CheckForBackup(); err != nil {
		return nil, err
	}
	return cfg, b.checkPolicy()
}

// checkPolicy checks that the folder's trust policy is that of its node's ledger. A restore makes the context from it.
func (b *backup) checkPolicy() error {
	file, renewed := b.cfg.PolicyFiles()
	path, err := trustpolicy.InEffect(file, renewed, b.now)
	if errors.Is(err, os.ErrNotExist) {
		return nil // A member's node needs none, and the other daemons have checked theirs.
	}
	if err != nil {
		return err
	}
	policy, err := input.ParsePolicyFile(path)
	if err != nil {
		return err
	}
	set := b.cfg.Node.Set
	first := ledger.Sum(ledger.Encode(set))
	otherFounders := policy.Set != nil && policy.Set.Number == set.Number && policy.Set.Hash != first
	if !policy.Covers(set.Origin(0)) || otherFounders {
		return fmt.Errorf("%s is the trust policy of another ledger than that of %s", path, b.cfg.Node.Genesis)
	}
	return nil
}

// verify reads a new backup as a restore would. It also checks the folder again, in case a file was damaged while it
// was being copied, and compares the keys with those that the log names.
func (b *backup) verify(ctx context.Context, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if _, err := readArchive(file, info.Size()); err != nil {
		return fmt.Errorf("reading %s back: %w", b.File, err)
	}
	cfg, err := b.checkFolder(ctx)
	if err != nil {
		return err
	}
	if cfg.Node == nil {
		return nil
	}
	entries, err := zip.NewReader(file, info.Size())
	if err != nil {
		return err
	}
	logged, err := recovery.ChannelOf(cfg.Node).CheckCopy(ctx, entries)
	if err != nil {
		return err
	}
	own := logged.Members.ByName(cfg.Node.Member)
	if own == nil {
		return nil // The log names no keys of a replica or an applicant.
	}
	if err := cfg.Node.CheckKeysOf(own); err != nil {
		return err
	}
	if cfg.Service == nil || b.folder.cfg.Unregistered() || len(logged.Members.Members) > 1 {
		return nil // Other members may have registered a service key that this node has not seen yet.
	}
	return cfg.Service.CheckServiceKey(logged.Registered)
}
