package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// verifyAhead verifies a peer's checkpoint, which may be cosigned by a member set that this node does not know yet. In
// that case it fetches the intermediate sets from the peer. Each must be signed by a quorum of the previous one.
func (p *peers) verifyAhead(ctx context.Context, peer string, note []byte) (*tlog.Verified, error) {
	s := p.roster.sets.Load()
	v, unverified := final.VerifyBy(s.set, note)
	if unverified == nil {
		return v, nil
	}
	if v, err := final.VerifyBy(s.final, note); err == nil {
		return v, nil
	}
	raw, err := p.do(ctx, "GET", peer, setsFrom(s.set), nil, ledger.MaxMemberChain)
	if err != nil {
		return nil, errors.Join(unverified, err)
	}
	chain, err := ledger.ParseMemberChain(raw)
	if err != nil {
		return nil, errors.Join(unverified, err)
	}
	return verifyThrough(s.set, chain.Links, note)
}

// verifyThrough follows links from a known member set, and verifies the checkpoint against the newest set that accepts
// it.
func verifyThrough(known *ledger.MemberSet, links []ledger.MemberSetLink, note []byte) (*tlog.Verified, error) {
	sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(known)), links, profile.VerifySPKI)
	if refusal != nil {
		return nil, refusal
	}
	err := errors.New("no member set")
	for _, m := range slices.Backward(sets) {
		var v *tlog.Verified
		if v, err = final.VerifyBy(m, note); err == nil {
			return v, nil
		}
	}
	return nil, err
}

// setsAfter fetches from a peer the member sets that follow known, and verifies that a quorum of the previous set
// signed each. The result starts with known.
func (p *peers) setsAfter(ctx context.Context, peer string, known *ledger.MemberSet) ([]*ledger.MemberSet, error) {
	raw, err := p.do(ctx, "GET", peer, setsFrom(known), nil, ledger.MaxMemberChain)
	if err != nil {
		return nil, err
	}
	return parseSets(raw, known)
}

func setsFrom(known *ledger.MemberSet) string {
	return fmt.Sprintf("%s?from=%d", pathMembers, known.Number)
}

func parseSets(raw []byte, known *ledger.MemberSet) ([]*ledger.MemberSet, error) {
	chain, err := ledger.ParseMemberChain(raw)
	if err != nil {
		return nil, fmt.Errorf("parsing a peer's member sets: %w", err)
	}
	sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(known)), chain.Links, profile.VerifySPKI)
	if refusal != nil {
		return nil, refusal
	}
	return sets, nil
}

// discoverMemberSets asks every known address for newer member sets, and connects to the members of the newest
// one. A node that was offline, was wiped or is new may know few of the current members, and none of their current
// keys. The requests need no authentication, because the sets are signed.
//
// If a peer offered a set that too few members confirm so far, it returns how many changes away that set is.
func (x *exchange) discoverMemberSets(ctx context.Context) (doubted int) {
	s := x.roster.sets.Load()
	for _, peer := range x.cfg.Network.Addressed() {
		raw, err := x.peers.getUnauthenticated(ctx, peer, setsFrom(s.set), ledger.MaxMemberChain)
		if err != nil {
			continue
		}
		sets, err := parseSets(raw, s.set)
		if err != nil {
			continue
		}
		if sets[len(sets)-1].Number <= s.newest.Number {
			_ = x.peers.fetchAddresses(ctx, peer) // The next call asks again.
			continue
		}
		if x.roster.sets.Load().newest.Number != s.newest.Number {
			return doubted // The log has moved on while the peer answered, so its set may be out of date.
		}
		next := *s
		next.newest = sets[len(sets)-1]
		next.passed = sets[:len(sets)-1]
		followed, err := x.cfg.Network.FollowIf(next.newest, sets[len(sets)-2], func() bool {
			_ = x.peers.fetchAddresses(ctx, peer) // Without them, too few members may confirm the set.
			return x.peers.confirmMemberSet(ctx, sets)
		})
		if err != nil {
			x.cfg.Log.Warn("cannot switch to a newer member set", "set", next.newest.Number, "err", err)
			continue
		}
		if !followed {
			x.cfg.Log.Info("too few members confirm a newer member set", "set", next.newest.Number, "peer", peer)
			doubted = max(doubted, len(sets)-1)
			continue
		}
		// the log advanced in the meantime; the next call starts from there
		if !x.roster.sets.CompareAndSwap(s, &next) {
			return doubted
		}
		x.follow(next.newest)
		s = &next
	}
	return doubted
}

// confirmMemberSet reports whether the last of sets became active. Its signatures do not prove that, because a change
// can be approved and then withdrawn during its delay. More members must confirm the set than can be dishonest in it or
// in the previous set. The node asks the new set's members, because few of the previous ones may remain.
//
// The word of the set's newcomer does not count, because every candidate has the signed set. It must show a proof.
func (p *peers) confirmMemberSet(ctx context.Context, sets []*ledger.MemberSet) bool {
	known := sets[0]
	before := sets[len(sets)-2]
	last := sets[len(sets)-1]
	id := ledger.Sum(ledger.Encode(last))
	shown := uint64(0)
	for _, m := range last.Members {
		if m.Name == p.cfg.Member {
			continue
		}
		if before.ByNumber(m.Number) == nil {
			if p.checkActive(ctx, m.Name, last, before) == nil {
				shown++
			}
			continue
		}
		theirs, err := p.setsAfter(ctx, m.Name, known)
		if err != nil {
			continue
		}
		if slices.ContainsFunc(theirs, func(x *ledger.MemberSet) bool { return ledger.Sum(ledger.Encode(x)) == id }) {
			shown++
		}
	}
	return shown > max(uint64(len(before.Members))-before.Quorum, uint64(len(last.Members))-last.Quorum)
}

// checkActive checks that the last epoch of a peer's log names set, and that a quorum of set or of the one before has
// cosigned that log.
func (p *peers) checkActive(ctx context.Context, peer string, set, before *ledger.MemberSet) error {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	note, err := p.do(ctx, "GET", peer, pathHead, nil, tlog.MaxNote)
	if err != nil {
		return err
	}
	head, err := final.VerifyBy(set, note)
	if err != nil {
		head, err = final.VerifyBy(before, note)
	}
	if err != nil {
		return err
	}
	raw, err := provenEntry(peerTiles{ctx, p, peer}, head.Size-1, head.Checkpoint)
	if err != nil {
		return err
	}
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Epoch == nil || entry.Epoch.MemberSet != ledger.Sum(ledger.Encode(set)) {
		return errors.Join(fmt.Errorf("the log of %s does not end with member set %d", peer, set.Number), err)
	}
	return nil
}

// provenEntry reads a log entry from untrusted tiles, and verifies that it is in the tree of cp.
func provenEntry(tiles tlog.TileReader, index uint64, cp tlog.Checkpoint) ([]byte, error) {
	tile, _ := tlog.TileAt(tlog.EntriesLevel, index/tlog.TileWidth, cp.Size)
	data, err := tiles.ReadTile(tile)
	if err != nil {
		return nil, err
	}
	entries, err := tlog.SplitBundle(data)
	if err != nil || uint64(len(entries)) <= index%tlog.TileWidth {
		return nil, errors.Join(fmt.Errorf("bundle %d lacks entry %d", tile.Index, index), err)
	}
	path, err := tlog.InclusionProof(tiles, index, cp.Size)
	if err != nil {
		return nil, err
	}
	entry := entries[index%tlog.TileWidth]
	return entry, tlog.VerifyInclusion(path, index, cp.Size, tlog.LeafHash(entry), cp.Root)
}

// confirmRemoval handles a peer's claim that this member was removed. It stops the node if the signed member sets show
// the removal and more members confirm it than can be dishonest. Otherwise it returns why. A member that was offline
// learns of its removal this way, because peers no longer give it log entries.
func (p *peers) confirmRemoval(ctx context.Context, peer string, why error) error {
	known := p.roster.members()
	if known.ByName(p.cfg.Member) == nil {
		return why
	}
	sets, err := p.setsAfter(ctx, peer, known)
	if err != nil {
		return errors.Join(why, err)
	}
	newest := sets[len(sets)-1]
	if newest.ByName(p.cfg.Member) != nil {
		return why
	}
	// A withdrawn change also leaves a fully signed member set, so one peer's answer is not enough.
	logged := uint64(0)
	stayed := uint64(0)
	for _, m := range known.Members {
		if newest.ByName(m.Name) == nil {
			continue
		}
		stayed++
		theirs, err := p.setsAfter(ctx, m.Name, known)
		if err == nil && theirs[len(theirs)-1].ByName(p.cfg.Member) == nil {
			logged++
		}
	}
	if need := min(uint64(len(known.Members))-known.Quorum+1, stayed); logged < need {
		return fmt.Errorf("%w; %d of the required %d members confirm the removal", why, logged, need)
	}
	p.cfg.Log.Error("REMOVED: this member was removed from the consortium; the node is stopping", "set", newest.Number)
	return p.failure.fail(fmt.Errorf("%w by member set %d", ErrRemoved, newest.Number))
}

// fetchHead records the end of a peer's final log in p.heads. If the peer shows that this member was removed, the node
// fails.
func (p *peers) fetchHead(ctx context.Context, peer string) error {
	note, err := p.do(ctx, "GET", peer, pathHead, nil, 64<<10)
	switch code, _ := reason.CodeOf(err); {
	case err == nil:
	case code == reason.Stopping:
		return nil // the peer has published nothing yet
	case code == reason.NotAMember:
		return p.confirmRemoval(ctx, peer, err)
	default:
		return err
	}
	v, err := p.verifyAhead(ctx, peer, note)
	if err != nil {
		return fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	if err := p.checkNotAbandoned(v.Checkpoint); err != nil {
		return fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	p.doubts(peer, v.Checkpoint)
	return nil
}

// waitingForQuorum describes why a node that has just started does not sign yet. It first needs a quorum of members to
// confirm that it has not signed more than it remembers.
func (p *peers) waitingForQuorum() string {
	if why := p.cfg.Network.MissingKey(); why != "" {
		return why
	}
	if p.cfg.Network.Reachability().MayFail < 0 {
		return "waiting for a quorum"
	}
	return "waiting for a quorum to confirm this member's last signature"
}
