package peer

import (
	"context"
	"maps"
)

// maxAcceptedOfCandidate is the limit of open incoming connections per candidate.
const maxAcceptedOfCandidate = 8

// A Candidate is a node that has applied to become a member. It may use only the Exchange protocol, and the handler
// must check [CandidateOf] before it trusts a request.
type Candidate struct {
	Name string
	Key  string // SPKI of its TLS key
	// Admitted lets this node dial the candidate and keep its announcement. At most one candidate is admitted.
	Admitted bool
}

// AllowCandidates replaces the list of candidates, and closes the connections that the new list does not allow. Several
// candidates may have the same name.
func (n *Network) AllowCandidates(list []Candidate) {
	candidates := map[string]Candidate{}
	admitted := Candidate{}
	for _, c := range list {
		candidates[c.Key] = c
		if c.Admitted {
			admitted = c
		}
	}
	if admitted.Admitted {
		candidates[admitted.Key] = admitted
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if maps.Equal(candidates, n.candidates) {
		return
	}
	before := n.candidates
	former := n.admitted
	n.candidates = candidates
	n.admitted = admitted
	if former != admitted && n.announcingKey(former.Name) == "" {
		delete(n.announced, former.Name)
	}
	for c, m := range n.open {
		_, was := before[m.key]
		if name, _ := n.memberWith(m.key); was && name == "" && !n.allowsCandidate(m) {
			_ = c.Close()
		}
	}
}

// allowsCandidate reports whether a candidate may have the connection m. The caller must hold n.mu.
func (n *Network) allowsCandidate(m connInfo) bool {
	c, ok := n.candidates[m.key]
	return ok && m.protocol == Exchange && (m.to == "" || c.Admitted)
}

// exchangeKey returns the SPKI that a node must prove when this one dials it for Exchange, or "". The caller must hold
// n.mu.
func (n *Network) exchangeKey(name string) string {
	switch {
	case n.keys[name] != "":
		return n.keys[name]
	case n.incoming[name] != "":
		return n.incoming[name]
	case n.admitted.Name == name:
		return n.admitted.Key
	}
	return ""
}

// candidateWith returns the candidate that has a key. It reports false for a member's key. For a key that nobody has
// any more, the result has no name.
func (n *Network) candidateWith(key string) (Candidate, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	name, _ := n.memberWith(key)
	return n.candidates[key], name == ""
}

// candidateKey is the context key for the Candidate that sent a request.
type candidateKey struct{}

// CandidateOf reports whether a request came from a candidate rather than a member, and returns that candidate. A
// connection counts as a member's as soon as its candidate has become one.
func CandidateOf(ctx context.Context) (Candidate, bool) {
	c, ok := ctx.Value(candidateKey{}).(Candidate)
	return c, ok
}
