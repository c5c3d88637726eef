package peer

import (
	"crypto"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
)

// announced is the announcement that a node keeps for one member.
type announced struct {
	ledger.Announcement
	key string // SPKI of the key that signed it; empty if no known key did
}

// replacedBy reports whether a is to replace held, provided that the member's current key signed a.
//
// An announcement by a retired key never outranks one by the current key, because the retired key may be stolen. A date
// that is in the future now was accepted by a wrong clock, and does not count either.
func (held announced) replacedBy(a ledger.Announcement, key string, now ledger.Millis) bool {
	if key == "" || a.Postdated(now) {
		return false
	}
	return held.key != key || held.Postdated(now) || a.Time > held.Time
}

// announcingKey returns the SPKI of the key that must sign a member's announcements, or "" if there is none. The caller
// must hold n.mu.
func (n *Network) announcingKey(member string) string {
	if member == n.self {
		return string(n.cert.Leaf.RawSubjectPublicKeyInfo)
	}
	return n.exchangeKey(member)
}

// Announcements returns the announcements that this node keeps, including its own, sorted by member.
func (n *Network) Announcements() []ledger.Announcement {
	n.mu.Lock()
	defer n.mu.Unlock()
	var list []ledger.Announcement
	for _, held := range n.announced {
		list = append(list, held.Announcement)
	}
	slices.SortFunc(list, func(a, b ledger.Announcement) int { return strings.Compare(a.Member, b.Member) })
	return list
}

// Restore takes over the announcements that this node stored before a restart. Call it before Announce and Learn. It
// also keeps those that no known key has signed, because the node's log may be behind.
func (n *Network) Restore(stored []ledger.Announcement) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range stored {
		held := announced{Announcement: a}
		if key := n.announcingKey(a.Member); a.VerifiedBy(n.channel, []byte(key)) {
			held.key = key
		}
		n.announced[a.Member] = held
	}
}

// Learn keeps each announcement that is newer than the one it has, is not dated in the future, and is signed with the
// member's TLS key in the newest or the pending member set, or with the admitted candidate's. It ignores the others,
// because an honest peer may know other member sets or have another time. The list may come from anybody.
func (n *Network) Learn(list []ledger.Announcement) {
	now := ledger.MillisOf(n.now())
	for _, a := range list {
		n.mu.Lock()
		key := n.announcingKey(a.Member)
		newer := n.announced[a.Member].replacedBy(a, key, now)
		n.mu.Unlock()
		if newer && a.VerifiedBy(n.channel, []byte(key)) {
			n.keep(announced{a, key}, now)
		}
	}
}

// Announce signs this member's address and URL, unless the announcement that it has is still right. Call it
// periodically: the member's key may have changed, its clock may have been corrected, or Learn may have found a later
// announcement of an address that the member has left. Announce does nothing if the member's address is unknown.
func (n *Network) Announce() error {
	now := ledger.MillisOf(n.now())
	n.mu.Lock()
	held := n.announced[n.self]
	address := n.ownAddress()
	cert := n.cert
	n.mu.Unlock()
	key := cert.Leaf.RawSubjectPublicKeyInfo
	unchanged := held.Address == address && held.URL == n.url
	if address == "" || unchanged && held.key == string(key) && !held.Postdated(now) {
		return nil
	}
	a := ledger.Announcement{Member: n.self, Address: address, URL: n.url, Time: now}
	if !held.Postdated(now) {
		a.Time = max(now, held.Time+1)
	}
	signer, err := ledger.NewSigner(cert.PrivateKey.(crypto.Signer), key)
	if err != nil {
		return err
	}
	if err := a.Sign(n.channel, signer); err != nil {
		return err
	}
	n.keep(announced{a, string(key)}, now)
	return nil
}

// ownAddress returns this member's configured address, or else the one that it last announced. The caller must hold
// n.mu.
func (n *Network) ownAddress() string {
	if address := n.addresses[n.self]; address != "" {
		return address
	}
	return n.announced[n.self].Address
}

// keep stores a verified announcement, unless a better one has arrived meanwhile.
func (n *Network) keep(next announced, now ledger.Millis) {
	n.mu.Lock()
	defer n.mu.Unlock()
	member := next.Member
	held := n.announced[member]
	if next.key != n.announcingKey(member) || !held.replacedBy(next.Announcement, next.key, now) {
		return
	}
	n.announced[member] = next
	if len(n.announced) > ledger.MaxAnnouncements {
		n.forgetFormer()
	}
	if held.Address == next.Address || n.fixed[member] {
		return
	}
	// A connection to the old address may hang until a timeout. Its user sees an error and dials again.
	delete(n.failed, member)
	for c, m := range n.open {
		if m.to == member && m.address != next.Address {
			_ = c.Close()
		}
	}
}

// forgetFormer drops the announcements of those that are in neither the newest nor the pending member set. The caller
// must hold n.mu.
func (n *Network) forgetFormer() {
	maps.DeleteFunc(n.announced, func(member string, _ announced) bool { return n.announcingKey(member) == "" })
}

// Addressed returns the sorted names of all other nodes with a configured or an announced address. They may include
// former and future members.
func (n *Network) Addressed() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(n.addresses)), maps.Keys(n.announced))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == n.self })
}
