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
	clients map[string]share.Bucket // recent clients; an absent client has a full bucket
	sweepAt int                     // size of clients at which full buckets are deleted
}

const (
	bucketSeconds = 10
	limitClients  = 1024 // minimum size of clients at which full buckets are deleted
)

// newRateLimiter allows rate events per second, of which one client may use the fraction part.
func newRateLimiter(rate int, part float64) *rateLimiter {
	l := &rateLimiter{
		rate:    float64(rate),
		each:    float64(rate) * part,
		clients: map[string]share.Bucket{},
		sweepAt: limitClients,
	}
	l.all = share.FullBucket(bucketSeconds*l.rate, time.Time{})
	return l
}

// take consumes a token for a remote address (host:port) and reports whether one was available. A bucket refills within
// ten seconds, so the map holds at most about twice the number of clients seen in ten seconds.
func (l *rateLimiter) take(remote string, now time.Time) bool {
	client := share.Client(remote)
	l.mu.Lock()
	defer l.mu.Unlock()
	own, known := l.clients[client]
	if !known {
		own = share.FullBucket(bucketSeconds*l.each, now)
	}
	if !own.Has(bucketSeconds*l.each, l.each, now) || !l.all.Has(bucketSeconds*l.rate, l.rate, now) {
		return false
	}
	l.all.Take()
	own.Take()
	l.clients[client] = own
	if len(l.clients) > l.sweepAt {
		maps.DeleteFunc(l.clients, func(_ string, b share.Bucket) bool {
			b.Has(bucketSeconds*l.each, l.each, now)
			return b.Full(bucketSeconds * l.each)
		})
		l.sweepAt = max(limitClients, 2*len(l.clients))
	}
	return true
}
