package ledger

import (
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// Operations on contracts.
const (
	OpCall      Op = 8
	OpAppoint   Op = 11
	OpCallRight Op = 13
	OpDeploy    Op = 81 // only in genesis or in a proposal
	OpSource    Op = 82 // in genesis, or signed by a member
)

// Limits of calls. Package contract has the others.
const (
	MaxCallSignatures = 4
	MinCallWork       = 500 // the lowest work limit that a transaction may declare
	// the work that an organisation or a member's governance key may declare in one UTC day
	DailyWork       = 100_000_000_000
	AppointmentWork = 10_000 // charged against DailyWork for each role or call right that is given
)

// A Call runs a command of a contract. Its transaction declares a work limit and is signed by one service key.
type Call struct {
	Contract  string  `cbor:"1,keyasint"`
	Business  string  `cbor:"2,keyasint,omitempty"` // groups the calls of one order or case; it need not be unique
	Command   string  `cbor:"3,keyasint"`
	Arguments []byte  `cbor:"4,keyasint,omitempty"` // a record; see contract.EncodeValue
	Signed    *Signed `cbor:"5,keyasint,omitempty"`
}

// Signed holds the detached signatures of a call, and the terms that they cover besides the call itself. The ledger
// executes a call with the same [Call.Message] only once.
type Signed struct {
	Nonce      [16]byte        `cbor:"1,keyasint"`
	Expires    Millis          `cbor:"2,keyasint"` // the block's time must be earlier
	Submitter  string          `cbor:"3,keyasint"` // the short name of the only organisation that may submit the call
	Signatures []CallSignature `cbor:"4,keyasint,omitempty"`
}

// A CallSignature is a signature over [Call.Message], in the same form as a transaction's.
type CallSignature struct {
	_         struct{} `cbor:",toarray"`
	SPKI      []byte
	Alg       int64
	Signature []byte
}

// CallContext starts every message that a detached signature covers.
const CallContext = "quorate/call/1\n"

// Message returns the bytes that the detached signatures cover. c.Signed must not be nil.
func (c *Call) Message(channel Hash) []byte {
	s := c.Signed
	content := []any{channel, c.Contract, c.Business, c.Command, c.Arguments, s.Nonce, s.Expires, s.Submitter}
	return append([]byte(CallContext), Encode(content)...)
}

// Sign adds a detached signature by the key with this SubjectPublicKeyInfo, or replaces that key's earlier one.
func (c *Call) Sign(channel Hash, signer Signer, spki []byte) error {
	if c.Signed == nil || Sum(spki) != signer.KeyID() {
		return errors.New("signing a call requires its nonce, expiry and submitter, and the signer's public key")
	}
	others := slices.DeleteFunc(slices.Clone(c.Signed.Signatures), func(s CallSignature) bool {
		return Sum(s.SPKI) == signer.KeyID()
	})
	if len(others) >= MaxCallSignatures {
		return reason.New(reason.TooLarge, "a call has at most %d detached signatures", MaxCallSignatures)
	}
	signature, err := signer.SignCOSE(c.Message(channel))
	if err != nil {
		return fmt.Errorf("signing a call: %w", err)
	}
	c.Signed.Signatures = append(others, CallSignature{SPKI: spki, Alg: signer.Alg(), Signature: signature})
	return nil
}

// Over returns the signature in the form that verifiers of transaction signatures take.
func (s *CallSignature) Over(message []byte) Signature {
	return Signature{KeyID: Sum(s.SPKI), Alg: s.Alg, ToBeSigned: message, Bytes: s.Signature}
}

// SignatureWork returns the work that is charged for verifying the call's detached signatures.
func (c *Call) SignatureWork() (work uint64) {
	if c.Signed == nil {
		return 0
	}
	for _, s := range c.Signed.Signatures {
		work += profile.COSEWeight(s.Alg, s.Signature) * contract.SignatureWork
	}
	return work
}

// Check checks the sizes of the call's fields.
func (c *Call) Check() error {
	switch {
	case !ValidName(c.Contract):
		return fmt.Errorf("%.40q is not the name of a contract", c.Contract)
	case !shortText(c.Command, 1, contract.MaxName):
		return fmt.Errorf("a command's name has 1 to %d bytes of UTF-8", contract.MaxName)
	case !shortText(c.Business, 0, contract.MaxBusiness):
		return fmt.Errorf("a business id has at most %d bytes of UTF-8", contract.MaxBusiness)
	case len(c.Arguments) > contract.MaxArguments:
		return fmt.Errorf("the arguments are larger than %d bytes", contract.MaxArguments)
	case c.Signed == nil:
		return nil
	case !ValidName(c.Signed.Submitter):
		return fmt.Errorf("%.40q is not the name of an organisation", c.Signed.Submitter)
	case len(c.Signed.Signatures) > MaxCallSignatures:
		return fmt.Errorf("a call has at most %d detached signatures", MaxCallSignatures)
	}
	for _, s := range c.Signed.Signatures {
		if len(s.SPKI) > profile.MaxSPKI || len(s.Signature) > profile.MaxSignature {
			return errors.New("a detached signature or its key is too large")
		}
	}
	return nil
}

func shortText(s string, least, most int) bool {
	return len(s) >= least && len(s) <= most && utf8.ValidString(s)
}

// A CallFile carries a call from signer to signer.
type CallFile struct {
	_       struct{} `cbor:",toarray"`
	Channel Hash
	Call    Call
}

const callBlock = "QUORATE CALL"

// MaxCallFile is the size limit of a call file, in bytes.
const MaxCallFile = 2 * MaxBody

// Format returns the file as PEM (RFC 7468) with the label QUORATE CALL.
func (f *CallFile) Format() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: callBlock, Bytes: Encode(f)})
}

// ParseCallFile reads a call file. It does not verify the signatures. The error has the code reason.Malformed.
func ParseCallFile(data []byte) (*CallFile, error) {
	block, _ := pem.Decode(data[:min(len(data), MaxCallFile)])
	if block == nil || block.Type != callBlock {
		return nil, reason.New(reason.Malformed, "want a PEM block %s", callBlock)
	}
	f := new(CallFile)
	if err := Decode(block.Bytes, f); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if err := f.Call.Check(); err != nil {
		return nil, reason.New(reason.Malformed, "%v", err)
	}
	if f.Call.Signed == nil {
		return nil, reason.New(reason.Malformed, "the call has no nonce, expiry and submitter")
	}
	return f, nil
}

// TotalWork returns the work that the transaction declares. Its organisation or member is charged this much whatever
// the verdicts are, because the bodies of refused operations are not on the log.
func (t *Tx) TotalWork() uint64 { return t.Work * uint64(len(t.Bodies)) }

// CallWork returns the work limit of each of the transaction's calls. Only a proposal can use more than MaxCallWork.
func (t *Tx) CallWork() uint64 { return min(t.Work, contract.MaxCallWork) }

func (t *Tx) checkWork() error {
	switch {
	case t.Work == 0:
	case t.Work < MinCallWork || t.Work > contract.MaxBlockWork:
		return fmt.Errorf("the work limit must be %d to %d", MinCallWork, contract.MaxBlockWork)
	case t.TotalWork() > contract.MaxBlockWork:
		return fmt.Errorf("the transaction declares %d units of work, at most %d", t.TotalWork(), contract.MaxBlockWork)
	}
	return nil
}

// A CallEffect records the outcome of an accepted call.
type CallEffect struct {
	Version   uint64      `cbor:"1,keyasint"`           // version of the contract that ran
	Submitter string      `cbor:"2,keyasint"`           // the short name of the organisation that paid
	Work      uint64      `cbor:"3,keyasint"`           // work that the call used
	Writes    uint16      `cbor:"4,keyasint,omitempty"` // the number of write entries that follow
	Result    []byte      `cbor:"5,keyasint,omitempty"`
	Events    []CallEvent `cbor:"6,keyasint,omitempty"`
}

// A CallEvent is an event that a command emitted.
type CallEvent struct {
	_     struct{} `cbor:",toarray"`
	Name  string
	Value []byte
}

// A CallOutcome is the part of a verdict that only calls have.
type CallOutcome struct {
	Work   uint64 // work that the call used; 0 if it is no longer known
	Writes uint16
	Result []byte // set if the call was accepted
	// Message explains a refusal. It is not on the log, so only the node that executed the call while the caller was
	// waiting can report it.
	Message string
}

// A WriteEntry records that a call set or deleted a key. A call's writes follow its own entry, sorted by key. The
// entry's status is good while the value is current, and revoked once it is overwritten.
type WriteEntry struct {
	Call     uint64 `cbor:"1,keyasint"` // the index of the call's entry
	Contract string `cbor:"2,keyasint"`
	Key      []byte `cbor:"3,keyasint"`
	Value    []byte `cbor:"4,keyasint,omitempty"` // empty if the key is deleted
	Previous uint64 `cbor:"5,keyasint,omitempty"` // the index of the write that this one replaces, or 0
	Time     Millis `cbor:"6,keyasint"`           // block time
}

// Encode returns the encoded log entry.
func (l *WriteEntry) Encode() []byte { return encodeEntry(KindWrite, l) }

// WritesOf returns the number of write entries that follow the entry of the operation at a position.
func (l *TxEntry) WritesOf(position int) uint16 {
	if position >= len(l.Writes) {
		return 0
	}
	return l.Writes[position]
}

// Verdicts returns the verdicts of the transaction entry at an index, with the indexes of the accepted operations.
func (l *TxEntry) Verdicts(index uint64) []Verdict {
	verdicts := make([]Verdict, len(l.Codes))
	next := index + 1
	for i, code := range l.Codes {
		verdicts[i].Code = code
		if code == reason.Accepted {
			verdicts[i].LogIndex = next
			next += 1 + uint64(l.WritesOf(i))
		}
	}
	return verdicts
}
