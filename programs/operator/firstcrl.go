package operator

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

// This file makes the first CRL after a restore complete. A client keeps a CRL for its whole lifetime, so one that
// lacks a revocation for a second revives the certificate for a day.
//
// The mirror may be older than the log, so the service first lets it catch up with the nodes. The log may be older than
// the database, so the CRLs list the database's revocations until the log has them again. That may be never, because
// the ledger refuses the certificate of a device whose publication is lost too.

// askTimeout limits the question for a node's checkpoint.
const askTimeout = 5 * time.Second

// unloggedRevocations are the revocations that the database has and the mirror lacks.
type unloggedRevocations struct {
	cas *issuingCAs
	// byKey has them by the SubjectPublicKeyInfo of their issuer. It is nil while no CRL may be signed.
	byKey atomic.Pointer[map[string][]crl.Entry]

	// Only load uses the remaining fields.
	behind bool           // the file BehindName exists
	target *tlog.Verified // the checkpoint that the mirror must reach; nil until a node has answered
}

// followUnlogged starts the comparison if the folder was restored, if the mirror is new, or if the last one has left
// something over. An ordinary start needs none, and so serves CRLs even if no node answers.
func (s *Service) followUnlogged(c *issuingCAs) {
	mayExist := func(name string) bool {
		_, err := os.Lstat(c.cfg.StatePath(name))
		return !errors.Is(err, fs.ErrNotExist)
	}
	u := &unloggedRevocations{cas: c, behind: mayExist(BehindName)}
	c.unlogged = u
	if !u.behind && !mayExist(unloggedName) && !s.Env.Mirror.AsOf().IsZero() {
		u.byKey.Store(new(map[string][]crl.Entry))
		return
	}
	s.Go(func(ctx context.Context) {
		const what = "compare the database's revocations with the log"
		repeat := func(interval time.Duration, step func(context.Context) (bool, error)) {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			daemon.Every(ctx, s.Log, what, interval, func(ctx context.Context) error {
				done, err := step(ctx)
				if err != nil {
					return err
				}
				if done {
					stop()
				}
				return nil
			})
		}
		repeat(100*time.Millisecond, u.load)
		repeat(5*time.Second, u.prune)
	})
}

// load reads the database's revocations once the mirror is current, and reports whether it has.
func (u *unloggedRevocations) load(ctx context.Context) (bool, error) {
	c := u.cas
	if u.behind && !u.hasCaughtUp(ctx) {
		return false, nil
	}
	byIssuer, err := enroll.RevokedInJournal(ctx, c.env.DB, c.env.Now())
	if err != nil {
		return false, err
	}
	byKey := map[string][]crl.Entry{}
	for _, i := range c.State().Issuers {
		if entries := byIssuer[ledger.Sum(i.Chain[0].Raw)]; len(entries) > 0 {
			byKey[keyOf(i)] = append(byKey[keyOf(i)], entries...)
		}
	}
	u.byKey.Store(&byKey)
	if len(byKey) > 0 {
		if err := durable.WriteFile(c.cfg.StatePath(unloggedName), nil, 0o600); err != nil {
			return false, err
		}
	}
	return true, os.RemoveAll(c.cfg.StatePath(BehindName))
}

// hasCaughtUp reports whether the mirror has all that the nodes had after this start.
func (u *unloggedRevocations) hasCaughtUp(ctx context.Context) bool {
	m := u.cas.env.Mirror
	if daemon.CheckRecent(m.AsOf(), u.cas.env.Now()) != nil {
		return false
	}
	if u.target == nil {
		u.target = u.largestCheckpoint(ctx)
	}
	// A node may show a longer log that the members have abandoned, so a later time counts too.
	return u.target != nil && (m.Size() >= u.target.Size || m.AsOf().Unix() > int64(u.target.Time))
}

// largestCheckpoint returns the largest recent checkpoint of all nodes, or nil. The folder's own may be catching up.
func (u *unloggedRevocations) largestCheckpoint(ctx context.Context) (largest *tlog.Verified) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	nodes := u.cas.env.Ledger.Each()
	answers := make([]*tlog.Verified, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			_, checkpoint, err := node.Checkpoint(ctx)
			if err == nil && daemon.CheckRecent(time.Unix(int64(checkpoint.Time), 0), u.cas.env.Now()) == nil {
				answers[i] = checkpoint
			}
		})
	}
	wg.Wait()
	for _, checkpoint := range answers {
		if checkpoint != nil && (largest == nil || checkpoint.Size > largest.Size) {
			largest = checkpoint
		}
	}
	return largest
}

// prune forgets the revocations that the mirror has, and reports whether none is left.
func (u *unloggedRevocations) prune(context.Context) (bool, error) {
	c := u.cas
	left := map[string][]crl.Entry{}
	for _, i := range c.State().Issuers {
		entries, loaded := u.of(i)
		if !loaded {
			return false, nil
		}
		if len(entries) == 0 {
			continue
		}
		state, err := c.services(i).revoked.State()
		if state == nil {
			return false, err
		}
		logged := map[string]bool{}
		for _, e := range state.Entries {
			logged[e.Serial.String()] = true
		}
		entries = slices.DeleteFunc(slices.Clone(entries), func(e crl.Entry) bool { return logged[e.Serial.String()] })
		if len(entries) > 0 {
			left[keyOf(i)] = entries
		}
	}
	u.byKey.Store(&left)
	if len(left) > 0 {
		return false, nil
	}
	return true, os.RemoveAll(c.cfg.StatePath(unloggedName))
}

// of returns an issuer's revocations, and false if they are not known yet.
func (u *unloggedRevocations) of(i *issuers.Issuer) ([]crl.Entry, bool) {
	byKey := u.byKey.Load()
	if byKey == nil {
		return nil, false
	}
	return (*byKey)[keyOf(i)], true
}

// keyOf returns what an issuer has in common with its renewals.
func keyOf(i *issuers.Issuer) string { return string(i.Chain[0].RawSubjectPublicKeyInfo) }
