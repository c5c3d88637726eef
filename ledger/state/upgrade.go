package state

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// versionRehearsal is the protocol version from which checkRehearsalRule applies. Only a build with the tag nextversion
// reaches it. Keep the number one above the newest real version.
const versionRehearsal = 2

// checkRehearsalRule refuses a status change with the reason "unspecified". No real channel has this rule. It exists so
// that a test can rehearse an upgrade, and it is the example in CONTRIBUTING.md.
func checkRehearsalRule(s *State, c *ledger.StatusChange) *outcome {
	if s.channel.ProtocolVersion >= versionRehearsal && c.Reason == ledger.Unspecified {
		return refuse(reason.New(reason.BadReason, "%d", c.Reason))
	}
	return nil
}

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
				u.Stage = StageDecided
				u.At = p.Due()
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
