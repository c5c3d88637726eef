// Package offer lets several people sign one transaction on separate machines.
//
// An offer is a transaction that still lacks signatures. It travels as a [File]. Its operations, its expiry and the
// keys that must sign are part of the signed bytes, so they are fixed when the offer is written. The file contains
// nothing else: [File.Review] decodes the operations, and takes names only from the ledger.
//
// An offer has one effect, so that a harmful operation cannot hide among many harmless ones (mix.go). The review also
// shows what an operation would take away (losses.go).
package offer

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	// MaxSize is the size limit of a file in bytes. It allows for the transfer of more than a million devices.
	MaxSize = 256 << 20

	// Window is how long before its expiry an offer can be submitted. It is the ledger's limit of 24 hours, less a
	// minute because clocks differ. An offer can be signed at any earlier time.
	Window = time.Duration(ledger.MaxExpiryAhead)*time.Millisecond - time.Minute
)

// Terms are the properties that all transactions of a file share.
type Terms struct {
	Channel ledger.Hash
	Expires time.Time
	Mode    ledger.Mode
	Signers []ledger.Hash // the ids of all keys that must sign
	Before  uint64        // see [ledger.Tx.Before]; required if the operations can bring a device back
}

// A File is a sequence of PEM blocks with one transaction each. It has several only if the operations do not fit in
// one.
type File struct {
	Terms
	// Operations are the decoded operations of all transactions, in order. Each is a pointer such as *ledger.Transfer.
	Operations []any

	parts []*ledger.Offer
}

// New returns an unsigned offer with one transaction for each list of encoded operations. It returns the errors of
// Parse.
func New(t Terms, transactions ...[][]byte) (*File, error) {
	var data []byte
	for _, bodies := range transactions {
		tx := ledger.Tx{
			Channel: t.Channel,
			Mode:    t.Mode,
			Expires: ledger.MillisOf(t.Expires),
			Work:    ledger.ProposalWork(bodies),
			Before:  t.Before,
		}
		rand.Read(tx.Nonce[:])
		data = append(data, ledger.NewOffer(tx, bodies, t.Signers).Format()...)
	}
	return Parse(data)
}

// Split divides encoded operations into as many transactions as the ledger's limits require. Operations that must
// succeed or fail together are never divided.
func Split(bodies [][]byte, mode ledger.Mode, signers int) (transactions [][][]byte) {
	for len(bodies) > 0 {
		n := len(bodies)
		if mode == ledger.EachAlone {
			n = fitting(bodies[:min(n, ledger.OperationsFor(signers))])
		}
		transactions = append(transactions, bodies[:n])
		bodies = bodies[n:]
	}
	return transactions
}

// fitting returns how many of the bodies fit in one transaction, and at least one. Revocations at the start get a
// transaction of their own, which then needs no allowance.
func fitting(bodies [][]byte) int {
	const header = 3 // the CBOR length of a body
	room := ledger.MaxSubmission - ledger.MaxEnvelope - 16
	var weight uint64
	urgent := ledger.IsRevocation(bodies[0])
	for i, body := range bodies {
		if urgent && !ledger.IsRevocation(body) {
			return i
		}
		room -= len(body) + header
		weight += ledger.Weight(body)
		if i > 0 && (room < 0 || weight > ledger.MaxWeight) {
			return i
		}
	}
	return len(bodies)
}

// Parse decodes an offer file. It does not verify the signatures. It refuses a file with an operation that Review
// cannot show, that mixes different effects, or whose transactions differ in their terms or in who has signed. Errors
// have reason codes.
func Parse(data []byte) (*File, error) {
	if len(data) > MaxSize {
		return nil, reason.New(reason.TooLarge, "the offer has %d bytes; the limit is %d", len(data), MaxSize)
	}
	f := &File{}
	effects := map[string]*tally{}
	for text := range bytes.SplitAfterSeq(data, []byte("-----END QUORATE OFFER-----\n")) {
		if len(text) == 0 && len(f.parts) > 0 {
			break
		}
		part, err := ledger.ParseOffer(text)
		if err != nil {
			return nil, err
		}
		if err := f.add(part, effects); err != nil {
			return nil, err
		}
	}
	if err := f.checkMix(effects); err != nil {
		return nil, err
	}
	return f, nil
}

// add appends a transaction, and counts the effects of its operations.
func (f *File) add(part *ledger.Offer, effects map[string]*tally) error {
	tx := part.Tx
	f.parts = append(f.parts, part)
	if len(f.parts) == 1 {
		f.Terms = Terms{Channel: tx.Channel, Expires: tx.Expires.Time(), Mode: tx.Mode, Signers: tx.Signers}
		f.Before = tx.Before
	} else {
		first := f.parts[0].Tx
		if tx.Channel != first.Channel || tx.Expires != first.Expires ||
			!slices.Equal(tx.Signers, first.Signers) || !slices.Equal(part.Missing(), f.Missing()) {
			return reason.New(reason.Malformed, "the transactions of the offer differ in their channel, expiry or signers")
		}
		if tx.Mode != ledger.EachAlone || first.Mode != ledger.EachAlone {
			return reason.New(reason.Malformed, "an all-or-nothing offer must be a single transaction")
		}
	}
	if tx.Before != f.Before || tx.Before == 0 && CanRevive(part.Bodies) {
		return reason.New(reason.OfferUnsupported, "it does not name one log size at which it was written")
	}
	if tx.Work != ledger.ProposalWork(part.Bodies) {
		return reason.New(reason.OfferUnsupported, "the transaction pays for contract calls")
	}
	if needed := ledger.Weight(part.Bodies...); tx.Weight != needed {
		return reason.New(reason.OfferUnsupported, "the transaction declares a weight of %d, not %d", tx.Weight, needed)
	}
	for _, body := range part.Bodies {
		kind, op, err := ledger.ParseBody(body)
		if plan := ledger.ParsePlan(body); plan != nil {
			op = plan
		} else if err != nil {
			return err
		}
		x := describe.Args(op, describe.Names{})
		switch {
		case !x.Offerable:
			return reason.New(reason.OfferUnsupported, "an operation of type %s", kind)
		case x.Err != nil:
			return x.Err
		}
		effect := effectOf(x)
		if effects[effect] == nil {
			effects[effect] = &tally{first: x}
		}
		effects[effect].count++
		f.Operations = append(f.Operations, op)
	}
	return nil
}

// Format returns the contents of the file.
func (f *File) Format() []byte {
	var data []byte
	for _, part := range f.parts {
		data = append(data, part.Format()...)
	}
	return data
}

// Missing returns the ids of the keys that have not signed yet.
func (f *File) Missing() []ledger.Hash { return f.parts[0].Missing() }

// Sign adds the signatures of keys, which must be among f.Signers. After an error, f must be discarded.
func (f *File) Sign(keys ...ledger.Signer) error {
	for _, part := range f.parts {
		for _, key := range keys {
			if err := part.Sign(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckExpiry returns an error with the code reason.Expired if the offer has expired.
func (f *File) CheckExpiry(now time.Time) error {
	if !now.Before(f.Expires) {
		return reason.New(reason.Expired, "the offer expired at %s; write a new one", timestamp(f.Expires))
	}
	return nil
}

// CheckWindow returns an error unless an offer with the given expiry can be submitted now.
func CheckWindow(expiry, now time.Time) error {
	if from := expiry.Add(-Window); now.Before(from) {
		return reason.New(reason.OfferTooEarly, "submit the offer between %s and %s",
			timestamp(from), timestamp(expiry))
	}
	return nil
}

// Submit submits a completely signed offer, and passes each operation with its verified result to each. It may be
// called again after an error, because the ledger executes each transaction only once.
func (f *File) Submit(
	ctx context.Context, c *client.Client, now time.Time, each func(op any, v ledger.Verdict) error,
) error {
	if f.Plan() != nil {
		return reason.New(reason.OfferUnsupported,
			"a recovery plan is not submitted; each member runs quorate node continue execute")
	}
	if missing := len(f.Missing()); missing > 0 {
		return reason.New(reason.OfferIncomplete, "%d of %d keys have signed", len(f.Signers)-missing, len(f.Signers))
	}
	if err := CheckWindow(f.Expires, now); err != nil {
		return err
	}
	rest := f.Operations
	for i, part := range f.parts {
		s, err := part.Submission()
		if err != nil {
			return err
		}
		result, err := c.Transact(ctx, s)
		if err != nil && i > 0 {
			err = fmt.Errorf("%d of %d transactions are done; submit the offer again to continue: %w",
				i, len(f.parts), err)
		}
		if err != nil {
			return err
		}
		for j, v := range result.Verdicts {
			if err := each(rest[j], v); err != nil {
				return err
			}
		}
		rest = rest[len(part.Bodies):]
	}
	return nil
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
