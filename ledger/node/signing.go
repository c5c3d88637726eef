package node

import (
	"context"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
)

// openSigner opens the signer memory, the file that records what this member has signed.
func (d *driver) openSigner(st *state.State, f *layout.Final) error {
	ch := st.Channel()
	var err error
	if d.rejoins, err = durablefs.Exists(d.cfg.FS, path.Join(d.cfg.Dir, layout.Rejoin)); err != nil {
		return err
	}
	// The signer memory may be absent in three cases. Before the first checkpoint, no signature has left the node. A
	// recovering member learns from its peers what it signed. A node that is not yet a member has signed nothing.
	d.signer, err = cosign.Open(cosign.Config{
		FS:        d.cfg.FS,
		Path:      path.Join(d.cfg.Dir, layout.Signer),
		Keys:      d.keyring.withMore(d.cfg.CosigningKey),
		Name:      d.roster.members().CosignerName(d.cfg.Member),
		Origin:    d.roster.members().Origin,
		Channel:   ch.Channel,
		Block:     d.keyring.withMore(d.cfg.BlockKey),
		Find:      d.keyring.find,
		Inception: len(f.Checkpoint) == 0 || d.rejoins || d.roster.members().ByName(d.cfg.Member) == nil,
	})
	return err
}

// promises returns the votes and seals that bind this member.
//
// A recovering member does not know what it voted for. In the open log it therefore abstains up to the highest vote
// that its peers have seen, which the result represents as a vote for no header. It may still contradict a vote that
// only a dishonest leader saw. As with cosignatures, this is only a mitigation: a member without its signer memory
// counts as one of the f faulty members.
func (d *driver) promises(st *state.State, log uint64) *commit.Promises {
	p := d.signer.Promises()
	if p != nil || !d.rejoins {
		return p
	}
	p = &commit.Promises{Sealed: log, Log: log}
	// Cap the height, so that a lying peer cannot stop this member from voting for long. No honest member votes further
	// ahead.
	if to := min(d.votedTo, st.Channel().Height+2*ledger.MaxPending); to > st.Channel().Height {
		p.Votes = []commit.Voted{{Height: to}}
	}
	return p
}

// noteUnsigned records in the directory that this member has never signed. It must run before the index shows that the
// node is a member or that anything is final. Otherwise a restart before the first signature would treat the signer
// memory as lost. With the marker, the node asks its peers as a wiped member does, and they report no signature.
func (d *driver) noteUnsigned(next *state.State) error {
	if d.rejoins || d.unsigned || d.signer.Last() != nil || d.signer.Promises() != nil {
		return nil
	}
	set, err := next.Members()
	if err != nil {
		return err
	}
	if set.ByName(d.cfg.Member) == nil {
		return nil
	}
	if err := durablefs.Replace(d.cfg.FS, path.Join(d.cfg.Dir, layout.Rejoin), nil); err != nil {
		return fmt.Errorf("recording that this member has never signed: %w", err)
	}
	d.unsigned = true
	return nil
}

// finishRejoin removes the recovery marker once the signer memory is durable.
func (d *driver) finishRejoin() error {
	d.rejoins = false
	d.unsigned = false
	if err := d.cfg.FS.Remove(path.Join(d.cfg.Dir, layout.Rejoin)); err != nil {
		return fmt.Errorf("removing the recovery marker: %w", err)
	}
	return durablefs.SyncDir(d.cfg.FS, d.cfg.Dir)
}

// dropReportedMemory forgets the cosignature that the peers have reported to a recovering member, once a final block
// has replaced its key. A thief may have made it, on a tree that the log never reaches. All that the member itself has
// signed with that key is at or below that block. It runs on the loop, or before the loop starts.
func (d *driver) dropReportedMemory(s *membership) {
	memory := d.machine.Memory()
	if !d.rejoins || memory == nil {
		return // A memory that is durable is of a block that this member has executed.
	}
	for _, key := range d.signer.VKeys() {
		if key.ID() == memory.Signature.ID && s.replacedIn(s.set, d.cfg.Member, ledger.Ed25519SPKI(key.Public)) {
			d.machine.SetMemory(d.signer.Last())
		}
	}
}

// closeSigner closes the signer memory, if it is open.
func (d *driver) closeSigner() error {
	if d.signer == nil {
		return nil
	}
	return d.signer.Close()
}

// newRecall prepares to ask the peers about this member's signatures.
func (d *driver) newRecall() *recall {
	return &recall{cfg: d.cfg, failure: d.failure, roster: d.roster, peers: d.peers, exchange: d.exchange,
		keys: d.signer.VKeys(), own: d.signer.Last(), fromLog: d.continued.Log, heard: map[string]bool{}}
}

// openFirstMachine creates the machine at startup, before the loop runs. A recovering member first learns from its
// peers what it has signed. The argument diverged is the result of divergence.
func (d *driver) openFirstMachine(ctx context.Context, st *state.State, f *layout.Final, diverged error) error {
	// A recovering member may have only the keys of a later member set, and may start before that set can be confirmed.
	for d.rejoins && d.exchange.discoverMemberSets(ctx) > 0 && d.keyring.haveKeys() != nil {
		if !sleep(ctx, catchUpPause, nil) {
			return ctx.Err()
		}
	}
	if err := d.keyring.haveKeys(); err != nil {
		return err
	}
	memory := d.signer.Last()
	if d.rejoins && diverged == nil {
		asked := d.newRecall()
		reported, err := asked.recoverMemory(ctx)
		if err != nil {
			return err
		}
		d.minSignSize = d.peers.heads.size()
		d.votedTo = asked.votedTo
		// The node may have crashed after its first signature but before it removed the marker. No peer has seen that
		// signature.
		if memory == nil || reported != nil && !newerThan(memory, reported) {
			memory = reported
		}
	}
	d.finalIndex = f.Index
	if err := d.openMachine(st, f, memory); err != nil {
		return err
	}
	if diverged != nil {
		d.machine.Diverge(diverged)
	}
	d.diverged.Store(d.machine.Divergence() != nil)
	d.guard.logHalt(d.progress())
	return nil
}
