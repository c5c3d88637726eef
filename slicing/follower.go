package slicing

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// DefaultMaxAge is how long roaming continues while the ledger is unreachable.
	DefaultMaxAge = 24 * time.Hour
	// AlarmAge is the age of the view from which a Follower logs errors.
	AlarmAge = 2 * time.Minute
	// tick is how soon a Follower notices a local block, or that a time in the terms has come.
	tick = 200 * time.Millisecond
)

// FollowerConfig configures a Follower.
type FollowerConfig struct {
	Client *client.Client
	Store  Store
	// Name distinguishes the processes that share a store. Each keeps its copy of the ledger in views/NAME.
	Name string
	// Local are the operator's own PLMNs. If there are none, the view lists all links and allows nothing.
	Local []PLMN
	// MaxAge is the age of the view from which everything is refused. It must be positive.
	MaxAge time.Duration
	Log    *slog.Logger
	Now    func() time.Time
}

// A Follower keeps a View current. Only its methods View, AsOf, Err and Monitor are safe for concurrent use.
type Follower struct {
	cfg     FollowerConfig
	ledger  *mirror.Mirror
	current atomic.Pointer[View]

	revision []byte // of the records that anchors and links were read from
	anchors  []*Anchor
	links    []*Link
	terms    map[ID]*Terms
	broken   map[ID]bool // links whose unreadable terms have been logged
	blocked  map[ID]time.Time
	alarmed  time.Time
}

// OpenFollower opens the stored copy of the ledger. It contacts no node.
func OpenFollower(cfg FollowerConfig) (*Follower, error) {
	v, err := mirror.Open(mirror.Config{Client: cfg.Client, Dir: filepath.Join(string(cfg.Store), "views", cfg.Name),
		MaxAge: cfg.MaxAge, Hooks: []mirror.Hook{{Name: Name, Apply: record}}, Log: cfg.Log})
	if err != nil {
		return nil, err
	}
	f := &Follower{cfg: cfg, ledger: v, terms: map[ID]*Terms{}, broken: map[ID]bool{}}
	if err := f.refresh(); err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return f, nil
}

// Close closes the copy of the ledger. No view may be used afterwards.
func (f *Follower) Close() error { return f.ledger.Close() }

// View returns the newest view.
func (f *Follower) View() *View { return f.current.Load() }

// AsOf returns the time of the ledger state that the newest view shows.
func (f *Follower) AsOf() time.Time { return f.View().AsOf }

// Err returns why the last attempt to follow the log failed, or nil if it succeeded.
func (f *Follower) Err() error { return f.ledger.Err() }

// Monitor adds the follower's metrics and the readiness check "view" to a daemon.
func (f *Follower) Monitor(d *daemon.Daemon) {
	d.Follows(f)
	d.WatchDisk(string(f.cfg.Store))
	d.Expires(func(context.Context) []daemon.Expiry { return f.View().Expiries(d.Now()) })
	d.Check("view", func(context.Context) error {
		if err := f.View().Fresh(d.Now()); err != nil {
			return err
		}
		return daemon.CheckRecent(f.AsOf(), d.Now())
	})
}

// Update reads the log to its end once.
func (f *Follower) Update(ctx context.Context) error {
	syncErr := f.ledger.Sync(ctx)
	// Local blocks, and the entries that were read before a failure, must take effect while the ledger is unreachable.
	refreshErr := f.refresh()
	return errors.Join(syncErr, refreshErr)
}

// Run follows the log and the store until ctx ends. It calls act after every change, and five times a second.
func (f *Follower) Run(ctx context.Context, act func(*View)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { f.ledger.Run(ctx) })
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		changed := f.ledger.Changed()
		f.alarm(f.refresh())
		act(f.View())
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-ticker.C:
		}
	}
}

// alarm logs a failure or an old view, at most once a minute.
func (f *Follower) alarm(err error) {
	now := f.cfg.Now()
	asOf := f.View().AsOf
	if now.Sub(f.alarmed) < time.Minute {
		return
	}
	if err != nil {
		f.cfg.Log.Error("cannot refresh the view", "error", err)
		f.alarmed = now
	} else if !asOf.IsZero() && now.Sub(asOf) > AlarmAge {
		f.cfg.Log.Error("the view is out of date", "as_of", asOf, "refusing_from", asOf.Add(f.cfg.MaxAge))
		f.alarmed = now
	}
}

// refresh makes a new view. After an error the old one stays, and grows stale.
func (f *Follower) refresh() error {
	asOf := f.ledger.AsOf() // read first, so that the records are at least as new
	changed, err := f.readLedger()
	if err != nil {
		return err
	}
	blocked, err := f.cfg.Store.blocked()
	if err != nil {
		f.revision = nil // the next refresh must read the records again, because no view has them yet
		return err
	}
	found := f.readTerms()
	if !changed && !found && maps.EqualFunc(blocked, f.blocked, time.Time.Equal) {
		v := *f.View()
		v.AsOf = asOf
		f.current.Store(&v)
		return nil
	}
	f.blocked = blocked
	v := View{Local: f.cfg.Local, AsOf: asOf, MaxAge: f.cfg.MaxAge, Certificates: newest{f.ledger}, Anchors: f.anchors}
	for _, l := range f.links {
		l = new(*l)
		l.Terms = f.terms[l.ID]
		if since, ok := blocked[l.ID]; ok {
			l.Blocked = true
			l.stop(since)
		}
		v.Links = append(v.Links, l)
	}
	f.current.Store(NewView(v))
	return nil
}

// readLedger reads the anchors and links if they have changed.
func (f *Follower) readLedger() (changed bool, _ error) {
	ours := func(l *Link) bool {
		return len(f.cfg.Local) == 0 || slices.Contains(f.cfg.Local, l.Visited.PLMN) ||
			slices.Contains(f.cfg.Local, l.Home.PLMN)
	}
	err := f.ledger.Read(func(s *mirror.State) error {
		revision, err := s.Get(Name, []byte(keyRevision))
		if err != nil {
			return err
		}
		changed = f.revision == nil || !bytes.Equal(revision, f.revision)
		if !changed {
			return nil
		}
		if f.anchors, err = readAnchors(s); err != nil {
			return err
		}
		if f.links, err = readLinks(s, ours); err != nil {
			return err
		}
		f.revision = revision
		return nil
	})
	return changed, err
}

// readTerms reads the terms that are still missing, and reports whether it found any.
func (f *Follower) readTerms() (found bool) {
	for _, l := range f.links {
		if f.terms[l.ID] != nil {
			continue
		}
		terms, err := f.storedTerms(l)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) && !f.broken[l.ID] {
				f.cfg.Log.Error("cannot use the terms of a link", "link", l.ID, "error", err)
				f.broken[l.ID] = true
			}
			continue
		}
		f.terms[l.ID] = terms
		found = true
	}
	return found
}

// storedTerms reads a link's terms from the store. The error wraps fs.ErrNotExist if the store has none.
func (f *Follower) storedTerms(l *Link) (*Terms, error) {
	offer, err := f.cfg.Store.Get(l.ID)
	if err != nil {
		return nil, err
	}
	if offer.Terms.Visited != l.Visited.PLMN || offer.Terms.Home != l.Home.PLMN {
		return nil, reason.New(reason.OfferInvalid, "the terms are for other PLMNs than the link")
	}
	return new(offer.Terms), nil
}

// newest looks certificates up in the newest state of the ledger.
type newest struct{ ledger *mirror.Mirror }

func (n newest) Lookup(hash ledger.Hash) (c *mirror.Certificate, err error) {
	err = n.ledger.Read(func(s *mirror.State) error {
		c, err = s.Lookup(hash)
		return err
	})
	return c, err
}
