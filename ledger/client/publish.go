package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/verify"
)

// Item is a certificate to publish.
type Item struct {
	Name string // for the caller's messages
	DER  []byte
}

// Outcome is what became of an item.
type Outcome struct {
	Item
	Code  reason.Code // proved by the transaction's leaf, but for AlreadyPublished, which Found proves; of Try: told
	Tx    uint64      // leaf of the transaction, proved; what was asked after it must be proved in a larger tree
	Found *Found      // verified receipt, when Code.OK()
	Err   error       // why nothing is known of this item; Code is meaningless then
}

// Publisher cuts certificates into transactions, submits them and checks the receipts.
type Publisher struct {
	Client *Client
	Signer ledger.Signer
	// Countersigners are admins of the owner of the line key, or CA, when that is cut off; else none.
	Countersigners []ledger.Signer
	Profile        uint64
	// CA is the SHA-256 of the registered CA certificate that issued the certificates. Signer is then a line key of
	// the CA's owner, or the key of the one certificate that is published. Nil: Signer is a line key.
	CA *ledger.Hash
	// Manifest, if not nil, endorses exactly the items of the next call. Signer is then the uploader of that batch.
	Manifest *ledger.Manifest
	Whole    bool             // all or nothing, per transaction
	Now      func() time.Time // required; expiry is an hour ahead
}

// perItem is what an item costs in a submission beyond its DER: body framing and digest.
const perItem = 64

// Batches cuts items into runs that fit a transaction each.
func Batches(items []Item) (out [][]Item) {
	var run []Item
	size := 1024 // envelope without digests
	for _, it := range items {
		if n := len(it.DER) + perItem; len(run) > 0 && (size+n > ledger.MaxSubmission || len(run) == ledger.MaxOperations) {
			out = append(out, run)
			run, size = nil, 1024
		}
		run = append(run, it)
		size += len(it.DER) + perItem
	}
	if len(run) > 0 {
		out = append(out, run)
	}
	return out
}

// transaction signs one transaction of publications.
func (p *Publisher) transaction(channel ledger.Hash, items []Item, purpose ledger.Purpose) ([]byte, ledger.Hash, error) {
	tx := ledger.Tx{Channel: channel, Expiry: ledger.MillisOf(p.Now().Add(life))}
	if p.Whole {
		tx.Mode = ledger.AllOrNothing
	}
	rand.Read(tx.Nonce[:])
	var bodies [][]byte
	if p.Manifest != nil {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpBatch, p.Manifest))
	}
	for _, it := range items {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: p.Profile, Certificate: it.DER, CA: p.CA}))
	}
	return signed(tx, bodies, purpose, append(p.Countersigners[:len(p.Countersigners):len(p.Countersigners)], p.Signer)...)
}

// leading is the number of operations that precede the publications in a transaction.
func (p *Publisher) leading() int {
	if p.Manifest != nil {
		return 1
	}
	return 0
}

// signed signs and encodes a transaction. It fails if an operation carries something else in the place of a certificate.
func signed(tx ledger.Tx, bodies [][]byte, purpose ledger.Purpose, signers ...ledger.Signer) ([]byte, ledger.Hash, error) {
	if err := ledger.CheckCertificates(bodies, profile.CheckShape); err != nil {
		return nil, ledger.Hash{}, err
	}
	s, err := ledger.SignTx(tx, bodies, purpose, signers...)
	if err != nil {
		return nil, ledger.Hash{}, err
	}
	env, err := ledger.ParseEnvelope(s.Envelope, purpose)
	if err != nil {
		return nil, ledger.Hash{}, err
	}
	return s.Encode(), env.ID, nil
}

// retryPause is how long a busy node is left alone.
const retryPause = 500 * time.Millisecond

// submit sends the same bytes until a node took them. The result is told.
func (c *Client) submit(ctx context.Context, raw []byte, id ledger.Hash) (res ledger.Result, err error) {
	err = c.patiently(ctx, c.cfg.Wait, func() error {
		res, err = c.Submit(ctx, raw)
		if err == nil && res.ID != id {
			return untrusted("the result is of transaction %x", res.ID)
		}
		return err
	})
	return res, err
}

// waited is what was last said when the wait was over: nobody is asked the same anew.
type waited struct{ error }

func (w waited) Unwrap() error { return w.error }

// patiently sends until no node is busy, the wait is over, or ctx ends.
func (c *Client) patiently(ctx context.Context, wait time.Duration, send func() error) error {
	enough := time.After(wait)
	for {
		err := send()
		if code, _ := reason.CodeOf(err); !errors.Is(err, ledger.ErrBusy) && !errors.Is(err, ledger.ErrHeld) && code != reason.Timeout {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-enough:
			return waited{err}
		case <-time.After(retryPause):
			c.last.Store((c.last.Load() + 1) % int64(len(c.cfg.Nodes))) // one that says for ever that it is not decided yet may lie
		}
	}
}

// Insist asks until the nodes are not too busy to answer, for as long as a submission is sent again.
func (c *Client) Insist(ctx context.Context, ask func() error) error {
	return c.patiently(ctx, c.cfg.Wait, ask)
}

// published is Insist about what is known to be published: who has not heard of it is as good as busy.
func published[T any](ctx context.Context, c *Client, ask func() (T, error)) (v T, err error) {
	err = c.Insist(ctx, func() error {
		if v, err = ask(); errors.Is(err, ledger.ErrNotFound) {
			err = fmt.Errorf("%w: %w", ledger.ErrBusy, err)
		}
		return err
	})
	return v, err
}

// away reports whether an error is that nobody answers, or has room.
func away(err error) bool { return errors.Is(err, ErrNoNode) || errors.Is(err, ledger.ErrBusy) }

// decide submits a transaction of n operations and returns what became of it, proved: the verdicts are those in the
// transaction's leaf, which holds the very envelope that was sent, and accepted operations follow that leaf in order.
// A node that tells other verdicts than it can prove is not trusted with either.
func (c *Client) decide(ctx context.Context, raw []byte, id ledger.Hash, n int) (ledger.Result, error) {
	told, err := c.submit(ctx, raw, id)
	if err != nil {
		return ledger.Result{}, err
	}
	receipt, err := c.Receipt(ctx, told.Leaf)
	if err != nil {
		return ledger.Result{}, fmt.Errorf("proving the verdicts: %w", err)
	}
	proof, _, entry, err := verify.Entry(c.Following(ctx), receipt, nil)
	if err != nil {
		return ledger.Result{}, fmt.Errorf("proving the verdicts: %w", err)
	}
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Tx == nil {
		return ledger.Result{}, untrusted("leaf %d is no transaction", proof.Index)
	}
	env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
	if err != nil || env.ID != id {
		return ledger.Result{}, untrusted("leaf %d is another transaction", proof.Index)
	}
	if len(e.Tx.Codes) != n || len(told.Verdicts) != n || told.Leaf != proof.Index {
		return ledger.Result{}, untrusted("%d verdicts told and %d proved for %d operations", len(told.Verdicts), len(e.Tx.Codes), n)
	}
	out := ledger.Result{ID: id, Leaf: proof.Index, Height: told.Height}
	for i, v := range e.Tx.Verdicts(proof.Index) {
		v.Call = told.Verdicts[i].Call
		if t := told.Verdicts[i]; t.Code != v.Code || (v.Code == reason.Accepted && t.Leaf != v.Leaf) {
			return ledger.Result{}, untrusted("operation %d: told %s in leaf %d, proved %s in leaf %d", i, t.Code, t.Leaf, v.Code, v.Leaf)
		}
		out.Verdicts = append(out.Verdicts, v)
	}
	return out, nil
}

// Publish submits one batch, and verifies the verdicts and every receipt. The error is for the batch as a whole.
func (p *Publisher) Publish(ctx context.Context, channel ledger.Hash, items []Item) ([]Outcome, error) {
	raw, id, err := p.transaction(channel, items, ledger.ForLedger)
	if err != nil {
		return nil, err
	}
	res, err := elsewhere(p.Client, func() (ledger.Result, error) { return p.Client.decide(ctx, raw, id, p.leading()+len(items)) })
	if err != nil {
		return p.refused(ctx, items, err)
	}
	out := make([]Outcome, len(items))
	var leaves []uint64
	var ders [][]byte
	var at []int
	for i, v := range res.Verdicts[p.leading():] {
		out[i] = Outcome{Item: items[i], Code: v.Code, Tx: res.Leaf}
		if v.Code == reason.Accepted {
			leaves, ders, at = append(leaves, v.Leaf), append(ders, items[i].DER), append(at, i)
		}
	}
	lost, err := p.before(ctx, out)
	if err != nil {
		return nil, err
	}
	for i := range out {
		o := &out[i]
		if o.Code != reason.AlreadyPublished || o.Found != nil || o.Err != nil {
			continue
		}
		if o.Err = lost; lost != nil { // no node answers, or has room: the others are not asked about one by one
			continue
		}
		// Who was asked has not heard of it yet.
		if o.Found, o.Err = published(ctx, p.Client, func() (*Found, error) { return p.Client.Find(ctx, o.DER) }); away(o.Err) {
			lost = o.Err
		}
	}
	if len(leaves) == 0 {
		return out, nil
	}
	found, err := published(ctx, p.Client, func() ([]*Found, error) { return p.Client.Receipts(ctx, leaves, ders) })
	if err != nil {
		return nil, fmt.Errorf("checking the receipts: %w", err)
	}
	for k, f := range found {
		out[at[k]].Found = f
	}
	return out, nil
}

// before finds what was published before: what the ledger says so of, and what it refuses now because who vouched may
// do so no more, or because of the others in its transaction. Who runs an interrupted run again is told what he has,
// and not what he may no more. lost is why the former are not known, err why the latter are not: all of a transaction
// is refused then.
func (p *Publisher) before(ctx context.Context, out []Outcome) (lost, err error) {
	lost = note(ctx, out, p.Client.LookupAgain, func(c reason.Code) bool { return c == reason.AlreadyPublished })
	// That nobody knows a certificate needs no proof here: the node that answered last is enough.
	one, err := p.Client.only(p.Client.cfg.Nodes[p.Client.last.Load()])
	if err == nil {
		err = note(ctx, out, one.LookupAgain, another)
	}
	if err != nil {
		err = note(ctx, out, p.Client.LookupAgain, another)
	}
	return lost, err
}

// refused is what became of a transaction that left no leaf. One by a device's own key is none of a CA's that ended;
// but its certificate may be published.
func (p *Publisher) refused(ctx context.Context, items []Item, why error) ([]Outcome, error) {
	code, _ := reason.CodeOf(why)
	if p.CA == nil || p.Manifest != nil || len(items) != 1 || !another(code) {
		return nil, why
	}
	out := []Outcome{{Item: items[0], Code: code}}
	if _, err := p.before(ctx, out); err != nil || out[0].Found == nil {
		return nil, why
	}
	return out, nil
}

// another tells whether a refusal is for another cause than the certificate.
func another(c reason.Code) bool {
	switch c {
	case reason.LineKeyNotInForce, reason.CANotInForce, reason.Countersignature, reason.OrganisationState, reason.NotApplied:
		return true
	}
	return false
}

// note looks up the certificates with some codes, and notes those that are published. The error is that nobody
// answered.
func note(ctx context.Context, out []Outcome, lookup func(context.Context, [][]byte, func(*verify.Epoch) error) ([]Place, error), some func(reason.Code) bool) error {
	var ders [][]byte
	at := map[ledger.Hash]int{} // one more than the place: none may come twice
	for _, o := range out {
		if sum := ledger.Sum(o.DER); some(o.Code) && at[sum] == 0 {
			ders = append(ders, o.DER)
			at[sum] = len(ders)
		}
	}
	if len(ders) == 0 {
		return nil
	}
	places, err := lookup(ctx, ders, func(*verify.Epoch) error { return nil })
	if err != nil {
		return err
	}
	for i := range out {
		o := &out[i]
		if !some(o.Code) {
			continue
		}
		switch place := places[at[ledger.Sum(o.DER)]-1]; {
		case place.Found != nil:
			o.Code, o.Found = reason.AlreadyPublished, place.Found
		case o.Code == reason.AlreadyPublished && place.Err != nil:
			o.Err = translate(place.Err)
		}
	}
	return nil
}

// Try says what the verdicts would be; nothing is written anywhere.
func (p *Publisher) Try(ctx context.Context, channel ledger.Hash, items []Item) ([]Outcome, error) {
	raw, _, err := p.transaction(channel, items, ledger.ForDryRun)
	if err != nil {
		return nil, err
	}
	verdicts, err := elsewhere(p.Client, func() ([]ledger.Verdict, error) {
		v, err := p.Client.Judge(ctx, raw)
		if err == nil && len(v) != p.leading()+len(items) {
			err = untrusted("%d verdicts for %d certificates", len(v), len(items))
		}
		return v, err
	})
	if err != nil {
		return p.refused(ctx, items, err)
	}
	out := make([]Outcome, len(items))
	would := map[ledger.Hash]bool{}
	for i, v := range verdicts[p.leading():] {
		out[i] = Outcome{Item: items[i], Code: v.Code}
		would[ledger.Sum(items[i].DER)] = would[ledger.Sum(items[i].DER)] || v.Code == reason.Accepted
	}
	lost, err := p.before(ctx, out)
	if err != nil {
		return nil, err
	}
	for i := range out {
		switch o := &out[i]; {
		case o.Code != reason.AlreadyPublished || o.Found != nil || o.Err != nil:
		case would[ledger.Sum(o.DER)]:
			o.Code = reason.Accepted // it is there twice
		default:
			o.Err = cmp.Or(lost, ledger.ErrNotFound)
		}
	}
	return out, nil
}

// Transact submits a signed transaction. Its verdicts are proved by its leaf.
func (c *Client) Transact(ctx context.Context, s *ledger.Submission) (ledger.Result, error) {
	env, err := ledger.ParseEnvelope(s.Envelope, ledger.ForLedger)
	if err != nil {
		return ledger.Result{}, err
	}
	return elsewhere(c, func() (ledger.Result, error) { return c.decide(ctx, s.Encode(), env.ID, len(s.Bodies)) })
}

// StatusChange is a status change, and the leaf whose status it is: a published certificate's, or a claim's.
type StatusChange struct {
	ledger.StatusChange
	Of uint64
}

// Changed is what became of one.
type Changed struct {
	Code     reason.Code // proved by the transaction's leaf
	Standing *Standing   // afterwards, proved in a tree that holds the change; nil where no node proves it
	Err      error       // that it was accepted is proved, and that it stands so now is not
}

// Change submits status changes in one transaction, 1 to ledger.MaxOperations, each for itself.
func (c *Client) Change(ctx context.Context, changes []StatusChange, now time.Time, signers ...ledger.Signer) ([]Changed, error) {
	var bodies [][]byte
	for _, x := range changes {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, x.StatusChange))
	}
	res, err := c.Operate(ctx, bodies, ledger.EachAlone, now, signers...)
	if err != nil {
		return nil, err
	}
	var leaves []uint64
	newest := res.Leaf
	for i, v := range res.Verdicts {
		leaves, newest = append(leaves, changes[i].Of), max(newest, v.Leaf)
	}
	var standings map[uint64]*Standing
	err = c.patiently(ctx, c.cfg.Wait, func() (err error) {
		standings, err = c.Standings(ctx, leaves, newest)
		return err
	})
	out := make([]Changed, len(changes))
	for i, v := range res.Verdicts {
		out[i] = Changed{Code: v.Code, Standing: standings[changes[i].Of]}
		switch {
		case v.Code != reason.Accepted:
		case err != nil:
			out[i].Err = err
		default:
			out[i].Err = changed(out[i].Standing, changes[i].StatusChange, v.Leaf)
		}
	}
	return out, nil
}

// changed demands that a standing is what an accepted change, in the leaf at, made of it.
func changed(s *Standing, change ledger.StatusChange, at uint64) error {
	want := change.Action.Status()
	switch {
	case s.Cause != nil && s.Cause.Index > at:
		if s.Status == want {
			return nil
		}
		return reason.New(reason.StateChanged, "accepted in leaf %d, and %s since by leaf %d", at, s.Status, s.Cause.Index)
	case s.Cause != nil && s.Cause.Index == at:
	case change.Scope == ledger.ScopeKey && (s.Status == want || s.Status == ledger.Revoked):
		return nil // another certificate of the key was changed; this one was past that already
	default:
		return untrusted("accepted in leaf %d, yet the status proof knows nothing of it", at)
	}
	if s.Status != want {
		return untrusted("accepted, yet the status proof says %s", s.Status)
	}
	return nil
}
