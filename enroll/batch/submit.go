package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/ledger/refusal"
	"github.com/quorate-pki/quorate/reason"
)

// inFlight is the number of slices that are processed at once. Some wait for the ledger while the receipts of others
// are fetched and verified.
const inFlight = 6

// A Submitter publishes batches.
type Submitter struct {
	Client *client.Client
	// Uploader is the batch's line key, or a service key of the same organisation with the upload right.
	Uploader ledger.Signer
	// Countersigners are admins of the organisation. They are needed only if the line key or the CA is revoked.
	Countersigners []ledger.Signer
	Now            func() time.Time
}

// Submit publishes a batch, verifies every receipt and appends the receipts to the file at receiptsPath. It returns the
// quotas that were too small for the batch.
//
// Submit may be interrupted at any point and called again. It skips the slices that the receipts file has in full, and
// sends the others again, so that items which were refused get another chance. A certificate that an earlier run
// published has the same result as one that this run publishes.
func (s *Submitter) Submit(ctx context.Context, f *File, receiptsPath string, sink Sink) (short []Shortfall, err error) {
	channel, err := s.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	j, err := openJournal(receiptsPath, f.ID(), channel)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, j.close()) }()
	var refused demand
	work := func(ctx context.Context, p place) (*submitted, error) { return s.submitSlice(ctx, f, p, channel, j) }
	err = pipeline(ctx, inFlight, slices.Values(f.places), work, func(done *submitted) error {
		if done.changed {
			if err := j.append(&done.record); err != nil {
				return fmt.Errorf("saving the receipts: %w", err)
			}
		}
		for _, r := range done.Results {
			if overQuota(r.Code) {
				refused.add(done.byCA)
			}
		}
		return sink.all(done.Results)
	})
	if err != nil || refused.all == 0 {
		return nil, err
	}
	q, err := readQuotas(ctx, s.Client, f.LineKey(), s.Now())
	return q.shortfalls(refused), err
}

// submitted is the outcome of a slice in this run.
type submitted struct {
	record
	changed bool // the receipts file does not have these results
	byCA    bool
}

func (s *Submitter) submitSlice(ctx context.Context, f *File, p place, channel ledger.Hash, j *journal) (*submitted, error) {
	earlier, err := j.earlier(p.digest)
	if err != nil {
		return nil, err
	}
	if earlier != nil && !slices.ContainsFunc(earlier, func(r Result) bool { return !r.Code.OK() }) {
		return &submitted{record: record{Results: earlier}}, nil
	}
	part, err := f.slice(p)
	if err != nil {
		return nil, err
	}
	publisher, items := s.publisher(f, part)
	outcomes, err := publisher.Publish(ctx, channel, items)
	if err != nil {
		return nil, err
	}
	done := &submitted{record: record{Slice: p.digest}, byCA: part.CA != nil}
	if done.Results, err = results(ctx, f, publisher, outcomes); err != nil {
		return nil, err
	}
	if done.changed = !slices.Equal(done.Results, earlier); !done.changed {
		return done, nil
	}
	receipts, trust := make([]Receipt, len(outcomes)), s.Client.Trust()
	for i, o := range outcomes {
		if o.Found != nil {
			receipts[i] = Receipt{Certificate: o.DER, Proof: trust.Portable(o.Found.Receipt)}
		}
	}
	return done, done.pack(receipts)
}

// DryRun reports what Submit would do, and changes nothing. A node validates each slice on its own, so DryRun adds the
// checks that need the whole batch: duplicates in different slices, and quotas. It returns the quotas that are too
// small.
func (s *Submitter) DryRun(ctx context.Context, f *File, sink Sink) ([]Shortfall, error) {
	channel, err := s.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	q, err := readQuotas(ctx, s.Client, f.LineKey(), s.Now())
	if err != nil {
		return nil, err
	}
	var needed demand
	seen, left := newDuplicates(), slices.Clone(q)
	work := func(ctx context.Context, p place) ([]checked, error) { return s.trySlice(ctx, f, p, channel) }
	err = pipeline(ctx, inFlight, slices.Values(f.places), work, func(items []checked) error {
		for _, it := range items {
			// The ledger accepts a second certificate if it has both the serial and the key of the first.
			if bySerial, byKey := seen.add(it.cert); bySerial != byKey {
				it.markDuplicate(bySerial, byKey)
			} else if it.cert != nil {
				needed.add(it.cert.Issued())
				it.Code, it.Detail = left.take(it.cert.Issued())
			}
			if err := sink(it.Result); err != nil {
				return err
			}
		}
		return nil
	})
	return q.shortfalls(needed), err
}

// trySlice asks a node for a dry run of a slice. It parses the certificates that are new and would be published if the
// quotas allowed.
func (s *Submitter) trySlice(ctx context.Context, f *File, p place, channel ledger.Hash) ([]checked, error) {
	part, err := f.slice(p)
	if err != nil {
		return nil, err
	}
	publisher, items := s.publisher(f, part)
	outcomes, err := publisher.Try(ctx, channel, items)
	if err != nil {
		return nil, err
	}
	all, err := results(ctx, f, publisher, outcomes)
	if err != nil {
		return nil, err
	}
	out := make([]checked, len(all))
	for i, o := range outcomes {
		if out[i].Result = all[i]; o.Code == reason.Accepted || overQuota(o.Code) {
			if out[i].cert, err = profile.Read(o.DER); err != nil {
				out[i].Result = failure(o.Name, err)
			}
		}
	}
	return out, nil
}

func (s *Submitter) publisher(f *File, part *slice) (*client.Publisher, []client.Item) {
	items := make([]client.Item, len(part.Items))
	for i, it := range part.Items {
		items[i] = client.Item{Name: it.Serial, DER: it.DER}
	}
	return &client.Publisher{Client: s.Client, Signer: s.Uploader, Countersigners: s.Countersigners, Profile: part.Profile,
		CA: part.caID(), Attested: part.Attested, Manifest: f.manifest(part), Now: s.Now}, items
}

// results converts the outcomes of a slice. It fails if the outcome of an item is not known.
func results(ctx context.Context, f *File, p *client.Publisher, outcomes []client.Outcome) ([]Result, error) {
	asLine := *p
	asLine.Signer = lineKey{id: f.LineKey()}
	explainer, id := refusal.NewExplainer(&asLine), f.ID()
	out := make([]Result, len(outcomes))
	for i, o := range outcomes {
		if o.Err != nil {
			return nil, fmt.Errorf("%s: %w", o.Name, o.Err)
		}
		out[i] = Result{Serial: o.Name, Code: o.Code, Detail: explainer.Detail(ctx, o.DER, o.Code)}
		if o.Found != nil {
			out[i].Leaf = o.Found.Leaf
			if batch := o.Found.Effects.Batch; batch != nil && *batch == id {
				out[i].Code = reason.Accepted
			}
		}
	}
	return out, nil
}

// lineKey identifies the batch's line key to a refusal.Explainer, which needs only its id.
type lineKey struct {
	ledger.Signer
	id ledger.Hash
}

func (k lineKey) KeyID() ledger.Hash { return k.id }
