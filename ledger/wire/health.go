package wire

import "time"

// Health is a node's report on its own state.
type Health struct {
	Channel   string        `json:"channel"`
	Origin    string        `json:"origin"`
	Member    string        `json:"member"`
	MemberSet uint64        `json:"member_set"` // number of the active member set
	Orderer   OrdererStatus `json:"orderer"`
	Height    uint64        `json:"height"`
	Final     uint64        `json:"final_height"`
	Lag       uint64        `json:"lag"` // ordered blocks that are not final here
	Size      uint64        `json:"size"`
	// Cosigned is the time of each current member's last cosignature, by that member's clock. It is zero for a
	// member that has not cosigned since this node started.
	Cosigned     map[string]time.Time `json:"cosigned"`
	Reachability *Reachability        `json:"reachability,omitempty"` // nil for a replica
	Recovery     RecoveryHealth       `json:"recovery"`
	Waiting      WaitingHealth        `json:"waiting"`
	Diverged     string               `json:"diverged,omitempty"`
	Halted       *Halt                `json:"halted,omitempty"`
	Error        string               `json:"error,omitempty"`
	Freshness    time.Time            `json:"freshness"`
	// protocol version of the next block
	ProtocolVersion uint64 `json:"protocol_version"`
	// newest protocol version that this build supports
	NewestProtocolVersion uint64 `json:"newest_protocol_version"`
	// the build that each member reports
	Builds map[string]Build `json:"builds"`
	// a version that this build does not support
	Upgrade *Upgrade `json:"upgrade,omitempty"`
	OK      bool     `json:"ok"`

	PostQuantum PostQuantumHealth `json:"post_quantum"`
	Replica     *ReplicaHealth    `json:"replica,omitempty"` // nil for a member

	// NeedsClockReset is set if a sole member has signed with a time that is ahead of its clock. Error says so too.
	NeedsClockReset bool `json:"-"`

	// The code that starts the node sets these fields.
	Starting bool `json:"starting,omitempty"` // the node does not serve clients yet
	Readable bool `json:"readable"`           // the node's answers to readers are valid, even if it cannot write
}

// Build is what a member's node reports about its own program. Nothing proves it.
type Build struct {
	Name            string `json:"name"`             // as in "quorate --version"; empty if the node sent no valid name
	ProtocolVersion uint64 `json:"protocol_version"` // the newest one that the build supports
}

// ReplicaHealth is the part of [Health] that only a replica has.
type ReplicaHealth struct {
	Following bool `json:"following"` // the last attempt to read the log succeeded
	Forwards  int  `json:"forwards"`  // transactions that the replica forwards at a time
}

// RecoveryHealth reports the state of votes, seals and openings, which protect the members from a dishonest leader.
type RecoveryHealth struct {
	Log       uint64 `json:"log"`       // number of the open log
	Voted     int    `json:"voted"`     // non-final blocks that this member voted for
	Certified uint64 `json:"certified"` // height up to which a quorum has voted
	// this member has sealed the log, and the next is not yet open
	Sealed         bool              `json:"sealed"`
	Contested      bool              `json:"contested"`           // two blocks at the same non-final height have votes
	Wants          map[string]uint64 `json:"wants,omitempty"`     // the log that each member wants sealed
	ToleratesFault bool              `json:"-"`                   // a quorum remains if any one member fails
	Dishonest      []string          `json:"dishonest,omitempty"` // members that provably equivocated and may not lead
}

// WaitingHealth describes the transactions that this node has accepted and that are not final.
type WaitingHealth struct {
	Transactions int `json:"transactions"`
	// Longest is the time in seconds for which the longest-waiting account has had no transaction become final. It is 0
	// if none waits.
	Longest float64 `json:"longest_seconds"`
	// Organisation names the organisation in whose share of the queue that account waits.
	Organisation string `json:"organisation,omitempty"`
}

// PostQuantumHealth describes the ML-DSA cosignatures. They do not affect OK, because the ledger works without them.
type PostQuantumHealth struct {
	Lag      float64  `json:"lag_seconds"`       // for how long no quorum has cosigned this node's head; 0 normally
	Missing  []string `json:"missing,omitempty"` // members that did not cosign when they were last asked
	Unproved int      `json:"unproved_changes"`  // changes of members that a post-quantum policy cannot follow
}

// Upgrade describes a protocol version that this build does not support.
type Upgrade struct {
	Version  uint64 `json:"version"`
	Stage    string `json:"stage"`               // proposed, decided, in-force
	LogIndex uint64 `json:"log_index,omitempty"` // log index of the proposal, until it takes effect
	// At is the end of voting in the stage "proposed", and the activation time in the stage "decided".
	At      *time.Time `json:"at,omitempty"`
	Message string     `json:"message"`
}

// OrdererStatus describes the ordering engine and its health.
type OrdererStatus struct {
	Engine    string `json:"engine"`
	Tolerates string `json:"tolerates"` // kind and number of tolerated faults, as text
	Leader    string `json:"leader"`    // may be out of date
	Height    uint64 `json:"height"`
	View      uint64 `json:"view"`
	Healthy   bool   `json:"healthy"`
	Error     string `json:"error,omitempty"`
}
