package stepca

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate-pki/quorate/enroll/acme"
)

const (
	lookupTimeout   = 3 * time.Second
	lookupsTimeout  = 30 * time.Second // of all lookups together
	parallelLookups = 32
)

// Resolve looks up the addresses of DNS names as a challenge would. A name that fails gets none.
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
			resolver, query := acme.Resolver(name)
			addresses, _ := resolver.LookupNetIP(ctx, "ip", query) // The plan lists the failures.
			mu.Lock()
			defer mu.Unlock()
			found[name] = addresses
			return nil
		})
	}
	_ = group.Wait() // No lookup returns an error.
	return found
}
