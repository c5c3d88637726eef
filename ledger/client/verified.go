package client

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func (c *Client) channel(ctx context.Context) (ledger.Hash, error) {
	raw, err := c.Receipt(ctx, 0)
	if err != nil {
		return ledger.Hash{}, err
	}
	proof, _, entry, err := verify.Entry(c.Following(ctx), raw, nil)
	if err != nil {
		return ledger.Hash{}, err
	}
	e, err := ledger.ParseEntry(entry)
	if err != nil || e.Tx == nil || proof.Index != 0 {
		return ledger.Hash{}, untrusted("entry 0 is not the genesis transaction")
	}
	env, err := ledger.ParseEnvelope(e.Tx.Envelope, ledger.ForLedger)
	if err != nil {
		return ledger.Hash{}, untrusted("entry 0: %v", err)
	}
	return env.ID, nil
}

// Found is a verified publication with its receipt, a C2SP tlog-proof.
type Found struct {
	*verify.Published
	Receipt []byte
}

func (c *Client) find(ctx context.Context, der []byte) (*Found, error) {
	cert, err := profile.Read(der)
	if err != nil {
		return nil, err
	}
	spki, want := ledger.Sum(cert.SPKI), sha256.Sum256(der)
	if cert.Issued() {
		if leaf, found, err := ledger.FindOperatorCertificate(ledger.RecordsOf(ctx, c), want); err != nil {
			return nil, err
		} else if found {
			return c.Published(ctx, leaf, der)
		}
	}
	k, err := keyRecord(ledger.ReadKeyOf(ledger.RecordsOf(ctx, c), ledger.CertificateName{Key: spki, Certificate: want}))
	if err != nil {
		return nil, err
	}
	if info := k.Certificate(want); info != nil {
		return c.Published(ctx, info.Leaf, der)
	}
	return nil, ledger.ErrNotFound
}

// TargetOf returns the id by which operations name the key of a DER certificate. The id is verified if the certificate
// is published. Otherwise it is the key id, which names the key's proven record if there is one.
func (c *Client) TargetOf(ctx context.Context, der []byte) (ledger.Hash, error) {
	cert, err := profile.Read(der)
	if err != nil {
		return ledger.Hash{}, err
	}
	f, err := c.Find(ctx, der)
	switch {
	case errors.Is(err, ledger.ErrNotFound):
		return ledger.Sum(cert.SPKI), nil
	case err != nil:
		return ledger.Hash{}, err
	}
	return f.Effects.TargetOf(cert.SPKI), nil
}

// keyRecord translates the result of reading a key record from a node into the client's errors.
func keyRecord(k *ledger.KeyRecord, err error) (*ledger.KeyRecord, error) {
	switch {
	case errors.Is(err, ledger.ErrBadRecord):
		return nil, untrusted("%v", err)
	case err != nil:
		return nil, err
	case k == nil:
		return nil, ledger.ErrNotFound
	}
	return k, nil
}

// Published fetches and verifies the receipt of a DER certificate at a known log index.
func (c *Client) Published(ctx context.Context, leaf uint64, der []byte) (*Found, error) {
	raw, err := c.Receipt(ctx, leaf)
	if err != nil {
		return nil, err
	}
	return check(c.Following(ctx), raw, leaf, der)
}

func check(trust tlog.NoteVerifier, receipt []byte, leaf uint64, der []byte) (*Found, error) {
	p, err := verify.Receipt(trust, receipt, der)
	if err != nil {
		return nil, err
	}
	if p.Leaf != leaf {
		return nil, untrusted("asked for entry %d, got a proof of entry %d", leaf, p.Leaf)
	}
	return &Found{Published: p, Receipt: receipt}, nil
}

func (c *Client) receipts(ctx context.Context, leaves []uint64, ders [][]byte) ([]*Found, error) {
	if len(leaves) == 0 {
		return nil, nil
	}
	q, err := json.Marshal(wire.Leaves{Leaves: leaves})
	if err != nil {
		return nil, err
	}
	raw, err := c.do(ctx, http.MethodPost, c.v1("/receipts"), "application/json", q)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(leaves) > 1 { // ML-DSA makes receipts large
		half := len(leaves) / 2
		first, err := c.receipts(ctx, leaves[:half], ders[:half])
		if err != nil {
			return nil, err
		}
		rest, err := c.receipts(ctx, leaves[half:], ders[half:])
		return append(first, rest...), err
	}
	if err != nil {
		return nil, translate(err)
	}
	var got wire.Receipts
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Receipts) != len(leaves) {
		return nil, untrusted("asked for %d receipts, got %d", len(leaves), len(got.Receipts))
	}
	trust := tlog.CachingVerifier(c.Following(ctx)) // most receipts share a checkpoint
	out := make([]*Found, len(leaves))
	for i, r := range got.Receipts {
		if out[i], err = check(trust, []byte(r), leaves[i], ders[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Standing is a log entry's verified status with its status proof.
type Standing struct {
	*verify.Standing
	Proof []byte
}

// Standing fetches and verifies the status of the entry at a log index. The caller must check the age of the result's
// AsOf.
func (c *Client) Standing(ctx context.Context, leaf uint64) (*Standing, error) {
	return c.StandingAfter(ctx, leaf, 0)
}

// StandingAfter is like [Client.Standing], but requires a proof from a tree that includes the log index at. For an
// older proof, the error has the code reason.Stale.
func (c *Client) StandingAfter(ctx context.Context, leaf, at uint64) (*Standing, error) {
	if c.minSize > 0 {
		all, err := c.Standings(ctx, []uint64{leaf}, at)
		return all[leaf], err
	}
	return withFreshest(c, c.agesFrom, func() (*Standing, error) { return c.standingAfter(ctx, leaf, at) })
}

// agesFrom returns the time from which a status's age counts. A revocation is permanent, so it never becomes stale.
func (c *Client) agesFrom(s *Standing) time.Time {
	if s.Status == ledger.Revoked {
		return c.cfg.Now()
	}
	return s.AsOf
}

func (c *Client) standingAfter(ctx context.Context, leaf, at uint64) (*Standing, error) {
	proof, err := c.get(ctx, c.v1("/status/%d", leaf))
	if err != nil {
		return nil, err
	}
	return standing(c.Following(ctx), proof, leaf, at)
}

func standing(trust tlog.NoteVerifier, proof []byte, leaf, at uint64) (*Standing, error) {
	s, err := verify.Status(trust, proof, leaf)
	if err != nil {
		return nil, err
	}
	if s.Size <= at {
		return nil, reason.New(reason.Stale, "the proof covers %d entries, but entry %d is known to exist", s.Size, at)
	}
	return &Standing{s, proof}, nil
}

// Standings is like [Client.StandingAfter] for many entries, and returns their statuses by log index. It sends one
// request for up to [wire.MaxStatuses] entries. If any proof in a response is invalid, it tries the next node.
func (c *Client) Standings(ctx context.Context, leaves []uint64, at uint64) (map[uint64]*Standing, error) {
	sorted := slices.Compact(slices.Sorted(slices.Values(leaves))) // nearby entries share proofs
	out := make(map[uint64]*Standing, len(sorted))
	at = max(at, max(c.minSize, 1)-1) // the highest log index known to exist
	for part := range slices.Chunk(sorted, wire.MaxStatuses) {
		some, err := withFreshest(c, func(all map[uint64]*Standing) time.Time {
			oldest := c.cfg.Now()
			for _, s := range all {
				if at := c.agesFrom(s); at.Before(oldest) {
					oldest = at
				}
			}
			return oldest
		}, func() (map[uint64]*Standing, error) {
			some := make(map[uint64]*Standing, len(part))
			return some, c.standings(ctx, part, at, some)
		})
		if err != nil {
			return nil, err
		}
		maps.Copy(out, some)
	}
	return out, nil
}

// standings fetches and verifies statuses into out. It splits the request if the response would be too large, which can
// happen when many proofs include a cause.
func (c *Client) standings(ctx context.Context, leaves []uint64, at uint64, out map[uint64]*Standing) error {
	q, err := json.Marshal(wire.Leaves{Leaves: leaves, Least: c.minSize}) // a node that is behind waits
	if err != nil {
		return err
	}
	raw, err := c.do(ctx, http.MethodPost, c.v1("/status"), "application/json", q)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(leaves) > 1 {
		half := len(leaves) / 2
		if err := c.standings(ctx, leaves[:half], at, out); err != nil {
			return err
		}
		return c.standings(ctx, leaves[half:], at, out)
	}
	if err != nil {
		return translate(err)
	}
	var got wire.Statuses
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Of) != len(leaves) {
		return untrusted("asked for the status of %d leaves, got %d", len(leaves), len(got.Of))
	}
	trust := tlog.CachingVerifier(c.Following(ctx)) // most of them are under one checkpoint
	for i, leaf := range leaves {
		if got.Of[i] < 0 || got.Of[i] >= len(got.Proofs) {
			return untrusted("entry %d has proof %d of %d", leaf, got.Of[i], len(got.Proofs))
		}
		if out[leaf], err = standing(trust, []byte(got.Proofs[got.Of[i]]), leaf, at); err != nil {
			return err
		}
	}
	return nil
}
