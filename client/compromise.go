package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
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

// RevokeKey revokes a key and all its certificates. It needs only the key's own signature. The verdict is verified
// against the transaction's log entry, or against a status proof if the key was revoked already.
//
// A client without a trust policy verifies neither the verdict nor the channel id. A node that reports a false channel
// id gains only a truthful revocation of the key on that other channel.
func (c *Client) RevokeKey(ctx context.Context, of *Compromise) (ledger.Verdict, error) {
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
		return ledger.Verdict{}, err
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
	if code, _ := reason.CodeOf(err); code == reason.AlreadyRevoked && (c.Trust() == nil || of.proved(ctx, c)) {
		return ledger.Verdict{Code: code}, nil
	}
	if err != nil {
		return ledger.Verdict{}, err
	}
	return res.Verdicts[0], nil
}

// proved reports whether a status proof shows that the key is revoked as compromised. A revoked device gets no log
// entry for a repeated report, so the node's refusal proves nothing by itself.
func (of *Compromise) proved(ctx context.Context, c *Client) bool {
	ctx = WithAnnounced(ctx) // A status proof decides.
	get := record.GetterOf(ctx, c)
	key := of.key.KeyID()
	unproven, _ := record.UnprovenIDs(get, key) // The records only say where to look.
	for _, id := range append([]ledger.Hash{key}, unproven...) {
		if k, _ := record.ReadKey(get, id); k != nil && len(k.Certificates) > 0 {
			index := k.Certificates[len(k.Certificates)-1].LogIndex
			statuses, _ := c.VerifiedStatuses(ctx, []uint64{index}, 0)
			if s := statuses[index]; s != nil && s.Change != nil && s.Change.Reason == ledger.KeyCompromise &&
				(s.Change.Target == key || bytes.Equal(s.Change.SPKI, of.spki)) {
				return true
			}
		}
	}
	return false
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
