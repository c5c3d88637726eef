package client

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// proofTimeout is how long a node may take to prove its reports on wire.MaxKeys keys.
const proofTimeout = 2 * time.Minute

// A keyProof is a node's report, of which the client has verified the rekeys and the revocation in advance.
type keyProof struct {
	report  *wire.KeyReport
	current *Device // the device under its current key; nil if the node reports no record
	rekeyed bool
}

// confirms reports whether the proof shows exactly what a report says, so that no other node has to prove that report.
func (p keyProof) confirms(report *wire.KeyReport) bool {
	if !reflect.DeepEqual(p.report, report) {
		return false
	}
	proved := mergeKeyProofs([]keyProof{p})
	return slices.Equal(proved.Unrevoked, report.Unrevoked) && proved.Unclaimed == report.Unclaimed
}

// proveKeys has a node prove its reports on the queries with the given indexes.
func proveKeys(ctx context.Context, a keyAnswer, queries []KeyQuery, which []int) ([]keyProof, error) {
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	devices, err := reportedDevices(ctx, a, which)
	if err != nil {
		return nil, err
	}
	var proofs []keyProof
	for _, i := range which {
		q := queries[i]
		report := &a.reports[i]
		if report.Record == "" {
			if err := proveAdvance(ctx, a.node, q, report.Advance); err != nil {
				return nil, err
			}
			proofs = append(proofs, keyProof{report: report})
			continue
		}
		own := devices[report.Record]
		current := devices[report.Current]
		reworked := devices[report.Reworked]
		switch {
		case !q.Owner.IsZero() && own.Owner != q.Owner:
			return nil, untrusted("key %x belongs to another organisation", q.Key)
		case current != nil && !succeeds(current, own):
			return nil, untrusted("key %x has not replaced key %x", current.Key, q.Key)
		case reworked != nil && (current == nil || !succeeds(reworked, own)),
			reworked != nil && reworked.Certificates[0].Effects.Authority != ledger.ByOwner:
			return nil, untrusted("the admins have not replaced key %x", q.Key)
		case current != nil:
			proofs = append(proofs, keyProof{report: report, current: current, rekeyed: true})
		default:
			proofs = append(proofs, keyProof{report: report, current: own})
		}
	}
	return proofs, nil
}

// reportedDevices returns the verified device for each key record that some of a node's reports name.
func reportedDevices(ctx context.Context, a keyAnswer, which []int) (map[string]*Device, error) {
	var names []string
	var ids []ledger.Hash
	for _, i := range which {
		report := &a.reports[i]
		for _, name := range slices.Compact([]string{report.Record, report.Current, report.Reworked}) {
			if name == "" {
				continue
			}
			id, err := ledger.ParseHash(name)
			if err != nil {
				return nil, untrusted("the report on a key: %v", err)
			}
			names = append(names, name)
			ids = append(ids, id)
		}
	}
	var found []*Device
	err := a.node.Retry(ctx, func() (err error) {
		found, err = a.node.Devices(ctx, ids)
		return err
	})
	if err != nil {
		return nil, err
	}
	devices := map[string]*Device{}
	for i, d := range found {
		if d == nil || d.Key != ids[i] {
			return nil, untrusted("the node reports key %x, but does not prove it", ids[i])
		}
		devices[names[i]] = d
	}
	return devices, nil
}

// claimedAt returns the log index of the key's first certificate that did not start revoked, or 0.
func (d *Device) claimedAt() uint64 {
	for _, c := range d.Certificates {
		if c.Effects.FirstStatus() != ledger.Revoked {
			return c.LogIndex
		}
	}
	return 0
}

// succeeds reports whether later has replaced the key of earlier. A device has one key at a time, so that is so if both
// keys have claimed the same device in this order.
func succeeds(later, earlier *Device) bool {
	return later.ID == earlier.ID && earlier.claimedAt() != 0 && earlier.claimedAt() < later.claimedAt()
}

// proveAdvance verifies that the entry at a log index revokes the query's key in advance. The index 0 claims nothing.
func proveAdvance(ctx context.Context, c *Client, q KeyQuery, index uint64) error {
	if index == 0 {
		return nil
	}
	var event wire.Event
	err := c.Retry(ctx, func() (err error) {
		event, err = c.Event(ctx, index)
		return err
	})
	if err != nil {
		return err
	}
	entry, err := ledger.ParseEntry(event.Entry)
	if err != nil || entry.Op == nil {
		return untrusted("entry %d is not an operation", index)
	}
	a := wire.ArgsOf[ledger.AdvanceStatus](wire.Operation{Body: entry.Op.Body})
	if a == nil || a.Owner != q.Owner || a.Action != ledger.Revoke || a.Scope != ledger.ScopeKey || a.Target != q.Key {
		return untrusted("entry %d does not revoke key %x in advance", index, q.Key)
	}
	return nil
}

// mergeKeyProofs returns the state that several nodes' proofs show together. Publications, rekeys and revocations are
// permanent, so each counts if any node proves it.
func mergeKeyProofs(proofs []keyProof) KeyState {
	var s KeyState
	newest := proofs[0]
	for _, p := range proofs {
		if p.current == nil {
			s.RevokedInAdvance = s.RevokedInAdvance || p.report.Advance != 0
			continue
		}
		s.Reworked = s.Reworked || p.report.Reworked != ""
		if newest.current == nil || p.current.claimedAt() > newest.current.claimedAt() {
			newest = p
		}
	}
	s.KeyFacts = newest.report.KeyFacts
	if newest.current == nil {
		for _, p := range proofs {
			s.KeyFacts = cautiousFacts(s.KeyFacts, p.report.KeyFacts)
		}
		return s
	}
	s.Known = true
	s.RevokedInAdvance = false
	s.Device = newest.current.ID
	s.Current = newest.current.Key
	s.Rekeyed = newest.rekeyed
	s.Unclaimed = newest.current.claimedAt() == 0
	certificates := map[uint64]*DeviceCertificate{}
	for _, p := range proofs {
		if p.current == nil || p.current.Key != s.Current {
			continue
		}
		s.KeyFacts = cautiousFacts(s.KeyFacts, p.report.KeyFacts)
		for i, c := range p.current.Certificates {
			if certificates[c.LogIndex] == nil || c.Status == ledger.Revoked {
				certificates[c.LogIndex] = &p.current.Certificates[i]
			}
		}
	}
	for _, index := range slices.Sorted(maps.Keys(certificates)) {
		c := certificates[index]
		if c.Status == ledger.Revoked {
			continue
		}
		unrevoked := wire.UnrevokedCertificate{LogIndex: index}
		if c.Effects.Batch != nil {
			unrevoked.Batch = c.Effects.Batch.String()
		}
		s.Unrevoked = append(s.Unrevoked, unrevoked)
	}
	return s
}

// cautiousFacts combines two nodes' unverified facts. A fact that would spare a revocation or a warning needs both.
func cautiousFacts(a, b wire.KeyFacts) wire.KeyFacts {
	return wire.KeyFacts{
		Blocklisted:       a.Blocklisted && b.Blocklisted,
		Compromised:       a.Compromised && b.Compromised,
		Retired:           a.Retired && b.Retired,
		Independent:       a.Independent || b.Independent,
		SuspendedByQuorum: a.SuspendedByQuorum || b.SuspendedByQuorum,
		StoppedInBulk:     a.StoppedInBulk && b.StoppedInBulk,
		Published:         a.Published && b.Published,
		LastRevocation:    min(a.LastRevocation, b.LastRevocation),
		Listed:            a.Listed && b.Listed,
		StartsRevoked:     a.StartsRevoked && b.StartsRevoked,
		StartsSuspended:   a.StartsSuspended || b.StartsSuspended,
	}
}

// BatchKeys returns the ids of the key records for which a batch has published a certificate. A node can leave keys
// out, so the list has every key that one of [Client.Sources] reports and proves.
func (c *Client) BatchKeys(ctx context.Context, id ledger.BatchID) (keys []ledger.Hash, _ error) {
	seen := map[ledger.Hash]bool{}
	inBatch := func(c DeviceCertificate) bool { return c.Effects.Batch != nil && *c.Effects.Batch == id }
	for _, source := range c.Sources() {
		var some []ledger.Hash
		err := source.Retry(ctx, func() (err error) {
			some, err = fetchBatchKeys(ctx, source, id)
			return err
		})
		if err != nil {
			return nil, err
		}
		some = slices.DeleteFunc(some, func(key ledger.Hash) bool { return seen[key] })
		for part := range slices.Chunk(some, wire.MaxKeys) {
			var devices []*Device
			err := source.Retry(ctx, func() (err error) {
				devices, err = source.Devices(ctx, part)
				return err
			})
			if err != nil {
				return nil, err
			}
			for _, d := range devices {
				if d != nil && !seen[d.Key] && slices.ContainsFunc(d.Certificates, inBatch) {
					seen[d.Key] = true
					keys = append(keys, d.Key)
				}
			}
		}
	}
	return keys, nil
}

func fetchBatchKeys(ctx context.Context, c *Client, id ledger.BatchID) (keys []ledger.Hash, _ error) {
	ctx = WithAnnounced(ctx) // The records only say where to look.
	var runs []record.EndorsedRun
	for rec, err := range c.Records(ctx, record.KindRun, id[:], nil) {
		if err != nil {
			return nil, err
		}
		var run record.EndorsedRun
		if err := ledger.Decode(rec.Value, &run); err != nil {
			return nil, untrusted("the entries of batch %s: %v", id, err)
		}
		runs = append(runs, run)
	}
	var usage record.Usage // It has the newest run.
	if _, err := record.GetterOf(ctx, c).Into(record.KindUsage, id[:], &usage); err != nil {
		return nil, err
	}
	if usage.Count > 0 {
		runs = append(runs, record.EndorsedRun{First: usage.First, Count: usage.Count})
	}
	for _, run := range runs {
		for rec, err := range c.Records(ctx, record.KindPublication, nil, record.PublicationKey(run.First-1)) {
			if err != nil {
				return nil, err
			}
			var p record.Publication
			if err := ledger.Decode(rec.Value, &p); err != nil {
				return nil, untrusted("a publication of batch %s: %v", id, err)
			}
			if p.LogIndex >= run.First+run.Count {
				break
			}
			keys = append(keys, p.Key)
		}
	}
	return keys, nil
}
