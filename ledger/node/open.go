package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Init creates a node's directory with the genesis state. It fails if the directory is not empty. A crash during Init
// leaves a directory that Open rejects, so callers should initialise a temporary directory and rename it.
func Init(cfg Config) error {
	if err := durablefs.MkdirAll(cfg.FS, path.Dir(cfg.Dir), cfg.Dir); err != nil {
		return err
	}
	names, err := cfg.FS.List(cfg.Dir)
	if err != nil || len(names) > 0 {
		return fmt.Errorf("initialising %s: the directory is not empty (%v)", cfg.Dir, err)
	}
	x, err := executeGenesis(cfg.Genesis)
	if err != nil {
		return fmt.Errorf("initialising a node: %w", err)
	}
	if cfg.Rejoin {
		// Write the marker first, so that no crash can leave a directory that looks like a new member's.
		if err := durablefs.Replace(cfg.FS, path.Join(cfg.Dir, layout.Rejoin), nil); err != nil {
			return err
		}
		orderer := path.Join(cfg.Dir, layout.Orderer)
		if err := durablefs.MkdirAll(cfg.FS, cfg.Dir, orderer); err != nil {
			return err
		}
		if err := durablefs.Replace(cfg.FS, path.Join(orderer, layout.Rejoin), nil); err != nil {
			return err
		}
	}
	if err := durablefs.Replace(cfg.FS, path.Join(cfg.Dir, layout.Genesis), cfg.Genesis); err != nil {
		return err
	}
	t, err := tilestore.Open(cfg.FS, cfg.Dir, path.Join(cfg.Dir, layout.Log(0)), 0)
	if err != nil {
		return fmt.Errorf("creating the tiles: %w", err)
	}
	if err := errors.Join(t.Append(x.Entries), t.Close()); err != nil {
		return err
	}
	s, err := openStore(cfg.FS, cfg.Dir, cfg.Log)
	if err != nil {
		return err
	}
	f := &layout.Final{Version: layout.FinalVersion, Size: x.State.Size(), Root: x.State.Root(), Header: x.State.Channel().Header, Checkpoint: []byte{}}
	return errors.Join(s.commit([]*commit.Pending{{Executed: x}}, f), s.db.Close())
}

func executeGenesis(raw []byte) (*state.Executed, error) {
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	x, err := state.Execute(state.Empty(emptyStore{}), b, state.Direct{})
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	return x, nil
}

// emptyStore is the state store before genesis.
type emptyStore struct{}

// Get implements state.Store.
func (emptyStore) Get([]byte) ([]byte, error) { return nil, nil }

// openDirectory locks the directory and opens the index, the tiles and the state in it.
func (n *Node) openDirectory() (*state.State, *layout.Final, error) {
	x, err := executeGenesis(n.cfg.Genesis)
	if err != nil {
		return nil, nil, err
	}
	if ok, err := durablefs.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Genesis)); err != nil || !ok {
		return nil, nil, errors.Join(ErrNotInitialised, err)
	}
	if n.lock, err = n.cfg.FS.Lock(path.Join(n.cfg.Dir, layout.Lock)); err != nil {
		return nil, nil, fmt.Errorf("another process is using the directory: %w", err)
	}
	if n.store, err = openStore(n.cfg.FS, n.cfg.Dir, n.cfg.Log); err != nil {
		return nil, nil, err
	}
	f, err := n.store.final()
	if err != nil {
		return nil, nil, err
	}
	if f == nil {
		return nil, nil, ErrNotInitialised
	}
	st, err := n.openState(x.State.Channel().Channel, f)
	return st, f, err
}

// open loads the directory and starts the loop. The order matters: everything that restricts what the node may sign or
// serve is loaded before the loop starts, and the node signs only after a quorum has reported its last cosignature.
func (n *Node) open(ctx context.Context) error {
	if n.cfg.Replica != nil {
		return n.openReplica()
	}
	if n.cfg.Network == nil {
		return errors.New("a member requires a peer network")
	}
	st, f, err := n.openDirectory()
	if err != nil {
		return err
	}
	n.exchange = newExchange(n)
	var begun []*ledger.Block
	if n.opened, begun, err = n.readOpened(); err != nil {
		return err
	}
	if err := n.openSigner(st, f); err != nil {
		return err
	}
	diverged, err := n.divergence(st, f)
	if err != nil {
		return err
	}
	if err := errors.Join(n.openAttempts(), n.loadStatements(), n.readContinued()); err != nil {
		return err
	}
	if err := n.readEvidence(); err != nil {
		return err
	}
	if err := n.loadRevocations(ctx, st); err != nil {
		return err
	}
	// A recovering member may have only the keys of a later member set, and may start before that set can be confirmed.
	for n.rejoins && n.discoverMemberSets(ctx) && n.haveKeys() != nil {
		if !sleep(ctx, catchUpPause, nil) {
			return ctx.Err()
		}
	}
	if err := n.haveKeys(); err != nil {
		return err
	}
	remembered := n.signer.Last()
	memory := remembered
	if n.rejoins && diverged == nil {
		if memory, err = n.recoverMemory(ctx); err != nil {
			return err
		}
		// The node may have crashed after its first signature but before it removed the marker. No peer has seen that
		// signature.
		if remembered != nil && (memory == nil || newerThan(remembered, memory)) {
			memory = remembered
		}
	}
	if err := n.openMachine(st, f, memory); err != nil {
		return err
	}
	if diverged != nil {
		n.machine.Diverge(diverged)
	}
	n.diverged.Store(n.machine.Divergence() != nil)
	n.logHalt()
	n.looping = true
	go n.loop()
	n.startPeers()
	// The node already serves peers, so members that start together can answer each other. It has signed nothing yet.
	known := &rollbackCheck{n: n, own: remembered, heard: map[string]bool{}}
	enough, err := known.ask(ctx)
	if err != nil {
		return err
	}
	if enough {
		if err := n.startSigning(ctx, begun); err != nil {
			return err
		}
	}
	n.follows.Go(func() {
		if !enough { // the node answers readers while it waits
			err := known.wait(n.following)
			if err == nil {
				err = n.startSigning(n.following, begun)
			}
			if err != nil && n.following.Err() == nil {
				n.cfg.Log.Error("the node has failed and is stopping", "err", n.fail(err))
			}
		}
		n.followLog(n.following)
	})
	if len(n.cfg.MLDSAKeys) > 0 {
		n.follows.Go(func() { n.collectPostQuantum(n.following) })
		n.follows.Go(func() { n.collectHandovers(n.following) })
	}
	return nil
}

// startSigning lets the node sign, catches up and starts the orderer. The blocks in begun are those that the open log
// starts with.
func (n *Node) startSigning(ctx context.Context, begun []*ledger.Block) error {
	err := n.run(ctx, func() error {
		n.maySign, n.minSignSize = true, max(n.minSignSize, n.heads.size())
		n.cfg.Log.Info("this member has started signing", "least", n.minSignSize)
		n.machine.SignFrom(n.minSignSize)
		n.stopRenewalIfWithheld(n.cfg.Now()) // a restart must not renew a cosignature while a revocation is withheld
		for _, b := range begun {            // these precede all blocks from the orderer
			if err := n.step(commit.Deliver{Block: b}); err != nil {
				return err
			}
		}
		return n.step(n.tick())
	})
	if err != nil {
		return err
	}
	n.catchUpOnce(ctx)
	if err := n.failed(); err != nil {
		return err
	}
	n.exchange.wg.Go(func() { n.awaitAdmission(n.running) })
	return n.order(ctx)
}

// openState truncates the tiles to the size in the index and loads the state.
func (n *Node) openState(channel ledger.Hash, f *layout.Final) (*state.State, error) {
	var err error
	if n.tiles, err = tilestore.Open(n.cfg.FS, n.cfg.Dir, path.Join(n.cfg.Dir, layout.Log(0)), f.Size); err != nil {
		return nil, fmt.Errorf("opening the tiles at size %d: %w", f.Size, err)
	}
	if n.tiles.Root() != f.Root {
		return nil, fmt.Errorf("%w: the tiles and the index have different roots at size %d", layout.ErrDamaged, f.Size)
	}
	st, err := state.LoadWithoutFilter(n.store, n.tiles.Frontier())
	if err != nil {
		return nil, fmt.Errorf("loading the state from the index: %w", err)
	}
	n.views.Go(func() { // The index stays open until this ends.
		if err := st.LoadFilter(n.running, n.store); err != nil && n.running.Err() == nil {
			n.cfg.Log.Error("cannot read the index into its filter; publishing stays slower until a restart", "err", err)
		}
	})
	if st.Channel().Channel != channel {
		return nil, errors.New("the directory and the genesis block belong to different channels")
	}
	current, err := membershipOf(st, st)
	if err != nil {
		return nil, err
	}
	current.newest = current.set
	n.membership.Store(current)
	n.finalIndex = f.Index
	switch gone, err := n.removed(st); {
	case err != nil:
		return nil, err
	case gone && n.cfg.Network != nil:
		return nil, fmt.Errorf("%w by member set %d or before", ErrRemoved, current.set.Number)
	case n.cfg.Network == nil:
		return st, nil
	}
	if err := n.cfg.Network.Follow(current.set, current.before); err != nil {
		// A recovering member may have destroyed its keys for the first member set. It discovers its current set later.
		if rejoins, err2 := durablefs.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Rejoin)); err2 != nil || !rejoins {
			return nil, fmt.Errorf("%w: %w", ErrKeys, errors.Join(err, err2))
		}
	}
	return st, nil
}

// openSigner opens the signer memory, the file that records what this member has signed.
func (n *Node) openSigner(st *state.State, f *layout.Final) error {
	ch := st.Channel()
	var err error
	if n.rejoins, err = durablefs.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Rejoin)); err != nil {
		return err
	}
	// The signer memory may be absent in three cases. Before the first checkpoint, no signature has left the node. A
	// recovering member learns from its peers what it signed. A node that is not yet a member has signed nothing.
	n.signer, err = cosign.Open(cosign.Config{FS: n.cfg.FS, Path: path.Join(n.cfg.Dir, layout.Signer), Keys: n.keysFor(ledger.KeyCosigning),
		Name: n.members().CosignerName(n.cfg.Member), Origin: n.members().Origin, Channel: ch.Channel, Block: n.keysFor(ledger.KeyBlock), Inception: len(f.Checkpoint) == 0 || n.rejoins || n.members().ByName(n.cfg.Member) == nil})
	return err
}

// replaced reports whether blocks of a later log cover the size that this member signed in m. That happens when a log
// is sealed before m has a quorum and the next log starts below m. The signature then no longer binds the member.
func (n *Node) replaced(m commit.Signed, st *state.State) (bool, error) {
	if m.Log >= st.Channel().Log {
		return false, nil
	}
	for r, err := range n.store.Records(record.KindOpening, nil) {
		var o record.Opening
		if err != nil {
			return false, err
		}
		if err := ledger.Decode(r.Value, &o); err != nil {
			return false, fmt.Errorf("decoding the record of an opening: %w", err)
		}
		if log := binary.BigEndian.Uint64(r.Key); log > m.Log {
			return m.Size > o.LogIndex, nil // the records are sorted by log number
		}
	}
	return false, nil
}

// openMachine replaces the commit machine with one that starts at st, at startup and after each part of a catch-up.
// Readers see st only if the stored checkpoint is for exactly that state.
func (n *Node) openMachine(st *state.State, f *layout.Final, memory *commit.Signed) error {
	var cosigners []tlog.Signature
	finalLog := uint64(0)
	reached := false // whether the state is at the checkpoint; false before the first one and while catching up
	if len(f.Checkpoint) > 0 {
		cp, sigs, err := tlog.ParseNote(f.Checkpoint)
		if err != nil {
			return fmt.Errorf("the stored checkpoint: %w", err)
		}
		if reached = cp.Size == f.Size; reached { // otherwise the member set that cosigned it may not be known yet
			if _, err := verified(f.Checkpoint, st); err != nil {
				return fmt.Errorf("the stored checkpoint: %w", err)
			}
		}
		if cp.Size < f.Size || reached && cp.Root != f.Root {
			return errors.New("the stored checkpoint does not match the stored log")
		}
		if reached {
			cosigners = slices.DeleteFunc(sigs, func(s tlog.Signature) bool { return s.Name == cp.Origin }) // drop the log's signature
			finalLog, _ = n.members().LogOf(cp.Origin)
		}
	}
	// The peers' newest cosignatures carry over, because a peer that recovers may ask for its own.
	var seen commit.Traces
	if n.machine != nil {
		seen = n.machine.Traces()
	}
	log := max(finalLog, st.Channel().Log)
	if o := n.opened; o != nil && o.Decoded.Log < log {
		n.opened = nil // a newer opening is already in the log
	} else if o != nil {
		log = o.Decoded.Log
	}
	millis := func(d time.Duration) ledger.Millis { return ledger.Millis(d.Milliseconds()) }
	machine, err := commit.New(commit.Config{FinalLog: finalLog, Opened: n.opened, Promises: n.promises(st, log), BlockKeys: n.signer.BlockKeys(),
		ContestedAfter: millis(n.cfg.ContestedAfter), StuckAfter: millis(n.cfg.StuckAfter), OpenAfter: millis(n.cfg.OpenAfter),
		Final: st, Cosigners: cosigners, Keys: n.signer.VKeys(),
		Self: n.members().CosignerName(n.cfg.Member), Memory: memory, RenewInterval: millis(n.cfg.Resign),
		Execute: n.execute, MinSize: n.minSignSize, Seen: seen})
	if err != nil {
		return err
	}
	n.machine = machine
	n.exchange.setWant(nil) // a new machine has not asked to seal anything
	n.storeCosignTimes()
	if err := n.refreshMembership(); err != nil {
		return err
	}
	n.setFinal(st)
	n.updateTip()
	n.signalLogChange() // the open log may have changed
	if !reached {
		return nil // the node publishes once a quorum has cosigned
	}
	return n.publish(f.Checkpoint, st)
}

// promises returns the votes and seals that bind this member.
//
// A recovering member does not know what it voted for. In the open log it therefore abstains up to the highest vote
// that its peers have seen, which the result represents as a vote for no header. It may still contradict a vote that
// only a dishonest leader saw. As with cosignatures, this is only a mitigation: a member without its signer memory
// counts as one of the f faulty members.
func (n *Node) promises(st *state.State, log uint64) *commit.Promises {
	p := n.signer.Promises()
	if p != nil || !n.rejoins {
		return p
	}
	p = &commit.Promises{Sealed: log, Log: log}
	// Cap the height, so that a lying peer cannot stop this member from voting for long. No honest member votes further
	// ahead.
	if to := min(n.votedTo, st.Channel().Height+2*ledger.MaxPending); to > st.Channel().Height {
		p.Votes = []commit.Voted{{Height: to}}
	}
	return p
}
