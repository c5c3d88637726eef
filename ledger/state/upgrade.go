package state

import "github.com/quorate-pki/quorate/ledger"

// Upgrade is the newest protocol version that a channel has, or may get by a proposal.
type Upgrade struct {
	Version uint64
	Stage   Stage
	Leaf    uint64        // of the proposal, until it has taken effect
	At      ledger.Millis // StageOpen: when it expires; StageDecided: from which block time on it takes effect
}

// Stage is how far an upgrade is.
type Stage uint8

const (
	StageInForce Stage = iota // the next block is judged by it
	StageOpen                 // members vote on it
	StageDecided              // it waits for its time
)

// String names a stage as /healthz does.
func (s Stage) String() string { return [...]string{"in-force", "proposed", "decided"}[s] }

// Upgrade finds the newest protocol version that is in force at the next height, decided, or voted on. Builds that do not
// know it have until it is in force to be replaced.
func (s *State) Upgrade() Upgrade {
	u := Upgrade{Version: s.channel.Rules}
	for _, leaf := range s.registry.live() {
		p := s.registry.proposals[leaf]
		for _, raw := range p.Bodies {
			_, args, err := ledger.ParseBody(raw)
			rules, ok := args.(*ledger.Rules)
			if err != nil || !ok || rules.Version < u.Version || rules.Version == u.Version && (u.Stage != StageOpen || p.State != ledger.ProposalWaiting) {
				continue
			}
			u = Upgrade{Version: rules.Version, Stage: StageOpen, Leaf: leaf, At: p.Expires}
			if p.State == ledger.ProposalWaiting {
				u.Stage, u.At = StageDecided, p.Due()
			}
		}
	}
	return u
}

// KnownRules says whether this build can judge what follows the state; ErrNewerRules.
func (s *State) KnownRules() error {
	if s.channel.Rules > ledger.NewestRules {
		return newerRules(s.channel.Rules)
	}
	return nil
}
