package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// The only member of a channel is its own quorum. With data from before others joined, it could therefore fork the log.
// This file has the evidence against such data.

// A Sighting says that a channel has reached a member set. The zero value says nothing.
type Sighting struct {
	Set    uint64 // the number of the member set
	Source string // what shows it, for messages
}

// Newest returns the first sighting with the highest member set, or the zero value.
func Newest(sightings ...Sighting) (newest Sighting) {
	for _, s := range sightings {
		if s.Set > newest.Set {
			newest = s
		}
	}
	return newest
}

// AskPeers asks every addressed peer for the member sets after known, and returns the newest one whose signatures are
// valid. It ignores a peer that does not answer. It needs no running node.
func AskPeers(ctx context.Context, network *peer.Network, known *ledger.MemberSet) Sighting {
	p := &peers{unauthenticated: network.UnauthenticatedClient()}
	names := network.Addressed()
	sightings := make([]Sighting, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			raw, err := p.getUnauthenticated(ctx, name, setsFrom(known), ledger.MaxMemberChain)
			if err != nil {
				return
			}
			if sets, err := parseSets(raw, known); err == nil {
				sightings[i] = Sighting{Set: sets[len(sets)-1].Number, Source: "the peer " + name}
			}
		})
	}
	wg.Wait()
	return Newest(sightings...)
}

// checkNotOutgrown returns an error if this node knows of no other member, although Config.Seen has a later member set.
func (r *roster) checkNotOutgrown() error {
	known := r.sets.Load().newest
	seen := r.cfg.Seen
	if len(r.others()) > 0 || seen.Set <= known.Number {
		return nil
	}
	return fmt.Errorf("%s has member set %d, but %s shows set %d, so signing could fork the ledger; if the directory is an old copy, move it away and run quorate restore",
		r.cfg.Dir, known.Number, seen.Source, seen.Set)
}
