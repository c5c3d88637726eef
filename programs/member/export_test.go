package member

import "net/http"

// RoutePrefixes returns the routing tables of all client addresses.
func (m *Member) RoutePrefixes() (prefixes []string) {
	for _, f := range m.Listeners.All {
		for _, r := range *f.routes.Load() {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}

// GateAfterRestart returns the gate that the member would have after a restart, with nothing behind it.
func (m *Member) GateAfterRestart() http.Handler {
	return newGate(m.first, m.cfg).guard(http.NotFoundHandler())
}
