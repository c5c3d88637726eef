package server

// RoutePrefixes returns the routing tables of all client addresses.
func (m *Member) RoutePrefixes() (prefixes []string) {
	for _, f := range m.Listeners.All {
		for _, r := range *f.routes.Load() {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}
