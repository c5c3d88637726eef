package ocsp

import (
	"maps"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// rateLimiter enforces a total rate and a lower rate per client, so that one client cannot exhaust the total.
type rateLimiter struct {
	rate, each float64 // events per second, in total and per client

	mu      sync.Mutex // guards the fields below
	all     share.Bucket
	clients map[string]allowance // recent clients; an absent client has a full bucket
	sweepAt int                  // size of clients at which full buckets are deleted
}

// An allowance is the bucket of one client.
type allowance struct {
	share.Bucket
	rate float64 // events per second
}

// size is at least one token, because the lowest rates would otherwise allow nothing.
func (a *allowance) size() float64 { return max(1, bucketSeconds*a.rate) }

const (
	bucketSeconds = 10
	limitClients  = 1024 // minimum size of clients at which full buckets are deleted
)

// newRateLimiter allows rate events per second, of which one client may use the fraction part.
func newRateLimiter(rate int, part float64) *rateLimiter {
	l := &rateLimiter{
		rate:    float64(rate),
		each:    float64(rate) * part,
		clients: map[string]allowance{},
		sweepAt: limitClients,
	}
	l.all = share.FullBucket(bucketSeconds*l.rate, time.Time{})
	return l
}

// take consumes a token for a sender and reports whether one was available. Only a granted token adds to the map, and a
// bucket soon refills, so the total rate bounds the size of the map.
func (l *rateLimiter) take(from sender, now time.Time) bool {
	client := share.Client(from.remote)
	l.mu.Lock()
	defer l.mu.Unlock()
	own, ok := l.allowanceOf(client, l.each, now)
	if !ok || !l.all.Has(bucketSeconds*l.rate, l.rate, now) {
		return false
	}
	if from.label != "" {
		part, ok := l.allowanceOf(from.relayed(), l.each/relayedParts, now)
		if !ok {
			return false
		}
		part.Take()
		l.clients[from.relayed()] = part
	}
	l.all.Take()
	own.Take()
	l.clients[client] = own
	if len(l.clients) > l.sweepAt {
		maps.DeleteFunc(l.clients, func(_ string, a allowance) bool {
			a.Has(a.size(), a.rate, now)
			return a.Full(a.size())
		})
		l.sweepAt = max(limitClients, 2*len(l.clients))
	}
	return true
}

// allowanceOf returns a copy of a client's bucket, and reports whether it has a token. The caller must hold l.mu.
func (l *rateLimiter) allowanceOf(client string, rate float64, now time.Time) (allowance, bool) {
	a, known := l.clients[client]
	if !known {
		a.rate = rate
		a.Bucket = share.FullBucket(a.size(), now)
	}
	ok := a.Has(a.size(), a.rate, now)
	return a, ok
}
