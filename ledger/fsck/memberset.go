package fsck

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// MemberSet reads the current member set from a stopped node's index. It does not verify the set against the log. It
// returns an error if the directory is in use (ErrInUse) or cannot be read.
func MemberSet(fsys vfs.FS, dir string) (*ledger.MemberSet, error) {
	c := &checker{cfg: Config{FS: fsys, Dir: dir}, fs: readOnly{fsys}}
	if _, err := c.fs.Stat(c.path(layout.Genesis)); err != nil {
		return nil, fmt.Errorf("reading the member set in %s: %w", dir, err)
	}
	unlock, err := c.lock()
	if err != nil {
		return nil, fmt.Errorf("reading the member set in %s: %w: %w", dir, ErrInUse, err)
	}
	defer unlock()
	defer c.index.close()
	var channel ledger.ChannelRecord
	err = guard(func() error {
		db, err := pebble.Open(c.path(layout.Index), &pebble.Options{FS: c.fs, ReadOnly: true, Logger: quiet{}, Lock: c.index.lock,
			ErrorIfNotExists: true, FormatMajorVersion: pebble.FormatNewest, DisableTableStats: true})
		if err != nil {
			return err
		}
		c.index.db = db
		raw, closer, err := db.Get([]byte{byte(ledger.RecordChannel)})
		if err != nil {
			return err
		}
		defer closer.Close()
		return ledger.Decode(raw, &channel)
	})
	if err != nil {
		return nil, fmt.Errorf("reading the member set in %s: %w", dir, err)
	}
	return ledger.ParseMemberSet(channel.MemberSet)
}
