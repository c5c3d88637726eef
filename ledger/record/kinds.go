package record

// The records of the final state are derived from the log entries. They are encoded as canonical CBOR, so that the
// states of two nodes can be compared byte for byte. The encoding is not a wire format, and it may change if the index
// is rebuilt.

// Kind identifies a type of record in the final state. The comment on each kind gives its key and its value.
type Kind byte

const (
	KindKey         Kind = 'k' // key id or UnprovenID -> see ReadKey
	KindPublication Kind = 'b' // u64 log index -> Publication
	KindDevice      Kind = 'd' // device hash -> Device
	KindInstance    Kind = 'f' // instance id of a network function, 16 bytes -> Instance
	KindCertID      Kind = 'i' // SerialKey or CertIDKey -> CertID
	KindTx          Kind = 't' // transaction id -> Tx
	KindOrg         Kind = 'o' // organisation id -> Org
	KindNamespace   Kind = 'n' // namespace id -> GrantedNamespace
	KindRegistry    Kind = 'r' // key id of a registered key -> RegisteredKey
	KindUsage       Kind = 'u' // key id, organisation id or an account (see state.AllowancePrefix) -> Usage
	KindChunk       Kind = 'c' // u64 chunk number -> Chunk
	KindChange      Kind = 'e' // ChangeKey -> Change
	KindLifecycle   Kind = 'l' // LifecycleKey -> Lifecycle
	KindRefusal     Kind = 'x' // RefusalKey -> Refusal
	KindProposal    Kind = 'p' // u64 log index of the proposal -> Proposal
	KindRule        Kind = 'a' // RuleKey -> Rule
	KindRun         Kind = 's' // RunKey -> EndorsedRun
	KindMemberSet   Kind = 'g' // u64 number of the document -> StoredMemberSet
	KindCA          Kind = 'y' // SHA-256(CA certificate) -> CA
	KindOpening     Kind = 'q' // u64 number of the log -> Opening
	KindHeight      Kind = 'h' // u64 height -> Block
	KindChannel     Kind = 'm' // one record: Channel
	KindAdmission   Kind = 'A' // at most one record: Admission
)

// Records of contracts. The keys of the first four start with the contract's name; see ContractKey.
const (
	KindContract   Kind = 'C' // nothing more -> Contract
	KindValue      Kind = 'V' // the contract's key -> Value
	KindRoles      Kind = 'R' // see RolesKey -> []Appointment
	KindBusiness   Kind = 'B' // see CallKey -> the name of the command
	KindSource     Kind = 'K' // SHA-256 of a part of a source text -> Source
	KindSignedCall Kind = 'S' // SHA-256 of Call.Message -> the index of the call's entry
	KindCallRight  Kind = 'G' // CallRightKey -> CallRight
)

// KindRekey is a node's local record of a rejected rekey, and is not part of the final state. It maps a [RekeyKey] to
// the operation's body, because the log has only the body's digest. A node keeps a limited number of them, and has none
// for the time that it was offline.
const KindRekey Kind = 'v'

// KindBatch maps a BatchID to a Batch.
const KindBatch Kind = 'T'

// KindProposedName maps the id of each organisation that was ever proposed to its short name.
const KindProposedName Kind = 'E'

// KindAdvance maps a [ledger.AdvanceID] to an Advance.
const KindAdvance Kind = 'W'

// Records of operator certificates. Each such certificate also has a Publication and a CertID, but it is in
// no Key's Certificates, because its key is not an identity.
const (
	KindOperator    Kind = 'O' // u64 log index -> OperatorCertificate
	KindOperatorDER Kind = 'P' // SHA-256 of the certificate -> CertID
)

// Records of unproven keys.
const (
	KindUnprovenKey Kind = 'Q' // key id -> UnprovenKey
	KindUnprovenDER Kind = 'U' // SHA-256 of a certificate in an unproven Key -> the id of that record
)

// Records of crashing transactions.
const (
	KindCrash      Kind = 'H' // transaction id -> Crash
	KindQuarantine Kind = 'J' // organisation id or key id -> Quarantine
)

// Records of imported devices.
const (
	KindImported  Kind = 'D' // key id -> ImportedDevice
	KindMainSet   Kind = 'M' // hash of a member set of the main channel -> its document
	KindMainChunk Kind = 'N' // u64 chunk number on the main channel -> MainChunk
)

// Known reports whether k is a record kind of the final state, as opposed to data that is private to a node.
func (k Kind) Known() bool {
	switch k {
	case KindContract, KindValue, KindRoles, KindBusiness, KindSource, KindSignedCall, KindCallRight:
		return true
	case KindCrash, KindQuarantine, KindImported, KindMainSet, KindMainChunk:
		return true
	case KindAdvance, KindBatch, KindOperator, KindOperatorDER, KindUnprovenKey, KindUnprovenDER:
		return true
	case KindKey, KindPublication, KindDevice, KindInstance, KindCertID, KindTx, KindOrg, KindNamespace, KindRegistry,
		KindUsage, KindChunk, KindChange, KindLifecycle,
		KindRefusal, KindProposal, KindRule, KindRun, KindMemberSet, KindCA, KindOpening,
		KindHeight, KindChannel, KindAdmission, KindProposedName:
		return true
	}
	return false
}
