package batch

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// OfferConfig describes the transfer of a batch from one organisation to another.
type OfferConfig struct {
	Client   *client.Client
	From, To ledger.OrgID
	Signers  []ledger.Hash   // the keys of both sides that must sign
	Keys     []ledger.Signer // those of them that sign now
	Expires  time.Time       // the ledger accepts the offer in the 24 hours before this time
	Evidence *ledger.Hash    // optional: the SHA-256 of a delivery note
	Only     Selection       // optional: the serials to offer
}

// WriteOffer writes an offer file for the devices of a batch. The file is a sequence of ledger.Offer, one for each
// transaction. A device that is not published, not good, or not held by From is reported to sink and left out.
func WriteOffer(ctx context.Context, w io.Writer, f *File, cfg OfferConfig, sink Sink) error {
	channel, err := cfg.Client.Channel(ctx)
	if err != nil {
		return err
	}
	send := func(bodies [][]byte) ([]ledger.Verdict, error) {
		tx := ledger.Tx{Channel: channel, Expires: ledger.MillisOf(cfg.Expires)}
		rand.Read(tx.Nonce[:])
		return nil, signAndWrite(w, ledger.NewOffer(tx, bodies, cfg.Signers), cfg.Keys)
	}
	return changer{cfg.transfer, send}.run(ctx, cfg.Client, f, cfg.Only, sink)
}

func (cfg *OfferConfig) transfer(d *client.Device, _ []byte) (x change) {
	switch {
	case d.Status == ledger.Revoked:
		x.Code = reason.RevokedCertificate
	case d.Status != ledger.Good:
		x.Code = reason.SuspendedCert
	case d.Holder != cfg.From:
		x.Code, x.Detail = reason.NotTheHolder, "organisation "+d.Holder.String()+" holds it"
	default:
		x.body = ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{
			Target:   d.Key,
			Previous: d.LastEvent,
			To:       cfg.To,
			Evidence: cfg.Evidence,
		})
	}
	return x
}

func lookUp(ctx context.Context, c *client.Client, keys []ledger.Hash) (devices []*client.Device, err error) {
	err = c.Retry(ctx, func() error {
		devices, err = c.Devices(ctx, keys)
		return err
	})
	return devices, err
}

func signAndWrite(w io.Writer, o *ledger.Offer, keys []ledger.Signer) error {
	if err := sign(o, keys); err != nil {
		return err
	}
	_, err := w.Write(o.Format())
	return err
}

func sign(o *ledger.Offer, keys []ledger.Signer) error {
	for _, k := range keys {
		if err := o.Sign(k); err != nil {
			return err
		}
	}
	return nil
}

// Offers is an offer file that holds nothing but transfers to one organisation, with valid signatures.
type Offers struct {
	To      ledger.OrgID
	Devices int
	Expires time.Time
	Signed  []ledger.Hash // the keys that have signed
	Missing []ledger.Hash // the keys that have yet to sign

	c       *client.Client
	r       io.ReaderAt
	digests []ledger.Hash // of the parts, so that only what was checked is signed
}

// OpenOffers reads a whole offer file and checks it. r must stay open while the result is in use.
func OpenOffers(ctx context.Context, c *client.Client, r io.ReaderAt, now time.Time) (*Offers, error) {
	channel, err := c.Channel(ctx)
	if err != nil {
		return nil, err
	}
	x, keys := &Offers{c: c, r: r}, map[ledger.Hash]*profile.PublicKey{}
	for text := range offerParts(r) {
		o, err := ledger.ParseOffer(text)
		switch {
		case err != nil:
			return nil, err
		case o.Tx.Channel != channel:
			return nil, reason.New(reason.WrongChannel, "the offer is for channel %x", o.Tx.Channel)
		case !now.Before(o.Tx.Expires.Time()):
			return nil, reason.New(reason.Expired, "at %s", o.Tx.Expires.Time().Format(time.RFC3339))
		}
		if err := x.add(o); err != nil {
			return nil, err
		}
		if err := verifySignatures(ctx, c, o, keys); err != nil {
			return nil, err
		}
		x.digests = append(x.digests, ledger.Sum(text))
	}
	if x.Devices == 0 {
		return nil, reason.New(reason.Malformed, "the offer is empty")
	}
	return x, nil
}

// add counts one part of the file, which must have the same terms as the first.
func (x *Offers) add(o *ledger.Offer) error {
	steps, err := transfersIn(o)
	if err != nil {
		return err
	}
	var signed []ledger.Hash
	for _, s := range o.Signatures() {
		signed = append(signed, s.KeyID)
	}
	if x.Devices == 0 {
		x.To, x.Expires, x.Signed, x.Missing = steps[0].To, o.Tx.Expires.Time(), signed, o.Missing()
	}
	if !slices.Equal(signed, x.Signed) || !slices.Equal(o.Missing(), x.Missing) ||
		!o.Tx.Expires.Time().Equal(x.Expires) ||
		slices.ContainsFunc(steps, func(t *ledger.Transfer) bool { return t.To != x.To }) {
		return reason.New(reason.Malformed, "the parts of the offer differ in their recipient, expiry or signers")
	}
	x.Devices += len(steps)
	return nil
}

func transfersIn(o *ledger.Offer) (steps []*ledger.Transfer, err error) {
	for _, body := range o.Bodies {
		_, args, _ := ledger.ParseBody(body)
		t, ok := args.(*ledger.Transfer)
		if !ok {
			return nil, reason.New(reason.BadBody, "the offer holds an operation that is not a transfer")
		}
		steps = append(steps, t)
	}
	return steps, nil
}

// verifySignatures checks the signatures that an offer has. keys caches the registered keys.
func verifySignatures(
	ctx context.Context, c *client.Client, o *ledger.Offer, keys map[ledger.Hash]*profile.PublicKey,
) error {
	for _, s := range o.Signatures() {
		if keys[s.KeyID] == nil {
			k, err := c.Registry().Key(ctx, s.KeyID)
			if errors.Is(err, ledger.ErrNotFound) {
				return reason.New(reason.NotAuthenticated, "key %x", s.KeyID)
			} else if err != nil {
				return err
			}
			if keys[s.KeyID], err = profile.ParseSPKI(k.SPKI); err != nil {
				return err
			}
		}
		if !keys[s.KeyID].VerifyCOSE(s.Alg, s.ToBeSigned, s.Bytes) {
			return reason.New(reason.BadSignature, "by key %x", s.KeyID)
		}
	}
	return nil
}

// offerParts yields the PEM blocks of an offer file. After a read error or an oversized block, it yields the incomplete
// block and stops, so that the caller fails to parse it.
func offerParts(r io.ReaderAt) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		lines := bufio.NewReader(io.NewSectionReader(r, 0, math.MaxInt64))
		var part []byte
		for {
			line, err := lines.ReadSlice('\n')
			part = append(part, line...)
			if err != nil || len(part) > ledger.MaxOfferFile {
				if err != io.EOF || len(part) > 0 {
					yield(part)
				}
				return
			}
			if bytes.HasPrefix(line, []byte("-----END ")) {
				if !yield(part) {
					return
				}
				part = nil
			}
		}
	}
}

// each parses the parts again, runs work on several at once, and passes the results to sink.
func (x *Offers) each(
	ctx context.Context, workers int, work func(context.Context, *ledger.Offer) ([]Result, error), sink Sink,
) error {
	changed, n := errors.New("the offer file changed while it was being read"), 0
	err := pipeline(ctx, workers, offerParts(x.r), func(ctx context.Context, text []byte) ([]Result, error) {
		o, err := ledger.ParseOffer(text)
		if err != nil || !slices.Contains(x.digests, ledger.Sum(text)) {
			return nil, changed
		}
		return work(ctx, o)
	}, func(results []Result) error {
		n++
		return sink.all(results)
	})
	if err == nil && n != len(x.digests) {
		return changed
	}
	return err
}

// Sign writes a copy of the offer file with the signatures of further keys.
func (x *Offers) Sign(ctx context.Context, w io.Writer, keys []ledger.Signer) error {
	return x.each(ctx, 1,
		func(_ context.Context, o *ledger.Offer) ([]Result, error) { return nil, signAndWrite(w, o, keys) }, nil)
}

// Operations returns the encoded transfers, and the mode of their transactions. It holds them all in memory.
func (x *Offers) Operations(ctx context.Context) (bodies [][]byte, mode ledger.Mode, _ error) {
	err := x.each(ctx, 1, func(_ context.Context, o *ledger.Offer) ([]Result, error) {
		bodies, mode = append(bodies, o.Bodies...), o.Tx.Mode
		return nil, nil
	}, nil)
	return bodies, mode, err
}

// List reports the offer's devices, with their serials as the ledger proves them. It refuses those that are no longer
// good or have changed since the offer was made.
func (x *Offers) List(ctx context.Context, sink Sink) error {
	return x.each(ctx, inFlight, x.describe, sink)
}

func (x *Offers) describe(ctx context.Context, o *ledger.Offer) ([]Result, error) {
	steps, err := transfersIn(o)
	if err != nil {
		return nil, err
	}
	keys := make([]ledger.Hash, len(steps))
	for i, t := range steps {
		keys[i] = t.Target
	}
	devices, err := lookUp(ctx, x.c, keys)
	if err != nil {
		return nil, err
	}
	out := make([]Result, len(steps))
	for i, d := range devices {
		if d == nil {
			out[i] = Result{Serial: fmt.Sprintf("key %x", keys[i]), Code: reason.UnknownTarget}
			continue
		}
		switch out[i].Serial = d.Serial; {
		case d.LastEvent != steps[i].Previous:
			out[i].Code = reason.LifecycleChanged
		case d.Status == ledger.Revoked:
			out[i].Code = reason.RevokedCertificate
		case d.Status != ledger.Good:
			out[i].Code = reason.SuspendedCert
		}
	}
	return out, nil
}

// Accept adds the missing signatures and submits the transfers. Each device is transferred or refused on its own.
// Accept may be called again after an interruption, because the ledger remembers the result of each transaction.
func (x *Offers) Accept(ctx context.Context, keys []ledger.Signer, sink Sink) error {
	return x.each(ctx, inFlight, func(ctx context.Context, o *ledger.Offer) ([]Result, error) {
		out, err := x.describe(ctx, o)
		if err != nil {
			return nil, err
		}
		if err := sign(o, keys); err != nil {
			return nil, err
		}
		s, err := o.Submission()
		if err != nil {
			return nil, err
		}
		res, err := x.c.Transact(ctx, s)
		for i, v := range res.Verdicts {
			out[i].Code, out[i].LogIndex = v.Code, v.LogIndex
		}
		return out, err
	}, sink)
}
