package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Rebuilt is a data directory that [Rebuild] has filled from a copy of the log. No node may run on it until it is
// closed.
type Rebuilt struct {
	cfg   Config
	store *final.Store
	close func() error // closes the store once
	facts *factCache
	sets  *membership // of the genesis block, until finish has verified the copy

	finalLog    uint64       // the log in which a quorum cosigned the final state
	final, head *state.State // head is above final after Extend
	position    ledger.Position
	certificate *ledger.QuorumCertificate // of position, unless that is final
	blocks      [][]byte                  // from final to head
}

// rebuildLayers is the number of blocks that Rebuild validates before it stores them. Each one slows reads of the
// state.
const rebuildLayers = 64

// Rebuild creates cfg.Dir as [Init] does, and fills it from an untrusted copy of the log: a checkpoint (note) and the
// entry bundles below it. Unlike [Restore], it validates every block again, and so learns which member set must have
// cosigned the checkpoint. After an error, the caller must remove the directory.
//
// The directory has no signer memory. For a member, either set cfg.Rejoin, or call [Rebuilt.Seal]. If cfg.ForReplica is
// set, Rebuild applies the blocks without validating them, and verifies the chain of member sets instead.
func Rebuild(ctx context.Context, cfg Config, note []byte, bundles tlog.TileReader) (*Rebuilt, error) {
	if err := cfg.Engines.Check(); err != nil {
		return nil, fmt.Errorf("rebuilding %s: %w", cfg.Dir, err)
	}
	cp, _, err := tlog.ParseNote(note)
	if err != nil {
		return nil, fmt.Errorf("parsing the copy's checkpoint: %w", err)
	}
	if err := Init(cfg); err != nil {
		return nil, err
	}
	store, genesis, _, err := openDirectory(&cfg)
	if err != nil {
		return nil, err
	}
	r := &Rebuilt{cfg: cfg, store: store, close: sync.OnceValue(store.Close), facts: newFactCache(cfg.Engines),
		final: genesis, finalLog: cp.Log()}
	src := &source{note: note, target: &tlog.Verified{Checkpoint: cp}, tiles: bundles}
	r.sets, err = membershipOf(genesis, genesis)
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if err := r.replay(ctx, src); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	if err := r.finish(ctx, src); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// replay validates and stores the entries of src.
func (r *Rebuilt) replay(ctx context.Context, src *source) error {
	for r.final.Size() < src.target.Size {
		entries, err := src.read(r.final, r.cfg.Part)
		if err != nil {
			return err
		}
		for len(entries) > 0 {
			if err := ctx.Err(); err != nil {
				return err
			}
			entries, err = r.storeValid(src, entries)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// storeValid validates and stores the first blocks of entries, which end with a block. It returns the other entries.
func (r *Rebuilt) storeValid(src *source, entries [][]byte) ([][]byte, error) {
	if r.cfg.ForReplica {
		blocks, err := applyEntries(r.final, entries)
		if err != nil {
			return nil, err
		}
		r.final = blocks[len(blocks)-1].State
		return nil, r.store.Persist(blocks, entries, src.final(r.final))
	}
	var blocks []*commit.Pending
	st := r.final
	done := 0
	for done < len(entries) && len(blocks) < rebuildLayers {
		block := entries[done : done+slices.IndexFunc(entries[done:], ledger.IsEpoch)+1]
		next, again, err := state.Revalidate(st, block, r.facts, nil)
		if err != nil {
			return nil, fmt.Errorf("the block at log index %d is invalid: %w", st.Size(), err)
		}
		if len(again.Differs) > 0 {
			return nil, fmt.Errorf("the block at log index %d is invalid: %s", st.Size(), again.Differs[0].String())
		}
		blocks = append(blocks, &commit.Pending{Executed: &state.Executed{State: next, Entries: block}})
		st = next
		done += len(block)
	}
	r.final = st
	return entries[done:], r.store.Persist(blocks, entries[:done], src.final(st))
}

// finish verifies the checkpoint against the replayed state, and stores it.
func (r *Rebuilt) finish(ctx context.Context, src *source) error {
	st := r.final
	if st.Size() != src.target.Size || st.Root() != src.target.Root || r.finalLog < st.Channel().Log {
		return errors.New("the entries do not match the checkpoint")
	}
	_, err := final.Verify(src.note, st)
	if err != nil {
		return fmt.Errorf("verifying the checkpoint: %w", err)
	}
	if r.cfg.ForReplica {
		if _, err := verifyThrough(r.sets.set, st.MemberLinks(1), src.note); err != nil {
			return fmt.Errorf("verifying the checkpoint: %w", err)
		}
	}
	src.note, err = final.StripForeignSignatures(src.note, st)
	if err != nil {
		return fmt.Errorf("verifying the checkpoint: %w", err)
	}
	sets, err := membershipOf(st, st)
	if err != nil {
		return err
	}
	r.sets = sets
	r.head = st
	r.position = ledger.Position{Log: r.finalLog, Height: st.Channel().Height, Header: st.Channel().Header}

	if err := r.store.Commit(nil, src.final(st)); err != nil {
		return err
	}
	if err := r.store.Publish(src.note, st); err != nil {
		return err
	}
	return r.store.Merge(ctx)
}

// Close closes the directory. Later calls do nothing.
func (r *Rebuilt) Close() error { return r.close() }

// Members returns the member set that is active after the newest block.
func (r *Rebuilt) Members() (*ledger.MemberSet, error) { return r.head.Members() }

// Records iterates over the records of the final state, as [record.Reader] does.
func (r *Rebuilt) Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return r.store.Records(ctx, kind, prefix, after)
}

// Plan returns the plan to continue from the newest block in the given log.
func (r *Rebuilt) Plan(log uint64) ledger.Plan {
	return ledger.Plan{
		Start: r.position,
		Size:  r.head.Size(),
		Root:  r.head.Root(),
		Time:  r.head.Channel().Time,
		Log:   log,
	}
}

// Cosigned reports whether a quorum of any of the channel's member sets has cosigned a checkpoint.
func (r *Rebuilt) Cosigned(note []byte) bool {
	return slices.ContainsFunc(r.sets.known, func(set *ledger.MemberSet) bool {
		_, err := final.VerifyBy(set, note)
		return err == nil
	})
}

// Contains reports whether the final log begins with a checkpoint's tree.
func (r *Rebuilt) Contains(cp tlog.Checkpoint) (bool, error) {
	if cp.Size > r.final.Size() || cp.Log() > r.finalLog {
		return false, nil
	}
	root, err := tlog.TreeRoot(r.store.Tiles(), cp.Size)
	return root == cp.Root, err
}

// Later reports whether a quorum has voted for the certificate, and its position is above the newest one here.
func (r *Rebuilt) Later(c *ledger.QuorumCertificate) bool {
	set := r.sets.set
	return c.Position().Compare(r.position) > 0 && c.Among(set).Check(r.final.Channel().Channel, set, set) == nil
}

// Extend executes the blocks from the final state to a certificate for which [Rebuilt.Later] is true, and makes that
// the newest position. The blocks are looked up by hash. They do not become final.
func (r *Rebuilt) Extend(c *ledger.QuorumCertificate, known map[ledger.Hash]*ledger.Block) error {
	var chain []*ledger.Block
	for hash := c.Header; hash != r.final.Channel().Header; hash = known[hash].Header.Previous {
		if known[hash] == nil || len(chain) == layout.MaxOpenedBlocks {
			return fmt.Errorf("no source has the blocks from height %d to height %d",
				r.final.Channel().Height, c.Height)
		}
		chain = append(chain, known[hash])
	}
	st := r.final
	var blocks [][]byte
	for _, b := range slices.Backward(chain) {
		x, err := state.Execute(st, b, r.facts)
		if err != nil {
			return fmt.Errorf("executing height %d: %w", b.Header.Height, err)
		}
		st = x.State
		blocks = append(blocks, encodeBlock(b))
	}
	electors, after, err := final.SetsOf(st)
	if err != nil {
		return err
	}
	c = c.Among(electors, after) // A source can add votes by other keys.
	if err := c.Check(st.Channel().Channel, electors, after); err != nil {
		return err
	}
	r.head = st
	r.position = c.Position()
	r.certificate = c
	r.blocks = blocks
	return nil
}

// CheckApproval returns an error unless a quorum of this channel's governance keys has signed tx. It ignores the
// expiry.
func (r *Rebuilt) CheckApproval(tx *ledger.Parsed) error {
	return refusalOr(r.head.CheckStatementSignatures(tx, r.facts))
}

// Rejoin has the effect that Config.Rejoin would have had. It is the alternative to [Rebuilt.Seal].
func (r *Rebuilt) Rejoin() error { return markRejoin(&r.cfg) }

// Seal creates a signer memory in which the member has sealed all logs below the given one, at the newest position. The
// node then never signs in those logs again, so it need not know what it signed there. The caller must have checked
// that a quorum approved r.Plan(log), and that the member has signed nothing in that log. reset may be nil.
func (r *Rebuilt) Seal(log uint64, reset *ledger.ClockReset) error {
	cfg := r.cfg
	applied := layout.AppliedPlan{Plan: r.Plan(log), Blocks: r.blocks, Reset: reset}
	if err := durablefs.Replace(cfg.FS, path.Join(cfg.Dir, layout.Continued), applied.Encode()); err != nil {
		return err
	}
	s, err := cosign.Open(cosign.Config{
		FS:        cfg.FS,
		Path:      path.Join(cfg.Dir, layout.Signer),
		Channel:   r.final.Channel().Channel,
		Inception: true,
	})
	if err != nil {
		return err
	}
	_, err = s.Sign(commit.Sign{
		Promises: &commit.Promises{Sealed: log, Log: r.finalLog, Position: &r.position, Certificate: r.certificate},
	})
	return errors.Join(err, s.Close())
}
