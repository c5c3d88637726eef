package moving

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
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

func (l *lot) add(index uint64) {
	if n := len(l.runs); n == 0 || l.runs[n-1].First+l.runs[n-1].Count != index {
		l.runs = append(l.runs, record.EndorsedRun{First: index})
	}
	l.runs[len(l.runs)-1].Count++
	l.count++
}

// findLots returns the lots with the identity certificates that move, oldest first.
func (m *move) findLots(ctx context.Context) (lots []*lot, err error) {
	get, byID := record.GetterOf(ctx, m.Old), map[ledger.BatchID]*lot{}
	err = m.publications(ctx, func(p *record.Publication, _ ledger.Status) (err error) {
		if m.expired(p) || isForeign(p) || m.endedCAs[p.Endorser] {
			return nil
		}
		var id ledger.BatchID
		if copy(id[:], p.Batch) == 0 {
			operator, err := get(record.KindOperator, record.PublicationKey(p.LogIndex))
			if operator != nil || err != nil {
				return err
			}
			id = ledger.BatchID(p.Endorser[:])
		}
		if byID[id] == nil {
			l, b := &lot{id: id, name: "unbatched-" + id.String()}, record.Batch{LineKey: p.Endorser}
			if len(p.Batch) > 0 {
				l.name = id.String()
				_, err = get.Into(record.KindBatch, p.Batch, &b)
			}
			l.line, byID[id], lots = b.LineKey, l, append(lots, l)
		}
		byID[id].add(p.LogIndex)
		m.total++
		return err
	})
	return lots, err
}

// registerLineKeys registers the successors, which get the terms of their line keys and never wider ones. It returns
// the key that publishes the lots of each line key or endorser. That is the successor, unless its daily quota is too
// small. Otherwise it is the move's own key.
func (m *move) registerLineKeys(ctx context.Context, lots []*lot) (map[ledger.Hash]*lineKey, error) {
	publishers := map[ledger.Hash]*lineKey{}
	for id, k := range m.old.keys {
		if !m.old.hasSuccessor(k, m.Now()) {
			continue
		}
		var used record.Usage
		if _, err := record.GetterOf(ctx, m.Old).Into(record.KindUsage, id[:], &used); err != nil {
			return nil, err
		}
		terms, publishes := *k.Line, used.Total <= k.Line.QuotaDay
		if !publishes && terms.QuotaTotal != ledger.OwnerQuota {
			terms.QuotaTotal -= min(used.Total, terms.QuotaTotal)
		}
		successor, err := m.registerSuccessor(ctx, id, terms)
		if err != nil {
			return nil, err
		}
		if publishes {
			publishers[id] = successor
		}
	}
	var orphans []ledger.Hash
	terms := ledger.LineKey{Rights: ledger.RightPublish, Coverage: ledger.AllNamespaces}
	for _, l := range lots {
		k, orphan := m.old.keys[l.line], publishers[l.line] == nil
		if orphan || k.Line.Expires != 0 { // The key takes over in a repeated run if the successor has expired.
			terms.QuotaTotal += uint64(l.count)
		}
		if orphan {
			orphans = append(orphans, l.line)
		}
		if orphan && k != nil && k.Line != nil {
			m.left(fmt.Sprintf("the link between lot %s and the line key %x", l.name, l.line),
				"the key has no successor that can publish the lot, so the revocation of a line key misses it; recall "+l.name+".batch instead")
		}
	}
	if terms.QuotaDay = terms.QuotaTotal; len(orphans) == 0 {
		return publishers, nil
	}
	own, err := m.registerSuccessor(ctx, ledger.Hash{}, terms)
	if own == nil {
		return nil, cmp.Or(err, errors.New("the new ledger has refused the move's own line key"))
	}
	for _, id := range orphans {
		publishers[id] = own
	}
	return publishers, nil
}

func (m *move) publishLots(ctx context.Context) error {
	lots, err := m.findLots(ctx)
	if err != nil {
		return err
	}
	publishers, err := m.registerLineKeys(ctx, lots)
	if err = cmp.Or(err, os.MkdirAll(m.Dir, 0o755)); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(lotsInFlight)
	for _, l := range lots {
		g.Go(func() error {
			if err := m.publishLot(ctx, l, publishers[l.line]); err != nil {
				return fmt.Errorf("lot %s: %w", l.name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// publishLot submits a lot's new batch file. It first writes that, unless an earlier run has done so.
func (m *move) publishLot(ctx context.Context, l *lot, key *lineKey) error {
	path := filepath.Join(m.Dir, l.name)
	_, err := os.Stat(path + ".batch")
	if err = cmp.Or(ctx.Err(), err); errors.Is(err, fs.ErrNotExist) {
		err = durable.Write(path+".batch", 0o644, func(out io.Writer) error { return m.writeLot(ctx, out, l, key) })
	}
	if err != nil {
		return err
	}
	file, err := os.Open(path + ".batch")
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
		return reason.New(reason.LineKeyNotActive, "the key that signed %s.batch has expired; if you have recalled this lot during the move, revoke all its serials with quorate batch revoke --csv; then delete that file and %[1]s.receipts", path)
	}
	f.AllowUnreadable = true // The owner has decided that when it first published them.
	submitter := batch.Submitter{Client: m.New, Uploader: key.Signer, Now: m.Now}
	var arrived []bool
	_, err = submitter.Submit(ctx, f, path+".receipts", func(r batch.Result) error {
		arrived = append(arrived, r.Code.OK())
		return m.published(l, r)
	})
	if code, _ := reason.CodeOf(err); code == reason.BatchRevoked {
		err, arrived = m.finishRecall(ctx, f), make([]bool, f.Len())
	}
	if err != nil || !slices.Contains(arrived, false) {
		return err
	}
	return m.noteRefused(f, arrived)
}

// noteRefused fills m.refused. The slice arrived has one element for each item of f.
func (m *move) noteRefused(f *batch.File, arrived []bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for item, err := range f.Items() {
		if err != nil {
			return err
		}
		if !arrived[0] {
			m.refused[ledger.Sum(item.DER)] = true
		}
		arrived = arrived[1:]
	}
	return nil
}

func (m *move) writeLot(ctx context.Context, out io.Writer, l *lot, key *lineKey) error {
	buffered := bufio.NewWriter(out)
	w, err := batch.NewWriter(buffered,
		batch.WriterConfig{Organisation: m.there.org.Name, LineKey: key.Signer, SPKI: key.spki, Moves: &l.id})
	if err != nil {
		return err
	}
	log := cursor{log: m.Old, size: m.size}
	for _, run := range l.runs {
		for index := run.First; index < run.First+run.Count; index++ {
			entry, args, err := log.operation(ctx, index)
			p := ledger.PublicationOf(args)
			if p == nil {
				return cmp.Or(err, record.ErrBadRecord)
			}
			var ca []byte
			add := w.Add
			if p.CA != nil {
				ca = m.caCertificates[*p.CA]
				if entry.Effects.Possession != ledger.PossessionNone { // The old ledger had a proof or an attestation.
					add = w.AddAttested
				}
			}
			if err := add(batch.Item{Serial: entry.Effects.Serial, DER: p.Certificate}, p.Profile, ca); err != nil {
				return err
			}
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// published takes the result of one certificate of a lot.
func (m *move) published(l *lot, r batch.Result) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch err := temporary(r.Code); {
	case err != nil:
		return err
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

// finishRecall revokes the certificates of a lot that its owner has recalled on the new ledger during the move. The
// recall has reached only those that were published, and a device can publish its own CA-issued certificate.
func (m *move) finishRecall(ctx context.Context, f *batch.File) error {
	return m.advance(ctx, func(add func(ledger.AdvanceStatus)) error {
		for item, err := range f.Items() {
			cert, parseErr := profile.Read(item.DER)
			if err := cmp.Or(err, parseErr); err != nil {
				return err
			}
			add(revocation(ledger.ScopeCertificate, cert.TBSHash, ledger.PrivilegeWithdrawn))
		}
		return nil
	})
}
