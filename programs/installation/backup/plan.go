package backup

import (
	"errors"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
)

// An Origin says where a part of a restored installation comes from. It is empty if there is no such part.
type Origin string

// The origins.
const (
	FromBackup Origin = "backup" // or, for a log, from another source
	FromFolder Origin = "folder"
	InPostgres Origin = "postgres"
)

// A Step is what a restore does with the node's data. It is empty without a node.
type Step string

// The steps.
const (
	// Keep leaves the data as it is, with the member's memory of what it has signed.
	Keep Step = "keep"
	// Fetch gives the node the best copy of the log, if there is one. The node fetches the rest from other nodes.
	Fetch Step = "fetch"
	// NewLog makes the only member continue from the best copy in a new log. Later entries are lost.
	NewLog Step = "new-log"
)

// A Plan says what a restore will do.
type Plan struct {
	BackupTime time.Time `json:"backup_time,omitzero"`
	// NewFolder says that the configuration comes from the backup. Files counts the other files that do.
	NewFolder bool `json:"new_folder"`
	Files     int  `json:"files"`

	Step    Step      `json:"node,omitempty"`
	Log     Origin    `json:"log,omitempty"`     // of the best copy
	LogTime time.Time `json:"log_time,omitzero"` // of that copy's last block
	// OneOfTwo says that the member also needs a signed plan, because two members cannot elect a leader after Fetch.
	OneOfTwo bool `json:"one_of_two,omitempty"`
	// Doubt, with NewLog, is a reason to think that another member may have joined. It may be empty.
	Doubt string `json:"doubt,omitempty"`

	Database Origin `json:"database,omitempty"`
	// EndAccess says that the restore removes all admins, ends all logins, and accepts itself. Any other service does
	// that when it compares its database with the ledger. That of a sole member cannot, as its ledger may go back too.
	EndAccess bool `json:"access_ended"`
	// Undone has the revocations and removals of a replaced database that the backup lacks.
	Undone []audittrail.Record `json:"undone,omitempty"`
}

// facts are what a restore has found in the folder, in the backup and at the peers.
type facts struct {
	backupTime time.Time // zero without a backup
	replace    bool      // see RestoreConfig.Replace
	newFolder  bool
	files      int

	node *nodeFacts // nil without a node

	database    Origin              // where the newest intact database is
	revocations []audittrail.Record // those in the folder's database that the backup lacks
}

// nodeFacts are the facts about a node and the copies of its log.
type nodeFacts struct {
	data    string // the path of its directory
	replica bool
	intact  bool // its directory can run, and no copy is newer
	damaged bool // its directory has files, although there is no valid copy

	best     Origin // where the newest valid copy is; empty if there is none
	bestTime time.Time
	members  int // in that copy; 0 unless the node is one of them

	outgrown  error  // see recovery.Survey.Outgrown
	peerNamed bool   // the owner has named another member
	peerKnown bool   // the node will have the address of another member
	doubt     string // see Plan.Doubt
}

// decide returns the plan for a restore, or the reason why there is none.
func decide(f facts) (p Plan, err error) {
	p = Plan{BackupTime: f.backupTime, NewFolder: f.newFolder, Files: f.files, Database: f.database}
	if n := f.node; n != nil {
		if p.Step, err = n.step(); err != nil {
			return Plan{}, err
		}
		p.Log = n.best
		p.LogTime = n.bestTime
		p.OneOfTwo = p.Step == Fetch && n.members == 2
		p.Doubt = n.doubt
	}
	if f.backupTime.IsZero() && (p.Step == "" || p.Step == Keep) {
		return Plan{}, input.Usage(errors.New("there is nothing to restore, because no node has lost its data; name a backup, or move the node's data directory out of the folder if the node refuses it"))
	}
	if f.database == FromFolder && f.replace {
		p.Database = FromBackup
	}
	if p.Database == FromBackup {
		p.Undone = f.revocations
	}
	p.EndAccess = p.Step == NewLog && (p.Database == FromBackup || p.Database == InPostgres && f.replace)
	return p, nil
}

// step decides what happens to the node's data. Only NewLog can fork a ledger, because after the other steps the node
// signs nothing until a quorum has reported what it signed before.
func (n *nodeFacts) step() (Step, error) {
	alone := n.members == 1 // as far as the best copy knows
	switch {
	case n.damaged:
		return "", reason.New(reason.BadCopy, "%s has no valid log; name a backup, or move that directory out of the folder to give it up", n.data)
	case alone && n.outgrown == nil && !n.peerNamed:
		return NewLog, nil
	case alone && !n.peerKnown:
		return "", n.outgrown
	case !alone && n.intact:
		return Keep, nil
	case n.best == "" && !n.replica && !n.peerKnown:
		return "", input.Usage(errors.New("there is no copy of the log, and the node knows no other member to fetch it from; name a backup, or pass --peer with another member's peer address"))
	}
	return Fetch, nil
}
