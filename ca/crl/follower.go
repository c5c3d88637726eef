package crl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/verify"
)

const (
	longPoll      = 2 * time.Second        // how long a node may delay its answer while it waits for new entries
	pause         = 250 * time.Millisecond // between updates, so that a busy log is read in pages
	retryPause    = time.Second            // after a failed update
	pruneInterval = 24 * time.Hour         // between scans for expired certificates
)

// FollowerConfig configures a Follower.
type FollowerConfig struct {
	// Client reaches the ledger. It needs a trust policy. With several nodes, set its MaxAge so that it passes over a
	// node that has fallen behind.
	Client *client.Client
	// CA is the registered CA certificate. The follower also covers certificates that were published under another
	// CA certificate with the same name and key, such as the one before a renewal.
	CA *x509.Certificate
	// Path is the state file, which is created if it is missing. It is a cache: without it, the follower reads the log
	// from the start. Each process needs its own.
	Path string
	// Log receives failures of Run. It may be nil.
	Log *slog.Logger
}

// A Follower keeps the revoked and suspended certificates of one CA. Log entries show which certificates the CA has
// published and which may have changed. The follower takes each status from a verified status proof.
//
// State is safe for concurrent use. The other methods must not overlap.
type Follower struct {
	cfg    FollowerConfig
	caID   ledger.Hash
	caKey  *profile.PublicKey
	store  store
	state  atomic.Pointer[State]
	at     progress         // the current position; never ahead of a change that is not written
	saved  progress         // as last written
	feed   *client.Follower // positioned at at.Read, or nil
	reload bool             // the listed bucket differs from state
}

// OpenFollower opens the state file without contacting a node. State then returns what the file holds.
func OpenFollower(cfg FollowerConfig) (*Follower, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	key, err := profile.ParseCertifiedKey(cfg.CA.RawSubjectPublicKeyInfo)
	if err != nil {
		return nil, fmt.Errorf("reading the CA's key: %w", err)
	}
	f := &Follower{cfg: cfg, caID: ledger.Sum(cfg.CA.Raw), caKey: key, reload: true}
	if f.store, f.at, err = openStore(cfg.Path); err != nil {
		return nil, err
	}
	identity := ledger.Sum(slices.Concat(cfg.CA.RawSubject, cfg.CA.RawSubjectPublicKeyInfo))
	if f.at.Read > 0 && f.at.Identity != identity {
		err = fmt.Errorf("the CRL state %s belongs to another CA; delete it or name another file", cfg.Path)
	}
	f.at.Identity = identity
	f.saved = f.at
	if err == nil && !f.at.AsOf.IsZero() {
		err = f.publish()
	}
	if err != nil {
		return nil, errors.Join(err, f.store.db.Close())
	}
	return f, nil
}

// State returns the newest state. It is nil until the follower has reached the end of the log for the first time.
func (f *Follower) State() *State { return f.state.Load() }

// Close closes the state file.
func (f *Follower) Close() error { return f.store.db.Close() }

// Sync reads the log to its end once and updates State.
func (f *Follower) Sync(ctx context.Context) error { return f.update(ctx, 0) }

// Run keeps State current until ctx ends. It retries after every failure, and logs the first of a series.
func (f *Follower) Run(ctx context.Context) {
	failing, wait := false, time.Duration(0)
	for {
		err := f.update(ctx, wait)
		delay := pause
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if !failing {
				f.cfg.Log.Warn("cannot update the CRLs; keeping the last ones", "error", err)
			}
			delay = retryPause
		case failing:
			f.cfg.Log.Info("the CRLs are current again")
		}
		failing, wait = err != nil, longPoll
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// update reads the log to its end, fetches the statuses that changed and publishes the new state.
func (f *Follower) update(ctx context.Context, wait time.Duration) error {
	asOf, err := f.readLog(ctx, wait)
	if err != nil {
		return fmt.Errorf("reading the log from entry %d: %w", f.at.Read, err)
	}
	if err := f.rescan(ctx); err != nil {
		return fmt.Errorf("applying the bulk revocation in log entry %d: %w", f.at.Rescan, err)
	}
	if err := f.fetchPending(ctx); err != nil {
		return fmt.Errorf("fetching status proofs: %w", err)
	}
	next := f.at
	next.Size = next.Read
	if asOf.After(next.AsOf) { // a node that is behind must not turn the date back
		next.AsOf = asOf
	}
	var c change
	if next.AsOf.Sub(next.Pruned) >= pruneInterval {
		if c.expired, err = f.expired(next.AsOf); err != nil {
			return err
		}
		next.Pruned, f.reload = next.AsOf, true
	}
	// The file is written before the state becomes visible, so that CRL numbers do not go back after a crash.
	if err := f.save(c, next); err != nil {
		return err
	}
	return f.publish()
}

func (f *Follower) save(c change, next progress) error {
	if err := f.store.write(c, next); err != nil {
		return fmt.Errorf("writing the CRL state: %w", err)
	}
	f.at, f.saved = next, next
	return nil
}

func (f *Follower) publish() (err error) {
	state := &State{Size: f.at.Size, AsOf: f.at.AsOf}
	if !f.reload {
		state.Entries = f.State().Entries
	} else if state.Entries, err = f.store.listed(); err != nil {
		return fmt.Errorf("reading the CRL state: %w", err)
	}
	f.reload = false
	f.state.Store(state)
	return nil
}

// readLog records the log's new entries and returns the time at which a quorum attested that there are no more.
func (f *Follower) readLog(ctx context.Context, wait time.Duration) (asOf time.Time, err error) {
	if f.feed == nil {
		var root *ledger.Hash
		if f.at.Read > 0 {
			root = new(f.at.Root)
		}
		if f.feed, err = f.cfg.Client.Follow(ctx, f.at.Read, root); err != nil {
			return asOf, err
		}
	}
	for ; ; wait = 0 {
		page, err := f.feed.Next(ctx, wait)
		if err != nil {
			return asOf, err
		}
		if err := f.record(page.Events, f.feed.Known()); err != nil {
			f.feed = nil // it has passed entries that were not recorded
			return asOf, err
		}
		if f.at.Read == page.Size {
			return page.AsOf, nil
		}
	}
}

// record notes the CA's new certificates in a page of the log, and marks those whose status the page changes.
func (f *Follower) record(events []wire.Event, known tlog.Checkpoint) error {
	next := f.at
	next.Read, next.Root = known.Size, known.Root
	var c change
	for _, event := range events {
		entry, err := ledger.ParseEntry(event.Entry)
		if err != nil {
			return err
		}
		if entry.Op == nil {
			continue
		}
		cert, err := f.issuedIn(entry.Op)
		if err != nil {
			return err
		}
		if cert != nil {
			c.issued = append(c.issued, Entry{Index: event.Leaf, Serial: serialNumber(cert.Serial), NotAfter: time.Unix(cert.NotAfter, 0)})
		}
		for _, run := range entry.Op.Effects.Runs {
			if run.First == event.Leaf && run.Count == 1 && run.Status == ledger.Good {
				continue // the entry's own first status
			}
			if err := f.markRun(&c, run); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(entry.Op.Effects.Cuts, func(cut ledger.CutEffect) bool { return cut.Leaves > 0 }) {
			next.Rescan = event.Leaf
		}
	}
	const unsavedEntries = 10_000 // the most log entries that a restart reads again
	if len(c.issued) == 0 && len(c.pending) == 0 && next.Read-f.saved.Read < unsavedEntries {
		f.at = next
		return nil
	}
	return f.save(c, next)
}

// markRun marks the CA's certificates in a range of log indexes as pending, both those in the file and those that c
// adds.
func (f *Follower) markRun(c *change, run ledger.Run) error {
	end := run.First + run.Count
	err := f.store.eachIssued(run.First, end, func(e Entry) error {
		c.pending = append(c.pending, e.Index)
		return nil
	})
	for i, _ := slices.BinarySearchFunc(c.issued, run.First, byIndex); i < len(c.issued) && c.issued[i].Index < end; i++ {
		c.pending = append(c.pending, c.issued[i].Index)
	}
	return err
}

func byIndex(e Entry, index uint64) int { return cmp.Compare(e.Index, index) }

// issuedIn returns the certificate that an operation publishes, or nil if it publishes none of this CA.
func (f *Follower) issuedIn(op *ledger.OpLeaf) (*profile.Certificate, error) {
	_, args, err := ledger.ParseBody(op.Body)
	if err != nil {
		return nil, err
	}
	p := ledger.PublicationOf(args)
	if p == nil || p.CA == nil {
		return nil, nil
	}
	cert, err := profile.ParseIssued(p.Certificate)
	if err != nil {
		return nil, err
	}
	// Any CA can take this CA's name, so only the signature shows that another CA certificate has the same key.
	if *p.CA == f.caID || bytes.Equal(cert.Issuer, f.cfg.CA.RawSubject) && cert.IssuedBy(f.caKey) {
		return cert, nil
	}
	return nil, nil
}

// rescan finds the certificates that a bulk revocation covers. Its log entry does not name them, so rescan compares a
// status snapshot with the current state.
func (f *Follower) rescan(ctx context.Context) error {
	if f.at.Rescan == 0 {
		return nil
	}
	listed, err := f.store.listed()
	if err != nil {
		return err
	}
	var snapshot *verify.Snapshot
	var data bytes.Buffer // 2 bits for each log entry
	err = f.cfg.Client.Snapshot(ctx, func(trust tlog.NoteVerifier, r io.Reader) (err error) {
		data.Reset()
		if snapshot, err = verify.ReadSnapshot(trust, io.TeeReader(r, &data)); err == nil && snapshot.Leaf <= f.at.Rescan {
			err = fmt.Errorf("the node's snapshot covers only %d log entries", snapshot.Leaf)
		}
		return err
	})
	if err != nil {
		return err
	}
	var c change
	file := bytes.NewReader(data.Bytes())
	err = f.store.eachIssued(0, f.at.Rescan, func(e Entry) error {
		if i, ok := slices.BinarySearchFunc(listed, e.Index, byIndex); ok && listed[i].Reason != ledger.CertificateHold {
			return nil // a revocation is final
		}
		standing, err := snapshot.Standing(file, e.Index)
		if err == nil && standing.Status != ledger.Good {
			c.pending = append(c.pending, e.Index)
		}
		return err
	})
	if err != nil {
		return err
	}
	next := f.at
	next.Rescan = 0
	return f.save(c, next)
}

// fetchPending replaces each pending mark by a status that is proved to be no older than the entries read.
func (f *Follower) fetchPending(ctx context.Context) error {
	for {
		entries, err := f.store.pending(wire.MaxStatuses)
		if err != nil || len(entries) == 0 {
			return err
		}
		indexes := make([]uint64, len(entries))
		for i, e := range entries {
			indexes[i] = e.Index
		}
		standings, err := f.cfg.Client.Standings(ctx, indexes, f.at.Read-1)
		if err != nil {
			return err
		}
		var c change
		for _, e := range entries {
			if s := standings[e.Index]; s.Status == ledger.Good {
				c.good = append(c.good, e.Index)
			} else {
				e.Since, e.Reason = s.Since, crlReason(s.Standing)
				c.listed = append(c.listed, e)
			}
		}
		f.reload = true
		if err := f.save(c, f.at); err != nil {
			return err
		}
	}
}

// crlReason returns the CRLReason of a certificate that is not good.
func crlReason(s *verify.Standing) int {
	switch {
	case s.Status == ledger.Suspended:
		return ledger.CertificateHold
	case s.Cut != nil:
		return int(s.Cut.Reason)
	case s.Change != nil:
		return int(s.Change.Reason)
	}
	return 0
}

// expired returns the certificates that no Signer would list any more.
func (f *Follower) expired(now time.Time) (out []uint64, err error) {
	err = f.store.eachIssued(0, f.at.Read, func(e Entry) error {
		if e.NotAfter.Add(MaxLifetime).Before(now) {
			out = append(out, e.Index)
		}
		return nil
	})
	return out, err
}

// serialNumber decodes the content octets of an INTEGER. Some CAs issue negative serial numbers.
func serialNumber(content []byte) *big.Int {
	n := new(big.Int).SetBytes(content)
	if len(content) > 0 && content[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(content))))
	}
	return n
}
