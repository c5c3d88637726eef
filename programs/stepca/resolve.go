package stepca

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	lookupTimeout   = 3 * time.Second
	lookupsTimeout  = 30 * time.Second // of all lookups together
	parallelLookups = 32
)

// Resolve looks up the addresses of DNS names with the system's resolver. A name that fails gets none.
func Resolve(ctx context.Context, names []string) map[string][]netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupsTimeout)
	defer cancel()
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(parallelLookups)
	found := map[string][]netip.Addr{}
	for _, name := range names {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name) // The plan lists the failures.
			mu.Lock()
			defer mu.Unlock()
			found[name] = addresses
			return nil
		})
	}
	_ = group.Wait() // No lookup returns an error.
	return found
}
