package api

import (
	"runtime"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// MaxFollowers limits the concurrent change feed requests of a node.
const MaxFollowers = 512

// These constants limit the concurrent requests of each kind. One client may use at most a quarter of the slots, so
// that it cannot take them all with many or slow requests. The node rejects excess requests before it does their work.
const (
	maxBodies      = 256 // submissions in progress; with their copies, about half a gigabyte
	maxSmall       = 512 // small submissions in progress
	maxBatches     = 16  // batch requests
	maxDryRuns     = 16  // dry runs, which no quota limits
	maxQueries     = 64  // contract queries, running or waiting for a processor
	maxSnapshots   = 4   // snapshots, of about 20 kB for a million entries
	maxUpdates     = 256 // updates of snapshots, of at most 1 MiB each
	maxDelegations = 16  // uploads of responder certificates
	maxPages       = 16  // histories, of at most 3 MiB each
	maxBundles     = 32  // entry bundles, of at most 16 MiB each; a log reader needs only a few at a time
)

// Capacity has the concurrency slots for each kind of request. A node keeps one Capacity when it replaces its
// handler.
type Capacity struct {
	bodies, small, dryRuns, batches, snapshots, updates, pages, delegations, bundles, followers, queries *share.Slots

	decoding chan struct{} // semaphore for JSON decoding
}

// evictBundleAfter takes the place of share.EvictAfter for entry bundles, because they are large.
const evictBundleAfter = 30 * time.Second

// snapshotWait is how long a snapshot request queues for a slot. A snapshot of ten million entries finishes or times
// out within that time. Snapshots are never evicted, because clients on slow links would keep evicting each other.
const snapshotWait = time.Minute

// NewCapacity returns a Capacity with all slots free. The followers argument limits the concurrent change feed requests
// per client address, and 0 means 64.
func NewCapacity(followers int) *Capacity {
	if followers == 0 {
		followers = 64
	}
	of := func(total int) *share.Slots { return share.NewDividedSlots(total, 4) }
	return &Capacity{
		bodies:      of(maxBodies),
		small:       of(maxSmall),
		dryRuns:     of(maxDryRuns),
		batches:     of(maxBatches),
		pages:       of(maxPages),
		delegations: of(maxDelegations),
		snapshots:   of(maxSnapshots).WithEviction(0, snapshotWait),
		bundles:     of(maxBundles).WithEviction(evictBundleAfter, share.SlotWait),
		queries:     of(maxQueries),
		updates:     of(maxUpdates),
		followers:   share.NewSlots(MaxFollowers, followers).WithEviction(share.EvictAfter, share.SlotWait),
		decoding:    make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
}

// ClientSubmissions is the number of submissions that one client may have in progress at a member's node.
const ClientSubmissions = maxBodies / 4

// forwardPace is the shortest time for which a forwarded request holds its slot. A replica then stays below the rate of
// 5,000 requests a second that a node allows one client.
const forwardPace = 50 * time.Millisecond

// LimitForwarding adapts c to a replica, which is one client of the nodes that it forwards to. The replica's slots are
// together no more than its share there, where it may have the given number of submissions. One of its own clients may
// have a quarter.
func (c *Capacity) LimitForwarding(submissions int) {
	of := func(atMember int) *share.Slots {
		total := max(1, atMember*submissions/maxBodies)
		slots := share.NewSlots(total, max(1, total/4))
		return slots.WithEviction(share.EvictAfter, share.SlotWait).WithPace(forwardPace)
	}
	c.bodies = of(maxBodies)
	c.small = of(maxSmall)
}
