package uniting

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/reason"
)

// lotsInFlight is the number of lots that are written and submitted at once. A small lot spends its time waiting.
const lotsInFlight = 3

// A lot is a batch of the old ledger. The certificates that were in no batch form one more lot for each endorser.
type lot struct {
	id    ledger.BatchID // on the old ledger
	name  string         // of its files in Config.Dir
	line  ledger.Hash    // the id of its line key on the old ledger, or of its endorser if it was no batch
	runs  []record.EndorsedRun
	count int
}

// add adds the certificate at a log index, which is higher than all that the lot has.
func (l *lot) add(index uint64) {
	l.count++
	if len(l.runs) > 0 {
		last := &l.runs[len(l.runs)-1]
		if last.First+last.Count == index {
			last.Count++
			return
		}
	}
	l.runs = append(l.runs, record.EndorsedRun{First: index, Count: 1})
}

// publishLots publishes the identity certificates on the new ledger, each lot as one batch.
func (m *copier) publishLots(ctx context.Context) error {
	lots, err := m.findLots(ctx)
	if err != nil {
		return err
	}
	for _, l := range lots {
		m.total += l.count
	}
	successors, err := m.registerSuccessors(ctx)
	if err != nil {
		return err
	}
	temporaryKey, err := m.registerTemporaryKey(ctx, lots, successors)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(m.Dir, 0o755); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(lotsInFlight)
	for _, l := range lots {
		key := successors[l.line]
		if key == nil {
			key = temporaryKey
		}
		g.Go(func() error {
			if err := m.publishLot(ctx, l, key); err != nil {
				return fmt.Errorf("lot %s: %w", l.name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// findLots returns the lots with the identity certificates to copy, oldest first.
func (m *copier) findLots(ctx context.Context) ([]*lot, error) {
	get := record.GetterOf(ctx, m.Old)
	var lots []*lot
	byID := map[ledger.BatchID]*lot{}
	err := m.publications(ctx, func(p *record.Publication, _ ledger.Status) error {
		if m.expired(p) || isForeign(p) || m.endedCAs[p.Endorser] {
			return nil
		}
		if len(p.Batch) == 0 {
			operator, err := get(record.KindOperator, record.PublicationKey(p.LogIndex))
			if err != nil {
				return err
			}
			if operator != nil {
				return nil // The service copies the operator certificates.
			}
		}
		id := lotID(p)
		if byID[id] == nil {
			l, err := newLot(get, p)
			if err != nil {
				return err
			}
			byID[id] = l
			lots = append(lots, l)
		}
		byID[id].add(p.LogIndex)
		return nil
	})
	return lots, err
}

// lotID returns the id of a publication's lot.
func lotID(p *record.Publication) ledger.BatchID {
	if len(p.Batch) == 0 {
		return ledger.BatchID(p.Endorser[:])
	}
	return ledger.BatchID(p.Batch)
}

// newLot returns the lot to which a publication belongs, still without certificates.
func newLot(get record.Getter, p *record.Publication) (*lot, error) {
	id := lotID(p)
	if len(p.Batch) == 0 {
		return &lot{id: id, name: "unbatched-" + id.String(), line: p.Endorser}, nil
	}
	var b record.Batch
	if _, err := get.Into(record.KindBatch, p.Batch, &b); err != nil {
		return nil, err
	}
	return &lot{id: id, name: id.String(), line: b.LineKey}, nil
}

// registerSuccessors registers the line keys' successors, which get the terms of their line keys and never wider ones.
// It returns those whose daily quota is enough to publish their line key's lots, by the id of that line key.
func (m *copier) registerSuccessors(ctx context.Context) (map[ledger.Hash]*lineKey, error) {
	successors := map[ledger.Hash]*lineKey{}
	for id, k := range m.old.keys {
		if !m.old.hasSuccessor(k, m.Now()) {
			continue
		}
		var used record.Usage
		if _, err := record.GetterOf(ctx, m.Old).Into(record.KindUsage, id[:], &used); err != nil {
			return nil, err
		}
		terms := *k.Line
		publishes := used.Total <= terms.QuotaDay
		if !publishes && terms.QuotaTotal != ledger.OwnerQuota {
			// The lots count against the temporary key, so the successor gets only the rest of the quota.
			terms.QuotaTotal -= min(used.Total, terms.QuotaTotal)
		}
		successor, err := m.registerSuccessor(ctx, id, terms)
		if err != nil {
			return nil, err
		}
		if publishes && successor != nil {
			successors[id] = successor
		}
	}
	return successors, nil
}

// registerTemporaryKey registers the key for the lots that no successor publishes, with just the quota that they need.
// It returns nil if there is no such lot.
func (m *copier) registerTemporaryKey(
	ctx context.Context, lots []*lot, successors map[ledger.Hash]*lineKey,
) (*lineKey, error) {
	var needed, reserve uint64
	for _, l := range lots {
		old := m.old.keys[l.line]
		if successors[l.line] != nil {
			if old.Line.Expires != 0 { // The temporary key takes over in a repeated run if the successor has expired.
				reserve += uint64(l.count)
			}
			continue
		}
		needed += uint64(l.count)
		if old != nil && old.Line != nil {
			m.left(fmt.Sprintf("the link between lot %s and the line key %x", l.name, l.line),
				"the key has no successor that can publish the lot, so the revocation of a line key misses it; recall "+l.name+".batch instead")
		}
	}
	if needed == 0 {
		return nil, nil
	}
	key, err := m.registerSuccessor(ctx, ledger.Hash{}, ledger.LineKey{
		Rights:     ledger.RightPublish,
		Coverage:   ledger.AllNamespaces,
		QuotaDay:   needed + reserve,
		QuotaTotal: needed + reserve,
	})
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, errors.New("the new ledger has refused the temporary line key")
	}
	return key, nil
}

// publishLot submits a lot's new batch file. It first writes that, unless an earlier run has done so.
func (m *copier) publishLot(ctx context.Context, l *lot, key *lineKey) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	batchPath := filepath.Join(m.Dir, l.name+".batch")
	receiptsPath := filepath.Join(m.Dir, l.name+".receipts")
	written, err := disk.Exists(batchPath)
	if err != nil {
		return err
	}
	if !written {
		err := durable.Write(batchPath, 0o644, func(out io.Writer) error { return m.writeLot(ctx, out, l, key) })
		if err != nil {
			return err
		}
	}
	file, err := os.Open(batchPath)
	if err != nil {
		return err
	}
	defer file.Close()
	f, err := batch.Open(file)
	if err != nil {
		return err
	}
	// A new batch has another id, so it would undo a recall of this one. Only the owner knows for certain whether there
	// was one, because a node can hide it.
	if f.LineKey() != key.KeyID() {
		return reason.New(reason.LineKeyNotActive, "the key that signed %s has expired or is lost; if you have recalled this lot while uniting, revoke all its serials with quorate batch revoke --csv; then delete that file and %s", batchPath, receiptsPath)
	}
	f.AllowUnreadable = true // The owner has decided that when it first published them.

	submitter := batch.Submitter{Client: m.New, Uploader: key.Signer, Now: m.Now}
	var arrived []bool
	_, err = submitter.Submit(ctx, f, receiptsPath, func(r batch.Result) error {
		arrived = append(arrived, r.Code.OK())
		return m.noteResult(l, r)
	})
	if code, _ := reason.CodeOf(err); code == reason.BatchRevoked {
		return m.finishRecall(ctx, f)
	}
	if err != nil {
		return err
	}
	return m.noteRefused(f, arrived)
}

// writeLot writes a lot's new batch file from the old log.
func (m *copier) writeLot(ctx context.Context, out io.Writer, l *lot, key *lineKey) error {
	buffered := bufio.NewWriter(out)
	w, err := batch.NewWriter(buffered,
		batch.WriterConfig{Organisation: m.there.org.Name, LineKey: key.Signer, SPKI: key.spki, Continues: &l.id})
	if err != nil {
		return err
	}
	log := cursor{log: m.Old, size: m.size}
	for _, run := range l.runs {
		for index := run.First; index < run.First+run.Count; index++ {
			if err := m.writeCertificate(ctx, w, &log, index); err != nil {
				return err
			}
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// writeCertificate adds the certificate at an index of the old log to a batch.
func (m *copier) writeCertificate(ctx context.Context, w *batch.Writer, log *cursor, index uint64) error {
	entry, args, err := log.operation(ctx, index)
	if err != nil {
		return err
	}
	p := ledger.PublicationOf(args)
	if p == nil {
		return fmt.Errorf("%w: log entry %d publishes nothing", record.ErrBadRecord, index)
	}
	item := batch.Item{Serial: entry.Effects.Serial, DER: p.Certificate}
	if p.CA == nil {
		return w.Add(item, p.Profile, nil)
	}
	ca := m.caCertificates[*p.CA]
	if entry.Effects.Possession == ledger.PossessionNone {
		return w.Add(item, p.Profile, ca)
	}
	return w.AddAttested(item, p.Profile, ca) // The old ledger had a proof or an attestation.
}

// noteResult takes the result of one certificate of a lot.
func (m *copier) noteResult(l *lot, r batch.Result) error {
	if err := temporary(r.Code); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case r.Code == reason.BatchRevoked:
		return reason.New(r.Code, "") // publishLot finishes the recall.
	case r.Code == reason.AlreadyPublished && l.name == l.id.String():
		m.Left(fmt.Sprintf("the place of %s in lot %s", r.Serial, l.name),
			"it was published outside the lot, so recall the lot by its file, and not by its id")
	case !r.Code.OK():
		m.Left(fmt.Sprintf("the certificate of %s in lot %s", r.Serial, l.name), refusedWith(r.Code))
	}
	m.finished++
	m.Progress(m.finished, m.total)
	return nil
}

// finishRecall revokes the certificates of a lot that its owner has recalled on the new ledger while uniting. The
// recall has reached only those that were published, and a device can publish its own CA-issued certificate.
func (m *copier) finishRecall(ctx context.Context, f *batch.File) error {
	err := m.advance(ctx, func(add func(ledger.AdvanceStatus)) error {
		for item, err := range f.Items() {
			if err != nil {
				return err
			}
			cert, err := profile.Read(item.DER)
			if err != nil {
				return err
			}
			add(revocation(ledger.ScopeCertificate, cert.TBSHash, ledger.PrivilegeWithdrawn))
		}
		return nil
	})
	if err != nil {
		return err
	}
	noneArrived := make([]bool, f.Len())
	return m.noteRefused(f, noneArrived)
}

// noteRefused fills m.refused. The slice arrived has one element for each item of f.
func (m *copier) noteRefused(f *batch.File, arrived []bool) error {
	if !slices.Contains(arrived, false) {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := 0
	for item, err := range f.Items() {
		if err != nil {
			return err
		}
		if !arrived[i] {
			m.refused[ledger.Sum(item.DER)] = true
		}
		i++
	}
	return nil
}
