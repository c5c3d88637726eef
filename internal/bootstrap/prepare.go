package bootstrap

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/internal/input"
)

func QuietLog() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// DefaultMembers is how many a new consortium has when nothing says it.
const DefaultMembers = 4

// Prepare founds the directory if it is not there. members 0: whatever number there is.
func Prepare(dir, genesis string, members int) error {
	if Vacate(dir) == nil {
		g, err := ReadGenesisFile(genesis, members)
		if err != nil {
			return input.Usage(err)
		}
		if err := Create(filepath.Clean(dir), g, time.Now()); err != nil {
			return input.Usage(err)
		}
	} else if genesis != "" {
		return input.Usage(fmt.Errorf("%s exists: its genesis cannot be changed", dir))
	}
	raw, err := os.ReadFile(filepath.Join(dir, GenesisName))
	if err != nil {
		return input.Usage(fmt.Errorf("%s is not a directory that `quorate up` created: %w", dir, err))
	}
	set, err := GenesisMembers(raw)
	if err != nil {
		return err
	}
	if members != 0 && len(set.Members) != members {
		return input.Usage(fmt.Errorf("%s has %d members; --members %d is refused", dir, len(set.Members), members))
	}
	return nil
}

// ReadGenesisFile reads the file to found by, or takes the built-in one with as many members as asked for.
func ReadGenesisFile(path string, members int) (*genesisFile, error) {
	if path == "" {
		g, err := ParseGenesisFile(DefaultGenesis)
		if err != nil {
			return nil, err
		}
		if members == 0 {
			members = DefaultMembers
		}
		g.withMembers(members)
		return g, nil
	}
	spec, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	g, err := ParseGenesisFile(spec)
	if err != nil {
		return nil, err
	}
	if n := g.members(); members != 0 && n != 0 && n != members {
		return nil, fmt.Errorf("%s has %d members; --members %d is refused", path, n, members)
	}
	return g, nil
}
