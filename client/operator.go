package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An Operator publishes and revokes operator certificates with a service key. Client, Signer and Now are required. It
// is safe for concurrent use, and several processes may use the same key at once.
type Operator struct {
	Client *Client
	Signer ledger.Signer // a service key with ledger.RightIssue, and with ledger.RightActivate to activate devices
	CA     ledger.Hash   // SHA-256 of the DER of the registered CA certificate, for an Issuance that names none
	Now    func() time.Time
	// Independent makes the activations of Issue independent of the devices' vendors. See [ledger.Activate].
	Independent bool
	// NoActivation keeps Issue from looking a device up and activating it. The outcome is then reason.NotActivated.
	NoActivation bool

	channel atomic.Pointer[ledger.Hash]
}

// An Issuance is an operator certificate to publish.
type Issuance struct {
	Certificate []byte      // DER
	CA          ledger.Hash // overrides Operator.CA, unless it is zero
	Evidence    ledger.Hash // SHA-256 of the protocol message that proved possession of its key
	Device      ledger.Hash // the device's Key; zero for the operator's own names
	// Seen is the lookup of the device that the request was authorised with. It is optional. Without it, a device's
	// first certificate costs a lookup and a second transaction.
	Seen *Device
	// Foreign, if not nil, is published before the certificate. Device must be its ID.
	Foreign *ledger.Foreign
}

// Issue publishes operator certificates in as few transactions as possible, and returns their outcomes in the same
// order. It activates a device that is not activated yet in the same transaction. If an outcome's Code is OK and its
// Err is nil, Found has the verified receipt.
//
// After an error, or an outcome with Err, the certificate may or may not be published. Sending it again is safe: one
// that is published gets reason.AlreadyPublished with its receipt, whatever its status is by now.
func (o *Operator) Issue(ctx context.Context, items []Issuance) ([]Outcome, error) {
	out, err := o.issueAll(ctx, items)
	if err != nil {
		return out, err
	}
	if o.NoActivation {
		return out, nil
	}
	// A device that turns out to need activation gets one more attempt, with a fresh lookup. A used-up allowance hides
	// whether it does.
	var again []Issuance
	var at []int
	for i := range out {
		hidden := out[i].Code == reason.AllowanceUsed && items[i].Device != ledger.Hash{} && !items[i].activates()
		if out[i].Code == reason.NotActivated || hidden {
			again = append(again, items[i])
			at = append(at, i)
		}
	}
	if len(again) == 0 {
		return out, nil
	}
	second, err := o.issueAgain(ctx, again)
	for k, i := range at {
		if err != nil {
			out[i].Err = err
		} else {
			out[i] = second[k]
		}
	}
	return out, nil
}

// issueAgain looks up the devices of items once more, updates the items, and publishes them.
func (o *Operator) issueAgain(ctx context.Context, items []Issuance) ([]Outcome, error) {
	ids := make([]ledger.Hash, len(items))
	for i := range items {
		ids[i] = items[i].Device
	}
	devices, err := awaitPublished(ctx, o.Client, func() ([]*Device, error) { return o.Client.Devices(ctx, ids) })
	if err != nil {
		return nil, err
	}
	for i := range items {
		items[i].Seen = devices[i]
	}
	return o.issueAll(ctx, items)
}

// activates reports whether an activation, or the publication of a foreign device, goes with the certificate.
func (it *Issuance) activates() bool {
	d := it.Seen
	return it.Foreign != nil || d != nil && !d.Foreign && d.Key == it.Device &&
		(d.Activation == ledger.NoStatus || d.Activation == ledger.Revoked)
}

// issueAll splits the items into transactions and submits those one after another.
func (o *Operator) issueAll(ctx context.Context, items []Issuance) (out []Outcome, err error) {
	const perOperation = 192 // an operation's bytes in a submission, without the certificate
	for len(items) > 0 {
		n := 0
		operations := 0
		size := ledger.SignatureRoom
		weight := uint64(0)
		for ; n < len(items); n++ {
			more := 1
			if items[n].activates() {
				more = 2
			}
			if f := items[n].Foreign; f != nil {
				size += len(f.SPKI) + len(f.Name())
			}
			operations += more
			size += more*perOperation + len(items[n].Certificate)
			weight += profile.CertificateWeight(items[n].Certificate)
			full := operations > ledger.MaxOperations || size > ledger.MaxSubmission || weight > ledger.MaxWeight
			if n > 0 && full {
				break
			}
		}
		some, err := o.issue(ctx, items[:n])
		if err != nil {
			return nil, err
		}
		out = append(out, some...)
		items = items[n:]
	}
	return out, nil
}

// issue submits one transaction. The activations come first. If another instance has just activated a device, the
// activation is refused and the certificate is accepted all the same.
func (o *Operator) issue(ctx context.Context, items []Issuance) ([]Outcome, error) {
	var bodies [][]byte
	activation := map[ledger.Hash]int{} // position by device key
	for _, it := range items {
		if _, done := activation[it.Device]; it.activates() && !done {
			activation[it.Device] = len(bodies)
			if it.Foreign != nil {
				bodies = append(bodies, ledger.EncodeBody(ledger.OpForeign, it.Foreign))
				continue
			}
			activation := ledger.Activate{
				Target:      it.Device,
				Previous:    it.Seen.LastEvent,
				Attested:    &it.Evidence,
				Independent: o.Independent,
			}
			bodies = append(bodies, ledger.EncodeBody(ledger.OpActivate, activation))
		}
	}
	for _, it := range items {
		issue := ledger.Issue{CA: cmp.Or(it.CA, o.CA), Certificate: it.Certificate, Evidence: it.Evidence}
		if it.Device != (ledger.Hash{}) {
			issue.Device = &it.Device
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpIssue, issue))
	}
	res, err := o.transact(ctx, bodies)
	if code, _ := reason.CodeOf(err); code == reason.AllowanceUsed {
		return o.issueInHalves(ctx, items, err)
	}
	if err != nil {
		return nil, err
	}
	out := make([]Outcome, len(items))
	verdicts := res.Verdicts[len(activation):]
	for i, v := range verdicts {
		out[i] = Outcome{Item: Item{DER: items[i].Certificate}, Code: v.Code, Tx: res.LogIndex}
		at, ok := activation[items[i].Device]
		if ok && v.Code == reason.NotActivated && res.Verdicts[at].Code == reason.RightMissing {
			out[i].Code = reason.RightMissing
		} else if ok && v.Code == reason.UnknownTarget && items[i].Foreign != nil {
			out[i].Code = res.Verdicts[at].Code // why the device is not published
		}
	}
	return out, o.receipts(ctx, out, verdicts)
}

// issueInHalves repeats a transaction that was refused for the allowance. The ledger then accepts only small
// transactions whose certificates take effect, so halving finds those, and isolates the others. A single certificate
// that is refused again may be published already. Otherwise it stays undecided, because the refusal has no log entry.
func (o *Operator) issueInHalves(ctx context.Context, items []Issuance, refusal error) ([]Outcome, error) {
	if len(items) == 1 {
		out := Outcome{Item: Item{DER: items[0].Certificate}, Code: reason.AlreadyPublished}
		if out.Found, out.Err = o.Client.Find(ctx, out.DER); out.Err != nil {
			out.Code = reason.AllowanceUsed
			out.Err = refusal
		}
		return []Outcome{out}, nil
	}
	first, err := o.issue(ctx, items[:len(items)/2])
	if err != nil {
		return nil, err
	}
	second, err := o.issue(ctx, items[len(items)/2:])
	if err != nil {
		return nil, err
	}
	return append(first, second...), nil
}

// transact signs and submits operations that succeed or fail one by one, and returns the verified verdicts.
func (o *Operator) transact(ctx context.Context, bodies [][]byte) (ledger.Result, error) {
	channel := o.channel.Load()
	if channel == nil {
		id, err := o.Client.Channel(ctx)
		if err != nil {
			return ledger.Result{}, err
		}
		channel = &id
		o.channel.Store(channel)
	}
	tx := ledger.Tx{Channel: *channel, Mode: ledger.EachAlone, Expires: ledger.MillisOf(o.Now().Add(issueLifetime))}
	rand.Read(tx.Nonce[:])
	raw, id, err := signed(tx, bodies, ledger.ForLedger, o.Signer)
	if err != nil {
		return ledger.Result{}, err
	}
	return withFailover(o.Client, func() (ledger.Result, error) {
		return o.Client.submitVerified(ctx, raw, id, len(bodies))
	})
}

// issueLifetime is how long after Operator.Issue signed a transaction the ledger may still accept it.
const issueLifetime = 10 * time.Minute

// receipts fetches and verifies the receipts of the certificates that are published.
func (o *Operator) receipts(ctx context.Context, out []Outcome, verdicts []ledger.Verdict) error {
	var indexes []uint64
	var ders [][]byte
	var at []int
	for i, v := range verdicts {
		switch v.Code {
		case reason.Accepted:
			indexes = append(indexes, v.LogIndex)
			ders = append(ders, out[i].DER)
			at = append(at, i)
		case reason.AlreadyPublished:
			out[i].Found, out[i].Err = awaitPublished(ctx, o.Client, func() (*Found, error) {
				return o.Client.Find(ctx, out[i].DER)
			})
			if unavailable(out[i].Err) {
				return out[i].Err
			}
		}
	}
	if len(indexes) == 0 {
		return nil
	}
	found, err := awaitPublished(ctx, o.Client, func() ([]*Found, error) {
		return o.Client.Receipts(ctx, indexes, ders)
	})
	if err != nil {
		return fmt.Errorf("checking the receipts: %w", err)
	}
	for k, f := range found {
		out[at[k]].Found = f
	}
	return nil
}

// A Revocation names an operator certificate or a foreign device to revoke.
type Revocation struct {
	LogIndex uint64
	Key      ledger.Hash // SHA-256 of the certificate's SPKI, or the foreign device's Key
	// Reason is a CRLReason of RFC 5280 section 5.3.1: 0, 1, 3, 4, 5 or 9. With certificateHold (6) or removeFromCRL
	// (8), the certificate is suspended or resumed instead, but only if that gives it the status of its device.
	Reason uint64
	// Activation says that LogIndex is an independent activation of a revoked identity, and that Key is the Device.Key.
	Activation bool
}

// Revoke revokes operator certificates that the service key issued or whose device is stopped, and returns the results
// in the same order. A Code of reason.Accepted or reason.AlreadyRevoked means that the certificate is revoked. Even
// keyCompromise revokes only the named certificate, because only a key's own signature can blocklist it. After an
// error, calling Revoke again is safe.
func (o *Operator) Revoke(ctx context.Context, items []Revocation) (out []Changed, err error) {
	for part := range slices.Chunk(items, ledger.MaxOperations) {
		changes := make([]StatusChange, len(part))
		for i, r := range part {
			changes[i] = StatusChange{Of: r.LogIndex, StatusChange: ledger.StatusChange{Action: ledger.Revoke,
				Scope: ledger.ScopeCertificate, Target: r.Key, LogIndex: &r.LogIndex, Reason: r.Reason}}
			switch r.Reason {
			case ledger.CertificateHold:
				changes[i].Action = ledger.Suspend
			case ledger.RemoveFromCRL:
				changes[i].Action = ledger.Resume
			}
			if r.Activation {
				changes[i].Scope = ledger.ScopeCustody
				changes[i].LogIndex = nil
			}
		}
		some, err := o.Client.Change(ctx, changes, o.Now(), o.Signer)
		if err != nil {
			return nil, err
		}
		out = append(out, some...)
	}
	return out, nil
}
