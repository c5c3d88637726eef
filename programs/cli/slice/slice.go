// Package slice holds the command "slice", which manages and enforces trust between the 5G slices of different
// operators.
package slice

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/slicing"
)

// New returns the command "slice".
func New() *cobra.Command {
	cmd := cli.Noun("slice", "Link 5G slices with other operators, and enforce the links",
		newAnchor(), newOffer(), newAccept(),
		newChange(slicing.Suspend, "suspended", "Suspend a link until this side resumes it"),
		newChange(slicing.Resume, "resumed", "Lift this side's suspension of a link"),
		newChange(slicing.End, "ended", "End a link for good"),
		newList(), newExplain(), newSync(), newGate())
	cmd.Long = `Two operators sign a link, and traffic for its slices can flow between their SEPPs. Either operator
stops it. The ledger records the trust anchors and the links. The terms of a link stay with its two parties, in the
directory that --dir names. See docs/guides/operator/slicing.md.`
	return cmd
}

// GateOnly returns the command "slice" with only the commands that run next to a SEPP, for quorate-gateway.
func GateOnly() *cobra.Command {
	return cli.Noun("slice", "Enforce the links between operators' 5G slices",
		newSync(), newGate())
}

func dirFlag(cmd *cobra.Command, store *slicing.Store) {
	cmd.Flags().StringVar((*string)(store), "dir", "slices",
		"directory of this operator's terms, local blocks and copy of the ledger")
}

// signing holds the flags of a command that signs with a service key.
type signing struct {
	cli.Remote
	signer string
	store  slicing.Store
}

func (s *signing) flags(cmd *cobra.Command, role string) {
	s.Flags(cmd)
	cmd.Flags().StringVar(&s.signer, "signer", "", "service key that has the role "+role+" in the contract slicing")
	if role == slicing.RoleLink {
		dirFlag(cmd, &s.store)
	}
}

func (s *signing) orchestrator() (*slicing.Orchestrator, error) {
	if err := cli.Needs(map[string]string{"signer": s.signer}); err != nil {
		return nil, err
	}
	key, err := keystore.Open(s.signer)
	if err != nil {
		return nil, input.Usage(err)
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	return &slicing.Orchestrator{Client: c, Key: key, Store: s.store}, nil
}

// following holds the flags of a command that keeps a view.
type following struct {
	cli.Remote
	store  slicing.Store
	plmns  []string
	maxAge time.Duration
	log    *slog.Logger
	policy *trustpolicy.Keeper // set by open
}

const (
	// lag is how far a node may fall behind before the client asks the next one.
	lag = 15 * time.Second
	// catchUp is how long a command that has a usable view waits for a newer one before it starts.
	catchUp = 5 * time.Second
)

func (f *following) flags(cmd *cobra.Command) {
	f.Flags(cmd)
	dirFlag(cmd, &f.store)
	cmd.Flags().StringSliceVar(&f.plmns, "plmn", nil, "this operator's PLMN, such as 001-01; may be repeated")
	cmd.Flags().DurationVar(&f.maxAge, "max-age", slicing.DefaultMaxAge,
		"how long the last verified view is used while the ledger is unreachable")
}

// open returns a follower that is up to date if a node is reachable. It fails if it has never reached one.
func (f *following) open(name string, needsPLMN bool) (*slicing.Follower, error) {
	if f.log == nil {
		f.log = slog.New(slog.NewTextHandler(f.Cmd.ErrOrStderr(), nil))
	}
	cfg := slicing.FollowerConfig{Store: f.store, Name: name, MaxAge: f.maxAge, Log: f.log, Now: time.Now}
	if needsPLMN && len(f.plmns) == 0 {
		return nil, cli.Needs(map[string]string{"plmn": ""})
	}
	if f.maxAge == 0 {
		return nil, input.Usage(errors.New("--max-age must be positive"))
	}
	for _, text := range f.plmns {
		plmn, err := slicing.ParsePLMN(text)
		if err != nil {
			return nil, input.Usage(fmt.Errorf("--plmn: %w", err))
		}
		cfg.Local = append(cfg.Local, plmn)
	}
	// By default, Remote would use --max-age as the lag. It could then stay for a day with a node that withholds the
	// end of a link.
	ctx := f.Cmd.Context()
	remote := f.Remote
	remote.Cmd = new(cobra.Command)
	remote.MaxAge = min(lag, f.maxAge/2)
	remote.Cmd.SetContext(ctx)
	var err error
	cfg.Client, f.policy, err = remote.RenewingClient(filepath.Join(string(f.store), trustpolicy.CopyName), f.log)
	if err != nil {
		return nil, err
	}
	follower, err := slicing.OpenFollower(cfg)
	if err != nil {
		return nil, err
	}
	if f.policy.Expired() {
		return follower, nil // The gate is not ready until somebody replaces the policy.
	}
	if follower.View().Fresh(time.Now()) == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, catchUp)
		defer cancel()
	}
	if err := follower.Update(ctx); err != nil {
		if follower.View().AsOf.IsZero() {
			return nil, errors.Join(err, follower.Close())
		}
		f.log.Warn("using the stored view", "as_of", follower.View().AsOf, "error", err)
	}
	return follower, nil
}
