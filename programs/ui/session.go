package ui

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/reason"
)

// IdleLimit is the time without use after which the session ends.
const IdleLimit = 30 * time.Minute

const (
	// refreshHeader marks a request that the page makes by itself. Such a request is not use.
	refreshHeader = "Quorate-Refresh"
	launcherName  = "open.html"
)

// A session is the one browser that may use the server.
type session struct {
	mu     sync.Mutex
	token  string // can be exchanged once; empty afterwards
	secret string // empty before the exchange, and after the end
	used   time.Time
}

func matches(given, secret string) bool {
	return secret != "" && subtle.ConstantTimeCompare([]byte(given), []byte(secret)) == 1
}

// exchange returns the session secret for the token, or "".
func (s *session) exchange(token string, now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !matches(token, s.token) || wallclock.Age(s.used, now) >= IdleLimit {
		return ""
	}
	s.token = ""
	s.secret = rand.Text() + rand.Text()
	s.used = now
	return s.secret
}

// admit reports whether a secret is that of the session, and records a use.
func (s *session) admit(secret string, use bool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !matches(secret, s.secret) || wallclock.Age(s.used, now) >= IdleLimit {
		return false
	}
	if use {
		s.used = now
	}
	return true
}

func (s *session) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = ""
	s.secret = ""
}

// Invite returns a link that opens the pages once. It also writes a file of mode 0600 that leads a browser to the
// link, because other users can read the arguments of a process. Call it once.
func (s *Server) Invite() (link, file string, err error) {
	s.session.mu.Lock()
	defer s.session.mu.Unlock()
	s.session.token = rand.Text()
	link = s.origin() + "/start#" + s.session.token
	file = filepath.Join(s.dir, launcherName)
	const launcher = `<!doctype html><title>Quorate</title><meta http-equiv="refresh" content="0; url=%s">`
	return link, file, os.WriteFile(file, fmt.Appendf(nil, launcher, link), 0o600)
}

// Idle reports whether the session has ended for lack of use, and no command is running. The caller polls it. Until
// then, a running command counts as use, so that the admin can return to its result.
func (s *Server) Idle() bool {
	busy := slices.ContainsFunc(s.jobs.all(), (*job).busy)
	now := s.cfg.Now()
	s.session.mu.Lock()
	defer s.session.mu.Unlock()
	ended := wallclock.Age(s.session.used, now) >= IdleLimit
	if busy && !ended {
		s.session.used = now
	}
	return ended && !busy
}

func (s *Server) exchange(w http.ResponseWriter, r *http.Request) {
	secret := s.session.exchange(bearer(r), s.cfg.Now())
	if secret == "" {
		refuseSession(w)
		return
	}
	_ = os.Remove(filepath.Join(s.dir, launcherName)) // Its token is used up.
	w.Header().Set("Content-Type", "text/plain")
	_, _ = io.WriteString(w, secret) // The browser may be gone.
}

func bearer(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

func refuseSession(w http.ResponseWriter) {
	problem.Write(w,
		reason.New(reason.AdminTokenRefused, "the link was used or the session has ended; run the command again"))
}

// A recent has the newest values of a kind, by random ids. Its zero value is empty.
type recent[T any] struct {
	mu     sync.Mutex
	ids    []string // oldest first
	values map[string]T
}

// add adds a value. If there are then more than limit, it drops the oldest one for which release returns true.
func (r *recent[T]) add(id string, value T, limit int, release func(T) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.values == nil {
		r.values = map[string]T{}
	}
	if len(r.ids) >= limit {
		if i := slices.IndexFunc(r.ids, func(id string) bool { return release(r.values[id]) }); i >= 0 {
			delete(r.values, r.ids[i])
			r.ids = slices.Delete(r.ids, i, i+1)
		}
	}
	r.ids = append(r.ids, id)
	r.values[id] = value
}

func (r *recent[T]) get(id string) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	value, ok := r.values[id]
	return value, ok
}

// all returns the values, oldest first.
func (r *recent[T]) all() (values []T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range r.ids {
		values = append(values, r.values[id])
	}
	return values
}
