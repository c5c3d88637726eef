package api

import (
	"runtime"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// MaxFollowers bounds those who follow the feeds of a node's channels at a time.
const MaxFollowers = 512

// The most requests of a kind that are at hand at a time. One client has a quarter of them at most, so that nobody, by
// asking much or by sending slowly, takes all; what is refused is told before it costs anything.
const (
	maxBodies    = 256 // submissions that are read, judged or waited for: with their copies, about half a gigabyte
	maxUrgent    = 512 // revocations of maxUrgentBody at most that are waited for; what is beyond is among those
	maxBatches   = 16  // for many things at once
	maxJudged    = 16  // dry runs: a line key may sign as many as it likes, and nothing of them is on the log
	maxQueries   = 64  // of contracts, running or waiting for a processor
	maxSnapshots = 4   // each keeps the index from forgetting old records
	maxEvidence  = 16  // pieces of evidence that are checked or waited for
	maxGiven     = 16  // responder certificates that are checked or written
	maxPages     = 16  // explanations and histories: each has 3 MiB at the very most
	maxBundles   = 32  // bundles of entries: 16 MiB each at the very most, until they are read. Who follows the log reads one at a time, or a few
)

// Capacity has the places that requests are given, by their kind. A node has one: its channels share its memory and its
// processors.
type Capacity struct {
	bodies, urgent, judged, batches, snapshots, pages, evidence, delegations, bundles, followers, queries *share.Places

	decoding chan struct{} // takes who decodes JSON
}

// While all places are taken, who has fewer than others waits for one for so long, and who has held one for longer than
// patience makes room: largePatience for bundles.
const (
	patience      = 3 * time.Second
	largePatience = 30 * time.Second
	placeWait     = patience + time.Second
)

// snapshotWait is how long a place for a snapshot is waited for, in line: one of ten million leaves is sent or cut off by
// then. Nobody makes room, since each has one only, and sites behind slow lines would drive each other out.
const snapshotWait = time.Minute

// NewCapacity returns one with all places free. One address may have so many followers at a time, 64 by default.
// Danger: behind a proxy all clients have one address. Proxied says that all come by a proxy that sees to it that none
// of them takes all: no address is held to a share. Danger: without such a proxy one client can keep all others away.
func NewCapacity(followers int, proxied bool) *Capacity {
	if followers == 0 {
		followers = 64
	}
	if proxied {
		followers = MaxFollowers
	}
	of := func(total int) *share.Places { return share.Parted(total, 4, proxied) }
	return &Capacity{
		bodies: of(maxBodies).Shared(patience, placeWait), urgent: of(maxUrgent), judged: of(maxJudged).Shared(patience, placeWait),
		batches: of(maxBatches).Shared(patience, placeWait), pages: of(maxPages).Shared(patience, placeWait),
		evidence: of(maxEvidence).Shared(patience, placeWait), delegations: of(maxGiven).Shared(patience, placeWait),
		snapshots: of(maxSnapshots).Shared(0, snapshotWait), bundles: of(maxBundles).Shared(largePatience, placeWait),
		queries:   of(maxQueries).Shared(patience, placeWait),
		followers: share.NewPlaces(MaxFollowers, followers), decoding: make(chan struct{}, runtime.GOMAXPROCS(0)),
	}
}
