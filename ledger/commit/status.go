package commit

import (
	"maps"

	"github.com/quorate-pki/quorate/ledger"
)

// Recovery describes a machine's votes and seals, for monitoring.
type Recovery struct {
	Sealed         uint64 // the member never again signs in a log below this number
	ToleratesFault bool   // the current members have a quorum without any one of them
	Voted          int    // number of blocks above the final one that this member voted for
	Certified      uint64 // highest height that is certified or final
	Contested      bool   // two headers of one height above the final block have votes
	Want           *uint64
	Wants          map[string]uint64 // the log that each peer wants sealed, by cosigner name
}

// Recovery returns the current recovery status.
func (m *Machine) Recovery() Recovery {
	r := Recovery{
		Sealed:         m.memory.promises.Sealed,
		ToleratesFault: m.chain.finalElectors().next.toleratesFault(),
		Voted:          len(m.memory.ownVotes()),
		Certified:      m.chain.finalHeight(),
		Contested:      m.votes.contested(),
		Wants:          maps.Clone(m.seals.wants),
	}
	if m.certs.newest != nil && m.certs.newest.Log == m.chain.log {
		r.Certified = max(r.Certified, m.certs.newest.Height)
	}
	if m.seals.want != nil {
		log := *m.seals.want
		r.Want = &log
	}
	return r
}

// VotedTo returns the greatest height in the open log at which one of the keys is known to have voted, or 0. A member
// that has lost its signer memory requests this from its peers.
func (m *Machine) VotedTo(keys []ledger.Hash) (height uint64) {
	for s, by := range m.votes.ballots {
		for _, key := range keys {
			if s.log == m.chain.log && len(by[key]) > 0 {
				height = max(height, s.height)
			}
		}
	}
	return height
}

// Cosigned returns the time of each member's latest cosignature, by cosigner name. Times are Unix seconds by the
// signer's clock. A member is absent if neither this machine nor its predecessors received a cosignature from it.
func (m *Machine) Cosigned() map[string]uint64 {
	out := map[string]uint64{}
	for name, v := range m.cosigning.cosignedAt {
		out[name] = v.time
	}
	if m.memory.signed != nil {
		out[m.self.name] = m.memory.signed.Time
	}
	return out
}
