// Package layout defines the contents of a node's data directory: the file names, and the records that cannot be
// derived from the log. Package ledger/node writes them, and package ledger/fsck checks them without trusting the node.
//
//	genesis.block               the signed genesis block
//	signer                      the record of what this member has signed (ledger/cosign)
//	rejoin                      exists until a new or wiped member signs for the first time
//	diverged                    explains why this member stopped signing, if its log differs from the quorum's
//	executing                   the block that the node is executing, or did not finish (Attempt)
//	statements/<block>          a ledger.CrashStatement that is not in the final log yet
//	LOCK                        locked while a node runs
//	opened                      the opening of the latest log, if that is not log 0 (OpenedLog)
//	continued                   the plan by which the channel continued after a lost quorum (AppliedPlan)
//	log/<n>/checkpoint          the latest cosigned checkpoint of log n
//	log/0/tile/...              full hash tiles and entry bundles (*.gz) at their C2SP paths; all logs share them
//	log/0/edge                  the incomplete bundle: its u64 number, followed by its entries
//	index/                      a Pebble database with the final state, the Final record and refused rekeys
//	evidence/<member>-*         a signed note that contradicts this log; the name ends with the key's id and the size
//	evidence/<kind>-<n>-*       a ledger.Contradiction by member n; the name ends with the ids of the key and the fact
//	delegations/<ca>            an OCSP responder certificate from a registered CA (Delegation)
//	handovers/<n>               a checkpoint with the ML-DSA cosignatures of member set n-1 on the change to set n
//	addresses                   the peer addresses that the members announced (ledger.ParseAnnouncements)
//	orderer/                    the ordering engine's state for log 0
//	orderer/<n>/                the ordering engine's state for log n, removed when the next log opens
//	orderer/rejoin              marks a wiped member for the purpose of leader elections
//	*.tmp                       left by a crash during durablefs.Replace, and overwritten by the next call
package layout

import (
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/ledger"
)

// ErrDamaged means that files in the data directory are corrupt or missing. Restarting does not help, but the other
// members still have all final data.
var ErrDamaged = errors.New("the directory is damaged")

// Names in a node's data directory.
const (
	Genesis  = "genesis.block"
	Signer   = "signer"
	Rejoin   = "rejoin"
	Diverged = "diverged"
	Lock     = "LOCK"
	Index    = "index"
	Evidence = "evidence"
	Orderer  = "orderer" // see OrdererOf
	Opened   = "opened"

	Addresses   = "addresses"
	Delegations = "delegations" // see DelegationOf
	Executing   = "executing"   // see Attempt
	Statements  = "statements"  // see StatementOf
	Continued   = "continued"   // see AppliedPlan
	Handovers   = "handovers"   // see HandoverOf
)

// MaxDiverged is the maximum size of the Diverged file, in bytes.
const MaxDiverged = 64 << 10

// Names in a log's directory.
const (
	Checkpoint = "checkpoint"
	Edge       = "edge"
	EdgeHeader = 8 // bytes before the entries of the edge file
)

// Temporary is the suffix of a file that durablefs.Replace has not yet renamed.
const Temporary = ".tmp"

// Log returns the directory of a log, relative to the data directory.
func Log(number uint64) string { return path.Join("log", fmt.Sprint(number)) }

// HandoverOf returns the file with the cosignatures on the change to a member set, relative to the data directory.
func HandoverOf(set uint64) string { return path.Join(Handovers, fmt.Sprint(set)) }

// OrdererOf returns the directory of a log's ordering engine, relative to the data directory.
func OrdererOf(log uint64) string {
	if log == 0 {
		return Orderer
	}
	return path.Join(Orderer, fmt.Sprint(log))
}

// FinalKey is the key of Final in the index. It sorts before every record kind.
const FinalKey = "\x00final"

// ChangedPrefix starts the keys of a node's own records of changed status chunks, from which it makes the updates of
// snapshots. The rest of a key is a tree size. The value lists the chunks that were written since the previous record.
// All these numbers have 8 bytes, big-endian.
const ChangedPrefix = "\x00changed"

// FinalVersion is the version of the index format. It must change whenever the index records change. A node does not
// read an index with another version, which must be rebuilt from a copy of the log directory.
const FinalVersion = 6

// Final records the node's last final block and the checkpoint that made it final. Unlike the state records in the
// index, it cannot be derived from log entries.
type Final struct {
	Version uint64      `cbor:"1,keyasint"`
	Height  uint64      `cbor:"2,keyasint"`
	Size    uint64      `cbor:"3,keyasint"`
	Root    ledger.Hash `cbor:"4,keyasint"`
	Index   uint64      `cbor:"5,keyasint"` // the block's index in the ordering engine
	View    uint64      `cbor:"6,keyasint"`
	Header  ledger.Hash `cbor:"7,keyasint"`
	// Checkpoint is cosigned by a quorum. While the node catches up, it may be for a larger tree. It is empty until
	// genesis has been cosigned.
	Checkpoint []byte `cbor:"8,keyasint"`
}

// ParseFinal decodes a Final record and checks its version.
func ParseFinal(raw []byte) (*Final, error) {
	var f Final
	if err := ledger.Decode(raw, &f); err != nil {
		return nil, fmt.Errorf("reading the final record: %w", err)
	}
	if f.Version != FinalVersion {
		return nil, fmt.Errorf("the index has version %d, but this build reads version %d: rebuild the index from the log directory", f.Version, FinalVersion)
	}
	return &f, nil
}
