package did

import "sync"

// A cache holds rendered answers for the newest checkpoint. It is safe for concurrent use.
type cache struct {
	limit int // in bytes

	mu      sync.Mutex
	size    uint64 // of the log at the checkpoint
	bytes   int
	answers map[request]*answer
}

// A request has everything that an answer depends on.
type request struct{ path, query, mediaType string }

// An answer is a rendered HTTP response.
type answer struct {
	status    int
	mediaType string
	location  string // of a redirect
	body      []byte
}

func cost(r request, a *answer) int {
	return len(r.path) + len(r.query) + len(a.location) + cap(a.body) + 256
}

// get returns the answer that was stored for a log of this size, or nil.
func (c *cache) get(size uint64, r request) *answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size != c.size {
		return nil
	}
	return c.answers[r]
}

// put stores an answer. It drops the answers for older checkpoints, and arbitrary ones if the cache is full.
func (c *cache) put(size uint64, r request, a *answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if size > c.size {
		c.size = size
		c.bytes = 0
		c.answers = map[request]*answer{}
	}
	if size < c.size || c.answers[r] != nil || cost(r, a) > c.limit {
		return
	}
	c.bytes += cost(r, a)
	for old, evicted := range c.answers {
		if c.bytes <= c.limit {
			break
		}
		c.bytes -= cost(old, evicted)
		delete(c.answers, old)
	}
	c.answers[r] = a
}
