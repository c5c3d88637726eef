package fsck

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
)

// MemberSet reads the current member set from a stopped node's index. It does not verify the set against the log. It
// returns an error if the directory is in use (ErrInUse) or cannot be read.
func MemberSet(fsys vfs.FS, dir string) (*ledger.MemberSet, error) {
	var channel record.Channel
	if err := readRecord(fsys, dir, []byte{byte(record.KindChannel)}, &channel); err != nil {
		return nil, fmt.Errorf("reading the member set in %s: %w", dir, err)
	}
	return ledger.ParseMemberSet(channel.MemberSet)
}

// Final reads the final record from a stopped node's index, without verifying it. Its errors are those of [MemberSet].
func Final(fsys vfs.FS, dir string) (*layout.Final, error) {
	var f layout.Final
	if err := readRecord(fsys, dir, []byte(layout.FinalKey), &f); err != nil {
		return nil, fmt.Errorf("reading the final record in %s: %w", dir, err)
	}
	return &f, nil
}

// readRecord decodes one record of a stopped node's index into v.
func readRecord(fsys vfs.FS, dir string, key []byte, v any) error {
	c := &checker{cfg: Config{FS: fsys, Dir: dir}, fs: readOnly{fsys}}
	if _, err := c.fs.Stat(c.path(layout.Genesis)); err != nil {
		return err
	}
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()
	defer c.index.close()
	if err := c.index.open(c.fs, c.path(layout.Index)); err != nil {
		return fmt.Errorf("opening the index: %w", err)
	}
	raw, err := c.index.get(key)
	if err != nil {
		return fmt.Errorf("reading record %x of the index: %w", key, err)
	}
	return ledger.Decode(raw, v)
}
