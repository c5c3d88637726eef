package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/refusal"
	"github.com/quorate-pki/quorate/ledger"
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
	// Countersigners are admins of the organisation. They are needed if the line key or the CA is revoked. With them,
	// the batch also brings stopped devices back, so show them [File.Revivals] first.
	Countersigners []ledger.Signer
	Now            func() time.Time
}

// Submit publishes a batch, verifies every receipt and appends the receipts to the file at receiptsPath. It returns the
// quotas that were too small for the batch. It holds back every device whose key another device of the batch has. If
// the admins have approved the batch as a rework, it replaces the keys of the serials that exist.
//
// Submit may be interrupted at any point and called again. It skips the slices that the receipts file has in full, and
// sends the others again, so that items which were refused get another chance. A certificate that an earlier run
// published has the same result as one that this run publishes, unless it has been revoked or suspended since.
func (s *Submitter) Submit(
	ctx context.Context, f *File, receiptsPath string, sink Sink,
) (short []Shortfall, err error) {
	u, err := f.newUpload(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := u.loadApproval(ctx); err != nil {
		return nil, err
	}
	j, err := openJournal(receiptsPath, f.ID(), u.channel)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, j.close()) }()
	var refused demand
	work := func(ctx context.Context, p extent) (*submitted, error) { return u.submitSlice(ctx, p, j) }
	err = pipeline(ctx, inFlight, slices.Values(f.extents), work, func(done *submitted) error {
		if done.changed {
			if err := j.append(&done.journalRecord); err != nil {
				return fmt.Errorf("saving the receipts: %w", err)
			}
		}
		for _, r := range done.Results {
			if overQuota(r.Code) {
				refused.add(done.byCA)
			}
		}
		return sink.all(done.current)
	})
	// The refusal of a whole transaction is not on the log, and callers give a revoked batch up for good.
	if code, _ := reason.CodeOf(err); code == reason.BatchRevoked {
		revoked, err := Revoked(ctx, s.Client, f.ID())
		if err != nil {
			return nil, err
		}
		if !revoked {
			return nil, reason.New(reason.AnswerNotTrusted,
				"the node refuses batch %s as revoked, but shows no revocation; use another node", f.ID())
		}
	}
	if err != nil {
		return nil, err
	}
	if refused.all == 0 {
		return nil, nil
	}
	q, err := readQuotas(ctx, s.Client, f.LineKey(), s.Now())
	if err != nil {
		return nil, err
	}
	return q.shortfalls(refused), nil
}

// An upload is one run of a Submitter on one file.
type upload struct {
	*Submitter
	f        *File
	channel  ledger.Hash
	owner    ledger.OrgID
	keys     *client.KeyReader
	repeated []bool // for each item, whether another device has its key

	quotaUsedUp atomic.Bool // the ledger has refused an item of this run because of a quota

	// These are the results of File.Contents if the batch is an approved rework.
	root  ledger.Hash
	paths [][]ledger.Hash
}

func (f *File) newUpload(ctx context.Context, s *Submitter) (u *upload, err error) {
	u = &upload{Submitter: s, f: f, keys: s.Client.KeyReader()}
	if u.channel, err = s.Client.Channel(ctx); err != nil {
		return nil, err
	}
	line, err := s.Client.Registry().Key(ctx, f.LineKey())
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, f.signerUnknown(ctx, s.Client)
	} else if err != nil {
		return nil, err
	}
	u.owner = line.Owner
	u.repeated, err = f.repeatedKeys(ctx, s.Client, keysPerPass)
	return u, err
}

// submitted is the outcome of a slice in this run.
type submitted struct {
	journalRecord
	current []Result // the results, with the present statuses
	changed bool     // the receipts file does not have these results
	byCA    bool
}

func (u *upload) submitSlice(ctx context.Context, p extent, j *journal) (*submitted, error) {
	earlier, err := j.earlier(p.digest)
	if err != nil {
		return nil, err
	}
	if earlier != nil && !slices.ContainsFunc(earlier, func(r Result) bool { return !r.Code.OK() }) &&
		!slices.Contains(u.repeated[p.first:][:p.count], true) {
		current, err := u.withStatuses(ctx, earlier, nil)
		return &submitted{current: current}, err
	}
	part, err := u.f.slice(p)
	if err != nil {
		return nil, err
	}
	outcomes, results, err := u.send(ctx, p, part, u.publish)
	if err != nil {
		return nil, err
	}
	done := &submitted{journalRecord: journalRecord{Slice: p.digest, Results: results}, byCA: part.CA != nil}
	done.current, err = u.withStatuses(ctx, results, outcomes)
	if err != nil {
		return nil, err
	}
	done.changed = !slices.Equal(done.Results, earlier)
	if !done.changed {
		return done, nil
	}
	receipts := make([]Receipt, len(outcomes))
	trust := u.Client.Trust()
	for i, o := range outcomes {
		if o.Found != nil {
			receipts[i] = Receipt{Certificate: o.DER, Proof: trust.Portable(o.Found.Receipt)}
		}
	}
	return done, done.pack(receipts)
}

// publish is a sendFunc that publishes. Each refused item costs a part of the organisation's allowance, and a batch may
// be many times larger than the daily quota. So once a quota is used up, publish starts with a dry run, which is free.
// It submits the items only if that accepts one of them.
func (u *upload) publish(p *client.Publisher, ctx context.Context, channel ledger.Hash,
	items []client.Item) ([]client.Outcome, error) {
	if u.quotaUsedUp.Load() {
		tried, err := p.Try(ctx, channel, items)
		needed := func(o client.Outcome) bool { return o.Code == reason.Accepted || o.Err != nil }
		if err == nil && !slices.ContainsFunc(tried, needed) {
			return tried, nil
		}
	}
	outcomes, err := p.Publish(ctx, channel, items)
	if slices.ContainsFunc(outcomes, func(o client.Outcome) bool { return overQuota(o.Code) }) {
		u.quotaUsedUp.Store(true)
	}
	return outcomes, err
}

// DryRun reports what Submit would do, and changes nothing. A node validates each slice on its own, so DryRun adds the
// checks that need the whole batch: duplicates in different slices, and quotas. It returns the quotas that are too
// small.
func (s *Submitter) DryRun(ctx context.Context, f *File, sink Sink) ([]Shortfall, error) {
	u, err := f.newUpload(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := u.loadApproval(ctx); err != nil {
		return nil, err
	}
	q, err := readQuotas(ctx, s.Client, f.LineKey(), s.Now())
	if err != nil {
		return nil, err
	}
	var needed demand
	seen := newDuplicates()
	left := slices.Clone(q)
	err = pipeline(ctx, inFlight, slices.Values(f.extents), u.trySlice, func(items []checked) error {
		for _, it := range items {
			// The ledger accepts a second certificate if it has both the serial and the key of the first.
			if bySerial, byKey := seen.add(it.cert); bySerial != 0 && bySerial != byKey {
				it.markDuplicate(bySerial)
			} else if it.cert != nil && it.Status == ledger.NoStatus { // A status in advance has paid already.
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
func (u *upload) trySlice(ctx context.Context, p extent) ([]checked, error) {
	part, err := u.f.slice(p)
	if err != nil {
		return nil, err
	}
	outcomes, all, err := u.send(ctx, p, part, (*client.Publisher).Try)
	if err != nil {
		return nil, err
	}
	all, err = u.forecast(ctx, part.Items, all, outcomes)
	if err != nil {
		return nil, err
	}
	ca, err := part.registration(client.WithAnnounced(ctx), u.Client) // It only affects the forecast.
	if err != nil {
		return nil, err
	}
	out := make([]checked, len(all))
	for i, o := range outcomes {
		out[i].Result = all[i]
		if o.Code != reason.Accepted && !overQuota(o.Code) {
			continue
		}
		out[i].cert, err = profile.Read(o.DER)
		if err != nil {
			out[i].Result = failure(o.Name, err)
			continue
		}
		if serial, err := ca.Identifier.Serial(out[i].cert, ca.Key); err == nil {
			out[i].cert = out[i].cert.WithSerial(serial)
		}
	}
	return out, nil
}

// A sendFunc works like client.Publisher's method Publish or Try.
type sendFunc func(*client.Publisher, context.Context, ledger.Hash, []client.Item) ([]client.Outcome, error)

// send sends a slice under its manifest. The manifest holds back the items of File.heldBack, and those that replace a
// key. The latter follow as rekeys, in transactions of their own.
func (u *upload) send(ctx context.Context, p extent, part *slice, send sendFunc) ([]client.Outcome, []Result, error) {
	bodies, err := u.rekeys(ctx, p, part)
	if err != nil {
		return nil, nil, err
	}
	publisher := &client.Publisher{
		Client:         u.Client,
		Signer:         u.Uploader,
		Countersigners: u.Countersigners,
		Profile:        part.Profile,
		CA:             part.caID(),
		Attested:       part.Attested,
		Manifest:       u.f.manifest(part),
		Now:            u.Now,
	}
	var items, rekeys []client.Item
	var positions []int // of the rekeys in items
	held := 0
	refusals := u.f.heldBack(part, u.repeated[p.first:])
	for i, it := range part.Items {
		_, refused := refusals[i]
		items = append(items, client.Item{Name: it.Serial, DER: it.DER})
		if refused || bodies[i] != nil {
			publisher.Manifest.Hold(1 + i)
			held++
		}
		if !refused && bodies[i] != nil {
			rekeys = append(rekeys, client.Item{Name: it.Serial, DER: it.DER, Body: bodies[i]})
			positions = append(positions, i)
		}
	}
	outcomes := make([]client.Outcome, len(items))
	if held < len(items) {
		if outcomes, err = send(publisher, ctx, u.channel, items); err != nil {
			return nil, nil, err
		}
	}
	publisher.Manifest = nil
	for _, group := range client.Batches(rekeys) {
		some, err := send(publisher, ctx, u.channel, group)
		if err != nil {
			return nil, nil, err
		}
		for _, o := range some {
			outcomes[positions[0]] = o
			positions = positions[1:]
		}
	}
	out, err := results(ctx, u.f, publisher, outcomes)
	if err != nil {
		return nil, nil, err
	}
	for i, result := range refusals {
		outcomes[i] = client.Outcome{Code: result.Code}
		out[i] = result
	}
	return outcomes, out, adviseRevocation(ctx, u.Client, u.owner, part.Items, out)
}

// results converts the outcomes of a slice. It fails if the outcome of an item is not known.
func results(ctx context.Context, f *File, p *client.Publisher, outcomes []client.Outcome) ([]Result, error) {
	asLine := *p
	asLine.Signer = lineKey{id: f.LineKey()}
	explainer := refusal.NewExplainer(&asLine)
	id := f.ID()
	out := make([]Result, len(outcomes))
	for i, o := range outcomes {
		if o.Err != nil {
			return nil, fmt.Errorf("%s: %w", o.Name, o.Err)
		}
		out[i] = Result{Serial: o.Name, Code: o.Code, Detail: explainer.Detail(ctx, o.DER, o.Code)}
		if o.Found != nil {
			out[i].LogIndex = o.Found.LogIndex
			out[i].Device = o.Found.Effects.Serial
			if batch := o.Found.Effects.Batch; batch != nil && *batch == id {
				out[i].Code = reason.Accepted
			}
			if first := o.Found.Effects.FirstStatus(); first != ledger.Good {
				out[i].Status = first
				out[i].Detail = fmt.Sprintf("published, but %s in advance", first)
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
