package ocsp

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"
)

// responseCache caches complete HTTP responses for identical requests within the same second and state version. It is
// only an optimisation, for gateways that ask about the same few certificates all the time.
//
// Each request hashes to one slot. A response is stored only if the previous request for that slot was the same, so a
// scan over many certificates causes no copying.
type responseCache struct {
	seed maphash.Seed
	// Asked holds part of the hash of each slot's last request. It is a separate, small array because most requests
	// read nothing else.
	asked     [responseSlots]atomic.Uint32
	responses [responseSlots]atomic.Pointer[httpResponse]
}

const responseSlots = 1 << 13

// httpResponse is an encoded response with its caching headers. It is immutable once it is cached.
type httpResponse struct {
	request  []byte
	version  uint64 // state version
	unixTime int64  // Unix time of the response, from which max-age counts
	body     []byte
	caching  caching // nil if the response is not cacheable
	count    *atomic.Uint64
}

func newResponseCache() *responseCache { return &responseCache{seed: maphash.MakeSeed()} }

// find returns the cached response to request, or nil. repeated reports whether the slot's previous request was the
// same.
func (l *responseCache) find(request []byte) (g *httpResponse, repeated bool) {
	hash := maphash.Bytes(l.seed, request)
	slot := hash % responseSlots
	part := uint32(hash >> 32)
	if l.asked[slot].Load() != part {
		l.asked[slot].Store(part)
		return nil, false
	}
	g = l.responses[slot].Load()
	if g != nil && !bytes.Equal(g.request, request) {
		g = nil
	}
	return g, true
}

// maxCachedSize is the maximum size in bytes of a cached request and its response. It limits the cache to 32 MiB.
const maxCachedSize = 4 << 10

// keep caches a copy of g, unless it is too large.
func (l *responseCache) keep(g *httpResponse) {
	if len(g.request)+len(g.body) > maxCachedSize {
		return
	}
	c := *g
	c.request = bytes.Clone(g.request)
	c.body = bytes.Clone(g.body)
	l.responses[maphash.Bytes(l.seed, c.request)%responseSlots].Store(&c)
}

// current reports whether g is still the response that would be built at m.
func (g *httpResponse) current(m snapshot) bool {
	return m.version == g.version && m.now.Unix() == g.unixTime
}
