package joining

import (
	"context"
	"errors"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// CreateReplica creates the folder of a replica, which needs no application. It uses only the fields Dir, Ledger,
// Fingerprint, ConfirmedBy and NewKey of cfg. The replica serves clients at the first port of at. If CreateReplica
// fails or ctx ends, it leaves the folder as it was.
func CreateReplica(ctx context.Context, cfg Config, at installation.Addresses) (_ *installation.File, err error) {
	at.Host = strings.ToLower(at.Host)
	if err := at.Check(); err != nil {
		return nil, input.Usage(err)
	}
	if at.Port, err = installation.ChoosePort(at.Port); err != nil {
		return nil, err
	}
	stage, err := installation.Stage(cfg.Dir, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stage.Discard()) }()
	c := &creation{Config: cfg, ctx: ctx, staged: stage.Dir}
	if err := c.fetchPolicy(); err != nil {
		return nil, member.ExplainPrivate(err)
	}
	channel, err := member.FetchGenesis(ctx, c.client)
	if err != nil {
		return nil, err
	}
	key, _ := bootstrap.KeyFiles(installation.NodeKeysDir, ledger.KeyResponder)
	if _, err := c.generate(key, bootstrap.MemberKeyKind(ledger.KeyResponder)); err != nil {
		return nil, err
	}
	if err := bootstrap.ReplaceFile(in(stage.Dir, installation.GenesisFile), channel.GenesisBlock); err != nil {
		return nil, err
	}
	file := installation.NewReplicaFile(channel.ID, at, member.NewReplicaConfig(ctx, cfg.Ledger.Nodes))
	return file, stage.Commit(file)
}
