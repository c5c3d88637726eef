package share

import "time"

// Bucket is a token bucket. The caller passes the size and the rate (tokens per second) to each call, which keeps
// per-client buckets small. It is not safe for concurrent use.
type Bucket struct {
	left float64
	at   time.Time // time of the last refill; never decreases, even if the clock does
}

// FullBucket returns a bucket that is full at now.
func FullBucket(size float64, now time.Time) Bucket { return Bucket{size, now} }

// Has refills the bucket up to now and reports whether a token is available.
func (b *Bucket) Has(size, rate float64, now time.Time) bool {
	if now.After(b.at) {
		b.left = min(size, b.left+rate*now.Sub(b.at).Seconds())
		b.at = now
	}
	return b.left >= 1
}

// Take removes a token. Has must have returned true.
func (b *Bucket) Take() { b.left-- }
