package slicing

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// A Store is the directory in which an operator keeps what is not on the ledger. The file terms/ID.json is the offer of
// a link, and the empty file blocked/ID blocks a link locally.
type Store string

func (s Store) termsFile(id ID) string { return filepath.Join(string(s), "terms", id.String()+".json") }
func (s Store) blockFile(id ID) string { return filepath.Join(string(s), "blocked", id.String()) }

// Put stores an offer durably.
func (s Store) Put(offer *Offer) error { return offer.WriteFile(s.termsFile(offer.ID)) }

// Get returns the offer of a link. The error wraps fs.ErrNotExist if the store has none.
func (s Store) Get(id ID) (*Offer, error) {
	data, err := input.ReadSmall(s.termsFile(id), MaxOffer)
	if err != nil {
		return nil, err
	}
	offer, err := ParseOffer(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.termsFile(id), err)
	}
	if offer.ID != id {
		return nil, fmt.Errorf("%s: %w", s.termsFile(id),
			reason.New(reason.OfferInvalid, "it belongs to link %s", offer.ID.Short()))
	}
	return offer, nil
}

// Resolve returns the id that text spells out, or else the only stored id that starts with it.
func (s Store) Resolve(text string) (id ID, err error) {
	if id.UnmarshalText([]byte(text)) == nil {
		return id, nil
	}
	stored, err := s.list("terms")
	if err != nil {
		return ID{}, err
	}
	matches := 0
	for candidate := range stored {
		if text != "" && strings.HasPrefix(candidate.String(), text) {
			id = candidate
			matches++
		}
	}
	if matches != 1 {
		return ID{}, reason.New(reason.NoLink, "%d links in %s have an id that starts with %q", matches, s, text)
	}
	return id, nil
}

// Block stops a link at this operator's gate without the ledger, until Unblock.
func (s Store) Block(id ID) error {
	if _, err := os.Stat(s.blockFile(id)); err == nil {
		return nil // keep the time of the block, from which the drain time counts
	}
	return writeFile(s.blockFile(id), nil, 0o600)
}

// Unblock lifts a local block.
func (s Store) Unblock(id ID) error {
	if err := durable.RefuseRoot(s.blockFile(id)); err != nil {
		return err
	}
	err := os.Remove(s.blockFile(id))
	if errors.Is(err, fs.ErrNotExist) {
		return reason.New(reason.NoLink, "link %s is not blocked in %s", id.Short(), s)
	}
	return err
}

// blocked returns the time of each local block.
func (s Store) blocked() (map[ID]time.Time, error) {
	entries, err := s.list("blocked")
	if err != nil {
		return nil, err
	}
	since := map[ID]time.Time{}
	for id, entry := range entries {
		if info, err := entry.Info(); err == nil {
			since[id] = info.ModTime()
		}
	}
	return since, nil
}

// list returns the files in a subdirectory that are named after a link.
func (s Store) list(subdirectory string) (map[ID]fs.DirEntry, error) {
	entries, err := os.ReadDir(filepath.Join(string(s), subdirectory))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	files := map[ID]fs.DirEntry{}
	for _, entry := range entries {
		var id ID
		if id.UnmarshalText([]byte(strings.TrimSuffix(entry.Name(), ".json"))) == nil {
			files[id] = entry
		}
	}
	return files, nil
}

// writeFile replaces a file atomically and durably. It creates the directory, and sets the mode despite the umask.
func writeFile(name string, data []byte, mode fs.FileMode) error {
	dir := filepath.Dir(name)
	// Whoever may read the file may enter the directory.
	if err := durable.MkdirAll(dir, mode|mode&0o444>>2); err != nil {
		return err
	}
	if err := durable.WriteFile(name, data, mode); err != nil {
		return err
	}
	return os.Chmod(name, mode)
}
