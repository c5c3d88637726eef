package crl

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"time"

	"go.etcd.io/bbolt"

	"github.com/quorate-pki/quorate/ledger"
)

// The state file is a bbolt database. The first three buckets are keyed by the log index of a publication.
const (
	bucketIssued  = "issued"  // notAfter in Unix seconds (8 bytes), then the serial number in decimal
	bucketPending = "pending" // empty; the certificate's status has changed and must be fetched
	bucketListed  = "listed"  // an Entry in JSON
	bucketMeta    = "meta"    // the progress in JSON, under keyProgress
	keyProgress   = "progress"
)

// progress is a follower's position in the log.
type progress struct {
	Identity ledger.Hash // hash of the CA's name and key
	Read     uint64      // number of log entries that were read
	Root     ledger.Hash // tree hash of those entries
	Rescan   uint64      // log index of a bulk revocation that is not applied yet, or 0
	Size     uint64      // State.Size of the listed bucket
	AsOf     time.Time   // State.AsOf of the listed bucket; zero until the end of the log is first reached
	Pruned   time.Time   // when expired certificates were last deleted
}

// A change is what one step of a follower writes, in one transaction.
type change struct {
	issued  []Entry  // new certificates
	pending []uint64 // certificates whose status must be fetched
	listed  []Entry  // certificates that are revoked or suspended; no longer pending
	good    []uint64 // certificates that are good; no longer pending
	expired []uint64 // certificates to forget
}

type store struct{ db *bbolt.DB }

func indexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

func decodeIssued(key, value []byte) Entry {
	serial, _ := new(big.Int).SetString(string(value[8:]), 10)
	return Entry{Index: binary.BigEndian.Uint64(key), NotAfter: time.Unix(int64(binary.BigEndian.Uint64(value)), 0).UTC(),
		Serial: serial}
}

// openStore opens or creates a state file and returns the progress in it, which is zero in a new file.
func openStore(path string) (store, progress, error) {
	var p progress
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return store{}, p, fmt.Errorf("opening the CRL state %s, which only one process can use at a time: %w", path, err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{bucketIssued, bucketPending, bucketListed, bucketMeta} {
			if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
				return err
			}
		}
		if saved := tx.Bucket([]byte(bucketMeta)).Get([]byte(keyProgress)); saved != nil {
			return json.Unmarshal(saved, &p)
		}
		return nil
	})
	if err != nil {
		return store{}, p, fmt.Errorf("reading the CRL state %s: %w", path, errors.Join(err, db.Close()))
	}
	return store{db}, p, nil
}

// write applies a change and saves the progress atomically.
func (s store) write(c change, p progress) error {
	return s.db.Update(func(tx *bbolt.Tx) (err error) {
		issued, pending, listed := tx.Bucket([]byte(bucketIssued)), tx.Bucket([]byte(bucketPending)), tx.Bucket([]byte(bucketListed))
		issued.FillPercent = 1 // keys only ever grow
		putJSON := func(b *bbolt.Bucket, key []byte, v any) error {
			data, err := json.Marshal(v)
			return errors.Join(err, b.Put(key, data))
		}
		for _, e := range c.issued {
			value := append(binary.BigEndian.AppendUint64(nil, uint64(e.NotAfter.Unix())), e.Serial.String()...)
			err = errors.Join(err, issued.Put(indexKey(e.Index), value))
		}
		for _, i := range c.pending {
			err = errors.Join(err, pending.Put(indexKey(i), []byte{}))
		}
		for _, e := range c.listed {
			err = errors.Join(err, putJSON(listed, indexKey(e.Index), e), pending.Delete(indexKey(e.Index)))
		}
		for _, i := range c.good {
			err = errors.Join(err, listed.Delete(indexKey(i)), pending.Delete(indexKey(i)))
		}
		for _, i := range c.expired {
			err = errors.Join(err, issued.Delete(indexKey(i)), listed.Delete(indexKey(i)), pending.Delete(indexKey(i)))
		}
		return errors.Join(err, putJSON(tx.Bucket([]byte(bucketMeta)), []byte(keyProgress), &p))
	})
}

// eachIssued calls visit for the certificates with a log index from first up to, but not including, end.
func (s store) eachIssued(first, end uint64, visit func(Entry) error) error {
	return s.db.View(func(tx *bbolt.Tx) error {
		c, stop := tx.Bucket([]byte(bucketIssued)).Cursor(), indexKey(end)
		for k, v := c.Seek(indexKey(first)); k != nil && bytes.Compare(k, stop) < 0; k, v = c.Next() {
			if err := visit(decodeIssued(k, v)); err != nil {
				return err
			}
		}
		return nil
	})
}

// pending returns at most limit certificates whose status must be fetched.
func (s store) pending(limit int) (out []Entry, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		issued, c := tx.Bucket([]byte(bucketIssued)), tx.Bucket([]byte(bucketPending)).Cursor()
		for k, _ := c.First(); k != nil && len(out) < limit; k, _ = c.Next() {
			out = append(out, decodeIssued(k, issued.Get(k)))
		}
		return nil
	})
	return out, err
}

// listed returns the revoked and suspended certificates in order of log index.
func (s store) listed() (out []Entry, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketListed)).ForEach(func(_, v []byte) error {
			out = append(out, Entry{})
			return json.Unmarshal(v, &out[len(out)-1])
		})
	})
	return out, err
}
