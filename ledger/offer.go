package ledger

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// An Offer is a transaction that is still collecting signatures. The signers pass it on as a file, each adds a
// signature, and the last one submits it. The content, the signers and the expiry are fixed when the offer is created.
type Offer struct {
	Tx      Tx
	Bodies  [][]byte
	payload []byte
	purpose Purpose
	signed  []*coseSignature // in the order of Tx.Signers; nil for a missing signature
}

// NewOffer returns an unsigned offer for the keys whose ids are in signers. It fills in the version, signers, weight
// and body digests of tx.
func NewOffer(tx Tx, bodies [][]byte, signers []Hash) *Offer {
	return newOffer(tx, bodies, signers, ForLedger)
}

func newOffer(tx Tx, bodies [][]byte, signers []Hash, p Purpose) *Offer {
	tx.Version = 1
	tx.Bodies = nil
	tx.Signers = slices.SortedFunc(slices.Values(signers), func(a, b Hash) int { return bytes.Compare(a[:], b[:]) })
	for _, b := range bodies {
		tx.Bodies = append(tx.Bodies, Sum(b))
	}
	if genesis := tx.Channel == (Hash{}); tx.Weight == 0 && !genesis {
		tx.Weight = Weight(bodies...)
	}
	return &Offer{
		Tx:      tx,
		Bodies:  bodies,
		payload: Encode(&tx),
		purpose: p,
		signed:  make([]*coseSignature, len(signers)),
	}
}

// Sign adds a signature by s, or replaces the earlier one by the same key. It fails if s is not one of the offer's
// signers.
func (o *Offer) Sign(s Signer) error {
	i := slices.Index(o.Tx.Signers, s.KeyID())
	if i < 0 {
		return fmt.Errorf("signing a transaction: key %x is not one of its signers", s.KeyID())
	}
	protected := Encode(coseHeader{Alg: s.Alg(), KID: s.KeyID()})
	sig, err := s.SignCOSE(toBeSigned(protected, o.payload, o.purpose))
	if err != nil {
		return fmt.Errorf("signing a transaction: %w", err)
	}
	o.signed[i] = &coseSignature{Protected: protected, Signature: sig}
	return nil
}

// Missing returns the ids of the keys that have not yet signed.
func (o *Offer) Missing() (out []Hash) {
	for i, s := range o.signed {
		if s == nil {
			out = append(out, o.Tx.Signers[i])
		}
	}
	return out
}

// Signatures returns the signatures collected so far. They have not been verified.
func (o *Offer) Signatures() (out []Signature) {
	for _, s := range o.signed {
		if s == nil {
			continue
		}
		var h coseHeader
		if err := Decode(s.Protected, &h); err != nil {
			panic(err) // Sign encoded this header, or ParseOffer checked it
		}
		out = append(out, Signature{
			KeyID:      h.KID,
			Alg:        h.Alg,
			ToBeSigned: toBeSigned(s.Protected, o.payload, o.purpose),
			Bytes:      s.Signature,
		})
	}
	return out
}

// Submission returns the signed transaction. It fails if any signature is missing.
func (o *Offer) Submission() (*Submission, error) {
	if missing := o.Missing(); len(missing) > 0 {
		return nil, fmt.Errorf("signing a transaction: %d signatures are missing, including that of key %x",
			len(missing), missing[0])
	}
	env := envelope{Protected: []byte{}, Payload: o.payload}
	for _, s := range o.signed {
		env.Signatures = append(env.Signatures, *s)
	}
	raw := append(slices.Clone(coseTag), Encode(env)...)
	if _, err := ParseEnvelope(raw, o.purpose); err != nil {
		return nil, fmt.Errorf("signing a transaction: %w", err)
	}
	return &Submission{Envelope: raw, Bodies: o.Bodies}, nil
}

type offerWire struct {
	_          struct{} `cbor:",toarray"`
	Version    uint64
	Payload    []byte
	Bodies     [][]byte
	Signatures []coseSignature
}

const offerBlock = "QUORATE OFFER"

// MaxOfferFile is the maximum size of an offer file, in bytes. It allows for the largest submission in PEM form.
const MaxOfferFile = MaxSubmission/3*4 + MaxSubmission/48 + 256

// Format returns the offer as PEM (RFC 7468) with the label QUORATE OFFER, so that it can be sent as text.
func (o *Offer) Format() []byte {
	w := offerWire{Version: 1, Payload: o.payload, Bodies: o.Bodies, Signatures: []coseSignature{}}
	for _, s := range o.signed {
		if s != nil {
			w.Signatures = append(w.Signatures, *s)
		}
	}
	return pem.EncodeToMemory(&pem.Block{Type: offerBlock, Bytes: Encode(w)})
}

// ParseOffer decodes an offer file and checks its form. It does not verify the signatures. Its errors have reason
// codes.
func ParseOffer(file []byte) (*Offer, error) {
	if len(file) > MaxOfferFile {
		return nil, reason.New(reason.TooLarge, "an offer file of %d bytes, at most %d", len(file), MaxOfferFile)
	}
	block, _ := pem.Decode(file)
	if block == nil || !bytes.Equal(pem.EncodeToMemory(&pem.Block{Type: offerBlock, Bytes: block.Bytes}), file) {
		return nil, reason.New(reason.Malformed, "the file must contain exactly one unmodified PEM block %s",
			offerBlock)
	}
	var w offerWire
	if err := Decode(block.Bytes, &w); err != nil {
		return nil, reason.New(reason.Malformed, "the offer: %v", err)
	}
	if w.Version != 1 {
		return nil, reason.New(reason.Malformed, "unsupported offer version %d", w.Version)
	}
	o := &Offer{Bodies: w.Bodies, payload: w.Payload, purpose: ForLedger}
	if err := Decode(w.Payload, &o.Tx); err != nil {
		return nil, reason.New(reason.Malformed, "the offer: %v", err)
	}
	if err := o.adopt(w.Signatures); err != nil {
		return nil, err
	}
	return o, o.checkForm()
}

// adopt assigns each signature to its signer. The signatures must be distinct and in the order of o.Tx.Signers.
func (o *Offer) adopt(signatures []coseSignature) error {
	o.signed = make([]*coseSignature, len(o.Tx.Signers))
	from := 0
	for _, s := range signatures {
		var h coseHeader
		if err := Decode(s.Protected, &h); err != nil {
			return reason.New(reason.Malformed, "the offer: %v", err)
		}
		i := slices.Index(o.Tx.Signers[from:], h.KID)
		if i < 0 {
			return reason.New(reason.Malformed,
				"the offer: a signature is out of order or is not by one of the signers")
		}
		o.signed[from+i] = &s
		from += i + 1
	}
	return nil
}

// checkForm checks that the offer will be a well-formed transaction once it is fully signed. It substitutes
// placeholders for the missing signatures, so that it can use the parser for submissions.
func (o *Offer) checkForm() error {
	env := envelope{Protected: []byte{}, Payload: o.payload}
	for i, s := range o.signed {
		if s == nil {
			s = &coseSignature{
				Protected: Encode(coseHeader{Alg: AlgEdDSA, KID: o.Tx.Signers[i]}),
				Signature: make([]byte, 64),
			}
		}
		env.Signatures = append(env.Signatures, *s)
	}
	w := submissionWire{Version: 1, Envelope: append(slices.Clone(coseTag), Encode(env)...), Bodies: o.Bodies}
	if _, err := w.parse(o.purpose); err != nil {
		return err
	}
	if len(Encode(w)) > MaxSubmission {
		return reason.New(reason.TooLarge, "the offer: more than %d bytes", MaxSubmission)
	}
	return nil
}
