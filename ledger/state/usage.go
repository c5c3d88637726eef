package state

import (
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A usage record counts what a key, a batch or an organisation has published, and tracks the runs of its log entries.

// usage returns a usage record, with its daily counts reset if it is from another day.
func (l *layer) usage(key []byte, day uint32) (record.Usage, error) {
	u, ok := l.pendingUsage(key)
	if !ok {
		var err error
		if u, err = l.storedUsage(key); err != nil {
			return u, err
		}
	}
	if u.Day != day {
		u.Day = day
		u.Published = 0
		u.Suspended = 0
		u.Work = 0
	}
	return u, nil
}

// currentUsage returns an endorser's usage record, including the changes of the current block.
func (l *layer) currentUsage(endorser []byte) (record.Usage, error) {
	if u, ok := l.pendingUsage(endorser); ok {
		return u, nil
	}
	return l.storedUsage(endorser)
}

// storedUsage returns a usage record as it was before the current block. A block reads each one from the store only
// once, however many transactions it has of one sender.
func (l *layer) storedUsage(key []byte) (record.Usage, error) {
	if u, ok := l.before[string(key)]; ok {
		return u, nil
	}
	var u record.Usage
	if _, err := l.get(record.KindUsage, key, &u); err != nil {
		return record.Usage{}, err
	}
	if l.before != nil {
		l.before[string(key)] = u
	}
	return u, nil
}

// pendingUsage returns a usage record if the current block, or a fork within it, has changed it.
func (l *layer) pendingUsage(key []byte) (record.Usage, bool) {
	for ; l != nil && l.counts != nil; l = l.parent {
		if u := l.counts[string(key)]; u != nil {
			return *u, true
		}
	}
	return record.Usage{}, false
}

// setUsage buffers a usage record until the block ends. Every publication changes two of them, so each is encoded only
// once per block.
func (l *layer) setUsage(key []byte, u record.Usage) {
	own := l.counts[string(key)]
	if own == nil {
		own = new(record.Usage)
		l.counts[string(key)] = own
	}
	*own = u
}

// writeCounts writes the buffered usage records at the end of a block.
func (l *layer) writeCounts() {
	for key, u := range l.counts {
		l.put(record.KindUsage, []byte(key), *u)
	}
	l.counts = nil
	l.before = nil
}

// count counts one publication against the quotas of a key or an organisation.
func (l *layer) count(key []byte, now ledger.Millis) error {
	u, err := l.usage(key, now.Day())
	if err != nil {
		return err
	}
	u.Published++
	u.Total++
	l.setUsage(key, u)
	return nil
}

// endorse adds the publication at a log index to the runs of a key or an organisation, so that a bulk revocation of
// that endorser finds it.
func (l *layer) endorse(endorser []byte, now ledger.Millis, at uint64) error {
	u, err := l.usage(endorser, now.Day())
	if err != nil {
		return err
	}
	l.recordEndorsement(endorser, &u, at)
	l.setUsage(endorser, u)
	return nil
}

// countEndorsed counts the publication at a log index against the quotas of a key, and adds it to that key's runs.
func (l *layer) countEndorsed(key *ledger.Hash, now ledger.Millis, at uint64) error {
	if err := l.count(key[:], now); err != nil {
		return err
	}
	return l.endorse(key[:], now, at)
}

// recordEndorsement adds the entry at a log index to the runs of its endorser, whose usage record is u.
func (l *layer) recordEndorsement(endorser []byte, u *record.Usage, at uint64) {
	if u.Count > 0 && u.First+u.Count == at {
		u.Count++
		return
	}
	if u.Count > 0 {
		l.put(record.KindRun, record.RunKey(endorser, u.Runs), record.EndorsedRun{First: u.First, Count: u.Count})
		u.Runs++
	}
	u.First = at
	u.Count = 1
}

// runs returns an endorser's runs from the log index from on, newest first.
func (l *layer) runs(endorser []byte, from uint64) ([]record.EndorsedRun, error) {
	u, err := l.currentUsage(endorser)
	if err != nil {
		return nil, err
	}
	if u.Count == 0 {
		return nil, nil
	}
	var out []record.EndorsedRun
	for n := u.Runs; ; n-- {
		r, err := l.run(endorser, &u, n)
		if err != nil {
			return nil, err
		}
		if r.First+r.Count <= from {
			return out, nil
		}
		if r.First < from {
			r.Count -= from - r.First
			r.First = from
		}
		out = append(out, r)
		if n == 0 || r.First == from {
			return out, nil
		}
	}
}

// run returns an endorser's run number n.
func (l *layer) run(endorser []byte, u *record.Usage, n uint64) (record.EndorsedRun, error) {
	r := record.EndorsedRun{First: u.First, Count: u.Count}
	if n == u.Runs {
		return r, nil
	}
	found, err := l.get(record.KindRun, record.RunKey(endorser, n), &r)
	if err != nil {
		return r, err
	}
	if !found {
		return r, fmt.Errorf("the record of run %d of %x is missing", n, endorser)
	}
	return r, nil
}

// firstEndorsedFrom returns the endorser's first entry at or after from, by binary search.
func (l *layer) firstEndorsedFrom(endorser []byte, u *record.Usage, from uint64) (index uint64, ok bool, err error) {
	if u.First+u.Count <= from {
		return 0, false, nil
	}
	low := uint64(0)
	high := u.Runs
	for low < high {
		middle := low + (high-low)/2
		r, err := l.run(endorser, u, middle)
		switch {
		case err != nil:
			return 0, false, err
		case r.First+r.Count > from:
			high = middle
		default:
			low = middle + 1
		}
	}
	r, err := l.run(endorser, u, low)
	return max(r.First, from), err == nil, err
}
