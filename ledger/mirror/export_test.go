package mirror

import "github.com/quorate-pki/quorate/ledger/follow"

// Sink returns the mirror as a sink, for a test that has its own follower.
func (m *Mirror) Sink() follow.Sink { return sink{m} }
