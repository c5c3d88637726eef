package commit

// Headers returns the number of headers that the machine keeps as possible evidence.
func (m *Machine) Headers() int { return len(m.votes.headers) }

// Verified returns the number of cached verification results for openings and certificates.
func (m *Machine) Verified() int { return len(m.verifier.results) }

// Executed returns the blocks that are executed but not final.
func (m *Machine) Executed() []*Pending { return m.chain.pending }

// BackdatedDelay is how long a backdated quorum is held back.
const BackdatedDelay = backdatedDelay

// NeverHoldBack makes a backdated quorum final at once.
func (m *Machine) NeverHoldBack() { m.backdatedDelay = 0 }
