package peer

import (
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger/wire"
)

// ContactInterval is how often the user of a Network must send each member a request, for Reachability to be right.
const ContactInterval = time.Second

// SilentAfter is how long a member may be silent in one direction before it counts as unreachable.
const SilentAfter = 5 * ContactInterval

// Reachability reports which members of the newest set are unreachable. A member is reachable if it has lately both
// answered a request and sent one, because cosignatures and Raft's messages need connections in each direction. Answers
// are enough while this node does not serve the members, or is not yet one of them.
func (n *Network) Reachability() wire.Reachability {
	n.mu.Lock()
	defer n.mu.Unlock()
	expectsRequests := n.streams[Exchange] != nil && n.keys[n.self] != ""
	var unreachable []string
	for member := range n.keys {
		silent := time.Since(n.answered[member]) > n.silentAfter ||
			expectsRequests && time.Since(n.asked[member]) > n.silentAfter
		if silent && member != n.self {
			unreachable = append(unreachable, member)
		}
	}
	slices.Sort(unreachable)
	return wire.ReachabilityOf(n.followed, unreachable)
}

// noteRequest records that a member has sent a request.
func (n *Network) noteRequest(member string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asked[member] = time.Now()
}

// noteRefusal records that a member cannot be dialled, which makes it unreachable at once.
func (n *Network) noteRefusal(member string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.answered, member)
}

// answerRecorder sends requests to authenticated members, and records when each last answered.
type answerRecorder struct{ n *Network }

// RoundTrip implements http.RoundTripper.
func (r answerRecorder) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := r.n.client.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	member := req.URL.Hostname()
	now := time.Now()
	if now.Sub(r.n.answered[member]) > r.n.silentAfter {
		r.n.asked[member] = now // One of the two has just come back, so the member gets time for a request of its own.
	}
	r.n.answered[member] = now
	return resp, nil
}

// CloseIdleConnections makes the method of that name in http.Client work.
func (r answerRecorder) CloseIdleConnections() { r.n.client.CloseIdleConnections() }
