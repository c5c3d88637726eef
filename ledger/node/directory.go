package node

import (
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Init creates a node's directory with the genesis state. It fails if the directory is not empty. A crash during Init
// leaves a directory that Open rejects, so callers should initialise a temporary directory and rename it.
func Init(cfg Config) error {
	if err := durablefs.MkdirAll(cfg.FS, path.Dir(cfg.Dir), cfg.Dir); err != nil {
		return err
	}
	names, err := cfg.FS.List(cfg.Dir)
	if err != nil {
		return fmt.Errorf("initialising %s: %w", cfg.Dir, err)
	}
	if len(names) > 0 {
		return fmt.Errorf("initialising %s: the directory is not empty", cfg.Dir)
	}
	x, err := executeGenesis(cfg.Genesis)
	if err != nil {
		return fmt.Errorf("initialising a node: %w", err)
	}
	if cfg.Rejoin {
		// Write the marker first, so that no crash can leave a directory that looks like a new member's.
		if err := markRejoin(&cfg); err != nil {
			return err
		}
	}
	if err := durablefs.Replace(cfg.FS, path.Join(cfg.Dir, layout.Genesis), cfg.Genesis); err != nil {
		return err
	}
	return final.Create(final.Config{FS: cfg.FS, Dir: cfg.Dir, Log: cfg.Log}, x)
}

// markRejoin makes the node and its orderer recover from their peers at the next start.
func markRejoin(cfg *Config) error {
	if err := durablefs.Replace(cfg.FS, path.Join(cfg.Dir, layout.Rejoin), nil); err != nil {
		return err
	}
	orderer := path.Join(cfg.Dir, layout.Orderer)
	if err := durablefs.MkdirAll(cfg.FS, cfg.Dir, orderer); err != nil {
		return err
	}
	return durablefs.Replace(cfg.FS, path.Join(orderer, layout.Rejoin), nil)
}

// openDirectory opens the final state in a node's directory, and checks that it belongs to the genesis block.
func openDirectory(cfg *Config) (*final.Store, *state.State, *layout.Final, error) {
	x, err := executeGenesis(cfg.Genesis)
	if err != nil {
		return nil, nil, nil, err
	}
	store, st, f, err := final.Open(final.Config{FS: cfg.FS, Dir: cfg.Dir, Log: cfg.Log})
	if err != nil {
		return nil, nil, nil, err
	}
	if st.Channel().Channel != x.State.Channel().Channel {
		err = errors.New("the directory and the genesis block belong to different channels")
		return nil, nil, nil, errors.Join(err, store.Close())
	}
	return store, st, f, nil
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
