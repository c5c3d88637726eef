package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Restore rebuilds a node's state from a copy of the log's tiles and a checkpoint (note) of that log. Init must have
// created the directory, and no node may be using it. Restore writes only entries that are proved consistent with the
// cosigned checkpoint. If it is interrupted, the next call resumes.
//
// Restore does not create the signer memory. If the member's keys have ever signed, initialise the directory with
// Config.Rejoin, so that the node asks its peers.
func Restore(ctx context.Context, cfg Config, note []byte, tiles tlog.TileReader) error {
	store, st, _, err := openDirectory(&cfg)
	if err != nil {
		return fmt.Errorf("restoring %s: %w", cfg.Dir, err)
	}
	err = restore(ctx, store, st, &source{note: note, tiles: tiles}, cfg.Part)
	if err := errors.Join(err, store.Close()); err != nil {
		return fmt.Errorf("restoring %s: %w", cfg.Dir, err)
	}
	return nil
}

// restore extends a store from its state st to the checkpoint of src, in parts of about the given number of entries.
func restore(ctx context.Context, store *final.Store, st *state.State, src *source, entries int) error {
	set, err := st.Members()
	if err != nil {
		return err
	}
	if src.target, err = final.VerifyBy(set, src.note); err != nil {
		return fmt.Errorf("the checkpoint: %w", err)
	}
	for st.Size() < src.target.Size {
		if err := ctx.Err(); err != nil {
			return err
		}
		p, err := src.next(st, entries)
		if err != nil {
			return err
		}
		blocks, err := src.applyEntries(p)
		if err != nil {
			return err
		}
		st = blocks[len(blocks)-1].State
		if err := store.Persist(blocks, p.entries, src.final(st)); err != nil {
			return err
		}
	}
	// A crash here or during the merge loses no records. They are only spread over more tables.
	return store.Merge(ctx)
}
