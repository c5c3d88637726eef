package tilestore

import (
	"slices"
	"sync"
)

const (
	recentCount = 16      // number of bundles that recentBundles keeps
	recentSize  = 1 << 20 // size in bytes of the largest bundle that it keeps, so it uses at most 16 MiB
)

// recentBundles keeps the full bundles from which single entries were read last. A proof reads the same entry several
// times, and devices that were published together tend to be looked up together. A full bundle never changes.
type recentBundles struct {
	mu      sync.Mutex
	bundles []recentBundle // the least recently used is first
}

type recentBundle struct {
	number  uint64
	entries [][]byte
}

// get returns the entries of a bundle, or nil. The caller must not change them.
func (r *recentBundles) get(number uint64) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := r.index(number)
	if i < 0 {
		return nil
	}
	b := r.bundles[i]
	r.bundles = append(slices.Delete(r.bundles, i, i+1), b)
	return b.entries
}

// add keeps the entries of a bundle unless it is too large.
func (r *recentBundles) add(number uint64, entries [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if bundleSize(entries) > recentSize || r.index(number) >= 0 {
		return
	}
	if len(r.bundles) == recentCount {
		r.bundles = slices.Delete(r.bundles, 0, 1)
	}
	r.bundles = append(r.bundles, recentBundle{number, entries})
}

func (r *recentBundles) index(number uint64) int {
	return slices.IndexFunc(r.bundles, func(b recentBundle) bool { return b.number == number })
}
