package wire

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
)

// Event is a log entry in JSON. [Describe] derives all fields except LogIndex from the bytes in Entry. A verifying
// client checks those bytes and calls Describe itself. An operation without a field of its own, such as a
// registration, is only in those bytes; see [Event.Operations].
type Event struct {
	LogIndex    uint64          `json:"log_index"`
	Kind        string          `json:"kind"`  // transaction, epoch, opening, write, or the operation's name
	Entry       []byte          `json:"entry"` // the encoded log entry, base64
	Transaction *Transaction    `json:"transaction,omitempty"`
	Publication *Publication    `json:"publication,omitempty"`
	Change      *StatusChange   `json:"change,omitempty"` // for a lifecycle event, its effect on other entries
	Lifecycle   *LifecycleEvent `json:"lifecycle,omitempty"`
	Epoch       *Epoch          `json:"epoch,omitempty"`
	Opening     *Opening        `json:"opening,omitempty"`
	Proposal    *Proposal       `json:"proposal,omitempty"`
	Vote        *Vote           `json:"vote,omitempty"`
	Call        *Call           `json:"call,omitempty"`
	Write       *Write          `json:"write,omitempty"`
	Batch       *BatchSlice     `json:"batch,omitempty"`

	// bulk revocations that took effect, directly or by this vote
	BulkRevocations []BulkRevocationEffect `json:"bulk_revocations,omitempty"`
}

// BatchSlice is the manifest that precedes some publications of a batch, or the approval of a rework batch.
type BatchSlice struct {
	ID      string `json:"id"`       // of the batch, hex
	LineKey string `json:"line_key"` // key id, hex
}

// Transaction describes the log entry of a transaction.
type Transaction struct {
	ID       string    `json:"id"`      // hex
	Signers  []string  `json:"signers"` // key ids, hex
	Verdicts []Verdict `json:"verdicts"`
}

// Publication describes the log entry of a published certificate, including its endorser, namespaces and evidence.
type Publication struct {
	Certificate string `json:"certificate"` // SHA-256 of the DER, hex
	Profile     uint64 `json:"profile"`
	Owner       string `json:"owner"`        // organisation id
	Endorser    string `json:"endorser"`     // key id of the endorsing line key or CA
	CA          string `json:"ca,omitempty"` // SHA-256 of the endorsing CA certificate, hex
	// id of the service key that published an operator certificate
	ServiceKey string `json:"service_key,omitempty"`
	// SHA-256 of an operator certificate's enrolment message, hex
	Attestation string   `json:"attestation,omitempty"`
	Batch       string   `json:"batch,omitempty"` // id of the batch that it was published in
	Namespaces  []string `json:"namespaces"`      // namespace ids
	Evidence    string   `json:"evidence"`        // line-key, chain, token
	// self-signature, challenge, signed-request, attested, not-shown
	Possession      string    `json:"possession"`
	Protection      string    `json:"protection"`       // unknown, secure-element, attested
	Device          string    `json:"device"`           // device hash
	ProtocolVersion uint64    `json:"protocol_version"` // protocol version under which it was validated
	Time            time.Time `json:"time"`             // block time
	Transaction     uint64    `json:"transaction"`
	// Foreign is set for a foreign device and for its operator certificates: the device's vendor took no part.
	Foreign bool `json:"foreign,omitempty"`
	// PrivateNames lists the DNS names of an operator certificate that have no owner. The ledger does not endorse them.
	PrivateNames []string `json:"private_names,omitempty"`
	// ChallengeOnly is set for an operator certificate whose holder has only passed ACME challenges.
	ChallengeOnly bool `json:"challenge_only,omitempty"`
	// ForeignDevice is set if the entry publishes a foreign device. Certificate is then empty.
	ForeignDevice *ForeignDevice `json:"foreign_device,omitempty"`
	// Advance is the log index of the status in advance with which the certificate started revoked or suspended.
	Advance uint64 `json:"advance,omitempty"`
}

// ForeignDevice is what an operator says about a device whose vendor took no part.
type ForeignDevice struct {
	Name        string `json:"name"`        // VENDOR/SERIAL
	Key         string `json:"key"`         // id of its key record
	Certificate string `json:"certificate"` // SHA-256 of the vendor's certificate, hex
	CA          string `json:"ca"`          // SHA-256 of the vendor's CA certificate, hex
}

// StatusChange describes the log entry of a revocation, suspension or resumption. A status in advance has no Ranges.
type StatusChange struct {
	Action string      `json:"action"` // revoke, suspend, resume
	Scope  string      `json:"scope"`
	Key    string      `json:"key"`    // the target: a key id, the id of an unproven key record, or a TBS hash
	Reason string      `json:"reason"` // RFC 5280 section 5.3.1
	By     string      `json:"by"`
	Ranges []StatusRun `json:"ranges"`
	Time   time.Time   `json:"time"` // block time
	// When the signer believes that the key was compromised; unverified.
	Invalidity  *time.Time `json:"invalidity,omitempty"`
	Transaction uint64     `json:"transaction"`
}

// LifecycleEvent describes the log entry of a step in a device's lifecycle.
type LifecycleEvent struct {
	Step        string    `json:"step"`                  // rekey, transfer, claim, retire, return
	Device      string    `json:"device"`                // device hash
	Key         string    `json:"key"`                   // id of the device's key record before the event
	Previous    uint64    `json:"previous"`              // log index of the previous event, or of the first publication
	Owner       string    `json:"owner"`                 // organisation id
	Holder      string    `json:"holder"`                // id of the organisation that holds the device after the event
	NewKey      string    `json:"new_key,omitempty"`     // id of the key's record after a rekey
	OldKey      bool      `json:"old_key,omitempty"`     // the old key signed the rekey
	Independent bool      `json:"independent,omitempty"` // the activation is independent of the vendor
	By          string    `json:"by"`
	Possession  string    `json:"possession,omitempty"` // proof of possession in an activation or rekey
	Evidence    string    `json:"evidence,omitempty"`   // SHA-256 of a document kept off the ledger, hex
	Time        time.Time `json:"time"`                 // block time
	Transaction uint64    `json:"transaction"`
}

// StatusRun is a range of consecutive log entries that received the same status.
type StatusRun struct {
	First  uint64 `json:"first"`
	Count  uint64 `json:"count"`
	Status string `json:"status"`
}

// Epoch describes the last log entry of a block.
type Epoch struct {
	Height uint64    `json:"height"`
	Time   time.Time `json:"time"`
	First  uint64    `json:"first"` // log index of the block's first entry
}

// Opening describes the first entry of a log that follows a sealed log.
type Opening struct {
	Log      uint64   `json:"log"`      // number of the new log
	From     uint64   `json:"from"`     // number of the log that contains the starting header
	Height   uint64   `json:"height"`   // height of that header; the new log's first block follows it
	Header   string   `json:"header"`   // hash of that header, hex
	Sealed   []string `json:"sealed"`   // ids of the block keys that sealed the previous log, hex, in entry order
	Proposer string   `json:"proposer"` // key id of the block key that proposed the opening, hex
	// Misdated is the time of the sealed log's last block if this opening resets the clock, and otherwise zero.
	Misdated time.Time `json:"misdated,omitzero"`
}

// Describe decodes the log entry with the given log index. It returns an error if the entry is malformed. It does not
// verify that the entry is in the log.
func Describe(index uint64, entry []byte) (Event, error) {
	out := Event{LogIndex: index, Entry: entry}
	e, err := ledger.ParseEntry(entry)
	if err != nil {
		return out, fmt.Errorf("entry %d: %w", index, err)
	}
	switch {
	case e.Tx != nil:
		out.Kind = "transaction"
		out.Transaction, err = describeTx(index, e.Tx)
	case e.Epoch != nil:
		out.Kind = "epoch"
		h, err := e.Epoch.Header.Decode()
		if err != nil {
			return out, fmt.Errorf("entry %d: %w", index, err)
		}
		out.Epoch = &Epoch{h.Height, JSONTime(h.Time), e.Epoch.First}
	case e.Write != nil:
		out.Write = describeWrite(e.Write)
	case e.Opening != nil:
		out.Kind = "opening"
		out.Opening, err = describeOpening(e.Opening.Decoded)
	default:
		err = out.describeOp(e.Op)
	}
	if err != nil {
		return out, fmt.Errorf("entry %d: %w", index, err)
	}
	return out, nil
}

func describeOpening(o *ledger.Opening) (*Opening, error) {
	out := &Opening{
		Log:      o.Log,
		From:     o.Start.Log,
		Height:   o.Start.Height,
		Header:   hex.EncodeToString(o.Start.Header[:]),
		Sealed:   []string{},
		Proposer: hex.EncodeToString(o.Key[:]),
	}
	if o.Reset != nil {
		out.Misdated = o.Reset.From.Time().UTC()
	}
	for i := range o.Seals {
		s, err := o.Seals[i].Decode()
		if err != nil {
			return nil, err
		}
		out.Sealed = append(out.Sealed, hex.EncodeToString(s.Key[:]))
	}
	return out, nil
}

func describeTx(index uint64, tx *ledger.TxEntry) (*Transaction, error) {
	env, err := ledger.ParseEnvelope(tx.Envelope, ledger.ForLedger)
	if err != nil {
		return nil, fmt.Errorf("describing a transaction: %w", err)
	}
	t := &Transaction{
		ID:       hex.EncodeToString(env.ID[:]),
		Signers:  []string{},
		Verdicts: DescribeVerdicts(tx.Verdicts(index)),
	}
	for _, s := range env.Tx.Signers {
		t.Signers = append(t.Signers, hex.EncodeToString(s[:]))
	}
	return t, nil
}

func (out *Event) describeOp(op *ledger.OpEntry) error {
	out.BulkRevocations = describeBulkRevocationEffects(&op.Effects)
	kind, args, err := ledger.ParseBody(op.Body)
	if err != nil {
		return fmt.Errorf("describing an operation: %w", err)
	}
	out.Kind = kind.String()
	switch a := args.(type) {
	case ledger.LifecycleStep:
		return out.describeLifecycle(a, op)
	case *ledger.Publish:
		out.Publication = describePublication(a, op)
	case *ledger.Manifest:
		out.Batch = &BatchSlice{ID: a.Batch().String(), LineKey: hex.EncodeToString(a.LineKey[:])}
	case *ledger.Rework:
		out.Batch = &BatchSlice{ID: a.Batch().String(), LineKey: hex.EncodeToString(a.LineKey[:])}
	case *ledger.Foreign:
		p := describePublication(&ledger.Publish{Profile: a.Profile}, op)
		p.Certificate = ""
		p.ForeignDevice = &ForeignDevice{a.Name(), fmt.Sprintf("%x", a.ID()), hex.EncodeToString(a.Certificate[:]),
			hex.EncodeToString(a.CA[:])}
		out.Publication = p
	case *ledger.Issue:
		out.describeIssue(a, op)
	case *ledger.StatusChange:
		out.Change = describeChange(a, op)
	case *ledger.AdvanceStatus:
		out.Change = describeChange(a.Change(), op)
	case *ledger.Call:
		out.Call = describeCall(a, op)
	case *ledger.Propose:
		out.Proposal = describeProposal(a, proposer(op), op)
	case *ledger.Vote:
		out.Vote = describeVote(a, op)
	}
	return nil
}

func (out *Event) describeLifecycle(step ledger.LifecycleStep, op *ledger.OpEntry) error {
	e := &op.Effects
	target, previous := step.Follows()
	event := &LifecycleEvent{
		Step:        step.Op().String(),
		Key:         hex.EncodeToString(target[:]),
		Previous:    previous,
		By:          e.Authority.String(),
		Time:        JSONTime(e.Time),
		Transaction: op.Tx,
	}
	out.Lifecycle = event
	if e.Device != nil {
		event.Device = hex.EncodeToString(e.Device[:])
	}
	if e.Owner != nil {
		event.Owner = e.Owner.String()
		event.Holder = e.Owner.String()
	}
	if e.HolderID != nil {
		event.Holder = e.HolderID.String()
	}
	if e.Possession != 0 {
		event.Possession = ledger.PossessionName(e.Possession)
	}
	var evidence *ledger.Hash
	switch a := step.(type) {
	case *ledger.Transfer:
		evidence = a.Evidence
	case *ledger.Activate:
		evidence = a.Attested
		event.Independent = a.Frees(e)
	case *ledger.Retire:
		evidence = a.Evidence
	case *ledger.Return:
		evidence = a.Evidence
	case *ledger.Rekey:
		evidence = a.Evidence
		cert, err := profile.Read(a.Certificate)
		if err != nil {
			return err
		}
		id := e.TargetOf(cert.SPKI)
		event.NewKey = hex.EncodeToString(id[:])
		event.OldKey = len(a.SPKI) > 0
		out.Publication = describePublication(ledger.PublicationOf(a), op)
	}
	if evidence != nil {
		event.Evidence = hex.EncodeToString(evidence[:])
	}
	out.describeOthers(step, op)
	return nil
}

func (out *Event) describeIssue(a *ledger.Issue, op *ledger.OpEntry) {
	out.Publication = describePublication(ledger.PublicationOf(a), op)
	out.Publication.Attestation = hex.EncodeToString(a.Evidence[:])
	if key := op.Effects.ServiceKey; key != nil {
		out.Publication.ServiceKey = hex.EncodeToString(key[:])
	}
	out.describeOthers(a, op)
}

// describeOthers sets Change if an operation changed the status of entries other than its own.
func (out *Event) describeOthers(args any, op *ledger.OpEntry) {
	others := *op
	others.Effects.Runs = slices.DeleteFunc(slices.Clone(op.Effects.Runs), func(r ledger.Run) bool {
		return r.First == out.LogIndex
	})
	if c := ledger.ChangeOf(args); c != nil && len(others.Effects.Runs) > 0 {
		out.Change = describeChange(c, &others)
	}
}

func describePublication(p *ledger.Publish, op *ledger.OpEntry) *Publication {
	e := &op.Effects
	sum := sha256.Sum256(p.Certificate)
	out := &Publication{
		Certificate:     hex.EncodeToString(sum[:]),
		Profile:         p.Profile,
		Namespaces:      []string{},
		Evidence:        ledger.EvidenceName(e.Evidence),
		Possession:      ledger.PossessionName(e.Possession),
		Protection:      ledger.ProtectionName(0),
		ProtocolVersion: e.ProtocolVersion,
		Time:            JSONTime(e.Time),
		Transaction:     op.Tx,
		Foreign:         e.Foreign,
		PrivateNames:    e.PrivateNames,
		ChallengeOnly:   e.ChallengeOnly,
	}
	if e.Owner != nil {
		out.Owner = e.Owner.String()
	}
	if e.Endorser != nil {
		out.Endorser = hex.EncodeToString(e.Endorser[:])
	}
	if e.Batch != nil {
		out.Batch = e.Batch.String()
	}
	if e.Advance != nil {
		out.Advance = e.Advance.LogIndex
	}
	if p.CA != nil {
		out.CA = hex.EncodeToString(p.CA[:])
	}
	for _, n := range e.Namespaces {
		out.Namespaces = append(out.Namespaces, n.String())
	}
	if e.Protection != nil {
		out.Protection = ledger.ProtectionName(*e.Protection)
	}
	if e.Device != nil {
		out.Device = hex.EncodeToString(e.Device[:])
	}
	return out
}

func describeChange(c *ledger.StatusChange, op *ledger.OpEntry) *StatusChange {
	e := &op.Effects
	out := &StatusChange{
		Action:      c.Action.String(),
		Scope:       c.Scope.String(),
		Key:         hex.EncodeToString(c.Target[:]),
		Reason:      ledger.ReasonName(c.Reason),
		By:          e.Authority.String(),
		Ranges:      []StatusRun{},
		Time:        JSONTime(e.Time),
		Transaction: op.Tx,
	}
	for _, r := range e.Runs {
		out.Ranges = append(out.Ranges, StatusRun{r.First, r.Count, r.Status.String()})
	}
	if c.Invalidity != nil {
		t := JSONTime(*c.Invalidity)
		out.Invalidity = &t
	}
	return out
}

// maxJSONTime is the last second that RFC 3339 can represent, at the end of the year 9999.
const maxJSONTime ledger.Millis = 253402300799_000

// JSONTime converts a time for JSON, and caps it at maxJSONTime. The signer of a status change can state any time, and
// that must not make the entry impossible to serve. The entry's bytes keep the original value.
func JSONTime(m ledger.Millis) time.Time { return min(m, maxJSONTime).Time() }
