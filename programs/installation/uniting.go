package installation

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// The paths in the folder of an organisation that unites with another ledger. Package joining writes them.
const (
	// UnitingDir is the working directory, which has the application. Nothing needs it once UnitingFile exists.
	UnitingDir = "uniting"
	// UnitingFile has a [Uniting] in JSON. Writing it is the point of no return, because it freezes both the node and
	// the service. It exists until the folder has united.
	UnitingFile = member.UnitingFile
	// NextPolicyFile is the new ledger's trust policy, until that replaces PolicyFile.
	NextPolicyFile = StateDir + "/next-policy"

	ArchiveDir  = "archive"  // the old ledger's log and trust policy
	ReceiptsDir = "receipts" // the receipts of the lots on the new ledger
	// ArchiveGenesis is the old ledger's genesis block.
	ArchiveGenesis = ArchiveDir + "/genesis.block"
)

// A UnitingStage is one step of uniting. The diagram in docs/guides/uniting.md has the same names.
type UnitingStage string

// The stages of uniting, in their order. The point of no return is between StagePrepare and StageCopy.
const (
	StageApply   UnitingStage = "apply"   // write the application
	StageVote    UnitingStage = "vote"    // wait for the members
	StageStop    UnitingStage = "stop"    // wait for the owner to stop the daemon
	StagePrepare UnitingStage = "prepare" // check everything, ask the owner, and write what the later stages need
	StageCopy    UnitingStage = "copy"    // submit everything to the new ledger
	StageArchive UnitingStage = "archive" // save the old log
	StageSwitch  UnitingStage = "switch"  // convert the database, and delete the old node
	StageInstall UnitingStage = "install" // put the new node, line key, trust policy and configuration in place
	StageDone    UnitingStage = "done"
)

// A Uniting records how far a folder has come since its point of no return, and what it needs to finish.
type Uniting struct {
	Stage        UnitingStage `json:"stage"`        // where a run continues: StageCopy, StageSwitch or StageInstall
	Begun        time.Time    `json:"begun"`        // when writes stopped
	Nodes        []string     `json:"nodes"`        // of the new ledger
	Organisation []byte       `json:"organisation"` // its id there, which is a ledger.OrgID
	// Application is the record that the folder of every applicant has.
	Application json.RawMessage `json:"application"`
	// Node has the settings of the new node. It is nil unless the organisation becomes a member.
	Node *member.Config `json:"node,omitempty"`
}

// ReadUniting reads a folder's UnitingFile. It returns nil if there is none.
func ReadUniting(dir string) (*Uniting, error) {
	path := in(dir, UnitingFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	u := new(Uniting)
	if err := json.Unmarshal(data, u); err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	if u.Stage == "" || len(u.Nodes) == 0 || len(u.Organisation) != len(ledger.OrgID{}) {
		return nil, fmt.Errorf("%s is incomplete; continue from your backup, as docs/guides/uniting.md shows", path)
	}
	return u, nil
}

// Write replaces a folder's UnitingFile. Only the owner can read it, because a node's URL may have a password.
func (u *Uniting) Write(dir string) error {
	data, err := json.MarshalIndent(u, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(in(dir, UnitingFile), append(data, '\n'), 0o600)
}

// Destination returns what the service in a folder needs to know of the new ledger.
func (u *Uniting) Destination(dir string) (*operator.Destination, error) {
	c, err := operator.LedgerClient(u.Nodes, in(dir, NextPolicyFile), nil, time.Now)
	if err != nil {
		return nil, err
	}
	id := ledger.OrgID(u.Organisation)
	return &operator.Destination{Ledger: c, Organisation: id, Archive: in(dir, ArchiveDir)}, nil
}

// checkWhole returns a usage error if a restore or uniting has left a configuration's folder half done.
func checkWhole(config string) error {
	if err := checkNotSwitching(filepath.Dir(config)); err != nil {
		return err
	}
	return member.CheckRestored(config)
}

// checkNotSwitching returns a usage error if a folder belongs partly to its old ledger and partly to the new one.
func checkNotSwitching(dir string) error {
	u, err := ReadUniting(dir)
	if err != nil {
		return input.Usage(err)
	}
	if u != nil && u.Stage != StageCopy {
		return input.Usage(fmt.Errorf("uniting is almost done; finish it with: quorate unite %s", dir))
	}
	return nil
}
