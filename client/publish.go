package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Item is a certificate to publish.
type Item struct {
	Name string // for the caller's messages
	DER  []byte
	Body []byte // optional: an encoded operation that publishes DER, such as a rekey, to send instead of a publication
}

// Outcome is the result of publishing one item.
type Outcome struct {
	Item
	Code  reason.Code // verified against the transaction's entry, or by Found for AlreadyPublished; unverified in Try
	Tx    uint64      // verified log index of the transaction; later proofs must come from a tree that includes it
	Found *Found      // verified receipt, when Code.OK()
	Err   error       // set if the result is unknown; Code is then meaningless
}

// A Publisher publishes certificates and verifies their receipts. Client, Signer, Profile and Now are required. Use
// [Batches] to split a long list into transactions.
type Publisher struct {
	Client *Client
	Signer ledger.Signer
	// Countersigners are admins of the organisation that owns the line key or CA. They are needed only after a bulk
	// revocation of that key or CA.
	Countersigners []ledger.Signer
	Profile        uint64
	// CA is the SHA-256 of the registered CA certificate that issued the certificates. Signer is then a line key of the
	// CA's owner, or the key of the single certificate being published. If CA is nil, Signer is a line key.
	CA *ledger.Hash
	// Attested states that the line key verified a certificate request for each certificate. It requires CA.
	Attested bool
	// Manifest, if not nil, endorses exactly the items of the next call. Signer is then the uploader of that batch.
	Manifest *ledger.Manifest
	Whole    bool             // publish all items of a transaction or none
	Now      func() time.Time // a transaction expires an hour after this time
}

// perItem is an item's overhead in a submission, in bytes: the body's framing and digest.
const perItem = 64

// Batches splits items, in order, into groups that each fit in one transaction.
func Batches(items []Item) (out [][]Item) {
	var run []Item
	size := ledger.SignatureRoom
	weight := uint64(0)
	for _, it := range items {
		n := max(len(it.DER), len(it.Body)) + perItem
		w := max(profile.CertificateWeight(it.DER), ledger.Weight(it.Body))
		full := size+n > ledger.MaxSubmission || weight+w > ledger.MaxWeight || len(run) == ledger.MaxOperations
		if full && len(run) > 0 {
			out = append(out, run)
			run = nil
			size = ledger.SignatureRoom
			weight = 0
		}
		run = append(run, it)
		size += n
		weight += w
	}
	if len(run) > 0 {
		out = append(out, run)
	}
	return out
}

// transaction signs one transaction of publications.
func (p *Publisher) transaction(
	channel ledger.Hash, items []Item, purpose ledger.Purpose,
) ([]byte, ledger.Hash, error) {
	tx := ledger.Tx{Channel: channel, Expires: ledger.MillisOf(p.Now().Add(txLifetime))}
	if p.Whole {
		tx.Mode = ledger.AllOrNothing
	}
	rand.Read(tx.Nonce[:])
	var bodies [][]byte
	if p.Manifest != nil {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpBatch, p.Manifest))
	}
	for _, it := range items {
		if it.Body == nil {
			it.Body = ledger.EncodeBody(ledger.OpPublish, ledger.Publish{
				Profile:     p.Profile,
				Certificate: it.DER,
				CA:          p.CA,
				Attested:    p.Attested,
			})
		}
		bodies = append(bodies, it.Body)
	}
	return signed(tx, bodies, purpose,
		append(p.Countersigners[:len(p.Countersigners):len(p.Countersigners)], p.Signer)...)
}

// leading is the number of operations that precede the publications in a transaction.
func (p *Publisher) leading() int {
	if p.Manifest != nil {
		return 1
	}
	return 0
}

// signed signs and encodes a transaction. It fails if an operation's certificate field contains something other than a
// certificate.
func signed(
	tx ledger.Tx, bodies [][]byte, purpose ledger.Purpose, signers ...ledger.Signer,
) ([]byte, ledger.Hash, error) {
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

// retryPause is the delay before a request to a busy node is retried.
const retryPause = 500 * time.Millisecond

// submit sends a transaction, and resends the same bytes while the nodes are busy. The result is unverified.
func (c *Client) submit(ctx context.Context, raw []byte, id ledger.Hash) (res ledger.Result, err error) {
	defer c.reportWaiting(ctx)()
	err = c.transport.retryBusy(ctx, c.cfg.Wait, func() error {
		res, err = c.Submit(ctx, raw)
		if err != nil {
			return err
		}
		if res.ID != id {
			return untrusted("the result is for a different transaction, %x", res.ID)
		}
		return nil
	})
	return res, err
}

// retriesExhausted wraps the last error when the retry time has run out. It stops withFailover.
type retriesExhausted struct{ error }

func (w retriesExhausted) Unwrap() error { return w.error }

// retryBusy calls send, and retries while the nodes are busy or time out, until wait has passed or ctx ends.
func (t *transport) retryBusy(ctx context.Context, wait time.Duration, send func() error) error {
	enough := time.After(wait)
	for {
		err := send()
		code, _ := reason.CodeOf(err)
		if !errors.Is(err, ledger.ErrBusy) && code != reason.Timeout {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-enough:
			return retriesExhausted{err}
		case <-time.After(retryPause):
			t.nextNode() // a dishonest node could report "busy" forever
		}
	}
}

// Retry calls ask, and retries for up to Config.Wait while the nodes are busy or time out. Each retry starts with
// the next node.
func (c *Client) Retry(ctx context.Context, ask func() error) error {
	return c.transport.retryBusy(ctx, c.cfg.Wait, ask)
}

// awaitPublished is like Insist for an entry that is known to exist. It also retries after "not found", which means
// that the node is behind.
func awaitPublished[T any](ctx context.Context, c *Client, ask func() (T, error)) (v T, err error) {
	err = c.Retry(ctx, func() error {
		if v, err = ask(); errors.Is(err, ledger.ErrNotFound) {
			err = fmt.Errorf("%w: %w", ledger.ErrBusy, err)
		}
		return err
	})
	return v, err
}

// unavailable reports whether an error means that the nodes are unreachable or busy.
func unavailable(err error) bool { return errors.Is(err, ErrNoNode) || errors.Is(err, ledger.ErrBusy) }

// submitVerified submits a transaction of n operations and returns its verified result. The verdicts come from the
// transaction's log entry, which must contain this transaction. The accepted operations follow that entry in order. It
// fails if the node reported different verdicts.
func (c *Client) submitVerified(ctx context.Context, raw []byte, id ledger.Hash, n int) (ledger.Result, error) {
	reported, err := c.submit(ctx, raw, id)
	if err != nil {
		return ledger.Result{}, err
	}
	receipt, err := c.Receipt(ctx, reported.LogIndex)
	if err != nil {
		return ledger.Result{}, fmt.Errorf("verifying the results: %w", err)
	}
	proof, _, entry, err := verify.Entry(c.Following(ctx), receipt, nil)
	if err != nil {
		return ledger.Result{}, fmt.Errorf("verifying the results: %w", err)
	}
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Tx == nil {
		return ledger.Result{}, untrusted("entry %d is not a transaction", proof.Index)
	}
	env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
	if err != nil || env.ID != id {
		return ledger.Result{}, untrusted("entry %d is another transaction", proof.Index)
	}
	if len(e.Tx.Codes) != n || len(reported.Verdicts) != n || reported.LogIndex != proof.Index {
		return ledger.Result{}, untrusted("the node reported %d results and the log has %d, for %d operations",
			len(reported.Verdicts), len(e.Tx.Codes), n)
	}
	out := ledger.Result{ID: id, LogIndex: proof.Index, Height: reported.Height}
	for i, v := range e.Tx.Verdicts(proof.Index) {
		v.Call = reported.Verdicts[i].Call
		if t := reported.Verdicts[i]; t.Code != v.Code || (v.Code == reason.Accepted && t.LogIndex != v.LogIndex) {
			return ledger.Result{}, untrusted("operation %d: the node reported %s in entry %d, but the log has %s in entry %d", i, t.Code, t.LogIndex, v.Code, v.LogIndex)
		}
		out.Verdicts = append(out.Verdicts, v)
	}
	return out, nil
}

// Publish submits items as one transaction, and verifies the verdicts and every receipt. It returns one outcome per
// item, in order. The channel is the id from [Client.Channel]. An error applies to the whole transaction. Repeating the
// call is safe: a published certificate gets reason.AlreadyPublished with its receipt.
func (p *Publisher) Publish(ctx context.Context, channel ledger.Hash, items []Item) ([]Outcome, error) {
	raw, id, err := p.transaction(channel, items, ledger.ForLedger)
	if err != nil {
		return nil, err
	}
	res, err := withFailover(p.Client, func() (ledger.Result, error) {
		return p.Client.submitVerified(ctx, raw, id, p.leading()+len(items))
	})
	if err != nil {
		return p.refused(ctx, items, err)
	}
	out := make([]Outcome, len(items))
	var indexes []uint64
	var ders [][]byte
	var at []int
	for i, v := range res.Verdicts[p.leading():] {
		out[i] = Outcome{Item: items[i], Code: v.Code, Tx: res.LogIndex}
		if v.Code == reason.Accepted {
			indexes = append(indexes, v.LogIndex)
			ders = append(ders, items[i].DER)
			at = append(at, i)
		}
	}
	lost, err := p.findEarlier(ctx, out)
	if err != nil {
		return nil, err
	}
	for i := range out {
		o := &out[i]
		if o.Code != reason.AlreadyPublished || o.Found != nil || o.Err != nil {
			continue
		}
		if lost != nil { // the nodes are unreachable or busy, so skip the individual lookups
			o.Err = lost
			continue
		}
		// The node that was asked is behind.
		o.Found, o.Err = awaitPublished(ctx, p.Client, func() (*Found, error) { return p.Client.Find(ctx, o.DER) })
		if unavailable(o.Err) {
			lost = o.Err
		}
	}
	if len(indexes) == 0 {
		return out, nil
	}
	found, err := awaitPublished(ctx, p.Client, func() ([]*Found, error) {
		return p.Client.Receipts(ctx, indexes, ders)
	})
	if err != nil {
		return nil, fmt.Errorf("checking the receipts: %w", err)
	}
	for k, f := range found {
		out[at[k]].Found = f
	}
	return out, nil
}

// findEarlier finds the receipts of certificates that were published earlier. It checks those with the code
// AlreadyPublished, and those rejected because of their endorser or of other items in the transaction. So a repeated
// run reports what is published, even if the endorser has since lost its permission. The result lost is the lookup
// error for the first group. The result err is the lookup error for the second, and fails the whole transaction.
func (p *Publisher) findEarlier(ctx context.Context, out []Outcome) (lost, err error) {
	lost = markPublished(ctx, out, p.Client.LookupAgain, func(c reason.Code) bool {
		return c == reason.AlreadyPublished
	})
	// Absence needs no confirmation here, so the node that answered last is enough.
	one := p.Client.with(p.Client.transport.url(p.Client.transport.nodes.First()))
	if err = markPublished(ctx, out, one.LookupAgain, unrelatedToCertificate); err != nil {
		err = markPublished(ctx, out, p.Client.LookupAgain, unrelatedToCertificate)
	}
	return lost, err
}

// refused handles a transaction that was rejected before it reached the log. That happens to one signed by a device's
// own key once its CA is no longer active, but the certificate may have been published earlier.
func (p *Publisher) refused(ctx context.Context, items []Item, why error) ([]Outcome, error) {
	code, _ := reason.CodeOf(why)
	if p.CA == nil || p.Manifest != nil || len(items) != 1 || !unrelatedToCertificate(code) {
		return nil, why
	}
	out := []Outcome{{Item: items[0], Code: code}}
	if _, err := p.findEarlier(ctx, out); err != nil || out[0].Found == nil {
		return nil, why
	}
	return out, nil
}

// unrelatedToCertificate reports whether a rejection has a cause other than the certificate itself.
func unrelatedToCertificate(c reason.Code) bool {
	switch c {
	case reason.LineKeyNotActive, reason.CANotActive, reason.Countersignature, reason.OrganisationState,
		reason.NotApplied, reason.AllowanceUsed,
		reason.KeySuperseded: // an interrupted run may have made this very rekey
		return true
	}
	return false
}

// markPublished looks up the certificates whose codes match some, and marks the published ones as AlreadyPublished. It
// returns an error if the lookup fails.
func markPublished(
	ctx context.Context,
	out []Outcome,
	lookup func(context.Context, [][]byte, func(*verify.Epoch) error) ([]LookupResult, error),
	some func(reason.Code) bool,
) error {
	var ders [][]byte
	at := map[ledger.Hash]int{} // position in ders plus one; Lookup rejects duplicates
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
			o.Code = reason.AlreadyPublished
			o.Found = place.Found
		case o.Code == reason.AlreadyPublished && place.Err != nil:
			o.Err = translate(place.Err)
		}
	}
	return nil
}

// Try is a dry run of [Publisher.Publish]. It records nothing, and its verdicts are unverified.
func (p *Publisher) Try(ctx context.Context, channel ledger.Hash, items []Item) ([]Outcome, error) {
	raw, _, err := p.transaction(channel, items, ledger.ForDryRun)
	if err != nil {
		return nil, err
	}
	// Nobody relies on a certificate that only a dry run has accepted.
	verdicts, err := p.Client.try(WithAnnounced(ctx), raw, p.leading()+len(items))
	if err != nil {
		return p.refused(ctx, items, err)
	}
	out := make([]Outcome, len(items))
	would := map[ledger.Hash]bool{}
	for i, v := range verdicts[p.leading():] {
		out[i] = Outcome{Item: items[i], Code: v.Code}
		would[ledger.Sum(items[i].DER)] = would[ledger.Sum(items[i].DER)] || v.Code == reason.Accepted
	}
	lost, err := p.findEarlier(ctx, out)
	if err != nil {
		return nil, err
	}
	for i := range out {
		switch o := &out[i]; {
		case o.Code != reason.AlreadyPublished || o.Found != nil || o.Err != nil:
		case would[ledger.Sum(o.DER)]:
			o.Code = reason.Accepted // a duplicate within items
		case lost != nil:
			o.Err = lost
		default:
			o.Err = ledger.ErrNotFound
		}
	}
	return out, nil
}

// Transact submits a signed transaction and waits until it is final. It returns the verdicts, verified against the
// transaction's log entry. After an error the transaction may still become final, until it expires.
func (c *Client) Transact(ctx context.Context, s *ledger.Submission) (ledger.Result, error) {
	env, err := ledger.ParseEnvelope(s.Envelope, ledger.ForLedger)
	if err != nil {
		return ledger.Result{}, err
	}
	return withFailover(c, func() (ledger.Result, error) {
		return c.submitVerified(ctx, s.Encode(), env.ID, len(s.Bodies))
	})
}

// StatusChange is a revocation, suspension or resumption to submit. Of is the log index of the affected certificate or
// activation.
type StatusChange struct {
	ledger.StatusChange
	Of uint64
}

// Changed is the result of a [StatusChange].
type Changed struct {
	Code   reason.Code     // verified against the transaction's log entry
	Status *VerifiedStatus // the verified status after the change; nil if no node proved it
	Err    error           // set if the change was accepted but the current status does not confirm it
}

// Change submits 1 to [ledger.MaxOperations] status changes in one transaction, and verifies the resulting statuses.
// Each change succeeds or fails on its own. The results are in the same order. A change counts only when it is final,
// so after an error the caller must call Change again. A key's own report that has left some of the key's certificates
// has the Err reason.ReportUnfinished.
func (c *Client) Change(
	ctx context.Context, changes []StatusChange, now time.Time, signers ...ledger.Signer,
) ([]Changed, error) {
	var bodies [][]byte
	for _, x := range changes {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, x.StatusChange))
	}
	res, err := c.Operate(ctx, bodies, ledger.EachAlone, now, signers...)
	if code, _ := reason.CodeOf(err); code == reason.AlreadyRevoked && len(changes) == 1 && changes[0].SPKI != nil {
		// A revoked device gets no log entry for a repeated revocation, so only the status can confirm the refusal.
		if namesCompromise(&changes[0].StatusChange) && !c.provesReport(ctx, ledger.Sum(changes[0].SPKI)) {
			return nil, reason.New(code, "a node says that this report has nothing left to revoke, but it may have dropped the report; run \"quorate cert revoke --signer KEY\" without a certificate, which asks every node")
		}
		s, _ := c.VerifiedStatuses(ctx, []uint64{changes[0].Of}, 0)
		if status := s[changes[0].Of]; status != nil && status.Status == ledger.Revoked {
			return []Changed{{Code: code, Status: status}}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	var indexes []uint64
	newest := res.LogIndex
	for i, v := range res.Verdicts {
		indexes = append(indexes, changes[i].Of)
		newest = max(newest, v.LogIndex)
	}
	var statuses map[uint64]*VerifiedStatus
	err = c.transport.retryBusy(ctx, c.cfg.Wait, func() (err error) {
		statuses, err = c.VerifiedStatuses(ctx, indexes, newest)
		return err
	})
	out := make([]Changed, len(changes))
	for i, v := range res.Verdicts {
		out[i] = Changed{Code: v.Code, Status: statuses[changes[i].Of]}
		if v.Code != reason.Accepted {
			continue
		}
		if err != nil {
			out[i].Err = err
			continue
		}
		if err := c.CheckReport(ctx, &changes[i].StatusChange, v); err != nil {
			out[i].Err = err
			continue
		}
		out[i].Err = checkChanged(out[i].Status, changes[i].StatusChange, v.LogIndex)
	}
	return out, nil
}

// checkChanged checks that the status s reflects the change that was accepted at the log index at.
func checkChanged(s *VerifiedStatus, change ledger.StatusChange, at uint64) error {
	want := change.Action.Status()
	switch {
	case s.Cause != nil && s.Cause.Index > at:
		if s.Status == want {
			return nil
		}
		return reason.New(reason.StateChanged, "accepted in entry %d, but the status is now %s because of entry %d",
			at, s.Status, s.Cause.Index)
	case s.Cause != nil && s.Cause.Index == at:
	case change.Scope != ledger.ScopeCustody && (s.Status == want || s.Status == ledger.Revoked):
		// the change affected other certificates of the key, or an independent activation; this one needed none
		return nil
	default:
		return untrusted("accepted in entry %d, but the status proof does not reflect it", at)
	}
	if s.Status != want {
		return untrusted("accepted, but the status proof says %s", s.Status)
	}
	return nil
}
