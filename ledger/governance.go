package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Governance operations.
const (
	OpPropose    Op = 68
	OpVote       Op = 69
	OpWithdraw   Op = 70
	OpParameters Op = 75 // only within a proposal
)

// Limits of proposals.
const (
	MaxTitle          = 200                      // bytes
	MaxProposalBodies = 16                       // operations in one proposal
	MaxProposalAhead  = 90 * 24 * 60 * 60 * 1000 // milliseconds; bounds a proposal's lifetime and its activation delay
	// open or waiting proposals in total; a member with none may always add one
	MaxLiveProposals = 64
	MaxOwnProposals  = 16 // open or waiting proposals per member
)

// Propose asks the members to vote on a list of operations. Either all of the operations take effect or none does. A
// member's governance key signs it.
type Propose struct {
	Title   string   `cbor:"1,keyasint"`           // human-readable, at most MaxTitle bytes
	Bodies  [][]byte `cbor:"2,keyasint"`           // operation bodies, 1 to MaxProposalBodies
	Expires Millis   `cbor:"3,keyasint"`           // block time at which voting ends
	Delay   Millis   `cbor:"4,keyasint,omitempty"` // activation delay between approval and effect
	// Nonce is random. Record ids are derived from it, so a body can refer to a record that an earlier body creates.
	Nonce [16]byte `cbor:"5,keyasint"`
}

// MaxDailyTexts is the number of proposals and parts of contract sources that one governance key may store in a UTC
// day. They need no vote, and every member keeps them for ever.
const MaxDailyTexts = 1024

// Limits on the contracts that an organisation's admins propose.
const (
	MaxAdminTexts     = 32 // proposals and parts of sources in a UTC day
	MaxAdminProposals = 4  // open or waiting proposals
)

// Work returns the work of loading the contracts and admission rules in a proposal. It is the worst case for their
// sizes, so it does not depend on the state or on a cache. The proposal's transaction must declare at least this much.
func (p *Propose) Work() (work uint64) {
	for _, raw := range p.Bodies {
		_, args, _ := ParseBody(raw)
		if d, ok := args.(*Deploy); ok && len(d.Parts) > 0 {
			work += uint64(len(d.Parts)*MaxSourcePart*contract.SourceByteWork + contract.MaxCallWork)
		}
		if r, ok := args.(*RuleChange); ok && r.Text != "" {
			work += uint64(len(r.Text)*contract.SourceByteWork + contract.MaxRuleWork)
		}
	}
	return work
}

// ProposalWork returns the work limit that a transaction needs for the proposals among its operation bodies. It is 0
// if none of them has a contract or an admission rule.
func ProposalWork(bodies [][]byte) (limit uint64) {
	for _, raw := range bodies {
		if p, ok := parseBulkRevocationOrProposal(raw).(*Propose); ok {
			limit = max(limit, p.Work())
		}
	}
	return limit
}

// Choice is a member's vote on a proposal.
type Choice uint64

const (
	Approve Choice = 1
	Reject  Choice = 2
	Abstain Choice = 3 // withdraws an earlier vote
)

func (c Choice) String() string {
	switch c {
	case Approve:
		return "approve"
	case Reject:
		return "reject"
	case Abstain:
		return "abstain"
	}
	return fmt.Sprintf("choice %d", uint64(c))
}

// Decision is the outcome that a deciding vote gave its proposal. The members that cosigned the log also counted the
// votes, so the receipt of the deciding vote proves the outcome.
type Decision uint64

const (
	Approved Decision = 1
	Rejected Decision = 2
)

// String returns "approved" or "rejected", or the empty string for the zero Decision.
func (d Decision) String() string {
	switch d {
	case 0:
		return ""
	case Approved:
		return "approved"
	case Rejected:
		return "rejected"
	}
	return fmt.Sprintf("decision %d", uint64(d))
}

// Vote votes on a proposal. It counts for every member whose governance key signs the transaction.
type Vote struct {
	Proposal uint64 `cbor:"1,keyasint"` // log index of the proposal
	Choice   Choice `cbor:"2,keyasint"`
	Digest   Hash   `cbor:"3,keyasint"` // SHA-256 of the proposal's body, so that the signature covers its content
	// Signatures is set only when the vote approves a proposal that changes the member set. It has one signature on the
	// new member set from each key that signs the vote.
	Signatures []MemberSignature `cbor:"4,keyasint,omitempty"`
}

func (a *Vote) check() error {
	if a.Choice < Approve || a.Choice > Abstain {
		return fmt.Errorf("%v", a.Choice)
	}
	return nil
}

func (a *Vote) weight() uint64 { return membersWeight(a.Signatures) }

// Withdraw cancels a proposal that is open or waiting to take effect, or ends the admission that a proposal has made.
// Either the member that made the proposal signs it, or the members vote on it.
type Withdraw struct {
	Proposal uint64 `cbor:"1,keyasint"` // log index of the proposal
}

// Parameters sets the channel's consortium parameters, starting at the next height.
type Parameters struct {
	Version uint64 `cbor:"1,keyasint"`           // the current protocol version, or the next one
	Delay   Millis `cbor:"2,keyasint,omitempty"` // minimum activation delay of proposals that grant privileges
}

// ProposalState is the state of a proposal.
type ProposalState uint64

const (
	ProposalOpen      ProposalState = 1
	ProposalWaiting   ProposalState = 2 // approved; takes effect after its activation delay
	ProposalInForce   ProposalState = 3
	ProposalRejected  ProposalState = 4 // too many members rejected it for it to be approved
	ProposalWithdrawn ProposalState = 5
	ProposalExpired   ProposalState = 6
	ProposalFailed    ProposalState = 7 // approved, but one of its operations was no longer valid
)

func (s ProposalState) String() string {
	names := []string{"", "open", "waiting", "in-force", "rejected", "withdrawn", "expired", "failed"}
	if int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("state %d", uint64(s))
}

// Live reports whether a proposal may still take effect.
func (s ProposalState) Live() bool { return s == ProposalOpen || s == ProposalWaiting }

// A MemberVote is a member's latest vote on a proposal.
type MemberVote struct {
	_        struct{} `cbor:",toarray"`
	Member   uint64
	Choice   Choice
	LogIndex uint64 // log index of the vote
}

// ProposalSeed returns the [RecordID] seed for the records that a proposal creates: SHA-256("quorate/proposal/1\n" ||
// nonce || u64 member). It includes the number of the proposing member, so that no other member can take the same ids
// first.
func ProposalSeed(nonce [16]byte, member uint64) Hash {
	b := append([]byte("quorate/proposal/1\n"), nonce[:]...)
	return sha256.Sum256(binary.BigEndian.AppendUint64(b, member))
}

func (p *Propose) check() error {
	switch {
	case p.Title == "" || len(p.Title) > MaxTitle:
		return fmt.Errorf("the title has %d bytes, but must have 1 to %d", len(p.Title), MaxTitle)
	case len(p.Bodies) == 0 || len(p.Bodies) > MaxProposalBodies:
		return fmt.Errorf("the proposal has %d operations, but must have 1 to %d", len(p.Bodies), MaxProposalBodies)
	case p.Delay > MaxProposalAhead:
		return fmt.Errorf("the activation delay of %d ms exceeds the limit of %d ms", p.Delay, uint64(MaxProposalAhead))
	}
	return nil
}
