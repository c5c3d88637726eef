package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A crossing checks one operation that carries a proof from the main channel. It collects the operation's writes, so
// that validating and applying an entry share the code.
type crossing struct {
	st      *State
	now     ledger.Millis
	failure error // the first store error; if it is set, the result means nothing
	writes  []func()
}

func (x *crossing) get(kind record.Kind, key []byte, v any) bool {
	found, err := x.st.records.get(kind, key, v)
	if err != nil {
		x.fail(err)
	}
	return found
}

// fail records a failure of the store, unless there has been an earlier one.
func (x *crossing) fail(err error) {
	if x.failure == nil {
		x.failure = err
	}
}

func (x *crossing) put(kind record.Kind, key []byte, v any) {
	x.writes = append(x.writes, func() { x.st.records.put(kind, key, v) })
}

// check checks an *Import or a *Relay, apart from its signers.
func (x *crossing) check(args any) *reason.Error {
	if x.st.channel.MainSet == nil {
		return reason.New(reason.MainProof, "this channel has no main channel")
	}
	switch a, _ := args.(*ledger.Relay); {
	case a == nil:
		return x.importDevice(args.(*ledger.Import))
	case a.Members != nil:
		return x.relayMembers(*a.Members)
	default:
		return x.relayStatus(a.Status)
	}
}

// validateCrossing validates an import or a relay.
func validateCrossing(val *validator, op *operation, args any) (*outcome, error) {
	tx := op.tx
	s := val.fold.st
	now := val.header.Time
	if a, ok := args.(*ledger.Import); ok {
		refusal := s.registry.actsFor(tx.Tx.Signers, a.Organisation, ledger.RightAccept, now, reason.NotAuthorised)
		if refusal != nil {
			return refuse(refusal), nil
		}
		if a.Receipt != nil && !s.registry.active(a.Organisation) {
			return refuse(reason.New(reason.OrganisationState, "")), nil
		}
		refused, err := checkAppointmentWork(s.records, a.Organisation, now)
		if err != nil {
			return nil, err
		}
		if a.Receipt != nil && refused != nil {
			return refused, nil
		}
	}
	x := &crossing{st: s, now: now}
	refusal := x.check(args)
	if x.failure != nil {
		return nil, x.failure
	}
	if refusal != nil {
		return refuse(refusal), nil
	}
	return nil, nil
}

// applyCrossing applies an import or a relay. An import costs as much work as an appointment.
func applyCrossing(f *applier, _ *operation, args any) error {
	x := &crossing{st: f.st, now: f.head.Time}
	refusal := x.check(args)
	if x.failure != nil {
		return x.failure
	}
	if refusal != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, refusal)
	}
	for _, write := range x.writes {
		write()
	}
	if a, ok := args.(*ledger.Import); ok && a.Receipt != nil {
		return f.addWork(a.Organisation[:], ledger.AppointmentWork)
	}
	return nil
}

// mainSet returns a relayed member set of the main channel if it is the current one or descends from it, and otherwise
// nil. A higher number is not enough, because the keys of a former set could have prepared a branch of their own.
func (x *crossing) mainSet(hash ledger.Hash) *ledger.MemberSet {
	var set, current ledger.MemberSet
	if !x.get(record.KindMainSet, hash[:], &set) || !x.get(record.KindMainSet, x.st.channel.MainSet[:], &current) {
		return nil
	}
	for ancestor := set; ancestor.Number > current.Number; {
		hash = ancestor.Previous
		ancestor = ledger.MemberSet{}
		x.get(record.KindMainSet, hash[:], &ancestor)
	}
	if hash != *x.st.channel.MainSet {
		return nil
	}
	return &set
}

func (x *crossing) relayMembers(link ledger.MemberSetLink) *reason.Error {
	hash := ledger.Sum(link.Document)
	if x.get(record.KindMainSet, hash[:], new(ledger.MemberSet)) {
		return reason.New(reason.MainProofOld, "the member set is known")
	}
	set, err := ledger.ParseMemberSet(link.Document)
	if err != nil {
		return reason.New(reason.MainProof, "%v", err)
	}
	if hash != *x.st.channel.MainSet {
		before := x.mainSet(set.Previous)
		if before == nil {
			return reason.New(reason.MainProof, "member set %d does not follow a current one", set.Number)
		}
		_, refusal := ledger.Walk(set.Previous, []ledger.MemberSetLink{{Document: ledger.Encode(before)}, link},
			profile.VerifySPKI)
		if refusal != nil {
			return reason.New(reason.MainProof, "%v", refusal)
		}
	}
	x.put(record.KindMainSet, hash[:], set)
	return nil
}

// proved checks that the member set with a hash has cosigned the proof of an entry. It returns nil otherwise.
func (x *crossing) proved(members ledger.Hash, proof *tlog.Proof, entry []byte) *tlog.Verified {
	set := x.mainSet(members)
	if set == nil {
		return nil
	}
	v, err := proof.Verify(set.Policy(0), tlog.LeafHash(entry))
	if err != nil {
		return nil
	}
	return v
}

func (x *crossing) relayStatus(raw []byte) *reason.Error {
	invalid := reason.New(reason.MainProof, "")
	proof, extra, err := ledger.ParseStatusProof(raw)
	if err != nil {
		return invalid
	}
	entry, err := ledger.ParseEntry(extra.Epoch)
	if err != nil || entry.Epoch == nil {
		return invalid
	}
	v := x.proved(entry.Epoch.MemberSet, proof, extra.Epoch)
	if v == nil || proof.Index != v.Size-1 ||
		tlog.VerifyInclusion(extra.Path, extra.Number, ledger.Chunks(proof.Index), tlog.LeafHash(extra.Chunk),
			entry.Epoch.StatusRoot) != nil {
		return invalid
	}
	header, err := entry.Epoch.Header.Decode()
	if err != nil {
		return invalid
	}
	// The last continuation and then the tree's size order the proofs. Cosignatures of an old tree can be recent, and
	// the tree after a loss can be smaller than the one before it.
	var chunk record.MainChunk
	if !x.get(record.KindMainChunk, Uint64Key(extra.Number), &chunk) && extra.Number != 0 {
		return reason.New(reason.MainProofOld, "no imported device needs this chunk")
	}
	asOf := min(ledger.Millis(min(v.Time, uint64(x.now))*1000), x.now)
	at := ledger.EpochPosition{Log: v.Log(), BlockTime: header.Time, Continuations: entry.Epoch.Continuations}
	if cmp.Or(at.Compare(chunk.Position()), cmp.Compare(v.Size, chunk.Size), cmp.Compare(asOf, chunk.AsOf)) <= 0 {
		return reason.New(reason.MainProofOld, "")
	}
	chunk.Update(extra.Number, ledger.Chunk(extra.Chunk), at.Continuations)
	chunk.Log = at.Log
	chunk.BlockTime = at.BlockTime
	chunk.Size = v.Size
	chunk.AsOf = max(asOf, chunk.AsOf)
	x.put(record.KindMainChunk, Uint64Key(extra.Number), &chunk)
	x.writes = append(x.writes, func() { x.st.channel.MainSet = &entry.Epoch.MemberSet })
	return nil
}

// publication verifies the receipt of an import, notes its position in c, and returns the device. It returns nil for an
// invalid receipt. The key must be proven, because anybody can publish another's key without proof.
func (x *crossing) publication(a *ledger.Import, c *record.ImportedCertificate) (device *ledger.Hash) {
	proof, err := tlog.ParseProof(a.Receipt)
	if err != nil {
		return nil
	}
	extra, err := ledger.ParseReceiptExtra(proof.Extra)
	if err != nil {
		return nil
	}
	raw := slices.Concat(extra.Before, a.Certificate, extra.After)
	entry, err := ledger.ParseEntry(raw)
	if err != nil || entry.Op == nil || entry.Op.Effects.Unproven {
		return nil
	}
	_, args, _ := ledger.ParseBody(entry.Op.Body)
	p := ledger.PublicationOf(args)
	if p == nil || p.Profile == ledger.OperatorProfile || !bytes.Equal(p.Certificate, a.Certificate) {
		return nil
	}
	v := x.proved(*x.st.channel.MainSet, proof, raw)
	if v == nil {
		return nil
	}
	c.LogIndex = proof.Index
	c.Log = v.Log()
	c.Cosigned = v.Time
	c.Published = entry.Op.Effects.Time
	return entry.Op.Effects.Device
}

// importDevice adds or removes one organisation's import of a certificate. The imports of others stay.
func (x *crossing) importDevice(a *ledger.Import) *reason.Error {
	cert, err := profile.Read(a.Certificate)
	if err != nil {
		return reason.New(reason.MainProof, "%v", err)
	}
	key := ledger.Sum(cert.SPKI)
	c := record.ImportedCertificate{
		By:       a.Organisation,
		DER:      ledger.Sum(a.Certificate),
		NotAfter: notAfter(cert),
		Since:    x.now,
	}
	var d record.ImportedDevice
	known := x.get(record.KindImported, key[:], &d)
	own := slices.IndexFunc(d.Certificates, func(o record.ImportedCertificate) bool {
		return o.By == c.By && o.DER == c.DER
	})
	switch {
	case a.Receipt == nil && own < 0:
		return reason.New(reason.NotAuthorised, "the organisation has not imported this certificate")
	case a.Receipt == nil:
		c = d.Certificates[own]
		d.Certificates = slices.Delete(d.Certificates, own, own+1)
	case own >= 0 && !x.chunkOf(d.Certificates[own]).Lost(d.Certificates[own]):
		return nil // Repeating an import is harmless.
	default:
		if own >= 0 { // The certificate was published again after the main channel had lost it.
			d.Certificates = slices.Delete(d.Certificates, own, own+1)
		}
		local, err := x.st.Key(key)
		if err != nil {
			x.fail(err)
			return nil // The caller checks x.failure first.
		}
		if !known && (local != nil || x.st.registry.provenKey(key) != nil) {
			return reason.New(reason.NotAuthorised, "the key is published or registered in this channel")
		}
		device := x.publication(a, &c)
		if device == nil {
			return reason.New(reason.MainProof, "")
		}
		d.Device = *device
		d.Certificates = append(d.Certificates, c)
	}
	chunk := x.chunkOf(c)
	switch {
	case !chunk.Lost(c):
		chunk.Imported.Set(c.LogIndex, ledger.NoStatus)
		if slices.ContainsFunc(d.Certificates, func(o record.ImportedCertificate) bool {
			return o.LogIndex == c.LogIndex
		}) {
			chunk.Imported.Set(c.LogIndex, ledger.Good)
		}
		chunk.Expires = max(chunk.Expires, c.NotAfter)
		x.put(record.KindMainChunk, record.MainChunkKey(c.LogIndex), chunk)
	case a.Receipt != nil: // Removing a lost certificate is allowed, but its index now belongs to another entry.
		return reason.New(reason.MainProof, "the main channel has lost the receipt's entry")
	}
	x.put(record.KindImported, key[:], &d)
	return nil
}

// chunkOf returns the status chunk that covers a certificate. It is empty if none has been relayed.
func (x *crossing) chunkOf(c record.ImportedCertificate) *record.MainChunk {
	chunk := new(record.MainChunk)
	x.get(record.KindMainChunk, record.MainChunkKey(c.LogIndex), chunk)
	return chunk
}

// imported describes the imported device with a key, or returns nil. If der is not nil, only the certificate with that
// hash makes the device good. The proofs name no organisation, so the device has no vendor, holder or user.
func (h *host) imported(key ledger.Hash, der *ledger.Hash) *contract.Device {
	var d record.ImportedDevice
	if h.st.channel.MainSet == nil {
		return nil
	}
	if found, err := h.st.records.get(record.KindImported, key[:], &d); h.failed(err) || !found {
		return nil
	}
	h.Charge(contract.ReadWork * uint64(len(d.Certificates)))
	good, err := d.Good(h.st.records.raw, h.now())
	if h.failed(err) {
		return nil
	}
	if der != nil && good {
		d.Certificates = slices.DeleteFunc(d.Certificates, func(c record.ImportedCertificate) bool {
			return c.DER != *der
		})
		good, err = d.Good(h.st.records.raw, h.now())
		if h.failed(err) {
			return nil
		}
	}
	return &contract.Device{ID: d.Device, KeyID: key, Good: good}
}

// relayer returns the SPKI of the member's block key with the given id, if the transaction contains only relays. A node
// has no other key with which it could sign a transaction, and a relay needs no authority. A missing (nil) body is
// assumed to be a relay.
func relayer(r *registry, tx *ledger.Parsed, id ledger.Hash) []byte {
	m, _ := r.newestSet().ByBlockKey(id)
	if m == nil || len(tx.Bodies) > maxSelfSigned {
		return nil
	}
	for _, body := range tx.Bodies {
		if body != nil && !ledger.Announces(body, ledger.OpRelay) {
			return nil
		}
	}
	return m.Keys[ledger.KeyBlock]
}
