package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A Compromise is a report, signed by a key itself, that the key is compromised. It yields the same transaction for a
// channel, however many nodes receive it.
type Compromise struct {
	key   ledger.Signer
	spki  []byte
	now   time.Time
	nonce [16]byte
}

// NewCompromise returns a report for a key and its DER SubjectPublicKeyInfo. The transaction's expiry counts from now.
func NewCompromise(key ledger.Signer, spki []byte, now time.Time) *Compromise {
	out := &Compromise{key: key, spki: spki, now: now}
	rand.Read(out.nonce[:])
	return out
}

// Reported is a node's answer to a [Compromise].
type Reported struct {
	ledger.Verdict
	// Verified is set if the log contains this report with that verdict, or an earlier, finished report by the key.
	Verified bool
	// Unfinished is set if the report was accepted, but some of the key's certificates may still be good.
	Unfinished bool
}

// RevokeKey revokes a key and its certificates. It needs only the key's own signature. One report does a limited amount
// of work, so while the result is Unfinished, the caller must call RevokeKey again with a new [Compromise].
//
// A report that has nothing left to revoke usually gets no log entry, and the verdict is then reason.AlreadyRevoked. A
// node that drops the report can say the same. That verdict is therefore unverified, unless a status proof shows that
// the key has finished a report before.
//
// A client without a trust policy verifies neither the verdict nor the channel id. A node that reports a false channel
// id gains only a truthful revocation of the key on that other channel.
func (c *Client) RevokeKey(ctx context.Context, of *Compromise) (Reported, error) {
	change := ledger.StatusChange{
		Action: ledger.Revoke,
		Scope:  ledger.ScopeKey,
		Target: of.key.KeyID(),
		Reason: ledger.KeyCompromise,
		SPKI:   of.spki,
	}
	channel := c.Channel
	send := c.Transact
	if c.Trust() == nil {
		channel = c.unverifiedChannel
		send = c.submitUnverified
	}
	id, err := channel(ctx)
	if err != nil {
		return Reported{}, err
	}
	bodies := [][]byte{ledger.EncodeBody(ledger.OpStatus, change)}
	res, err := withExpiry(of.now, bodies, func(expiry ledger.Millis) (ledger.Result, error) {
		sub, err := ledger.SignTx(ledger.Tx{Channel: id, Nonce: of.nonce, Expires: expiry}, bodies,
			ledger.ForLedger, of.key)
		if err != nil {
			return ledger.Result{}, err
		}
		return send(ctx, sub)
	})
	verifies := c.Trust() != nil
	if code, _ := reason.CodeOf(err); code == reason.AlreadyRevoked {
		verified := verifies && c.provesReport(ctx, change.Target)
		return Reported{Verdict: ledger.Verdict{Code: code}, Verified: verified}, nil
	}
	if err != nil {
		return Reported{}, err
	}
	out := Reported{Verdict: res.Verdicts[0], Verified: verifies}
	if out.Code != reason.Accepted {
		return out, nil
	}
	out.Unfinished, err = c.leftWork(ctx, out.LogIndex)
	if err != nil {
		return Reported{}, err
	}
	return out, nil
}

// CheckReport returns reason.ReportUnfinished if a status change with the verdict v is a key's own report of its
// compromise, and has left work for another report. It returns another error if it cannot read the report's log entry.
// Whoever submits status changes without [Client.Change] or [Client.RevokeKey] must call it before reporting success.
func (c *Client) CheckReport(ctx context.Context, change *ledger.StatusChange, v ledger.Verdict) error {
	if v.Code != reason.Accepted || change.SPKI == nil || !namesCompromise(change) {
		return nil
	}
	unfinished, err := c.leftWork(ctx, v.LogIndex)
	if err != nil {
		return err
	}
	if unfinished {
		return reason.New(reason.ReportUnfinished, "at log index %d; run \"quorate cert revoke --signer KEY\" without a certificate, which revokes the rest", v.LogIndex)
	}
	return nil
}

// leftWork reports whether the accepted report at a log index has left work for another one.
func (c *Client) leftWork(ctx context.Context, index uint64) (bool, error) {
	entry, err := c.reportEntry(ctx, index)
	if err != nil {
		return false, fmt.Errorf("reading the report's log entry: %w", err)
	}
	return isUnfinished(entry)
}

// reportEntry returns the encoded log entry of an accepted report. It is verified if the client has a trust policy.
func (c *Client) reportEntry(ctx context.Context, index uint64) ([]byte, error) {
	if c.Trust() == nil {
		return awaitPublished(ctx, c, func() ([]byte, error) { return c.Entry(ctx, index) })
	}
	receipt, err := awaitPublished(ctx, c, func() ([]byte, error) { return c.Receipt(ctx, index) })
	if err != nil {
		return nil, err
	}
	proof, _, entry, err := verify.Entry(c.Following(ctx), receipt, nil)
	if err != nil {
		return nil, err
	}
	if proof.Index != index {
		return nil, untrusted("a receipt of entry %d for entry %d", proof.Index, index)
	}
	return entry, nil
}

// isUnfinished reports whether the encoded log entry of a report says that it has left work for another one.
func isUnfinished(entry []byte) (bool, error) {
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Op == nil {
		return false, untrusted("the report's log entry is not an operation")
	}
	return e.Op.Effects.Unfinished, nil
}

// provesReport reports whether a status proof shows that a key has finished the report of its own compromise. A
// revocation by anybody else does not count, because it can spare an independent activation and other organisations'
// certificates.
func (c *Client) provesReport(ctx context.Context, key ledger.Hash) bool {
	ctx = WithAnnounced(ctx) // A status proof decides.
	get := record.GetterOf(ctx, c)
	unproven, _ := record.UnprovenIDs(get, key) // The records only say where to look.
	ids := append([]ledger.Hash{key}, unproven...)
	for _, id := range ids {
		k, _ := record.ReadKey(get, id)
		if k == nil || len(k.Certificates) == 0 {
			continue
		}
		indexes := []uint64{k.Certificates[len(k.Certificates)-1].LogIndex}
		if k.Activation != nil {
			indexes = append(indexes, k.Activation.LogIndex) // The report may have found nothing else to end.
		}
		statuses, _ := c.VerifiedStatuses(ctx, indexes, 0)
		for _, s := range statuses {
			if s == nil || s.Change == nil || s.By != ledger.BySelf {
				continue
			}
			if !namesCompromise(s.Change) || !slices.Contains(ids, s.Change.Target) {
				continue
			}
			if unfinished, err := isUnfinished(s.Cause.Entry); err == nil && !unfinished {
				return true
			}
		}
	}
	return false
}

// namesCompromise reports whether a status change revokes its target's key as compromised.
func namesCompromise(change *ledger.StatusChange) bool {
	return change.Action == ledger.Revoke && change.Reason == ledger.KeyCompromise &&
		change.Scope != ledger.ScopeCustody
}

func (c *Client) unverifiedChannel(ctx context.Context) (ledger.Hash, error) {
	head, err := c.Head(ctx)
	return head.Channel, err
}

// submitUnverified submits a signed transaction and returns its verdicts, unverified.
func (c *Client) submitUnverified(ctx context.Context, s *ledger.Submission) (ledger.Result, error) {
	env, err := ledger.ParseEnvelope(s.Envelope, ledger.ForLedger)
	if err != nil {
		return ledger.Result{}, err
	}
	res, err := c.submit(ctx, s.Encode(), env.ID)
	if err != nil {
		return res, err
	}
	if len(res.Verdicts) != len(s.Bodies) {
		return res, untrusted("%d verdicts for %d operations", len(res.Verdicts), len(s.Bodies))
	}
	return res, nil
}
