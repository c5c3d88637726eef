package bootstrap

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client/input"
)

// QuietLog returns a logger that discards everything.
func QuietLog() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// DefaultMembers is the number of members in the built-in genesis file.
const DefaultMembers = 4

// Prepare creates a consortium in dir if dir is missing or empty. Otherwise it checks that dir holds a consortium with
// the given number of members. If members is 0, any number is accepted.
func Prepare(dir, genesis string, members int) error {
	if RemoveIfEmpty(dir) == nil {
		g, err := ReadGenesisFile(genesis, members)
		if err != nil {
			return input.Usage(err)
		}
		if err := Create(filepath.Clean(dir), g, time.Now()); err != nil {
			return input.Usage(err)
		}
	} else if genesis != "" {
		return input.Usage(fmt.Errorf("%s already exists, so its genesis cannot be changed; remove --genesis", dir))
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
		return input.Usage(fmt.Errorf("%s has %d members, which conflicts with --members %d",
			dir, len(set.Members), members))
	}
	return nil
}

// ReadGenesisFile reads a genesis file. If path is empty, it returns the built-in file with the given number of
// members.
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
		return nil, fmt.Errorf("%s has %d members, which conflicts with --members %d", path, n, members)
	}
	return g, nil
}
