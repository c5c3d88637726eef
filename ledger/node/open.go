package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Init creates a node's directory at genesis. It refuses a directory that holds anything. A crash inside leaves a
// directory that Open refuses; whoever founds a member makes it in a place that a rename makes real.
func Init(cfg Config) error {
	if err := durable.MkdirAll(cfg.FS, path.Dir(cfg.Dir), cfg.Dir); err != nil {
		return err
	}
	names, err := cfg.FS.List(cfg.Dir)
	if err != nil || len(names) > 0 {
		return fmt.Errorf("initialising %s: it holds files already (%v)", cfg.Dir, err)
	}
	x, err := executeGenesis(cfg.Genesis)
	if err != nil {
		return fmt.Errorf("initialising a node: %w", err)
	}
	if cfg.Rejoin {
		// First of all: from here on no crash makes this a new member's directory.
		if err := durable.Replace(cfg.FS, path.Join(cfg.Dir, layout.Rejoin), nil); err != nil {
			return err
		}
		orderer := path.Join(cfg.Dir, layout.Orderer)
		if err := durable.MkdirAll(cfg.FS, cfg.Dir, orderer); err != nil {
			return err
		}
		if err := durable.Replace(cfg.FS, path.Join(orderer, layout.Rejoin), nil); err != nil {
			return err
		}
	}
	if err := durable.Replace(cfg.FS, path.Join(cfg.Dir, layout.Genesis), cfg.Genesis); err != nil {
		return err
	}
	t, err := tilestore.Open(cfg.FS, cfg.Dir, path.Join(cfg.Dir, layout.Log(0)), 0)
	if err != nil {
		return err
	}
	if err := errors.Join(t.Append(x.Leaves), t.Close()); err != nil {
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
	x, err := state.Execute(state.Empty(nothing{}), b, state.Direct{})
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	return x, nil
}

// nothing is the store before genesis.
type nothing struct{}

func (nothing) Get([]byte) ([]byte, error) { return nil, nil }

// openDirectory locks the directory and opens the index, the tiles and the state in it.
func (n *Node) openDirectory() (*state.State, *layout.Final, error) {
	x, err := executeGenesis(n.cfg.Genesis)
	if err != nil {
		return nil, nil, err
	}
	if ok, err := durable.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Genesis)); err != nil || !ok {
		return nil, nil, errors.Join(ErrNotInitialised, err)
	}
	if n.lock, err = n.cfg.FS.Lock(path.Join(n.cfg.Dir, layout.Lock)); err != nil {
		return nil, nil, fmt.Errorf("another process uses it: %w", err)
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

func (n *Node) open(ctx context.Context) error {
	st, f, err := n.openDirectory()
	if err != nil {
		return err
	}
	if len(n.members().Members) > 1 && n.cfg.Network != nil {
		n.exchange = newExchange(n)
	}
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
	if err := n.readEvidence(); err != nil {
		return err
	}
	if err := n.readHolds(ctx, st); err != nil {
		return err
	}
	// Who rejoins may have the keys of a later set alone, and be among the first that start.
	for n.exchange != nil && n.rejoins && n.learn(ctx) && n.haveKeys() != nil {
		select {
		case <-time.After(catchUpPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := n.haveKeys(); err != nil {
		return err
	}
	remembered := n.signer.Last()
	memory := remembered
	if n.rejoins && diverged == nil {
		if memory, err = n.recall(ctx); err != nil {
			return err
		}
		// A crash may have come between its first signature and the end of the mark: nobody else has seen that one.
		if remembered != nil && (memory == nil || beyond(remembered, memory)) {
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
	n.looping = true
	go n.loop()
	if n.exchange != nil {
		n.meetPeers()
	} else if len(n.members().Members) > 1 {
		return errors.New("a member among several needs a network")
	}
	// Peers are served already, so that members that start together can ask one another; nothing is signed before this.
	known := &recognition{n: n, own: remembered, heard: map[string]bool{}}
	enough, err := known.ask(ctx)
	if err != nil {
		return err
	}
	if enough {
		if err := n.takePart(ctx, begun); err != nil {
			return err
		}
	}
	n.follows.Go(func() {
		if !enough { // readers are answered meanwhile
			err := known.wait(n.following)
			if err == nil {
				err = n.takePart(n.following, begun)
			}
			if err != nil && n.following.Err() == nil {
				n.cfg.Log.Error("the node stops", "err", n.fail(err))
			}
		}
		n.followLog(n.following)
	})
	return nil
}

// takePart has the node sign and order from now on. begun are the blocks that the open log begins with.
func (n *Node) takePart(ctx context.Context, begun []*ledger.Block) error {
	err := n.run(ctx, func() error {
		n.cleared = true
		n.cfg.Log.Info("this member signs from now on", "least", n.least)
		n.machine.SignFrom(n.least)
		n.letStale(n.cfg.Now())   // a restart renews nothing that a withheld revocation let grow old
		for _, b := range begun { // before anything that the orderer has
			if err := n.step(commit.Deliver{Block: b}); err != nil {
				return err
			}
		}
		return n.step(n.tick())
	})
	if err != nil {
		return err
	}
	n.levelUp(ctx)
	if err := n.failed(); err != nil {
		return err
	}
	if n.exchange != nil {
		n.exchange.wg.Go(func() { n.await(n.running) })
	}
	return n.order(ctx)
}

// openState cuts the tiles to what the index committed to and loads the state.
func (n *Node) openState(channel ledger.Hash, f *layout.Final) (*state.State, error) {
	var err error
	if n.tiles, err = tilestore.Open(n.cfg.FS, n.cfg.Dir, path.Join(n.cfg.Dir, layout.Log(0)), f.Size); err != nil {
		return nil, err
	}
	if n.tiles.Root() != f.Root {
		return nil, fmt.Errorf("%w: the tiles have another root than the index at size %d", layout.ErrDamaged, f.Size)
	}
	st, err := state.Load(n.store, n.tiles.Frontier())
	if err != nil {
		return nil, err
	}
	if st.Channel().Channel != channel {
		return nil, errors.New("the directory belongs to another channel than the genesis block")
	}
	stands, err := standingOf(st, st)
	if err != nil {
		return nil, err
	}
	stands.met = stands.set
	n.stands.Store(stands)
	n.finalIndex = f.Index
	switch gone, err := n.removed(st); {
	case err != nil:
		return nil, err
	case gone && n.cfg.Network != nil:
		return nil, fmt.Errorf("%w by member set %d or before", ErrRemoved, stands.set.Number)
	case n.cfg.Network == nil:
		return st, nil
	}
	if err := n.cfg.Network.Follow(stands.set, stands.before); err != nil {
		// Who rejoins may have destroyed the keys of the first set long since, and learns which one it is in.
		if rejoins, no := durable.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Rejoin)); no != nil || !rejoins {
			return nil, fmt.Errorf("%w: %w", ErrKeys, errors.Join(err, no))
		}
	}
	return st, nil
}

// openSigner opens the signer memory.
func (n *Node) openSigner(st *state.State, f *layout.Final) error {
	ch := st.Channel()
	var err error
	if n.rejoins, err = durable.Exists(n.cfg.FS, path.Join(n.cfg.Dir, layout.Rejoin)); err != nil {
		return err
	}
	// Before the first checkpoint this key has signed nothing: the memory is durable before a signature leaves. A
	// member that rejoins is told by its peers what it signed. Who is no member yet has signed nothing.
	n.signer, err = cosign.Open(cosign.Config{FS: n.cfg.FS, Path: path.Join(n.cfg.Dir, layout.Signer), Keys: n.keysFor(ledger.KeyCosigning),
		Name: n.members().CosignerName(n.cfg.Member), Origin: n.members().Origin, Channel: ch.Channel, Block: n.keysFor(ledger.KeyBlock), Inception: len(f.Checkpoint) == 0 || n.rejoins || n.members().ByName(n.cfg.Member) == nil})
	return err
}

// replaced reports whether the log has blocks of a later log at a size that this member signed: where a log ended
// without a quorum for what it signed, the next began below, and its signature binds it no more.
func (n *Node) replaced(m commit.Signed, st *state.State) (bool, error) {
	if m.Log >= st.Channel().Log {
		return false, nil
	}
	for r, err := range n.store.Records(ledger.RecordOpening, nil) {
		var o ledger.OpeningRecord
		if err != nil {
			return false, err
		}
		if err := ledger.Decode(r.Value, &o); err != nil {
			return false, err
		}
		if log := binary.BigEndian.Uint64(r.Key); log > m.Log {
			return m.Size > o.Leaf, nil // they are in order
		}
	}
	return false, nil
}

func (n *Node) openMachine(st *state.State, f *layout.Final, memory *commit.Signed) error {
	var cosigners []tlog.Signature
	finalLog := uint64(0)
	reached := false // the tree that the checkpoint is of; before genesis' checkpoint, and while catching up, it is not
	if len(f.Checkpoint) > 0 {
		cp, _, err := tlog.ParseNote(f.Checkpoint)
		if err != nil {
			return fmt.Errorf("the stored checkpoint: %w", err)
		}
		if reached = cp.Size == f.Size; reached { // else whoever made it final is not known yet
			if _, err := verified(f.Checkpoint, st); err != nil {
				return fmt.Errorf("the stored checkpoint: %w", err)
			}
		}
		if cp.Size < f.Size || reached && cp.Root != f.Root {
			return errors.New("the stored checkpoint is of another tree")
		}
		_, sigs, err := tlog.ParseNote(f.Checkpoint)
		if err != nil {
			return err
		}
		for _, s := range sigs {
			if s.Name != cp.Origin && reached {
				cosigners = append(cosigners, s)
			}
		}
		if reached {
			finalLog, _ = n.members().LogOf(cp.Origin)
		}
	}
	var seen commit.Traces
	if n.machine != nil {
		seen = n.machine.Traces()
	}
	log := max(finalLog, st.Channel().Log)
	if o := n.opened; o != nil && o.Decoded.Log < log {
		n.opened = nil // the log tells how the newest one opened
	} else if o != nil {
		log = o.Decoded.Log
	}
	millis := func(d time.Duration) ledger.Millis { return ledger.Millis(d.Milliseconds()) }
	machine, err := commit.New(commit.Config{FinalLog: finalLog, Opened: n.opened, Promises: n.promises(st, log), BlockKeys: n.signer.BlockKeys(),
		ContestedAfter: millis(n.cfg.ContestedAfter), StuckAfter: millis(n.cfg.StuckAfter), OpenAfter: millis(n.cfg.OpenAfter),
		Final: st, Cosigners: cosigners, Keys: n.signer.VKeys(),
		Self: n.members().CosignerName(n.cfg.Member), Memory: memory, Resign: ledger.Millis(n.cfg.Resign.Milliseconds()),
		Facts: n.facts, Least: n.least, Seen: seen})
	if err != nil {
		return err
	}
	n.machine = machine
	if n.exchange != nil {
		n.exchange.wants(nil) // a new machine wants nothing sealed yet, and tells of what it does
	}
	n.listened()
	if err := n.restand(); err != nil {
		return err
	}
	n.setFinal(st)
	n.turn() // the log may be another one now
	if !reached {
		return nil // published with the next quorum
	}
	return n.publish(f.Checkpoint, st)
}

// promises are what binds this member, with its memory or without. One that lost its memory does not know what it voted
// for: in the log that is open it votes for nothing up to where a quorum's members know it to have voted, nor below
// what is final. What stands for that in the memory is a vote for no header. A vote that only a dishonest leader saw
// may be contradicted: as with cosignatures this mitigates, and f counts a member without a memory.
func (n *Node) promises(st *state.State, log uint64) *commit.Promises {
	p := n.signer.Promises()
	if p != nil || !n.rejoins {
		return p
	}
	p = &commit.Promises{Sealed: log, Log: log}
	// Bounded: no honest member votes further ahead, and nobody is to keep this one from voting for long.
	if to := min(n.votedTo, st.Channel().Height+2*ledger.MaxPending); to > st.Channel().Height {
		p.Votes = []commit.Voted{{Height: to}}
	}
	return p
}
