package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// surveyLog finds the newest valid log in the folder, the backup and the sources. It does not change the node's data.
func (r *restore) surveyLog(ctx context.Context) (err error) {
	n := r.cfg.Node
	if n == nil {
		return nil
	}
	if err := r.lookAround(ctx); err != nil {
		return err
	}
	f := &nodeFacts{data: n.Data, replica: n.Replica != nil, peerNamed: len(r.Peers) > 0}
	r.facts.node = f
	f.peerKnown = f.peerNamed
	for name := range n.Peers {
		f.peerKnown = f.peerKnown || name != n.Member
	}
	sources := r.Sources
	if r.Backup != "" {
		sources = append([]string{r.Backup}, sources...)
	}
	r.survey, err = recovery.NewSurvey(ctx, r.channel, sources)
	if code, _ := reason.CodeOf(err); code == reason.BadCopy && len(sources) == 0 {
		entries, _ := os.ReadDir(n.Data) // checkStopped has found it readable or absent.
		f.damaged = len(entries) > 0
		return nil
	}
	if err != nil {
		return err
	}
	return r.describeCopy(ctx, f)
}

// lookAround sets the node's channel, with all evidence of later member sets that the node itself lacks.
func (r *restore) lookAround(ctx context.Context) error {
	r.channel = recovery.ChannelOf(r.cfg.Node)
	r.channel.OwnBackup = r.Backup
	var services []*operator.Config
	policies := r.Policies
	if s := r.cfg.Service; s != nil {
		services = append(services, s)
		policies = append(slices.Clip(policies), s.StatePath(trustpolicy.CopyName))
	}
	if r.staged != "" {
		services = append(services, r.stagedService())
	}
	for _, s := range services {
		seen, err := seenBy(ctx, s)
		if err != nil {
			return err
		}
		r.channel.Seen = append(r.channel.Seen, seen)
	}
	return r.channel.LookAround(ctx, policies, r.Nodes)
}

// describeCopy adds what the survey has found to the facts.
func (r *restore) describeCopy(ctx context.Context, f *nodeFacts) error {
	n := r.cfg.Node
	s := r.survey
	set, err := s.Members()
	if err != nil {
		return err
	}
	f.best = FromBackup
	f.bestTime = s.Time()
	if s.From() == n.Data {
		f.best = FromFolder
	}
	f.intact = s.OwnIsComplete()
	f.outgrown = s.Outgrown()
	f.peerKnown = f.peerKnown || s.HasPeerAddress(n.Member)
	if set.ByName(n.Member) != nil {
		f.members = len(set.Members)
	}
	if f.members != 1 {
		return nil
	}
	name, err := s.Newcomer(ctx, set)
	if err != nil {
		return err
	}
	switch {
	case name != "":
		f.doubt = name + " was about to join at the time of this copy"
	case !n.KeysOpened():
		f.doubt = "no peer was asked for new members, because the node's keys are in a module or an agent"
	}
	return nil
}

// addPeers adds the members that the owner has named to the configuration.
func (r *restore) addPeers() error {
	if len(r.Peers) == 0 || r.result.Step != Fetch {
		return nil
	}
	before, err := os.ReadFile(r.Config)
	if err != nil {
		return err
	}
	f, err := installation.ReadFile(r.Config)
	if err != nil {
		return err
	}
	peers := map[string]string{}
	maps.Copy(peers, f.Node.Peers)
	maps.Copy(peers, r.Peers)
	f.Node.Peers = peers
	r.undos = append(r.undos, func() error { return durable.WriteFile(r.Config, before, 0o600) })
	if err := f.Write(r.Config); err != nil {
		return err
	}
	_, err = installation.ReadForRestore(r.Config) // This checks the names and the addresses.
	return err
}

// restoreLog replaces the node's data. That cannot be undone, so it is the last step.
func (r *restore) restoreLog(ctx context.Context) (err error) {
	var previous string
	switch step := r.result.Step; {
	case step == NewLog:
		previous, err = r.startNewLog(ctx)
	case step == Fetch && r.survey != nil:
		previous, err = r.survey.Rejoin()
	case step == Fetch:
		err = r.channel.StartEmpty()
	}
	if previous != "" {
		r.aside = append(r.aside, previous)
	}
	return err
}

// startNewLog applies the plan of the only member, and returns the new name of its previous data.
func (r *restore) startNewLog(ctx context.Context) (previous string, _ error) {
	// Verifiers tell the lost receipts from new ones by their second, so the node must not start within this one.
	now := r.Now()
	select {
	case <-time.After(now.Truncate(time.Second).Add(time.Second).Sub(now)):
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if s := r.cfg.Service; s != nil {
		if err := r.prepareService(ctx, s); err != nil {
			return "", err
		}
	}
	set, err := r.survey.Members()
	if err != nil {
		return "", err
	}
	r.result.SoleMember = &trustpolicy.NodeData{
		Member: r.cfg.Node.Member, Set: set, Log: r.signed.Plan().Start.Log, AsOf: now,
	}
	return r.survey.Apply(r.signed, r.Now())
}

// prepareService takes the mirror away, which may have lost entries. If the plan says so, it also ends the access that
// a database in PostgreSQL has revived. That cannot be undone, so the folder stays half restored after a later failure.
func (r *restore) prepareService(ctx context.Context, s *operator.Config) error {
	if mirror := s.StatePath(operator.MirrorName); exists(mirror) {
		if err := r.rename(mirror, mirror+"."+rand.Text()+temporarySuffix); err != nil {
			return err
		}
	}
	if r.result.Database != InPostgres || !r.result.EndAccess {
		return nil
	}
	if err := r.mark(replacingDatabase); err != nil {
		return err
	}
	r.keep()
	return r.endAccess(ctx, s)
}

// signPlan writes and signs the plan with which the only member continues from the surveyed log.
func (r *restore) signPlan() (err error) {
	member := r.cfg.Node.Member
	r.signed, err = r.survey.Plan(recovery.Terms{Members: []string{member}, Expires: r.Now().Add(24 * time.Hour)})
	if err != nil {
		return err
	}
	key, err := r.Governance()
	if errors.Is(err, os.ErrNotExist) {
		return reason.New(reason.NotAuthorised, "the restore of a sole member needs the governance key, which no backup has: %v; pass it with --signer, or pass --peer if another member has joined", err)
	}
	if err != nil {
		return err
	}
	if r.signed.Sign(key) != nil {
		return reason.New(reason.NotAuthorised, "the key is not the governance key of %s; pass that with --signer",
			member)
	}
	return nil
}
