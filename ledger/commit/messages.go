package commit

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Statement is the content of a cosignature. By signing it, a member asserts that the log entries follow the channel's
// rules and are consistent with everything that it signed before.
type Statement struct {
	Log    uint64 // the open log, named in the checkpoint's origin; may be later than the header's log
	Height uint64
	Size   uint64
	Root   ledger.Hash
	Header ledger.Hash // hash of the header at Height
	Time   uint64      // Unix time in seconds
}

// Signed is a statement with this member's cosignature. The signer memory stores the newest one.
type Signed struct {
	Statement
	Signature tlog.Signature
}

// Promises are a member's commitments other than its newest cosignature. The signer memory stores them and replaces
// them as a whole. A member that has promised nothing has nil Promises.
type Promises struct {
	// the member never again signs in a log below this number
	Sealed uint64 `cbor:"1,keyasint"`
	Log    uint64 `cbor:"2,keyasint"` // the log that Votes and Opening belong to
	// above the final height, ascending; at most MaxVotes
	Votes   []Voted      `cbor:"3,keyasint"`
	Opening *ledger.Hash `cbor:"4,keyasint,omitempty"` // hash of the opening that the member voted for
	// the newest certificate that the member relied on
	Certificate *ledger.QuorumCertificate `cbor:"5,keyasint,omitempty"`
	Position    *ledger.Position          `cbor:"6,keyasint,omitempty"` // the position in its only seal of log Sealed-1
}

// Voted records a vote for a block.
type Voted struct {
	_      struct{} `cbor:",toarray"`
	Height uint64
	Header ledger.Hash
}

// MaxVotes is the maximum length of Promises.Votes.
const MaxVotes = 4 * ledger.MaxPending

// Input is an event that the driver passes to [Machine.Step].
type Input interface{ input() }

type (
	// Deliver carries the next block from the orderer of the open log.
	Deliver struct {
		Block *ledger.Block
		Index uint64 // position in the orderer's sequence
	}
	// Remembered reports that the signatures requested by a Sign are durable in the signer memory. Fields that were not
	// requested are empty.
	Remembered struct {
		Signed Signed // Size is 0 if there is no cosignature
		Votes  []ledger.SignedLogVote
		Seal   *ledger.SignedSeal
	}
	// Cosigned carries a peer's cosignature, not yet verified.
	Cosigned struct {
		Checkpoint tlog.Checkpoint
		Signature  tlog.Signature
	}
	// Persisted reports that all blocks up to a height are durable and published.
	Persisted struct{ Height uint64 }
	// Tick reports that time has passed. The driver sends it at least once a second, and whenever Heard changes.
	Tick struct {
		Heard   int  // number of current members heard from in the last few seconds, including this one
		Waiting bool // valid transactions submitted here have waited a long time for a block
		Halted  bool // the driver defers a block, so a stall is no reason for this member to ask for a new log
		// Stranded means that the orderer of the open log can never deliver another block.
		Stranded bool
	}

	// Vote carries a peer's vote, parsed by ledger.ParseVoteMessage but not yet verified.
	Vote struct{ Message *ledger.VoteMessage }
	// Sealed carries a peer's seal, parsed but not yet verified.
	Sealed struct{ Message *ledger.SealMessage }
	// Opening carries an opening, parsed but not yet verified. It is either a peer's, with or without a certificate, or
	// the one that a Propose output requested.
	Opening struct{ Message *ledger.OpeningMessage }
	// Wanted reports which log a member wants sealed, as received on that member's authenticated connection. It
	// replaces the member's previous request. If None is set, the member wants no log sealed.
	Wanted struct {
		Member string // cosigner name
		Log    uint64
		None   bool
	}
	// Fetched carries a block that the machine requested by hash. The sender need not be trusted.
	Fetched struct{ Block *ledger.Block }
	// Begun reports that an Opened output is durable and the old orderer has stopped. No later Deliver belongs to an
	// older log.
	Begun struct{ Log uint64 }
)

func (Deliver) input()    {}
func (Remembered) input() {}
func (Cosigned) input()   {}
func (Persisted) input()  {}
func (Tick) input()       {}
func (Vote) input()       {}
func (Sealed) input()     {}
func (Opening) input()    {}
func (Wanted) input()     {}
func (Fetched) input()    {}
func (Begun) input()      {}

// Output is an action that the driver must perform. The driver performs outputs in order.
type Output interface{ output() }

type (
	// Sign asks the driver to make the requested signatures and to store them with Promises in a single durable write
	// of the signer memory. The driver then passes them back in a Remembered, or stops if the write fails. No signature
	// may leave the node before it is durable. At most one Sign is outstanding.
	Sign struct {
		Statement Statement // to cosign with Key; if Size is 0, the stored cosignature is kept
		Key       tlog.VKey
		Votes     []*ledger.LogVote // each is signed with the block key that it names
		Seal      *ledger.Seal      // signed with the block key that it names
		Promises  *Promises         // if nil, the stored promises are kept
	}
	// Release asks the driver to send this member's cosignature, which is durable, to all peers.
	Release struct{ Signed Signed }
	// Finalise asks the driver to persist and publish the blocks and then the signed checkpoint, and to reply with
	// Persisted. The checkpoint's origin names the log. A block with Index 0 did not come from this node's orderer, so
	// the driver keeps its current index.
	Finalise struct {
		Blocks     []*Pending
		Checkpoint tlog.Checkpoint
		Cosigners  []tlog.Signature
	}
	// Refresh asks the driver to publish the final checkpoint with newer cosignatures. The driver must also persist it
	// if the block is a handover, or if the origin differs from that of the stored checkpoint. In those cases this
	// member goes on to sign other things, and peers must still find this cosignature here after a crash.
	Refresh struct {
		Checkpoint tlog.Checkpoint
		Cosigners  []tlog.Signature
	}
	// Discarded reports that a block had no effect. The members that hold its transactions send them again.
	Discarded struct {
		Header ledger.Hash // zero if several blocks were discarded
		Why    error
	}
	// Conflict reports that a member cosigned a checkpoint that contradicts this node's log. The driver keeps it as
	// evidence that either the member or this node is faulty. There is at most one Conflict per member and height.
	Conflict struct {
		Checkpoint tlog.Checkpoint
		Signature  tlog.Signature
	}
	// Diverged reports that this node computed a history that differs from what it or a quorum signed. The node never
	// signs again.
	Diverged struct{ Why error }

	// SendVote asks the driver to send a durable vote to all peers. The machine repeats it while it is needed.
	SendVote struct{ Message *ledger.VoteMessage }
	// SendSeal asks the driver to send this member's durable seal to all peers. The machine repeats it while it is
	// needed.
	SendSeal struct{ Message *ledger.SealMessage }
	// Propose asks the driver to sign the opening with the block key that it names, pass it back as an Opening, and
	// send it to all peers. The signature need not be durable.
	Propose struct{ Opening *ledger.Opening }
	// SendOpening asks the driver to send a proposed or certified opening to all peers. The machine repeats it while it
	// is needed.
	SendOpening struct{ Message *ledger.OpeningMessage }
	// Want asks the driver to report, in every exchange with a peer, that this member wants Log sealed. It applies
	// until the next Want. If None is set, the member wants no log sealed.
	Want struct {
		Log  uint64
		None bool
	}
	// Opened reports that the next log is open. Blocks are the blocks above the final one, up to the log's start. The
	// driver persists Message and Blocks, stops the old orderer, replies with Begun, and starts the new log's orderer.
	// After a crash, it passes Message as Config.Opened and delivers Blocks before any block from the orderer.
	Opened struct {
		Message *ledger.OpeningMessage // includes the certificate
		Blocks  []*Pending
	}
	// FetchBlock asks the driver to fetch a missing block that a quorum voted for or that an opening starts at. The
	// driver requests it from peers by hash and passes it back as Fetched. If the height is final at a peer, the driver
	// may catch up from tiles instead. The machine repeats the request until it has the block.
	FetchBlock struct {
		Height uint64
		Header ledger.Hash
	}
	// Equivocation reports that one key signed two headers for the same log, height and view. The driver stores the
	// proof on disk, and must not let that member lead.
	Equivocation struct{ A, B ledger.SignedHeader }
	// DoubleVote reports that a member cast two contradicting votes. The driver keeps the proof.
	DoubleVote struct{ A, B ledger.SignedLogVote }
)

func (Sign) output()         {}
func (Release) output()      {}
func (Finalise) output()     {}
func (Refresh) output()      {}
func (Discarded) output()    {}
func (Conflict) output()     {}
func (Diverged) output()     {}
func (SendVote) output()     {}
func (SendSeal) output()     {}
func (Propose) output()      {}
func (SendOpening) output()  {}
func (Want) output()         {}
func (Opened) output()       {}
func (FetchBlock) output()   {}
func (Equivocation) output() {}
func (DoubleVote) output()   {}
