package commit

// Headers is how many headers of proposers are kept, as what may become evidence.
func (m *Machine) Headers() int { return len(m.headers) }

// Verified is how many openings and certificates are remembered as verified, or as not.
func (m *Machine) Verified() int { return len(m.verified) }

// Executed are the blocks that are executed and not final.
func (m *Machine) Executed() []*Pending { return m.pending }
