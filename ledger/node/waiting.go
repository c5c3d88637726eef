package node

import (
	"fmt"
	"slices"
	"strings"
)

// waitingForQuorum describes why a node that has just started does not sign yet. It first needs a quorum of members to
// confirm that it has not signed more than it remembers.
func (n *Node) waitingForQuorum() string {
	var unreached []string
	if n.cfg.Network != nil {
		unreached = n.cfg.Network.Unreached()
	}
	set := n.membership.Load().newest
	var missing []string
	for _, m := range set.Members {
		if slices.Contains(unreached, m.Name) {
			missing = append(missing, m.Name)
		}
	}
	online := len(set.Members) - len(missing)
	if uint64(online) >= set.Quorum {
		return "waiting for a quorum to confirm this member's last signature"
	}
	return fmt.Sprintf("waiting for a quorum (%d of %d required members online; unreachable: %s)",
		online, set.Quorum, strings.Join(missing, ", "))
}
