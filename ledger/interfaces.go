package ledger

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// Errors that a Reader or Submitter returns.
var (
	// ErrNotFound means that the item is not in the final state. It may appear later.
	ErrNotFound = errors.New("not found in the final state")
	// ErrBusy means that the node did not accept the transaction. Send the same bytes again after a pause.
	ErrBusy = errors.New("busy; send the same bytes again later")
	// ErrRevocationPending means that the node accepted a revocation that is not yet final. The node reports the
	// certificates as on hold until a quorum of members is available to commit it. Send the same bytes again to get the
	// result.
	ErrRevocationPending = errors.New("the revocation is accepted and is waiting for a quorum of members")
	// ErrStopping means that the node is shutting down. Use another node.
	ErrStopping = errors.New("the node is stopping")
)

// Head describes the latest final checkpoint.
type Head struct {
	Channel Hash   // channel id
	Origin  string // the checkpoint's origin, which names the log
	Height  uint64
	Size    uint64
	Root    Hash
	Note    []byte    // the checkpoint, signed by the log key and cosigned by a quorum
	Time    time.Time // the q-th latest cosignature time; no larger tree was final before it
}

// RecordKind identifies a type of record in the final state. The comment on each kind gives its key and its value.
type RecordKind byte

const (
	RecordKey          RecordKind = 'k' // key id or UnprovenID -> see ReadKey
	RecordPublication  RecordKind = 'b' // u64 log index -> PublicationRecord
	RecordDevice       RecordKind = 'd' // device hash -> DeviceRecord
	RecordInstance     RecordKind = 'f' // instance id of a network function, 16 bytes -> InstanceRecord
	RecordCertID       RecordKind = 'i' // SerialKey or CertIDKey -> CertIDRecord
	RecordTx           RecordKind = 't' // transaction id -> TxRecord
	RecordOrg          RecordKind = 'o' // organisation id -> OrgRecord
	RecordNamespace    RecordKind = 'n' // namespace id -> NamespaceRecord
	RecordRegistry     RecordKind = 'r' // key id of a registered key -> RegisteredKey
	RecordUsage        RecordKind = 'u' // key id, organisation id or an account (see state.AllowancePrefix) -> Usage
	RecordChunk        RecordKind = 'c' // u64 chunk number -> Chunk
	RecordChange       RecordKind = 'e' // ChangeKey -> Change
	RecordLifecycle    RecordKind = 'l' // LifecycleKey -> LifecycleRecord
	RecordRefusal      RecordKind = 'x' // RefusalKey -> Refusal
	RecordProposal     RecordKind = 'p' // u64 log index of the proposal -> ProposalRecord
	RecordRule         RecordKind = 'a' // RuleKey -> RuleRecord
	RecordRun          RecordKind = 's' // RunKey -> EndorsedRun
	RecordMemberSet    RecordKind = 'g' // u64 number of the document -> MemberSetRecord
	RecordFurther      RecordKind = 'w' // id of an additional channel -> FurtherChannel
	RecordCA           RecordKind = 'y' // SHA-256(CA certificate) -> CARecord
	RecordOpening      RecordKind = 'q' // u64 number of the log -> OpeningRecord
	RecordMisbehaviour RecordKind = 'z' // id of a fact -> MisbehaviourRecord
	RecordMemberStatus RecordKind = 'j' // u64 number of a member -> MemberStatus
	RecordHeight       RecordKind = 'h' // u64 height -> BlockRecord
	RecordChannel      RecordKind = 'm' // one record: ChannelRecord
)

// Records of contracts. The keys of the first four start with the contract's name; see ContractKey.
const (
	RecordContract   RecordKind = 'C' // nothing more -> ContractRecord
	RecordValue      RecordKind = 'V' // the contract's key -> ValueRecord
	RecordRoles      RecordKind = 'R' // see RolesKey -> []Appointment
	RecordBusiness   RecordKind = 'B' // see CallKey -> the name of the command
	RecordSource     RecordKind = 'K' // SHA-256 of a part of a source text -> Source
	RecordSignedCall RecordKind = 'S' // SHA-256 of Call.Message -> the index of the call's entry
	RecordCallRight  RecordKind = 'G' // CallRightKey -> CallRightRecord
)

// RecordRekey is a node's local record of a rejected rekey, and is not part of the final state. It maps a [RekeyKey] to
// the operation's body, because the log has only the body's digest. A node keeps a limited number of them, and has none
// for the time that it was offline.
const RecordRekey RecordKind = 'v'

// Known reports whether k is a record kind of the final state, as opposed to data that is private to a node.
func (k RecordKind) Known() bool {
	switch k {
	case RecordContract, RecordValue, RecordRoles, RecordBusiness, RecordSource, RecordSignedCall, RecordCallRight:
		return true
	case RecordCrash, RecordQuarantine, RecordImported, RecordMainSet, RecordMainChunk:
		return true
	case RecordBatch, RecordOperator, RecordOperatorDER, RecordUnprovenKey, RecordUnprovenDER:
		return true
	case RecordKey, RecordPublication, RecordDevice, RecordInstance, RecordCertID, RecordTx, RecordOrg, RecordNamespace, RecordRegistry, RecordUsage, RecordChunk, RecordChange, RecordLifecycle,
		RecordRefusal, RecordProposal, RecordRule, RecordRun, RecordMemberSet, RecordFurther, RecordCA, RecordOpening, RecordMisbehaviour, RecordMemberStatus, RecordHeight, RecordChannel:
		return true
	}
	return false
}

// A Record is one record of the final state. Its value is canonical CBOR, except that a status chunk is raw bytes.
type Record struct {
	Key   []byte // without the kind
	Value []byte
}

// A StatusAnswer is the status of a log entry in the final state, with its proof.
type StatusAnswer struct {
	LogIndex uint64
	Status   Status
	Proof    []byte // status proof: a tlog-proof of the epoch entry with StatusExtra
}

// A Verdict is the result of validating one operation.
type Verdict struct {
	Code     reason.Code
	LogIndex uint64       // log index of the operation, or of the existing publication; valid if Code.OK()
	Call     *CallOutcome // set for a contract call; may be nil if the call was refused
}

// Result is the recorded outcome of a transaction.
type Result struct {
	ID       Hash
	LogIndex uint64 // log index of the transaction's entry
	Height   uint64
	Verdicts []Verdict
}

// A Reader reads the final state of a channel. It is safe for concurrent use.
//
// A call never sees a state older than a Head that was returned before it. A caller that needs to know how recent a
// result is should therefore call Head first.
type Reader interface {
	// Head returns the latest final checkpoint.
	Head(ctx context.Context) (Head, error)
	// Entry returns the encoded log entry at index, or ErrNotFound if that entry is not final.
	Entry(ctx context.Context, index uint64) ([]byte, error)
	// Receipt returns the receipt of the entry at index: a tlog-proof with ReceiptExtra under the latest checkpoint.
	Receipt(ctx context.Context, index uint64) ([]byte, error)
	// Status returns the status of the entry at the given log index, with a proof under the latest checkpoint.
	Status(ctx context.Context, index uint64) (StatusAnswer, error)
	// Result returns the result of the transaction with the given id, or ErrNotFound if the transaction is not final.
	Result(ctx context.Context, id Hash) (Result, error)
	// Records iterates in key order over the records of a kind whose keys start with prefix. If after is not nil, it
	// yields only keys greater than after. All records come from the same height.
	Records(ctx context.Context, kind RecordKind, prefix, after []byte) iter.Seq2[Record, error]
	// Tile returns a tile of the log (C2SP tlog-tiles). The tile may have any width that the final tree covers.
	Tile(ctx context.Context, t tlog.Tile) ([]byte, error)
}

// A Submitter accepts transactions. It is safe for concurrent use.
type Submitter interface {
	// Submit submits an encoded Submission, waits until it is final and returns its result. Submitting the same bytes
	// again is always safe and gives the same result. The caller must not modify submission afterwards.
	//
	// A *reason.Error means that the transaction was rejected and nothing was recorded. ErrBusy and
	// ErrRevocationPending mean that the caller should send the same bytes again later. After any other error, the
	// transaction may or may not be committed.
	Submit(ctx context.Context, submission []byte) (Result, error)
	// DryRun validates a transaction that is signed with ForDryRun against the current state, and returns the verdicts
	// that it would get. It records nothing.
	DryRun(ctx context.Context, submission []byte) ([]Verdict, error)
}
