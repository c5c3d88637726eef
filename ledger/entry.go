package ledger

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// Kind is the type of a log entry. The values are part of the wire format and must not be renumbered.
type Kind uint64

const (
	KindTx      Kind = 1
	KindOp      Kind = 2
	KindEpoch   Kind = 3
	KindOpening Kind = 4
	KindWrite   Kind = 5
)

// TxEntry is the log entry for an authenticated transaction. It records the result code of each operation.
type TxEntry struct {
	Envelope []byte        `cbor:"1,keyasint"`
	Codes    []reason.Code `cbor:"2,keyasint"` // one per operation
	// Writes has the number of write entries after each operation. It is absent if there are none.
	Writes []uint16 `cbor:"3,keyasint,omitempty"`
}

// OpEntry is the log entry for an accepted operation.
type OpEntry struct {
	Tx       uint64  `cbor:"1,keyasint"` // log index of the transaction's entry
	Position uint64  `cbor:"2,keyasint"` // position of the operation in the transaction
	Body     []byte  `cbor:"3,keyasint"`
	Effects  Effects `cbor:"4,keyasint"`
}

// Values of [Effects.Evidence], which says what entitles a certificate to its names.
const (
	EvidenceLine  uint64 = 1 // signed by a line key of the namespace's owner
	EvidenceChain uint64 = 2 // issued by the owner's registered CA
	EvidenceToken uint64 = 3 // signed by a single-use token key of the owner
	EvidenceOwner uint64 = 4 // a rekey signed by the owner's admins
	// EvidenceOperator means that only an operator endorses a foreign device.
	EvidenceOperator uint64 = 5
)

// Values of [Effects.Possession], which says how possession of the private key was proved.
const (
	PossessionSelf  uint64 = 1 // the certificate's self-signature, which can be replayed
	PossessionProof uint64 = 2 // a single-use signature over ProofMessage
	// PossessionRequest means that the key of a CA-issued certificate signed the transaction, which cannot be replayed.
	PossessionRequest uint64 = 4
	// PossessionAttested means that an operator states that it checked an enrolment protocol's proof, or that a line
	// key states that it checked a certificate request. The ledger does not see that proof.
	PossessionAttested uint64 = 5
	// PossessionNone means that possession was not shown: a line key submitted a certificate that a CA issued.
	PossessionNone uint64 = 6
)

// Authority is the role in which a signer changed a status. Higher values have more authority.
type Authority uint64

const (
	BySelf    Authority = 1 // the certificate's own key
	ByLineKey Authority = 2 // a line key or a service key
	ByHolder  Authority = 3
	ByOwner   Authority = 4 // the owner's admin keys, m of n
	ByQuorum  Authority = 5 // governance keys of a quorum of members
)

func (a Authority) String() string {
	switch a {
	case BySelf:
		return "the key itself"
	case ByLineKey:
		return "line key"
	case ByHolder:
		return "holder"
	case ByOwner:
		return "owner"
	case ByQuorum:
		return "quorum"
	}
	return fmt.Sprintf("authority %d", uint64(a))
}

// Effects are the results of validating an operation. They are stored in the log entry, so that a node can apply the
// entry to its state without validating it again.
type Effects struct {
	Owner      *OrgID  `cbor:"1,keyasint,omitempty"`
	Evidence   uint64  `cbor:"2,keyasint,omitempty"`
	Protection *uint64 `cbor:"3,keyasint,omitempty"` // 0 unknown, 1 secure element, 2 attested
	Possession uint64  `cbor:"4,keyasint,omitempty"`
	Runs       []Run   `cbor:"5,keyasint,omitempty"`
	Endorser   *Hash   `cbor:"6,keyasint,omitempty"` // key id of the endorsing line key or CA
	Namespaces []OrgID `cbor:"7,keyasint,omitempty"`
	Profile    uint64  `cbor:"8,keyasint,omitempty"`
	Device     *Hash   `cbor:"9,keyasint,omitempty"`
	Time       Millis  `cbor:"10,keyasint"` // block time
	// set for a manifest and for the publications that it endorses
	Batch *BatchID `cbor:"11,keyasint,omitempty"`
	// the organisation that now holds the device, if not its owner
	HolderID        *OrgID `cbor:"12,keyasint,omitempty"`
	ProtocolVersion uint64 `cbor:"13,keyasint"` // protocol version under which it was validated
	// Authority is set for a status change, a lifecycle event or the registration of a line key.
	Authority Authority `cbor:"14,keyasint,omitempty"`
	// Members lists the numbers of the members that proposed or voted.
	Members  []uint64 `cbor:"15,keyasint,omitempty"`
	Decision Decision `cbor:"16,keyasint,omitempty"` // set for a deciding vote

	// BulkRevocations is set for a bulk revocation, and for a vote that enacted any. Applying the entry recomputes the
	// same list.
	BulkRevocations []BulkRevocationEffect `cbor:"20,keyasint,omitempty"`

	Call *CallEffect `cbor:"22,keyasint,omitempty"` // set for a contract call
	// id of the service key that published an operator certificate
	ServiceKey *Hash `cbor:"26,keyasint,omitempty"`

	// Unproven is set for a publication whose certificate is in an unproven record.Key. See [Effects.TargetOf].
	Unproven bool `cbor:"27,keyasint,omitempty"`
	// Serial is the device serial of a publication whose CA has an [Identifier]. See [Effects.SerialOf].
	Serial string `cbor:"28,keyasint,omitempty"`
	// Foreign is set for a foreign device and for its operator certificates: the device's vendor took no part.
	Foreign bool `cbor:"29,keyasint,omitempty"`
	// PrivateNames lists the DNS names of an operator certificate that lie in no namespace, in the certificate's order.
	// The ledger does not endorse them, even if their namespace is registered later.
	PrivateNames []string `cbor:"30,keyasint,omitempty"`
	// ChallengeOnly is set for an operator certificate that has the extension profile.ExtChallengeOnly.
	ChallengeOnly bool `cbor:"31,keyasint,omitempty"`
	// Advance is set for a publication that starts revoked or suspended. See [Effects.FirstStatus].
	Advance *AdvanceEffect `cbor:"32,keyasint,omitempty"`
	// Overruled is set for a rekey whose new key inherits an activation that a quorum has made dependent again. Readers
	// could not tell that from the new key's certificates, which the quorum's bulk revocation does not cover.
	Overruled bool `cbor:"33,keyasint,omitempty"`
	// Unfinished is set for a key's report of its compromise that has stopped at its limit of work. Some of the key's
	// certificates may still be good, and the next report continues with those.
	Unfinished bool `cbor:"34,keyasint,omitempty"`
}

// A Run sets the status of Count consecutive log entries, starting at index First.
type Run struct {
	_      struct{} `cbor:",toarray"`
	First  uint64
	Count  uint64
	Status Status
}

// An Epoch is the last log entry of a block. It commits to the block's header and to the status of all earlier entries.
type Epoch struct {
	Header          SignedHeader `cbor:"1,keyasint"`
	First           uint64       `cbor:"2,keyasint"` // log index of the block's first entry
	StatusRoot      Hash         `cbor:"3,keyasint"` // root of the status chunks for all entries before this one
	ProtocolVersion uint64       `cbor:"4,keyasint"`
	MemberSet       Hash         `cbor:"5,keyasint"`
	Unlogged        []Unlogged   `cbor:"6,keyasint"`           // transactions of the block that have no log entry
	Keys            *Hash        `cbor:"7,keyasint,omitempty"` // reserved: key dictionary root
	// QuorumRevocations is record.Channel.QuorumRevocationsHash after this block. A quorum's bulk revocation can end
	// an activation's independence without changing a status, so a reader of snapshots needs proof that it knows all of
	// them.
	QuorumRevocations *Hash `cbor:"9,keyasint,omitempty"`
	// Continuations lists the last MaxContinuations points at which entries may have been lost, oldest first.
	Continuations Continuations `cbor:"10,keyasint,omitempty"`
}

// Unlogged identifies a transaction that is in a block but has no log entry.
type Unlogged struct {
	_         struct{} `cbor:",toarray"`
	Position  uint64
	EntryHash Hash // tlog.LeafHash of the envelope
}

// An Entry is a decoded log entry. Exactly one of the pointers is set.
type Entry struct {
	Kind    Kind
	Tx      *TxEntry
	Op      *OpEntry
	Epoch   *Epoch
	Opening *OpeningEntry
	Write   *WriteEntry
}

// OpeningEntry is the first entry of every log except log 0. It holds the encoded [SignedOpening] that started the log.
type OpeningEntry struct {
	BlockOpening
}

// Encode returns the encoded log entry.
func (l *OpeningEntry) Encode() []byte { return encodeEntry(KindOpening, l.Raw) }

type entryWire struct {
	_       struct{} `cbor:",toarray"`
	Version uint64
	Kind    Kind
	Entry   cbor.RawMessage
}

func encodeEntry(k Kind, payload any) []byte {
	return append([]byte{0x83, 1, byte(k)}, Encode(payload)...) // the encoding of an entryWire
}

// Encode returns the encoded log entry.
func (l *TxEntry) Encode() []byte { return encodeEntry(KindTx, l) }

// Encode returns the encoded log entry.
func (l *OpEntry) Encode() []byte {
	return l.append(append(make([]byte, 0, len(l.Body)+256), 0x83, 1, byte(KindOp)))
}

// Encode returns the encoded log entry.
func (l *Epoch) Encode() []byte { return encodeEntry(KindEpoch, l) }

// ParseEntry decodes a log entry.
func ParseEntry(raw []byte) (*Entry, error) {
	if len(raw) > MaxEntry {
		return nil, fmt.Errorf("the entry is too large: %d bytes", len(raw))
	}
	var w entryWire
	if err := Decode(raw, &w); err != nil {
		return nil, err
	}
	if w.Version != 1 {
		return nil, fmt.Errorf("unsupported entry version %d", w.Version)
	}
	e := &Entry{Kind: w.Kind}
	var payload any
	switch w.Kind {
	case KindTx:
		e.Tx = new(TxEntry)
		payload = e.Tx
	case KindOp:
		e.Op = new(OpEntry)
		payload = e.Op
	case KindEpoch:
		e.Epoch = new(Epoch)
		payload = e.Epoch
	case KindWrite:
		e.Write = new(WriteEntry)
		payload = e.Write
	case KindOpening:
		o := new(OpeningEntry)
		e.Opening = o
		if err := Decode(w.Entry, &o.Raw); err != nil {
			return nil, err
		}
		var err error
		if o.Signed, o.Decoded, err = ParseOpening(o.Raw); err != nil {
			return nil, err
		}
		return e, nil
	default:
		return nil, fmt.Errorf("unknown entry kind %d", w.Kind)
	}
	if err := Decode(w.Entry, payload); err != nil {
		return nil, err
	}
	if err := e.check(); err != nil {
		return nil, err
	}
	return e, nil
}

// IsEpoch reports whether a well-formed log entry is an epoch. It looks only at the first bytes.
func IsEpoch(raw []byte) bool {
	return len(raw) > 3 && raw[0] == 0x83 && raw[1] == 1 && raw[2] == byte(KindEpoch)
}

// IsOpening reports whether a well-formed log entry is an opening. It looks only at the first bytes.
func IsOpening(raw []byte) bool {
	return len(raw) > 3 && raw[0] == 0x83 && raw[1] == 1 && raw[2] == byte(KindOpening)
}

// check enforces the limits that decoding does not.
func (e *Entry) check() error {
	switch {
	case e.Tx != nil && (len(e.Tx.Codes) == 0 || len(e.Tx.Codes) > MaxOperations):
		return fmt.Errorf("invalid number of result codes: %d", len(e.Tx.Codes))
	case e.Tx != nil && len(e.Tx.Writes) > 0 && len(e.Tx.Writes) != len(e.Tx.Codes):
		return fmt.Errorf("%d counts of writes for %d operations", len(e.Tx.Writes), len(e.Tx.Codes))
	case e.Write != nil && (len(e.Write.Key) > contract.MaxKey || len(e.Write.Value) > contract.MaxValue):
		return errors.New("the key or the value of a write is too large")
	case e.Op != nil && len(e.Op.Effects.Runs) > MaxRuns:
		return fmt.Errorf("too many status runs: %d", len(e.Op.Effects.Runs))
	case e.Op != nil && len(e.Op.Effects.BulkRevocations) > MaxProposalBodies:
		return fmt.Errorf("too many bulk revocations: %d", len(e.Op.Effects.BulkRevocations))
	case e.Epoch != nil && len(e.Epoch.Continuations) > MaxContinuations:
		return errors.New("too many continuations")
	case e.Epoch != nil && len(e.Epoch.Unlogged) > MaxUnlogged:
		return errors.New("too many transactions without a log entry")
	}
	if e.Op != nil {
		for _, r := range e.Op.Effects.Runs {
			if r.Status > Revoked {
				return fmt.Errorf("unknown status %d", r.Status)
			}
		}
	}
	return nil
}

// PublishedIn returns the DER certificate that a log entry publishes. It returns nil if the entry is malformed or
// publishes no certificate.
func PublishedIn(entry []byte) []byte {
	if p := PublicationOf(OperationIn(entry)); p != nil {
		return p.Certificate
	}
	return nil
}

// OperationIn returns the arguments of the operation in a log entry, as [ParseBody] does. It returns nil if the entry
// is malformed or is not an operation.
func OperationIn(entry []byte) any {
	e, err := ParseEntry(entry)
	if err != nil || e.Op == nil {
		return nil
	}
	_, args, err := ParseBody(e.Op.Body)
	if err != nil {
		return nil
	}
	return args
}

// ReceiptOf returns the encoded [ReceiptExtra] for a log entry. If the entry publishes a certificate, the extra data
// omits the certificate and der holds it. Otherwise der is nil.
func ReceiptOf(entry []byte) (extra, der []byte, err error) {
	x := ReceiptExtra{Version: 1, Before: entry, After: []byte{}}
	der = PublishedIn(entry)
	if der != nil {
		if x.Before, x.After, err = SplitPublication(entry, der); err != nil {
			return nil, nil, err
		}
	}
	return Encode(x), der, nil
}

// SplitPublication splits a publication's log entry around its certificate, so that entry = before || der || after.
func SplitPublication(entry, der []byte) (before, after []byte, err error) {
	if len(der) == 0 {
		return nil, nil, errors.New("no certificate to split the entry at")
	}
	i := bytes.Index(entry, der)
	if i < 0 {
		return nil, nil, errors.New("the entry does not contain this certificate")
	}
	return entry[:i:i], entry[i+len(der):], nil
}
