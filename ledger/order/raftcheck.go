package order

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/quorate-pki/quorate/ledger/layout"
)

// StoreFile is the name of the database with Raft's entries, term and vote, in an engine's directory.
const StoreFile = "raft.db"

// CheckStore checks the structure of the database in the directory of a stopped Raft engine. It writes nothing, and
// accepts a missing or empty file. The error wraps layout.ErrDamaged if the file is truncated or its pages are
// inconsistent. Bolt has no checksums, so a changed value goes unnoticed.
//
// Call it before opening the database for writing. Bolt then walks all pages, and ends the process if one is invalid.
func CheckStore(dir string) error {
	name := filepath.Join(dir, StoreFile)
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return nil
	}
	err = walkStore(name, info.Size())
	if err == nil {
		return nil
	}
	_, bySystem := errors.AsType[syscall.Errno](err)
	if bySystem || errors.Is(err, bolterrors.ErrTimeout) {
		return err
	}
	return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, name, err)
}

// walkStore visits every key of a Bolt file of the given size in bytes.
func walkStore(name string, size int64) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // A wrong page number points outside the mapped file.
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("a page is invalid: %v", why)
		}
	}()
	db, err := bbolt.Open(name, 0, &bbolt.Options{Timeout: time.Second, ReadOnly: true})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		if size < tx.Size() {
			return fmt.Errorf("the file is truncated: it has %d of %d bytes", size, tx.Size())
		}
		return tx.ForEach(func(_ []byte, bucket *bbolt.Bucket) error { return walkBucket(bucket) })
	})
}

// walkBucket checks that a bucket's keys ascend, and that a search finds each.
func walkBucket(bucket *bbolt.Bucket) error {
	var last []byte
	return bucket.ForEach(func(key, _ []byte) error {
		if found, _ := bucket.Cursor().Seek(key); bytes.Compare(last, key) >= 0 || !bytes.Equal(found, key) {
			return fmt.Errorf("the key %.32x is out of order", key)
		}
		last = key
		return nil
	})
}
