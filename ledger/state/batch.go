package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// checkManifest checks the manifest that a transaction begins with, if any. A refusal covers the whole transaction, so
// that no certificate of a batch is ever published outside the batch.
func (s *State) checkManifest(tx *ledger.Parsed, now ledger.Millis, facts Facts) (*reason.Error, error) {
	m := ledger.ManifestOf(tx)
	if m == nil {
		return nil, nil
	}
	line := s.registry.keys[m.LineKey]
	signers := tx.Tx.Signers
	switch {
	case line == nil || line.Role != record.KeyRoleLine || line.Line.Rights&ledger.RightPublish == 0:
		return reason.New(reason.BatchSignerUnknown, "key %x", m.LineKey), nil
	case s.registry.admins(line.Owner, signers)+1 != uint64(len(signers)):
		return reason.New(reason.NotAnUploader,
			"one line key or service key must sign, and besides it only the owner's admins"), nil
	}
	if !slices.Contains(signers, m.LineKey) {
		_, refusal := s.registry.serviceKey(signers, line.Owner, ledger.RightUpload, now, reason.NotAnUploader)
		if refusal != nil {
			return refusal, nil
		}
	}
	if ledger.WeightOf(m) > tx.Tx.Weight {
		return weightExceeded(tx), nil
	}
	if !facts.Transaction(line.SPKI, ledger.Signature{
		KeyID:      m.LineKey,
		Alg:        m.Alg,
		ToBeSigned: m.Message(tx.Tx.Bodies[1:]),
		Bytes:      m.Signature,
	}) {
		return reason.New(reason.BatchSignature, ""), nil
	}
	id := m.Batch()
	revocations, err := s.bulkRevocations(id[:])
	if err != nil {
		return nil, err
	}
	if len(revocations) > 0 {
		return reason.New(reason.BatchRevoked, "in log entry %d", revocations[0].LogIndex), nil
	}
	return nil, nil
}

// validateManifest sets the effects of a manifest, which checkManifest has checked if it is the first operation.
func validateManifest(val *validator, op *operation, m *ledger.Manifest) (*outcome, error) {
	e := &op.Effects
	if op.Position != 0 {
		return refuse(reason.New(reason.BadBody, "a manifest must be the first operation")), nil
	}
	id := m.Batch()
	e.Owner = &val.fold.st.registry.keys[m.LineKey].Owner
	e.Endorser = &m.LineKey
	e.Batch = &id
	return nil, nil
}

// endorsed returns a batch's transaction as if the line key had signed it instead of the uploader, and records the
// batch in the effects. It returns any other transaction unchanged, and nil if the manifest holds the position back.
func (val *validator) endorsed(tx *ledger.Parsed, position int, e *ledger.Effects) *ledger.Parsed {
	m := ledger.ManifestOf(tx)
	if m == nil {
		return tx
	}
	if m.Holds(position) {
		return nil
	}
	e.Batch = new(m.Batch())
	return val.signedByLine(tx, m.LineKey)
}

// signedByLine returns a copy of a transaction whose signers are a line key and the admins that signed.
func (val *validator) signedByLine(tx *ledger.Parsed, line ledger.Hash) *ledger.Parsed {
	env := *tx.Envelope
	env.Tx.Signers = []ledger.Hash{line}
	for _, signer := range tx.Tx.Signers {
		if k := val.fold.st.registry.keys[signer]; k != nil && k.Role == record.KeyRoleAdmin {
			env.Tx.Signers = append(env.Tx.Signers, signer)
		}
	}
	return &ledger.Parsed{Envelope: &env, Bodies: tx.Bodies}
}

// batch returns the record of a batch, or nil if none of its manifests is on the log.
func (l *layer) batch(id []byte) (*record.Batch, error) {
	var b record.Batch
	found, err := l.get(record.KindBatch, id, &b)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}
	return &b, nil
}

// applyManifest applies a manifest. The first manifest of a batch creates the batch's record.
func applyManifest(f *applier, op *operation, m *ledger.Manifest) error {
	at := op.at
	e := &op.Effects
	id := m.Batch()
	line := f.st.registry.keys[m.LineKey]
	if line == nil || !sameOrg(e.Owner, line.Owner) || e.Batch == nil || *e.Batch != id {
		return fmt.Errorf("%w: the effects do not match the manifest", ErrBadEntries)
	}
	b, err := f.st.records.batch(id[:])
	if err != nil {
		return err
	}
	if b == nil {
		f.st.records.put(record.KindBatch, id[:], record.Batch{Owner: line.Owner, LineKey: m.LineKey, LogIndex: at})
	}
	return nil
}

// addToBatch adds the publication at a log index to the runs of its batch, so that a bulk revocation can find it.
func (l *layer) addToBatch(e *ledger.Effects, at uint64) error {
	b, err := l.batch(e.Batch[:])
	if err != nil {
		return err
	}
	if b == nil || b.Owner != *e.Owner {
		return fmt.Errorf("%w: the publication's batch is unknown or has another owner", ErrBadEntries)
	}
	u, err := l.usage(e.Batch[:], e.Time.Day())
	if err != nil {
		return err
	}
	u.Total++
	l.recordEndorsement(e.Batch[:], &u, at)
	l.setUsage(e.Batch[:], u)
	return nil
}

// bulkRevocations returns the bulk revocations of a line key, a CA's key, an organisation or a batch.
func (s *State) bulkRevocations(target []byte) ([]record.BulkRevocation, error) {
	if len(target) == len(ledger.BatchID{}) {
		return record.BulkRevocationsOf(target, s.records.get)
	}
	return s.registry.bulkRevocations(target), nil
}

// recordBatchRevocation writes a bulk revocation into the record of its batch.
func (l *layer) recordBatchRevocation(id []byte, revocation record.BulkRevocation) error {
	b, err := l.batch(id)
	if err != nil {
		return err
	}
	b.BulkRevocations = append(b.BulkRevocations, revocation)
	l.put(record.KindBatch, id, *b)
	return nil
}
