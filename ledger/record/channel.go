package record

import (
	"encoding/binary"
	"fmt"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An Opening says where a log begins.
type Opening struct {
	LogIndex uint64 `cbor:"1,keyasint"` // log index of its opening
	Height   uint64 `cbor:"2,keyasint"` // height of its first block
	From     uint64 `cbor:"3,keyasint"` // log number of the preceding block
}

// A Block locates a block in the log.
type Block struct {
	First  uint64        `cbor:"1,keyasint"` // log index of the block's first entry
	Epoch  uint64        `cbor:"2,keyasint"` // log index of its epoch entry
	Header ledger.Hash   `cbor:"3,keyasint"` // header hash
	Time   ledger.Millis `cbor:"4,keyasint"`
}

// A Channel holds the channel's parameters and the position of its last block.
type Channel struct {
	Channel         ledger.Hash   `cbor:"1,keyasint"`
	Consortium      string        `cbor:"2,keyasint"`
	Name            string        `cbor:"3,keyasint"`
	ProtocolVersion uint64        `cbor:"4,keyasint"`
	MemberSet       []byte        `cbor:"5,keyasint"`
	Log             uint64        `cbor:"6,keyasint"`
	Height          uint64        `cbor:"7,keyasint"`
	Header          ledger.Hash   `cbor:"8,keyasint"` // hash of the last header
	View            uint64        `cbor:"9,keyasint"`
	Time            ledger.Millis `cbor:"10,keyasint"`
	Size            uint64        `cbor:"11,keyasint"` // number of log entries, including the last epoch
	// NextProtocolVersion is the protocol version from the next height on, or 0 if it does not change. It is cleared at
	// the end of each block, so it is never stored.
	NextProtocolVersion uint64 `cbor:"12,keyasint,omitempty"`
	// minimum activation delay of proposals that grant privileges
	Delay ledger.Millis `cbor:"13,keyasint,omitempty"`
	// id of the main channel; nil in the main channel itself
	Main *ledger.Hash `cbor:"14,keyasint,omitempty"`
	// hash of the main channel's newest member set that a Relay has proved
	MainSet *ledger.Hash `cbor:"15,keyasint,omitempty"`
	// QuorumRevocations lists the entries in which a quorum revoked in bulk, oldest first. Each is a big-endian u64 log
	// index.
	QuorumRevocations []byte `cbor:"16,keyasint,omitempty"`
	// Wasted counts, by the id of a member's block key, the bytes of its epochs that list transactions without an
	// entry.
	Wasted        map[ledger.Hash]ByteCount `cbor:"17,keyasint,omitempty"`
	Continuations ledger.Continuations      `cbor:"18,keyasint,omitempty"` // as in the last [ledger.Epoch]
	// LastDecision is the log index of the last vote that approved a proposal, or 0. PreviousDecision is that of the
	// one before.
	LastDecision     uint64 `cbor:"19,keyasint,omitempty"`
	PreviousDecision uint64 `cbor:"20,keyasint,omitempty"`
}

// QuorumRevocationsHash returns the SHA-256 of QuorumRevocations, or nil if that is empty.
func (c *Channel) QuorumRevocationsHash() *ledger.Hash {
	if len(c.QuorumRevocations) == 0 {
		return nil
	}
	return new(ledger.Sum(c.QuorumRevocations))
}

// A Crash describes a transaction that was refused because it crashed the members' nodes.
type Crash struct {
	Height    uint64      `cbor:"1,keyasint"`
	Block     ledger.Hash `cbor:"2,keyasint"`
	LogIndex  uint64      `cbor:"3,keyasint"`           // log index of the transaction
	Statement uint64      `cbor:"4,keyasint,omitempty"` // log index of the statement; 0 until it is in the log
}

// A Quarantine restricts the signers of a transaction that crashed the members' nodes, so that they cannot do it again.
// A quarantined organisation can neither call contracts nor make proposals, except for a [ledger.Release]. A
// quarantined key can only revoke. The zero organisation id stands for all transactions that no registered key signs,
// and those can then only revoke.
type Quarantine struct {
	LogIndex uint64 `cbor:"1,keyasint"`           // log index of the refused transaction
	Released uint64 `cbor:"2,keyasint,omitempty"` // log index of the vote that ended it; 0 while it applies
}

// A Proposal is a proposal with its votes and outcome. Its key is the proposal's u64 log index.
type Proposal struct {
	ledger.Propose
	// number of the proposing member; 0 if a report or Organisation opened it
	Member   uint64               `cbor:"20,keyasint"`
	Digest   ledger.Hash          `cbor:"21,keyasint"` // SHA-256 of its operation body
	Proposed ledger.Millis        `cbor:"22,keyasint"` // block time
	State    ledger.ProposalState `cbor:"23,keyasint"`
	Votes    []ledger.MemberVote  `cbor:"24,keyasint"` // each member's latest vote, by member number
	// block time at which it was approved, rejected, withdrawn or found expired
	Decided ledger.Millis `cbor:"25,keyasint,omitempty"`
	// LogIndex is the log index of the deciding vote or the withdrawal. If the members voted to withdraw the proposal,
	// it is the index of the proposal to withdraw it.
	LogIndex uint64      `cbor:"26,keyasint,omitempty"`
	Height   uint64      `cbor:"27,keyasint,omitempty"` // height at which it took effect or failed
	Code     reason.Code `cbor:"28,keyasint,omitempty"` // why it failed
	Needed   uint64      `cbor:"29,keyasint"`           // approvals required, as of the last vote
	// Signatures has the signatures on the proposed member set from the members that currently approve it.
	Signatures []ledger.MemberSignature `cbor:"30,keyasint,omitempty"`
	// Organisation is set if that organisation's admins proposed a contract.
	Organisation *ledger.OrgID `cbor:"31,keyasint,omitempty"`
}

// Due returns the block time at which an approved proposal takes effect.
func (p *Proposal) Due() ledger.Millis { return p.Decided + p.Delay }

// MemberSet returns the member set that the proposal would introduce, or nil if it has none.
func (p *Proposal) MemberSet() *ledger.MemberSet {
	for _, body := range p.Bodies {
		_, args, _ := ledger.ParseBody(body) // The ledger has accepted the proposal.
		if change, ok := args.(*ledger.MemberSetChange); ok {
			next, _ := ledger.ParseMemberSet(change.Document)
			return next
		}
	}
	return nil
}

// A StoredMemberSet is a current or past member set. Its key is the document's u64 number. These records exist only
// after the first change of members. Until then, the only set is in the Channel.
type StoredMemberSet struct {
	Document []byte `cbor:"1,keyasint"`
	// empty for the first set, which all members signed in genesis
	Signatures []ledger.MemberSignature `cbor:"2,keyasint"`
	// log index of the deciding vote or of the genesis operation
	LogIndex uint64 `cbor:"3,keyasint"`
	From     uint64 `cbor:"4,keyasint"` // first height that this set makes final
}

// Link returns the record as a link of a chain.
func (r *StoredMemberSet) Link() ledger.MemberSetLink {
	return ledger.MemberSetLink{Document: r.Document, Signatures: r.Signatures}
}

// A Rule is a scope's rule from a given height on. Old records are kept, so that the rules that applied to any
// certificate can be found later.
type Rule struct {
	Text     string        `cbor:"1,keyasint"`           // empty if the rule was removed
	LogIndex uint64        `cbor:"2,keyasint"`           // log index of the proposal
	Decision uint64        `cbor:"3,keyasint"`           // log index of the deciding vote
	Since    ledger.Millis `cbor:"4,keyasint,omitempty"` // time of the block that enacted it
	Before   *ledger.Hash  `cbor:"5,keyasint,omitempty"` // TextHash of the rule that it replaced, or nil
}

// RuleKey returns the key of a Rule: u64 profile || organisation id || u64 ^from, where from is the first height
// at which the rule applies. The complement makes a scope's newest rule sort first.
func RuleKey(s ledger.RuleScope, from uint64) []byte {
	b := append(binary.BigEndian.AppendUint64(nil, s.Profile), s.Organisation[:]...)
	return binary.BigEndian.AppendUint64(b, ^from)
}

// ParseRuleKey is the inverse of [RuleKey].
func ParseRuleKey(key []byte) (s ledger.RuleScope, from uint64, err error) {
	if len(key) != ledger.RuleKeySize {
		return s, 0, fmt.Errorf("invalid key size for a rule record: %d bytes", len(key))
	}
	s.Profile = binary.BigEndian.Uint64(key)
	s.Organisation = ledger.OrgID(key[8:24])
	return s, ^binary.BigEndian.Uint64(key[24:]), nil
}
