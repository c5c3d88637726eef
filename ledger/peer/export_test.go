package peer

import "time"

// These limits are exported for tests.
const (
	MaxHandshakes = maxHandshakes
	MaxAccepted   = maxAccepted
	MaxRefusals   = maxRefusals
)

// SetHandshakeTimeout sets how long a handshake and an Accept may take. Call it before Serve.
func (n *Network) SetHandshakeTimeout(d time.Duration) { n.handshakeTimeout = d }

// Open returns the number of connections and listeners that Close would close.
func (n *Network) Open() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.open)
}

// SetRetiredKeyGrace sets how long connections with a replaced key stay open.
func (n *Network) SetRetiredKeyGrace(d time.Duration) { n.retiredKeyGrace = d }

// SetSilentAfter sets how long a member may be silent before it counts as unreachable.
func (n *Network) SetSilentAfter(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silentAfter = d
}

// AgeRequests makes the members' last requests older by d.
func (n *Network) AgeRequests(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for member, at := range n.asked {
		n.asked[member] = at.Add(-d)
	}
}
