package node

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrRemoved means that this member was removed from the consortium. The node stops permanently.
var ErrRemoved = errors.New("this member was removed from the consortium")

// ErrKeys means that the node lacks a private key that the active member set assigns to this member.
var ErrKeys = errors.New("this node lacks a key that the member set requires")

// MemberKeys are additional keys of this member, for a future or a previous member set. The node signs with a key from
// the height at which a member set that lists the key becomes active.
type MemberKeys struct {
	Log, Cosigning, Block crypto.Signer // any may be nil
}

// membership is an immutable snapshot of the member sets. The loop replaces it whenever the final or the executed state
// changes.
type membership struct {
	channel ledger.Hash
	set     *ledger.MemberSet   // active for the heights above the final one
	before  *ledger.MemberSet   // the previous set, or nil
	final   *ledger.MemberSet   // whose quorum made the final state final
	known   []*ledger.MemberSet // every executed set, oldest first
	height  uint64              // last executed height
	newest  *ledger.MemberSet   // newest verified set, which the node connects to; may be ahead of the log
}

// membershipOf reads the member sets from the final state and the newest executed state.
func membershipOf(final, head *state.State) (*membership, error) {
	set, err := final.Members()
	if err != nil {
		return nil, err
	}
	electors, err := final.Electors()
	if err != nil {
		return nil, err
	}
	s := &membership{channel: final.Channel().Channel, set: set, final: electors, height: head.Channel().Height}
	for _, l := range head.MemberLinks(1) {
		m, err := ledger.ParseMemberSet(l.Document)
		if err != nil {
			return nil, fmt.Errorf("parsing a stored member set: %w", err)
		}
		if m.Number+1 == set.Number {
			s.before = m
		}
		s.known = append(s.known, m)
	}
	return s, nil
}

// members returns the active member set, according to the final state.
func (n *Node) members() *ledger.MemberSet { return n.membership.Load().set }

// others returns the names of the other members in the newest verified member set.
func (n *Node) others() (out []string) {
	for _, m := range n.membership.Load().newest.Members {
		if m.Name != n.cfg.Member {
			out = append(out, m.Name)
		}
	}
	return out
}

// refreshMembership updates n.membership from the commit machine. It runs on the loop, or before the loop starts.
func (n *Node) refreshMembership() error {
	final, head := n.machine.Final(), n.machine.Head()
	old := n.membership.Load()
	if old != nil && old.height == head.Channel().Height && n.membershipFrom == final {
		return nil
	}
	s, err := membershipOf(final, head)
	if err != nil {
		return err
	}
	if s.newest = s.set; old != nil && old.newest.Number > s.set.Number {
		s.newest = old.newest
	}
	n.membership.Store(s)
	n.membershipFrom = final
	n.checkUpgrade(head)
	if old != nil && old.set.Number != s.set.Number {
		n.cfg.Log.Warn("the members changed", "set", s.set.Number, "members", memberNames(s.set))
		return n.follow(s)
	}
	return nil
}

// follow switches the connections and outboxes to a new member set. The ordering engine polls for the change itself.
func (n *Node) follow(s *membership) error {
	if s.newest.Number == s.set.Number {
		switch err := n.cfg.Network.Follow(s.set, s.before); {
		// The node keeps its old TLS key and still cosigns; Health reports the missing key.
		case errors.Is(err, peer.ErrNoKey):
			n.cfg.Log.Error("A KEY IS MISSING: put the new key file next to the old one and restart this node", "err", err)
		case err != nil:
			return err
		}
		n.exchange.follow(s.set)
	}
	if s.set.ByName(n.cfg.Member) == nil && s.before != nil && s.before.ByName(n.cfg.Member) != nil {
		n.cfg.Log.Error("REMOVED: this member was removed from the consortium; the node will stop shortly", "set", s.set.Number)
		n.removedAt = n.cfg.Now()
	}
	return nil
}

// connectPendingMembers lets the members that a non-final block would add use the exchange, while the next log may need
// them. It runs on the loop.
func (n *Node) connectPendingMembers() {
	incoming := n.machine.IncomingMembers()
	if incoming == n.pendingSet {
		return
	}
	n.pendingSet = incoming
	n.cfg.Network.AllowPending(incoming)
	n.exchange.followPending(incoming)
}

func memberNames(m *ledger.MemberSet) (out []string) {
	for _, x := range m.Members {
		out = append(out, x.Name)
	}
	return out
}

// removalGrace is how long the node of a removed member keeps running. The other members may need its cosignature on
// the height that removed it.
const removalGrace = 10 * time.Second

// stopIfRemoved stops the node once removalGrace has passed since its member was removed. It runs on the loop, once per
// tick.
func (n *Node) stopIfRemoved() {
	if !n.removedAt.IsZero() && n.cfg.Now().Sub(n.removedAt) > removalGrace {
		_ = n.fail(fmt.Errorf("%w by member set %d", ErrRemoved, n.members().Number))
	}
}

// removed reports whether, in st, this member is in an earlier member set but not in the active one.
func (n *Node) removed(st *state.State) (bool, error) {
	s, err := membershipOf(st, st)
	if err != nil || s.set.ByName(n.cfg.Member) != nil {
		return false, err
	}
	return slices.ContainsFunc(s.known, func(m *ledger.MemberSet) bool { return m.ByName(n.cfg.Member) != nil }), nil
}

// keysFor returns all of this member's private keys for a purpose. They wait for a hardware module that is away.
func (n *Node) keysFor(purpose uint64) (out []crypto.Signer) {
	add := func(k crypto.Signer) {
		if k != nil {
			out = append(out, n.withRetries(k))
		}
	}
	all := append([]MemberKeys{{n.cfg.LogKey, n.cfg.CosigningKey, n.cfg.BlockKey}}, n.cfg.More...)
	for _, k := range all {
		switch purpose {
		case ledger.KeyLog:
			add(k.Log)
		case ledger.KeyCosigning:
			add(k.Cosigning)
		case ledger.KeyBlock:
			add(k.Block)
		}
	}
	return out
}

// keyIn returns this member's private key for a purpose in the set m. It returns nil if the member is not in m or the
// node lacks the key.
func (n *Node) keyIn(m *ledger.MemberSet, purpose uint64) crypto.Signer {
	row := m.ByName(n.cfg.Member)
	if row == nil {
		return nil
	}
	for _, k := range n.keysFor(purpose) {
		if bytes.Equal(ledger.Ed25519SPKI(k.Public().(ed25519.PublicKey)), row.Keys[purpose]) {
			return k
		}
	}
	return nil
}

// haveKeys returns ErrKeys if the node lacks a key that the newest verified member set assigns to this member. A node
// that is not yet a member needs no keys.
func (n *Node) haveKeys() error {
	m := n.membership.Load().newest
	if m.ByName(n.cfg.Member) == nil {
		return nil
	}
	for purpose, name := range map[uint64]string{ledger.KeyLog: "log", ledger.KeyCosigning: "cosigning", ledger.KeyBlock: "block"} {
		if n.keyIn(m, purpose) == nil {
			return fmt.Errorf("%w: the %s key of %s in member set %d", ErrKeys, name, n.cfg.Member, m.Number)
		}
	}
	return nil
}

// proposer reports whether the block's header is signed by a block key of any executed member set.
func (s *membership) proposer(b *ledger.Block) bool { return s.signed(&b.Signed, b.Header) }

func (s *membership) signed(signed *ledger.SignedHeader, h *ledger.Header) bool {
	for _, m := range slices.Backward(s.known) {
		if _, key := m.ByBlockKey(h.Proposer); key != nil && signed.VerifiedBy(key) {
			return true
		}
	}
	return false
}

// engineMembers returns the members and the quorum that the Raft configuration must converge to.
func (n *Node) engineMembers() ([]string, int) {
	m := n.members()
	return memberNames(m), int(m.Quorum)
}

// engineKnown returns the members of every executed set. The engine checks Raft configurations against them.
func (n *Node) engineKnown() (out [][]string) {
	for _, m := range n.membership.Load().known {
		out = append(out, memberNames(m))
	}
	return out
}

// verifyAhead verifies a peer's checkpoint, which may be cosigned by a member set that this node does not know yet. In
// that case it fetches the intermediate sets from the peer. Each must be signed by a quorum of the previous one.
func (n *Node) verifyAhead(ctx context.Context, peer string, note []byte) (*tlog.Verified, error) {
	s := n.membership.Load()
	v, err := verifiedBy(s.set, note)
	if err == nil {
		return v, nil
	}
	if v, again := verifiedBy(s.final, note); again == nil {
		return v, nil
	}
	raw, err2 := n.exchange.do(ctx, "GET", peer, setsFrom(s.set), nil, ledger.MaxMemberChain)
	if err2 != nil {
		return nil, errors.Join(err, err2)
	}
	chain, err2 := ledger.ParseMemberChain(raw)
	if err2 != nil {
		return nil, errors.Join(err, err2)
	}
	return verifyBy(s.set, chain.Links, note)
}

// verifyBy follows links from a known member set, and verifies the checkpoint against the newest set that accepts it.
func verifyBy(known *ledger.MemberSet, links []ledger.MemberSetLink, note []byte) (*tlog.Verified, error) {
	sets, refusal := ledger.Walk(ledger.Sum(ledger.Encode(known)), links, profile.VerifySPKI)
	if refusal != nil {
		return nil, refusal
	}
	err := errors.New("no member set")
	for _, m := range slices.Backward(sets) {
		var v *tlog.Verified
		if v, err = verifiedBy(m, note); err == nil {
			return v, nil
		}
	}
	return nil, err
}

// setsAfter fetches from a peer the member sets that follow known, and verifies that a quorum of the previous set
// signed each. The result starts with known.
func (n *Node) setsAfter(ctx context.Context, peer string, known *ledger.MemberSet) ([]*ledger.MemberSet, error) {
	raw, err := n.exchange.do(ctx, "GET", peer, setsFrom(known), nil, ledger.MaxMemberChain)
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

// discoverMemberSets asks every configured address for newer member sets, and connects to the members of the newest
// one. A node that was offline, was wiped or is new may know few of the current members, and none of their current
// keys. The requests need no authentication, because the sets are signed.
//
// It returns true if a peer offered a set that too few members confirm so far.
func (n *Node) discoverMemberSets(ctx context.Context) (doubted bool) {
	s := n.membership.Load()
	for _, peer := range n.cfg.Network.Addressed() {
		raw, err := n.exchange.getUnauthenticated(ctx, peer, setsFrom(s.set), ledger.MaxMemberChain)
		if err != nil {
			continue
		}
		sets, err := parseSets(raw, s.set)
		if err != nil || sets[len(sets)-1].Number <= s.newest.Number {
			continue
		}
		next := *s
		next.newest = sets[len(sets)-1]
		followed, err := n.cfg.Network.FollowIf(next.newest, sets[len(sets)-2], func() bool { return n.confirmMemberSet(ctx, sets) })
		if err != nil {
			n.cfg.Log.Warn("cannot switch to a newer member set", "set", next.newest.Number, "err", err)
			continue
		}
		if !followed {
			n.cfg.Log.Info("too few members confirm a newer member set", "set", next.newest.Number, "peer", peer)
			doubted = true
			continue
		}
		if !n.membership.CompareAndSwap(s, &next) { // the log advanced in the meantime; the next call starts from there
			return doubted
		}
		n.exchange.follow(next.newest)
		s = &next
	}
	return doubted
}

// confirmMemberSet reports whether the last of sets became active. Its signatures do not prove that, because a change
// can be approved and then withdrawn during its delay. More members must confirm the set than can be dishonest in it or
// in the previous set. The node asks the new set's members, because few of the previous ones may remain.
func (n *Node) confirmMemberSet(ctx context.Context, sets []*ledger.MemberSet) bool {
	known, before, last := sets[0], sets[len(sets)-2], sets[len(sets)-1]
	id, shown := ledger.Sum(ledger.Encode(last)), uint64(0)
	for _, m := range last.Members {
		if m.Name == n.cfg.Member {
			continue
		}
		theirs, err := n.setsAfter(ctx, m.Name, known)
		if err == nil && slices.ContainsFunc(theirs, func(x *ledger.MemberSet) bool { return ledger.Sum(ledger.Encode(x)) == id }) {
			shown++
		}
	}
	return shown > max(uint64(len(before.Members))-before.Quorum, uint64(len(last.Members))-last.Quorum)
}

// left reports whether the most recent membership change removed peer. A removed member may not read later heights.
func (s *membership) left(peer string) bool {
	return s.set.ByName(peer) == nil && s.before != nil && s.before.ByName(peer) != nil
}

// confirmRemoval handles a peer's claim that this member was removed. It stops the node if the signed member sets show
// the removal and more members confirm it than can be dishonest. Otherwise it returns why. A member that was offline
// learns of its removal this way, because peers no longer give it log entries.
func (n *Node) confirmRemoval(ctx context.Context, peer string, why error) error {
	known := n.members()
	if known.ByName(n.cfg.Member) == nil {
		return why
	}
	sets, err := n.setsAfter(ctx, peer, known)
	if err != nil {
		return errors.Join(why, err)
	}
	newest := sets[len(sets)-1]
	if newest.ByName(n.cfg.Member) != nil {
		return why
	}
	// A withdrawn change also leaves a fully signed member set, so one peer's answer is not enough.
	logged, stayed := uint64(0), uint64(0)
	for _, m := range known.Members {
		if newest.ByName(m.Name) == nil {
			continue
		}
		stayed++
		if theirs, err := n.setsAfter(ctx, m.Name, known); err == nil && theirs[len(theirs)-1].ByName(n.cfg.Member) == nil {
			logged++
		}
	}
	if need := min(uint64(len(known.Members))-known.Quorum+1, stayed); logged < need {
		return fmt.Errorf("%w; %d of the required %d members confirm the removal", why, logged, need)
	}
	n.cfg.Log.Error("REMOVED: this member was removed from the consortium; the node is stopping", "set", newest.Number)
	return n.fail(fmt.Errorf("%w by member set %d", ErrRemoved, newest.Number))
}

// awaitAdmission keeps trying to catch up until this node's member is in the active member set. The other members
// accept its connections once that set is active.
func (n *Node) awaitAdmission(ctx context.Context) {
	for n.members().ByName(n.cfg.Member) == nil && n.failed() == nil {
		n.discoverMemberSets(ctx)
		n.catchUpOnce(ctx)
		if !sleep(ctx, catchUpPause, nil) {
			return
		}
	}
}
