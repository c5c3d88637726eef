// Package layout says what a node's directory holds: the names of its files, and the records of its index that no
// leaf gives. ledger/node writes them, ledger/fsck reads them without trusting the node.
//
//	genesis.block                the signed genesis block
//	signer                       signer memory (ledger/cosign)
//	rejoin                       there while a member has not signed since it was wiped, or ever; also orderer/rejoin, for elections of one that was wiped
//	diverged                     why this member signs nothing any more, in words; there once it computed or signed another log than a quorum
//	LOCK                         held while a node runs
//	opened                       the opening of the newest log but log 0, with the blocks up to its start that were not final then
//	log/<n>/checkpoint           the newest cosigned checkpoint of each log
//	log/0/tile/...               full entry bundles and full hash tiles, under their C2SP paths: one tree for all logs
//	log/0/edge                   u64 bundle number, then the entries of the bundle that is not full, in bundle form
//	index/                       Pebble: records of the final state, Final under FinalKey, and what the node notes of refused rekeys
//	evidence/<member>-<size>     a cosignature that contradicts this log, as a note
//	evidence/<kind>-<n>-<fact>   two statements of member n that contradict each other: ledger.Contradiction
//	holds/<id>                   a revocation that was accepted and is not decided: Hold
//	delegations/<ca>             a responder certificate that a registered CA gave this member: Delegation; cmd/quorate writes it
//	orderer/                     what the ordering engine of log 0 keeps
//	orderer/<n>/                 the same of log n; when the next log opens, that of the one before goes
//	*.tmp                        left by a crash inside durable.Replace; overwritten by the next one
package layout

import (
	"errors"
	"fmt"
	"path"

	"github.com/quorate-pki/quorate/ledger"
)

// ErrDamaged: files are not as the node left them. No start helps; the other members have what was final.
var ErrDamaged = errors.New("the directory is damaged")

// Names in a node's directory.
const (
	Genesis  = "genesis.block"
	Signer   = "signer"
	Rejoin   = "rejoin"
	Diverged = "diverged"
	Lock     = "LOCK"
	Index    = "index"
	Evidence = "evidence"
	Orderer  = "orderer" // OrdererOf names each log's
	Opened   = "opened"
	Holds    = "holds" // HoldOf names each

	Delegations = "delegations" // DelegationOf names each
)

// MaxDiverged bounds the file of that name, in bytes.
const MaxDiverged = 64 << 10

// Names in a log's directory.
const (
	Checkpoint = "checkpoint"
	Edge       = "edge"
	EdgeHeader = 8 // bytes before the entries of the edge file
)

// Temporary ends the name of a file that durable.Replace has not renamed yet.
const Temporary = ".tmp"

// Log is the directory of a log, within the node's.
func Log(number uint64) string { return path.Join("log", fmt.Sprint(number)) }

// OrdererOf is the directory of a log's ordering engine, within the node's.
func OrdererOf(log uint64) string {
	if log == 0 {
		return Orderer
	}
	return path.Join(Orderer, fmt.Sprint(log))
}

// FinalKey is the key of Final in the index. It sorts before every record kind.
const FinalKey = "\x00final"

// FinalVersion changes with what the records of the index are: one that another build made is not read. It is a fold of
// the leaves, and made anew from a copy of the log's directory.
const FinalVersion = 5

// Final is the one record of the index that is not a fold of leaves: how far a node is final, and by what.
type Final struct {
	Version    uint64      `cbor:"1,keyasint"`
	Height     uint64      `cbor:"2,keyasint"`
	Size       uint64      `cbor:"3,keyasint"`
	Root       ledger.Hash `cbor:"4,keyasint"`
	Index      uint64      `cbor:"5,keyasint"` // the orderer's
	View       uint64      `cbor:"6,keyasint"`
	Header     ledger.Hash `cbor:"7,keyasint"`
	Checkpoint []byte      `cbor:"8,keyasint"` // cosigned by a quorum; of a larger tree while catching up; empty while genesis awaits its first
}

// ParseFinal decodes the final record.
func ParseFinal(raw []byte) (*Final, error) {
	var f Final
	if err := ledger.Decode(raw, &f); err != nil {
		return nil, fmt.Errorf("reading the final record: %w", err)
	}
	if f.Version != FinalVersion {
		return nil, fmt.Errorf("the index has version %d, this build reads %d: make it anew from the log's directory", f.Version, FinalVersion)
	}
	return &f, nil
}
