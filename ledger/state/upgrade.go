package state

import "github.com/quorate-pki/quorate/ledger"

// versionRehearsal is the protocol version from which validateStatusChange refuses the reason "unspecified". Only a
// build with the tag nextversion reaches it. The rule exists so that a test can rehearse a real upgrade, and it is the
// example in CONTRIBUTING.md. Keep the number one above the newest real version.
const versionRehearsal = 2

// Upgrade describes the newest protocol version that a channel uses or that a pending proposal would introduce.
type Upgrade struct {
	Version  uint64
	Stage    Stage
	LogIndex uint64        // log index of the proposal; 0 once the version is active
	At       ledger.Millis // expiry for StageOpen; activation time for StageDecided
}

// Stage is the progress of an upgrade.
type Stage uint8

const (
	StageInForce Stage = iota // the version applies to the next block
	StageOpen                 // members are voting on it
	StageDecided              // it is approved and waits for its activation delay
)

// String returns the name that /readyz uses for the stage.
func (s Stage) String() string { return [...]string{"in-force", "proposed", "decided"}[s] }

// Upgrade returns the newest protocol version that is active, approved or proposed. Nodes whose build does not know
// that version must be upgraded before it becomes active.
func (s *State) Upgrade() Upgrade {
	u := Upgrade{Version: s.channel.ProtocolVersion}
	for _, index := range s.registry.live() {
		p := s.registry.proposals[index]
		for _, raw := range p.Bodies {
			_, args, err := ledger.ParseBody(raw)
			rules, ok := args.(*ledger.Parameters)
			if err != nil || !ok || rules.Version < u.Version ||
				rules.Version == u.Version && (u.Stage != StageOpen || p.State != ledger.ProposalWaiting) {
				continue
			}
			u = Upgrade{Version: rules.Version, Stage: StageOpen, LogIndex: index, At: p.Expires}
			if p.State == ledger.ProposalWaiting {
				u.Stage, u.At = StageDecided, p.Due()
			}
		}
	}
	return u
}

// CheckProtocolVersion returns ErrNewerProtocol if this build does not know the protocol version of the next block.
func (s *State) CheckProtocolVersion() error {
	if s.channel.ProtocolVersion > ledger.NewestProtocolVersion {
		return newerProtocol(s.channel.ProtocolVersion)
	}
	return nil
}
