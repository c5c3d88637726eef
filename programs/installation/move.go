package installation

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// The paths in the folder of an organisation that moves to another ledger. Package joining writes them.
const (
	// MovingDir is an applicant's folder for the new ledger. It exists from the application until the switch.
	MovingDir = "moving"
	// TargetFile has a [Target] in CBOR. It exists once the owner has confirmed the move, and freezes the service.
	TargetFile = MovingDir + "/target"
	// NextConfig is the configuration after the move. It exists only while the folder is half switched.
	NextConfig = MovingDir + "/next.json"

	ArchiveDir  = "archive"  // the old ledger's log and trust policy
	ReceiptsDir = "receipts" // the receipts of the lots on the new ledger
	// ArchiveGenesis is the old ledger's genesis block.
	ArchiveGenesis = ArchiveDir + "/genesis.block"
)

// A Target is the ledger to which an organisation moves.
type Target struct {
	Nodes        []string      `cbor:"1,keyasint"`
	Organisation ledger.OrgID  `cbor:"2,keyasint"` // its id there
	Begun        ledger.Millis `cbor:"3,keyasint"` // when the owner confirmed the move
}

// ReadTarget returns the target of the move in a folder, or nil if no move has been confirmed.
func ReadTarget(dir string) (*Target, error) {
	data, err := os.ReadFile(in(dir, TargetFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	t := new(Target)
	if err == nil {
		err = ledger.Decode(data, t)
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", in(dir, TargetFile), err)
	}
	return t, nil
}

// Destination returns what the service in a folder needs to know of the target.
func (t *Target) Destination(dir string) (*operator.Destination, error) {
	c, err := operator.LedgerClient(t.Nodes, in(dir, MovingDir+"/"+PolicyFile), nil, time.Now)
	return &operator.Destination{Ledger: c, Organisation: t.Organisation, Archive: in(dir, ArchiveDir)}, err
}

// checkWhole returns a usage error if a restore or the switch of a move has left a configuration's folder half done.
func checkWhole(config string) error {
	dir := filepath.Dir(config)
	if _, err := os.Lstat(in(dir, NextConfig)); err == nil {
		return input.Usage(fmt.Errorf("the move is almost done; finish it with: quorate join %s", dir))
	}
	return member.CheckRestored(config)
}
