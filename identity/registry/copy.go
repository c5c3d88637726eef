package registry

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A position says how much of the log the local copy reflects.
type position struct {
	Contracts []string    // that are copied, sorted
	Size      uint64      // the number of entries read
	Root      ledger.Hash // of their tree
	Complete  uint64      // Size when the end of the log was last reached
	AsOf      time.Time   // when a quorum attested to that end
}

// saveInterval limits how often a position is written when no value has changed.
const saveInterval = 10 * time.Second

// The file has one bucket. Its keys are ledger.ContractKey, and each value is the index of the write in 8 bytes,
// followed by the contract's value. No contract has an empty name, so positionKey cannot collide.
const (
	bucket      = "values"
	positionKey = "\x00position"
)

// A localCopy holds the current values of some contracts in a file. Only get is safe for concurrent use.
type localCopy struct {
	db        *bbolt.DB
	contracts []string
	saved     position
}

// openCopy opens the file, and empties it if it was written for other contracts.
func openCopy(path string, contracts []string) (*localCopy, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, err
	}
	c := &localCopy{db: db, contracts: slices.Sorted(slices.Values(contracts))}
	err = db.Update(func(tx *bbolt.Tx) error {
		if b := tx.Bucket([]byte(bucket)); b != nil {
			if json.Unmarshal(b.Get([]byte(positionKey)), &c.saved) == nil && slices.Equal(c.saved.Contracts, c.contracts) {
				return nil
			}
			if err := tx.DeleteBucket([]byte(bucket)); err != nil {
				return err
			}
		}
		c.saved = position{Contracts: c.contracts}
		_, err := tx.CreateBucket([]byte(bucket))
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return c, nil
}

// get returns a value, or nil, and the index of the entry that wrote it.
func (c *localCopy) get(contract, key string) (index uint64, value []byte, err error) {
	if !slices.Contains(c.contracts, contract) {
		return 0, nil, fmt.Errorf("the local copy of the ledger does not include contract %s", contract)
	}
	err = c.db.View(func(tx *bbolt.Tx) error {
		if stored := tx.Bucket([]byte(bucket)).Get(ledger.ContractKey(contract, []byte(key))); len(stored) > 8 {
			index, value = binary.BigEndian.Uint64(stored), bytes.Clone(stored[8:])
		}
		return nil
	})
	return index, value, err
}

// apply stores the writes in a page of the log, together with the position after that page.
func (c *localCopy) apply(events []wire.Event, at position) error {
	writes := map[string][]byte{}
	for _, event := range events {
		entry, err := ledger.ParseEntry(event.Entry)
		if err != nil {
			return err
		}
		if w := entry.Write; w != nil && slices.Contains(c.contracts, w.Contract) {
			writes[string(ledger.ContractKey(w.Contract, w.Key))] = append(binary.BigEndian.AppendUint64(nil, event.Leaf), w.Value...)
		}
	}
	const unsavedEntries = 10_000 // the most log entries that a restart reads again
	if len(writes) == 0 && at.Size-c.saved.Size < unsavedEntries && at.AsOf.Sub(c.saved.AsOf) < saveInterval {
		return nil
	}
	var err error
	if writes[positionKey], err = json.Marshal(at); err != nil {
		return err
	}
	err = c.db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(bucket))
		for key, value := range writes {
			if err := b.Put([]byte(key), value); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		c.saved = at
	}
	return err
}
