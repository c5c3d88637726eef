package member

import "net/http"

// RoutePrefixes returns the routing table of the client address.
func (m *Member) RoutePrefixes() (prefixes []string) {
	for _, r := range *m.routes.Load() {
		prefixes = append(prefixes, r.Prefix)
	}
	return prefixes
}

// GateAfterRestart returns the gate that the member would have after a restart, with nothing behind it.
func (m *Member) GateAfterRestart() http.Handler {
	return newGate(m.status, m.cfg).guard(http.NotFoundHandler())
}
