package member

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// policyInterval is how often a member without a service looks whether its folder's trust policy needs a renewal.
const policyInterval = 2 * time.Second

// PolicyFiles returns the paths of the folder's trust policy, and of the copy that the node renews.
func (c *Config) PolicyFiles() (file, copy string) {
	return c.Path(bootstrap.PolicyFile), filepath.Join(filepath.Dir(c.Data), trustpolicy.CopyName)
}

// NodeData returns what the node knows about the members, for the renewal of a trust policy in its folder. It returns
// nil for a replica, and for a node that is not healthy. That includes one that waits for its peers after a restore.
func (m *Member) NodeData(ctx context.Context) *trustpolicy.NodeData {
	if m.signing == nil {
		return nil
	}
	h, err := m.Node.Health(ctx)
	if err != nil || !h.OK {
		return nil
	}
	set, err := setNow(ctx, m.Node)
	if err != nil || set == nil {
		return nil
	}
	log, _ := set.LogOf(h.Origin) // The origin is the node's own.
	return &trustpolicy.NodeData{Member: m.Name, Set: set, Log: log, AsOf: h.Freshness}
}

// renewPolicy keeps the folder's trust policy valid until ctx ends. The node needs none itself, but a restore makes the
// owner's new context from the one in the backup.
func (m *Member) renewPolicy(ctx context.Context) {
	daemon.Every(ctx, m.cfg.Log, "renew the trust policy", policyInterval, func(ctx context.Context) error {
		err := trustpolicy.RenewCopy(m.cfg.policyFile, m.cfg.policyCopy, m.NodeData(ctx), m.cfg.Now())
		if errors.Is(err, fs.ErrNotExist) {
			return nil // A node's folder need not have a policy.
		}
		return err
	})
}
