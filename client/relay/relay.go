// Package relay carries proofs from the main channel into an additional channel, whose imported devices depend on them.
//
// It verifies nothing, because the receiving channel does that in ledger/state/imported.go. After an import, it asks
// the main channel only for whole status chunks.
package relay

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// refreshAge is the age at which a status is relayed again although it has not changed.
const refreshAge = ledger.ImportLifetime / 4

// maxBodies is the most operations that a block key may sign in one transaction.
const maxBodies = 16

// A Channel is a node or a client of the receiving channel.
type Channel interface {
	record.Reader
	ledger.Submitter
}

// Round relays what the channel lacks: new member sets, changed statuses of imported certificates, and statuses that
// are due for a refresh. It submits only what passes a dry run, so a dishonest node of the main channel cannot fill the
// log.
func Round(ctx context.Context, main record.Reader, channel Channel, key ledger.Signer, now time.Time) error {
	if err := followMembers(ctx, main, channel, key, now, false); err != nil {
		return fmt.Errorf("relaying the main channel's members: %w", err)
	}
	chunks, err := Needed(ctx, channel, now)
	if err != nil {
		return err
	}
	var bodies [][]byte
	for number, chunk := range chunks {
		body, proof, err := status(ctx, main, number)
		if errors.Is(err, ledger.ErrNotFound) {
			continue // The main channel has lost the whole chunk, whose statuses now lapse.
		}
		if err != nil {
			return err
		}
		changed := chunk.Differs(proof)
		if changed || ledger.MillisOf(now) > chunk.AsOf+refreshAge {
			bodies = append(bodies, body)
		}
		if changed || len(bodies) == maxBodies { // A revocation does not wait for the other chunks.
			if err := submit(ctx, channel, key, now, bodies); err != nil {
				return err
			}
			bodies = nil
		}
	}
	return submit(ctx, channel, key, now, bodies)
}

// Needed returns the status chunks that imported devices depend on, by number.
func Needed(ctx context.Context, channel record.Reader, now time.Time) (map[uint64]*record.MainChunk, error) {
	chunks := map[uint64]*record.MainChunk{}
	for rec, err := range channel.Records(ctx, record.KindMainChunk, nil, nil) {
		if err != nil {
			return nil, fmt.Errorf("reading the imported status chunks: %w", err)
		}
		chunk := new(record.MainChunk)
		if err := ledger.Decode(rec.Value, chunk); err != nil {
			return nil, fmt.Errorf("reading the imported status chunks: %w", err)
		}
		if len(rec.Key) == 8 && chunk.Needed(ledger.MillisOf(now)) {
			chunks[binary.BigEndian.Uint64(rec.Key)] = chunk
		}
	}
	return chunks, nil
}

// Import imports DER certificates from the main channel for the organisation of keys, which are enough admins or a
// service key with ledger.RightAccept. If main is nil, it removes the organisation's imports instead. It stops at the
// first failure, and returns how many certificates came before it. Repeating an import is harmless.
func Import(
	ctx context.Context, main, channel *client.Client, ders [][]byte, now time.Time, keys ...ledger.Signer,
) (done int, _ error) {
	org, _, err := channel.Registry().KeyOwner(ctx, keys[0].KeyID())
	if err != nil {
		return 0, err
	}
	if main != nil {
		if err := followMembers(ctx, main, channel, keys[0], now, true); err != nil {
			return 0, err
		}
	}
	for part := range slices.Chunk(ders, maxBodies) {
		bodies, err := imports(ctx, main, org, part)
		if err != nil {
			return done, err
		}
		var verdicts []ledger.Verdict
		for some := range ledger.SplitByWeight(bodies) {
			result, err := channel.Operate(ctx, some, ledger.EachAlone, now, keys...)
			if err != nil {
				return done, err
			}
			verdicts = append(verdicts, result.Verdicts...)
		}
		for i, v := range verdicts {
			if !v.Code.OK() && v.Code != reason.MainProofOld {
				return done + i%len(part), &reason.Error{Code: v.Code}
			}
		}
		done += len(part)
	}
	return done, nil
}

// imports returns an operation for each certificate, followed by those that relay their statuses.
func imports(ctx context.Context, main *client.Client, org ledger.OrgID, ders [][]byte) (bodies [][]byte, err error) {
	statuses := map[uint64][]byte{}
	for _, der := range ders {
		a := ledger.Import{Organisation: org, Certificate: der}
		if main != nil {
			index, err := find(ctx, main, der)
			if err != nil {
				return nil, err
			}
			a.Receipt, err = main.Receipt(ctx, index)
			if err != nil {
				return nil, err
			}
			chunk := index / ledger.ChunkEntries
			if statuses[chunk] == nil {
				statuses[chunk], _, err = status(ctx, main, chunk)
				if err != nil {
					return nil, err
				}
			}
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpImport, a))
	}
	return slices.AppendSeq(bodies, maps.Values(statuses)), nil
}

// find returns the log index of an identity certificate with a proven key.
func find(ctx context.Context, main record.Reader, der []byte) (uint64, error) {
	cert, err := profile.Read(der)
	if err != nil {
		return 0, err
	}
	k, err := record.ReadKey(record.GetterOf(ctx, main), ledger.Sum(cert.SPKI))
	if err != nil {
		return 0, err
	}
	for i := 0; k != nil && i < len(k.Certificates); i++ {
		if k.Certificates[i].DER == ledger.Sum(der) {
			return k.Certificates[i].LogIndex, nil
		}
	}
	return 0, reason.New(reason.NotFound, "the main channel has no identity certificate %x with a proven key",
		ledger.Sum(der))
}

// status returns the operation that relays a chunk, and the extra data of its proof.
func status(ctx context.Context, main record.Reader, chunk uint64) ([]byte, *ledger.StatusExtra, error) {
	answer, err := main.Status(ctx, chunk*ledger.ChunkEntries)
	if err != nil {
		return nil, nil, err
	}
	proof, extra, err := ledger.ParseStatusProof(answer.Proof)
	if err != nil || extra.Number != chunk {
		return nil, nil, reason.New(reason.MainProof, "the node sent no status proof for chunk %d", chunk)
	}
	extra.Cause = nil
	proof.Extra = ledger.Encode(extra)
	return ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Status: proof.Format()}), extra, nil
}

// followMembers brings the channel up to the main channel's current member set. Genesis has only the hash of
// the first set, whose document is not needed before an import or a change.
func followMembers(
	ctx context.Context, main record.Reader, channel Channel, key ledger.Signer, now time.Time, importing bool,
) error {
	var bodies [][]byte
	var ours, theirs record.Channel
	get := record.GetterOf(ctx, channel)
	if _, err := get.Into(record.KindChannel, nil, &ours); err != nil {
		return err
	}
	if ours.Main == nil || ours.MainSet == nil { // The record is unverified, so a node can leave out either.
		return reason.New(reason.MainProof, "this channel has no main channel")
	}
	if _, err := record.GetterOf(ctx, main).Into(record.KindChannel, nil, &theirs); err != nil {
		return err
	}
	if theirs.Channel != *ours.Main {
		return reason.New(reason.MainProof, "the node serves another consortium")
	}

	known, err := get(record.KindMainSet, ours.MainSet[:])
	if err != nil {
		return err
	}
	if (known != nil || !importing) && ledger.Sum(theirs.MemberSet) == *ours.MainSet {
		return nil
	}
	var links []ledger.MemberSetLink
	for rec, err := range main.Records(ctx, record.KindMemberSet, nil, nil) {
		if err != nil {
			return fmt.Errorf("reading the main channel's member sets: %w", err)
		}
		var set record.StoredMemberSet
		if err := ledger.Decode(rec.Value, &set); err != nil {
			return fmt.Errorf("reading the main channel's member sets: %w", err)
		}
		links = append(links, set.Link())
	}
	if links == nil { // The first set has no record until it is replaced.
		links = []ledger.MemberSetLink{{Document: theirs.MemberSet}}
	}
	first := slices.IndexFunc(links, func(l ledger.MemberSetLink) bool {
		return ledger.Sum(l.Document) == *ours.MainSet
	})
	if first < 0 {
		return reason.New(reason.MainProofOld, "the node does not have the member set that this channel knows")
	}
	for _, link := range links[first:] {
		hash := ledger.Sum(link.Document)
		if known, _ := get(record.KindMainSet, hash[:]); known == nil { // After an error, the set is relayed again.
			bodies = append(bodies, ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Members: &link}))
		}
	}
	body, _, err := status(ctx, main, 0) // Its epoch names the current set.
	if err != nil {
		return err
	}
	return submit(ctx, channel, key, now, append(bodies, body))
}

// submit submits the operations that a dry run accepts. It fails if one is invalid, but not if another member was
// faster.
func submit(ctx context.Context, channel Channel, key ledger.Signer, now time.Time, bodies [][]byte) (refusal error) {
	var parts [][][]byte
	for some := range slices.Chunk(bodies, maxBodies) {
		parts = slices.AppendSeq(parts, ledger.SplitByWeight(some))
	}
	for _, part := range parts {
		head, err := channel.Head(ctx)
		if err != nil {
			return err
		}
		tx := ledger.Tx{Channel: head.Channel, Expires: ledger.MillisOf(now.Add(time.Hour))}
		rand.Read(tx.Nonce[:])
		signed, err := ledger.SignTx(tx, part, ledger.ForDryRun, key)
		if err != nil {
			return err
		}
		verdicts, err := channel.DryRun(ctx, signed.Encode())
		if err != nil {
			return err
		}
		var good [][]byte
		for i, v := range verdicts[:min(len(verdicts), len(part))] {
			if v.Code.OK() {
				good = append(good, part[i])
			} else if v.Code != reason.MainProofOld {
				refusal = &reason.Error{Code: v.Code}
			}
		}
		if len(good) == 0 {
			continue
		}
		signed, err = ledger.SignTx(tx, good, ledger.ForLedger, key)
		if err != nil {
			return err
		}
		if _, err := channel.Submit(ctx, signed.Encode()); err != nil {
			return err
		}
	}
	return refusal
}
