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
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func fetchChannelID(ctx context.Context, c *Client) (ledger.Hash, error) {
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

func findCertificate(ctx context.Context, c *Client, der []byte) (*Found, error) {
	ctx = WithAnnounced(ctx) // The records only say where to look.
	cert, err := profile.Read(der)
	if err != nil {
		return nil, err
	}
	spki := ledger.Sum(cert.SPKI)
	want := sha256.Sum256(der)
	if cert.Issued() {
		index, found, err := record.FindOperatorCertificate(record.GetterOf(ctx, c), want)
		if err != nil {
			return nil, err
		}
		if found {
			return c.Published(ctx, index, der)
		}
	}
	k, err := keyRecord(record.ReadKeyOf(record.GetterOf(ctx, c), ledger.CertificateName{Key: spki, Certificate: want}))
	if err != nil {
		return nil, err
	}
	if info := k.Certificate(want); info != nil {
		return c.Published(ctx, info.LogIndex, der)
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
func keyRecord(k *record.Key, err error) (*record.Key, error) {
	switch {
	case errors.Is(err, record.ErrBadRecord):
		return nil, untrusted("%v", err)
	case err != nil:
		return nil, err
	case k == nil:
		return nil, ledger.ErrNotFound
	}
	return k, nil
}

// Published fetches and verifies the receipt of a DER certificate at a known log index.
func (c *Client) Published(ctx context.Context, index uint64, der []byte) (*Found, error) {
	raw, err := c.Receipt(ctx, index)
	if err != nil {
		return nil, err
	}
	return check(c.Following(ctx), raw, index, der)
}

func check(trust tlog.NoteVerifier, receipt []byte, index uint64, der []byte) (*Found, error) {
	p, err := verify.Receipt(trust, receipt, der)
	if err != nil {
		return nil, err
	}
	if p.LogIndex != index {
		return nil, untrusted("asked for entry %d, got a proof of entry %d", index, p.LogIndex)
	}
	return &Found{Published: p, Receipt: receipt}, nil
}

func fetchReceipts(ctx context.Context, c *Client, indexes []uint64, ders [][]byte) ([]*Found, error) {
	if len(indexes) == 0 {
		return nil, nil
	}
	q, err := json.Marshal(wire.LogIndexes{LogIndexes: indexes})
	if err != nil {
		return nil, err
	}
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/receipts"), "application/json", q)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(indexes) > 1 { // ML-DSA makes receipts large
		half := len(indexes) / 2
		first, err := fetchReceipts(ctx, c, indexes[:half], ders[:half])
		if err != nil {
			return nil, err
		}
		rest, err := fetchReceipts(ctx, c, indexes[half:], ders[half:])
		if err != nil {
			return nil, err
		}
		return append(first, rest...), nil
	}
	if err != nil {
		return nil, translate(err)
	}
	var got wire.Receipts
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Receipts) != len(indexes) {
		return nil, untrusted("asked for %d receipts, got %d", len(indexes), len(got.Receipts))
	}
	trust := tlog.CachingVerifier(c.Following(ctx)) // most receipts share a checkpoint
	out := make([]*Found, len(indexes))
	for i, r := range got.Receipts {
		if out[i], err = check(trust, []byte(r), indexes[i], ders[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// VerifiedStatus is a log entry's verified status with its status proof.
type VerifiedStatus struct {
	*verify.VerifiedStatus
	Proof []byte
}

// VerifiedStatus fetches and verifies the status of the entry at a log index. The caller must check the age of the
// result's AsOf.
func (c *Client) VerifiedStatus(ctx context.Context, index uint64) (*VerifiedStatus, error) {
	return c.VerifiedStatusAfter(ctx, index, 0)
}

// VerifiedStatusAfter is like [Client.VerifiedStatus], but requires a proof from a tree that includes the log index at.
// For an older proof, the error has the code reason.Stale.
func (c *Client) VerifiedStatusAfter(ctx context.Context, index, at uint64) (*VerifiedStatus, error) {
	if c.minSize > 0 {
		all, err := c.VerifiedStatuses(ctx, []uint64{index}, at)
		return all[index], err
	}
	return withFreshest(c, c.agesFrom, func() (*VerifiedStatus, error) { return fetchStatusAfter(ctx, c, index, at) })
}

// agesFrom returns the time from which a status's age counts. A revocation is permanent, so it never becomes stale.
func (c *Client) agesFrom(s *VerifiedStatus) time.Time {
	if s.Status == ledger.Revoked {
		return c.cfg.Now()
	}
	return s.AsOf
}

func fetchStatusAfter(ctx context.Context, c *Client, index, at uint64) (*VerifiedStatus, error) {
	proof, err := c.transport.get(ctx, c.transport.v1("/status/%d", index))
	if err != nil {
		return nil, err
	}
	return verifyStatus(c.Following(ctx), proof, index, at)
}

func verifyStatus(trust tlog.NoteVerifier, proof []byte, index, at uint64) (*VerifiedStatus, error) {
	s, err := verify.Status(trust, proof, index)
	if err != nil {
		return nil, err
	}
	if s.Size <= at {
		return nil, reason.New(reason.Stale, "the proof covers %d entries, but entry %d is known to exist", s.Size, at)
	}
	return &VerifiedStatus{s, proof}, nil
}

// VerifiedStatuses is like [Client.VerifiedStatusAfter] for many entries, and returns their statuses by log index. It
// sends one request for up to [wire.MaxStatuses] entries. If any proof in a response is invalid, it tries the next
// node.
func (c *Client) VerifiedStatuses(
	ctx context.Context, indexes []uint64, at uint64,
) (map[uint64]*VerifiedStatus, error) {
	sorted := slices.Compact(slices.Sorted(slices.Values(indexes))) // nearby entries share proofs
	out := make(map[uint64]*VerifiedStatus, len(sorted))
	at = max(at, max(c.minSize, 1)-1) // the highest log index known to exist
	for part := range slices.Chunk(sorted, wire.MaxStatuses) {
		some, err := withFreshest(c, func(all map[uint64]*VerifiedStatus) time.Time {
			oldest := c.cfg.Now()
			for _, s := range all {
				if at := c.agesFrom(s); at.Before(oldest) {
					oldest = at
				}
			}
			return oldest
		}, func() (map[uint64]*VerifiedStatus, error) {
			some := make(map[uint64]*VerifiedStatus, len(part))
			return some, fetchStatuses(ctx, c, part, at, some)
		})
		if err != nil {
			return nil, err
		}
		maps.Copy(out, some)
	}
	return out, nil
}

// fetchStatuses fetches and verifies statuses into out. It splits the request if the response would be too large, which
// can happen when many proofs include a cause.
func fetchStatuses(ctx context.Context, c *Client, indexes []uint64, at uint64, out map[uint64]*VerifiedStatus) error {
	q, err := json.Marshal(wire.LogIndexes{LogIndexes: indexes, MinTreeSize: c.minSize}) // a node that is behind waits
	if err != nil {
		return err
	}
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/status"), "application/json", q)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(indexes) > 1 {
		half := len(indexes) / 2
		if err := fetchStatuses(ctx, c, indexes[:half], at, out); err != nil {
			return err
		}
		return fetchStatuses(ctx, c, indexes[half:], at, out)
	}
	if err != nil {
		return translate(err)
	}
	var got wire.Statuses
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Of) != len(indexes) {
		return untrusted("asked for the status of %d entries, got %d", len(indexes), len(got.Of))
	}
	trust := tlog.CachingVerifier(c.Following(ctx)) // most of them are under one checkpoint
	for i, index := range indexes {
		if got.Of[i] < 0 || got.Of[i] >= len(got.Proofs) {
			return untrusted("entry %d has proof %d of %d", index, got.Of[i], len(got.Proofs))
		}
		if out[index], err = verifyStatus(trust, []byte(got.Proofs[got.Of[i]]), index, at); err != nil {
			return err
		}
	}
	return nil
}
