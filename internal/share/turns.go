package share

import (
	"context"
	"slices"
	"sync"
	"time"
)

type clientKey struct{}

// WithClient returns a context that names the client on whose behalf work is done.
func WithClient(ctx context.Context, client string) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// ClientOf returns the client that WithClient stored in ctx. It returns "" for work that the process does for itself.
func ClientOf(ctx context.Context) string {
	client, _ := ctx.Value(clientKey{}).(string)
	return client
}

// Turns shares processor time between clients. It runs a limited number of jobs at once, and starts next a job of the
// client that has used the least time. A client with costly or many jobs thus delays another's job only until a running
// one ends. Turns refuses nothing, so the caller must limit the number of waiting jobs. It is safe for concurrent use.
type Turns struct {
	total, each int

	mu      sync.Mutex
	running int
	clock   time.Duration       // the time that the last client to start a job had used; new clients begin here
	arrived uint64              // the number of jobs so far
	clients map[string]*account // those with running or waiting jobs
}

// An account holds the jobs of one client.
type account struct {
	used    time.Duration
	running int
	waiting []*job // oldest first
}

type job struct {
	arrival uint64
	start   chan struct{} // closed when the job may run
}

// NewTurns returns a queue that runs total jobs at once, of which at most each belong to one client.
func NewTurns(total, each int) *Turns {
	return &Turns{total: total, each: each, clients: map[string]*account{}}
}

// Do waits for the client's turn, runs f and returns its error. It returns ctx.Err() if ctx ends before f starts.
// The clients of one site share their turns.
func (t *Turns) Do(ctx context.Context, client string, f func() error) error {
	client = siteOf(client)
	j := t.enqueue(client)
	select {
	case <-j.start:
	case <-ctx.Done():
		if t.withdraw(client, j) {
			return ctx.Err()
		}
	}
	began := time.Now()
	defer func() { t.finish(client, time.Since(began)) }()
	return f()
}

func (t *Turns) enqueue(client string) *job {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.clients[client]
	if a == nil {
		a = &account{used: t.clock}
		t.clients[client] = a
	}
	t.arrived++
	j := &job{arrival: t.arrived, start: make(chan struct{})}
	a.waiting = append(a.waiting, j)
	t.startNext()
	return j
}

// withdraw removes a waiting job. It returns false if the job has just been started.
func (t *Turns) withdraw(client string, j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.clients[client]
	at := slices.Index(a.waiting, j)
	if at < 0 {
		return false
	}
	a.waiting = slices.Delete(a.waiting, at, at+1)
	t.forgetIfIdle(client)
	return true
}

func (t *Turns) finish(client string, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.clients[client]
	a.used += took
	a.running--
	t.running--
	t.forgetIfIdle(client)
	t.startNext()
}

// forgetIfIdle removes the account of a client without jobs. The caller must hold t.mu.
func (t *Turns) forgetIfIdle(client string) {
	if a := t.clients[client]; a.running == 0 && len(a.waiting) == 0 {
		delete(t.clients, client)
	}
}

// startNext starts one waiting job, if the limits allow that. The caller must hold t.mu.
func (t *Turns) startNext() {
	if t.running == t.total {
		return
	}
	var next *account
	for _, a := range t.clients {
		if len(a.waiting) > 0 && a.running < t.each && (next == nil || a.before(next)) {
			next = a
		}
	}
	if next == nil {
		return
	}
	close(next.waiting[0].start)
	next.waiting = slices.Delete(next.waiting, 0, 1)
	next.running++
	t.running++
	t.clock = max(t.clock, next.used)
}

// before reports whether a has its turn before b. Both must have a waiting job.
func (a *account) before(b *account) bool {
	if a.used != b.used {
		return a.used < b.used
	}
	return a.waiting[0].arrival < b.waiting[0].arrival
}
