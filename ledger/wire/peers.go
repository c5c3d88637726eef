package wire

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
)

// Peers is what a member's node knows about its connections to the other members.
type Peers struct {
	Announcements []Announcement `json:"announcements"` // sorted by member
	Reachability  Reachability   `json:"reachability"`
}

// Announcement is the JSON form of a [ledger.Announcement].
type Announcement struct {
	Member    string        `json:"member"`
	Address   string        `json:"address"`
	URL       string        `json:"url,omitempty"`
	Time      ledger.Millis `json:"time"`
	Signature []byte        `json:"signature"`
}

// Reachability says which members a node cannot reach, and what that means for the quorum. A member is reachable while
// it answers the node's requests and the node receives the member's own.
type Reachability struct {
	Members     int      `json:"members"`
	Quorum      int      `json:"quorum"`
	Unreachable []string `json:"unreachable,omitempty"` // sorted
	// MayFail is the number of further members that may fail before writes stop. If it is negative, they have stopped,
	// and that many members must return.
	MayFail int `json:"may_fail"`
}

// ReachabilityOf returns the reachability of a member set, given the sorted names of its unreachable members.
func ReachabilityOf(set *ledger.MemberSet, unreachable []string) Reachability {
	members := len(set.Members)
	quorum := int(set.Quorum)
	return Reachability{Members: members, Quorum: quorum, Unreachable: unreachable,
		MayFail: members - len(unreachable) - quorum}
}

// String describes r in one line, such as "unreachable: ca-d; no more members may fail".
func (r Reachability) String() string {
	who := "all members are reachable"
	if len(r.Unreachable) > 0 {
		who = "unreachable: " + strings.Join(r.Unreachable, ", ")
	}
	switch {
	case r.MayFail < 0:
		return fmt.Sprintf("%s; at least %d of them must return", who, -r.MayFail)
	case r.MayFail == 0:
		return who + "; no more members may fail"
	}
	return fmt.Sprintf("%s; %d more may fail", who, r.MayFail)
}
