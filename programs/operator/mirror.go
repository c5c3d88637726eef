package operator

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

// mirrorPause lets the mirror read a busy log in pages. A request that waits for its own write does not wait for it.
const mirrorPause = 100 * time.Millisecond

// MirrorExportPath is the admin route that returns a copy of the mirror, as an admin.Stream.
const MirrorExportPath = "/admin/mirror/export"

// mirrorConfig describes the mirror of an organisation's service. The mirror counts in changes, as changesHook says.
func mirrorConfig(
	cfg *Config, owner ledger.OrgID, nodes *client.Client, changes *atomic.Uint64, log *slog.Logger,
) mirror.Config {
	hooks := []mirror.Hook{{Name: serialsHook, Apply: recordSerial}, changesHook(owner, changes), enroll.Hook(owner)}
	if !slices.Contains(cfg.Disabled, "persons") {
		hooks = append(hooks, persons.Hook())
	}
	return mirror.Config{
		Client:  nodes,
		Dir:     cfg.StatePath(MirrorName),
		MaxAge:  maxLedgerAge,
		Owner:   owner,
		Hooks:   hooks,
		Rebuild: true,
		Pause:   mirrorPause,
		Log:     log,
	}
}

// openMirror opens the one copy of the log that the issuer and all components read.
func (s *Service) openMirror(cfg *Config) error {
	env := &s.Env
	changes := new(atomic.Uint64)
	m, err := mirror.Open(mirrorConfig(cfg, env.Organisation.ID, env.Ledger, changes, env.Logger))
	if err != nil {
		return err
	}
	env.Mirror = m
	env.Changes = changes.Load
	s.OnClose(m.Close)
	s.Go(m.Run)
	s.Follows(m)
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + MirrorExportPath,
		Role:    admin.RoleAdmins,
		Action:  "mirror.export",
		Summary: "Copy this instance's mirror of the ledger, for a new instance.",
	},
		func(context.Context, struct{}) (admin.Stream, error) { return m.Export, nil })
	return nil
}

// Clone gives a new instance the mirror of a running one, so that it need not read the whole log. It returns the number
// of log entries that the mirror covers. A mirror has only what follows from the log, so no secret and nothing that
// identifies an instance is copied. [mirror.Import] says what is checked.
func Clone(ctx context.Context, cfg *Config, from *admin.Client) (size uint64, _ error) {
	org, err := cfg.organisation()
	if err != nil {
		return 0, err
	}
	nodes := newNodeClient(time.Minute, nil)
	log := slog.New(slog.DiscardHandler)
	defer nodes.CloseIdleConnections()
	policy, err := openPolicy(cfg, nodes, time.Now, log)
	if err != nil {
		return 0, err
	}
	if err := policy.CheckExpiry(ctx); err != nil {
		return 0, err
	}
	err = from.Download(ctx, MirrorExportPath, func(archive io.Reader) error {
		size, err = mirror.Import(ctx, mirrorConfig(cfg, org.ID, policy.Client(), new(atomic.Uint64), log), archive)
		return err
	})
	return size, err
}
