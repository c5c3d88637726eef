package commit

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Statement is what a member says by a cosignature: these leaves follow from the rules in force, and are
// consistent with everything I signed before.
type Statement struct {
	Log    uint64 // in the checkpoint's origin: the log that is open, which may be later than the header's
	Height uint64
	Size   uint64
	Root   ledger.Hash
	Header ledger.Hash // hash of the header at Height
	Time   uint64      // seconds since 1970, as cosignatures have it
}

// Signed is a statement with this member's cosignature. The newest is the signer memory.
type Signed struct {
	Statement
	Signature tlog.Signature
}

// Promises are what binds a member beside its newest cosignature. They are in the signer memory, and replace what is
// there as a whole. They are nil until the member has promised something.
type Promises struct {
	Sealed      uint64                    `cbor:"1,keyasint"`           // in logs below this number it votes and cosigns never again
	Log         uint64                    `cbor:"2,keyasint"`           // that Votes and Opening are of
	Votes       []Voted                   `cbor:"3,keyasint"`           // above the final height, ascending; at most MaxVotes
	Opening     *ledger.Hash              `cbor:"4,keyasint,omitempty"` // hash of the opening of Log that it voted for
	Certificate *ledger.QuorumCertificate `cbor:"5,keyasint,omitempty"` // the newest that it has relied on
	Position    *ledger.Position          `cbor:"6,keyasint,omitempty"` // in the seal of log Sealed-1: it seals a log once
}

// Voted is a vote for a block.
type Voted struct {
	_      struct{} `cbor:",toarray"`
	Height uint64
	Header ledger.Hash
}

// MaxVotes bounds Promises.Votes.
const MaxVotes = 4 * ledger.MaxPending

// Input is something that happened.
type Input interface{ input() }

type (
	// Deliver is the next block of the orderer's sequence, of the log that is open.
	Deliver struct {
		Block *ledger.Block
		Index uint64 // the orderer's
	}
	// Remembered says that what a Sign asked for is made and durable in the signer memory. What was not asked for is
	// empty.
	Remembered struct {
		Signed Signed // Size 0: no cosignature
		Votes  []ledger.SignedLogVote
		Seal   *ledger.SignedSeal
	}
	// Cosigned brings a peer's cosignature, not yet verified.
	Cosigned struct {
		Checkpoint tlog.Checkpoint
		Signature  tlog.Signature
	}
	// Persisted says that everything up to a height is durable and published.
	Persisted struct{ Height uint64 }
	// Tick says that time passed. At least once a second, and after every change of Heard.
	Tick struct {
		Heard   int  // members of the set in force that this one heard within the last seconds, itself included
		Waiting bool // transactions were taken here that a leader has put into no block for long, though they are valid
	}

	// Vote brings a peer's vote, parsed (ledger.ParseVoteMessage) and not yet verified.
	Vote struct{ Message *ledger.VoteMessage }
	// Sealed brings a peer's seal, parsed and not yet verified.
	Sealed struct{ Message *ledger.SealMessage }
	// Opening brings an opening, parsed and not yet verified: a peer's, with or without certificate, or the own one
	// that Propose asked for.
	Opening struct{ Message *ledger.OpeningMessage }
	// Wanted says which log a member wants sealed, as it said itself on its authenticated connection; last word only.
	// None: it wants none.
	Wanted struct {
		Member string // cosigner name
		Log    uint64
		None   bool
	}
	// Fetched brings a block that Stray asked for, by its hash. Anybody may have sent it.
	Fetched struct{ Block *ledger.Block }
	// Begun says that an Opened is durable and the old orderer is stopped: from here on no Deliver is of an older log.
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

// Output is something the driver must do, in order.
type Output interface{ output() }

type (
	// Sign: in ONE durable write of the signer memory, take over Promises, and make what else is asked for; then feed
	// Remembered with all of it. If that fails, stop. Nothing of it may leave before it is durable. There is at most
	// one Sign without its Remembered.
	Sign struct {
		Statement Statement // to cosign by Key; Size 0: no cosignature, and the memory keeps the one it has
		Key       tlog.VKey
		Votes     []*ledger.LogVote // to sign by the block key that each names
		Seal      *ledger.Seal      // to sign by the block key that it names
		Promises  *Promises         // nil: those in the memory stay
	}
	// Release: send this member's signature to all peers. It is remembered.
	Release struct{ Signed Signed }
	// Finalise: make the blocks, then the note, durable and public; then feed Persisted. The checkpoint's origin says
	// in which log. An Index of 0 is of a block that no orderer delivered here: the driver keeps the index that it has.
	Finalise struct {
		Blocks     []*Pending
		Checkpoint tlog.Checkpoint
		Cosigners  []tlog.Signature
	}
	// Refresh: publish the final checkpoint with newer cosignatures. Where the member set changes, or the origin is
	// another than that of the stored note (the next log begins where the last one ended), durably: this member signs
	// other things afterwards, and whoever needs this signature must still find it here after a crash.
	Refresh struct {
		Checkpoint tlog.Checkpoint
		Cosigners  []tlog.Signature
	}
	// Repool: the block had no effect; its transactions are still to be ordered.
	Repool struct {
		Header ledger.Hash // zero of several blocks
		Txs    []*ledger.Parsed
		Why    error
	}
	// Conflict: a member cosigned a log that contradicts this node's. Keep it: it is evidence of who is at fault, the
	// member or this node. At most one for each member and height.
	Conflict struct {
		Checkpoint tlog.Checkpoint
		Signature  tlog.Signature
	}
	// Diverged: this node computed another history than it, or the quorum, signed. It never signs again.
	Diverged struct{ Why error }

	// SendVote: send this member's vote to all peers. It is remembered. The machine asks again while it matters.
	SendVote struct{ Message *ledger.VoteMessage }
	// SendSeal: send this member's seal to all peers. It is remembered. The machine asks again while it matters.
	SendSeal struct{ Message *ledger.SealMessage }
	// Propose: sign the opening by the block key that it names, feed it back as Opening, and send it to all peers.
	// Nothing need be durable.
	Propose struct{ Opening *ledger.Opening }
	// SendOpening: send an opening to all peers: one proposed, or one with its certificate. The machine asks again
	// while it matters.
	SendOpening struct{ Message *ledger.OpeningMessage }
	// Want: on every exchange with a peer say that this member wants this log sealed, until the next Want. None: it
	// wants none.
	Want struct {
		Log  uint64
		None bool
	}
	// Opened: the next log is open. Make the message and the blocks durable (blocks are those above final, up to the
	// start), stop the orderer, feed Begun, then start the orderer of that log at the start. After a crash
	// Config.Opened is this message, and the blocks are delivered before anything the orderer has.
	Opened struct {
		Message *ledger.OpeningMessage // with its certificate
		Blocks  []*Pending
	}
	// Stray: a quorum voted for a header that this member lacks, or an opening starts there. Ask peers for the block of
	// this hash, or catch up by tiles if one has that height final. What a peer sends is fed as Fetched. The machine
	// asks again while it lacks it.
	Stray struct {
		Height uint64
		Header ledger.Hash
	}
	// Equivocation: one key signed two headers of one log, height and view. Keep it on disk: proof. Its owner must not
	// lead.
	Equivocation struct{ A, B ledger.SignedHeader }
	// DoubleVote: one member voted twice where it may vote once. Keep it: proof.
	DoubleVote struct{ A, B ledger.SignedLogVote }
)

func (Sign) output()         {}
func (Release) output()      {}
func (Finalise) output()     {}
func (Refresh) output()      {}
func (Repool) output()       {}
func (Conflict) output()     {}
func (Diverged) output()     {}
func (SendVote) output()     {}
func (SendSeal) output()     {}
func (Propose) output()      {}
func (SendOpening) output()  {}
func (Want) output()         {}
func (Opened) output()       {}
func (Stray) output()        {}
func (Equivocation) output() {}
func (DoubleVote) output()   {}
