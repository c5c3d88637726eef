package state

// MayHaveAll makes the filter of a state, and of all states that share it, match every key. This is the worst possible
// filter.
func MayHaveAll(s *State) {
	var all filterBlock
	for i := range all {
		all[i] = ^uint64(0)
	}
	s.records.filter.parts = []filterPart{{blocks: []filterBlock{all}, limit: 1}}
}

// CanHalt answers as the host of a contract does.
func CanHalt(s *State, organisation string, start, end int64) bool {
	return (&host{st: s, limit: 1 << 40}).CanHalt(organisation, start, end)
}
