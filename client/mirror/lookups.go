package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A Light looks certificates up in batches. The nodes then get a fixed number of requests, however many strangers there
// are, and a batch has room for more certificates than a gateway can complete handshakes for.
const (
	batchSize      = 256
	batchPause     = 50 * time.Millisecond // between the starts of two batches
	runningBatches = 3                     // a node serves four to one address
	lookupSlots    = 2 * batchSize         // lookups that are queued or running
	clientLookups  = 2 * lookupSlots       // those of one client, including the ones that wait for a slot
	lookupTimeout  = 5 * time.Second
	opinionTimeout = 2 * time.Second // for asking every node about a device
	refusalTime    = 2 * time.Second // for which a refused certificate is not looked up again

	// These limit a generation of [recent]. A device with one identity certificate weighs 5, and takes about 700 bytes.
	admittedWeight, refusedWeight = 80_000, 10_000
)

// A Peer is a certificate that a client presented. Keep it for as long as the client is connected, because it holds on
// to the certificate's records.
type Peer struct {
	Hash   ledger.Hash // SHA-256 of the DER
	DER    []byte      // only a Light needs it
	Client string      // lookups are shared fairly among clients; usually the address

	watched atomic.Pointer[watched]
}

// watched is the result of a lookup. It does not change once the lookup has ended.
type watched struct {
	under       *knowledge
	certificate *certificateRecord // nil if it is not published or the lookup failed
	device      *deviceRecord
	err         error
	shown       client.Witnesses // the members that have shown the device when all nodes were asked
	confirmed   uint64           // the size of the log at which enough members confirmed the device's record, or 0
	retry       time.Time        // until when a refusal is valid without a new lookup
}

// A lookup is the search for one certificate, which all clients that present it wait for.
type lookup struct {
	hash   ledger.Hash
	der    []byte
	leave  func() // frees its slot
	done   chan struct{}
	result *watched
}

// Find is [Mirror.Lookup] for a peer.
func (m *Mirror) Find(_ context.Context, p *Peer, now time.Time) (*Certificate, error) {
	return m.Lookup(p.Hash, now)
}

// Find returns what the ledger says about a peer's certificate, or nil if no node shows that it is published. It asks
// the nodes unless it knows the certificate, and waits for them until ctx ends. The error has a code of [Light.Fresh],
// or reason.PeerOutsideValidity, reason.PeerLookupLimit or reason.PeerLookupFailed.
func (l *Light) Find(ctx context.Context, p *Peer, now time.Time) (*Certificate, error) {
	if err := l.Fresh(now); err != nil {
		return nil, err
	}
	k, s := l.current()
	w := p.watched.Load()
	connected := w != nil
	c, settled := l.evaluate(k, s, p.Hash, w)
	if !settled {
		l.mu.Lock()
		w = cmp.Or(k.refused.get(p.Hash), k.admitted.get(p.Hash), w)
		l.mu.Unlock()
		k, s = l.current() // A lookup may have ended meanwhile.
		c, settled = l.evaluate(k, s, p.Hash, w)
	}
	if !settled && (w == nil || time.Now().After(w.retry)) {
		code, _ := reason.CodeOf(verify.Validity(p.DER, now))
		switch {
		case code == reason.BadCertificateFile || len(p.DER) > ledger.MaxCertificate:
			return nil, nil
		case code == reason.BeforeValidity || code == reason.AfterValidity:
			return nil, reason.New(reason.PeerOutsideValidity, "")
		}
		w = l.await(ctx, p, connected)
		k, s = l.current()
		newer, _ := l.evaluate(k, s, p.Hash, w)
		if w.err == nil { // Otherwise the earlier refusal remains.
			c = newer
		}
	}
	if c == nil {
		return nil, w.err
	}
	if w.err == nil {
		p.watched.Store(w)
	}
	return c, nil
}

// evaluate returns the certificate that the records show in a state, or nil if they show none. The result is settled if
// another lookup could not change the caller's decision.
func (l *Light) evaluate(k *knowledge, s *State, hash ledger.Hash, w *watched) (c *Certificate, settled bool) {
	if w == nil || w.under != k || w.certificate == nil || w.certificate.Device != nil && w.device == nil {
		return nil, false
	}
	d := w.device
	if d != nil && d.Independent && w.confirmed == 0 { // A node may have hidden the certificate that decides Kept.
		d = new(*d)
		d.Kept = nil
	}
	c, err := s.describe(hash, w.certificate, d)
	switch {
	case err != nil:
		return nil, false
	case s.statuses.Status(c.Index) != ledger.Good:
		return c, true
	case c.Status == ledger.Good && c.Operator != "" && d != nil && !c.Foreign && l.incomplete(s, c, w):
		return nil, false
	}
	return c, l.cfg.Admits(c)
}

// incomplete reports whether entries that the records lack could decide about a device's good operator certificate.
// The ledger passes a suspension of any identity certificate on to the operator certificate, so the snapshot shows it.
// The exception is a suspension during an independent activation, which counts once a quorum overrules that.
func (l *Light) incomplete(s *State, c *Certificate, w *watched) bool {
	switch d := w.device; {
	case c.Activation != ledger.Good: // The certificate would not be good without one, which may be independent.
		return true
	case !d.Independent:
		return false
	case len(s.bulk) == 0 || s.bulk[len(s.bulk)-1].Index < max(d.Activation, w.confirmed):
		return len(c.Profiles) == 0 && !l.cfg.Admits(c)
	}
	// While a known identity certificate is good, the device has no newer key that the quorum could have revoked.
	identity, _ := s.identity(w.device)
	independent, _ := s.independent(w.device)
	return w.confirmed == 0 || !independent || identity.Status != ledger.Good
}

// await joins or queues the lookup of a peer's certificate, and returns its result. A connected peer needs no slot,
// because it was admitted before and strangers must not make it lose its connection.
func (l *Light) await(ctx context.Context, p *Peer, connected bool) *watched {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	l.mu.Lock()
	x := l.pending[p.Hash]
	l.mu.Unlock()
	leave := func() {}
	var err error
	if x == nil && !connected {
		if leave, err = l.slots.Occupy(ctx, p.Client, nil); err != nil {
			return &watched{err: reason.New(reason.PeerLookupLimit, "%v", err)}
		}
	}
	l.mu.Lock()
	x = cmp.Or(x, l.pending[p.Hash])
	if x != nil {
		leave()
	} else {
		x = &lookup{hash: p.Hash, der: p.DER, leave: leave, done: make(chan struct{})}
		l.pending[x.hash] = x
		l.queue = append(l.queue, x)
		l.queued.Signal()
	}
	l.mu.Unlock()
	select {
	case <-x.done:
		return x.result
	case <-ctx.Done():
		return &watched{err: reason.New(reason.PeerLookupFailed, "no node answered in time")}
	}
}

// runLookups starts batches until ctx ends.
func (l *Light) runLookups(ctx context.Context) {
	var batches sync.WaitGroup
	defer batches.Wait()
	context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.queued.Signal()
	})
	for running := make(chan struct{}, runningBatches); ctx.Err() == nil; sleep(ctx, batchPause) {
		running <- struct{}{}
		l.mu.Lock()
		for len(l.queue) == 0 && ctx.Err() == nil {
			l.queued.Wait()
		}
		batch := slices.Clone(l.queue[:min(len(l.queue), batchSize)])
		l.queue = slices.Delete(l.queue, 0, len(batch))
		l.mu.Unlock()
		l.lookups.Add(uint64(len(batch)))
		batches.Go(func() { l.runBatch(ctx, batch, func() { <-running }) })
	}
}

// runBatch performs lookups. It calls next once only those are left for which one node's unverified answer is not
// enough.
func (l *Light) runBatch(ctx context.Context, batch []*lookup, next func()) {
	limited, cancel := context.WithTimeout(ctx, lookupTimeout+opinionTimeout)
	defer cancel()
	ctx = client.WithTreeCheck(limited, func(tree tlog.Checkpoint) error { return l.covers(limited, tree) })
	k, _ := l.current()
	batch = l.finish(batch, l.fetchCertificates(ctx, k, batch), false)
	batch = l.finish(batch,
		l.addDevices(ctx, k, batch, askDevices(ctx, l.cfg.Client, deviceIDs(batch), 0, lookupTimeout)), false)
	var err error
	next()
	// One node has nothing to add to its own answer, unless one member's statement is enough.
	if len(batch) > 0 && (len(l.cfg.Client.Nodes().URLs()) > 1 || l.cfg.Client.Trust().Policy().F() == 0) {
		batch, err = l.askEveryNode(ctx, k, batch)
	}
	l.finish(batch, err, true)
}

// askEveryNode asks all nodes about the devices of a batch, and ends each lookup as soon as the answers settle it. It
// returns the other lookups, and an error if no node has answered.
func (l *Light) askEveryNode(ctx context.Context, k *knowledge, batch []*lookup) (_ []*lookup, err error) {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes := l.cfg.Client.Each()
	ids := deviceIDs(batch)
	size := l.Size()
	answers := make(chan deviceAnswer, len(nodes))
	for _, node := range nodes {
		requests.Go(func() { answers <- askDevices(ctx, node, ids, size, opinionTimeout) })
	}
	for i := 0; i < len(nodes) && len(batch) > 0; i++ {
		failure := l.addDevices(ctx, k, batch, <-answers)
		if i == 0 || failure == nil {
			err = failure
		}
		batch = l.finish(batch, nil, false)
	}
	return batch, err
}

// finish ends the lookups that have failed or are settled, or else all. It returns the others.
func (l *Light) finish(batch []*lookup, err error, all bool) []*lookup {
	k, s := l.current()
	return slices.DeleteFunc(batch, func(x *lookup) bool {
		w := x.result
		c, settled := l.evaluate(k, s, x.hash, w)
		// The vendor can revoke an independent device's identity at any time. A connection must not depend on a lookup
		// then.
		unconfirmed := c != nil && c.Status == ledger.Good && c.Operator != "" && w.device != nil &&
			w.device.Independent && w.confirmed == 0
		if (!settled || unconfirmed) && !all && err == nil && w.certificate != nil && w.certificate.Device != nil {
			return false
		}
		cause := w.err
		if cause == nil {
			cause = err
		}
		if c == nil && (cause != nil || w.certificate != nil) {
			if cause == nil {
				cause = errors.New("too few members show its device")
			}
			w.err = reason.New(reason.PeerLookupFailed, "%.200v", cause)
		}
		to := &w.under.admitted
		from := &w.under.refused
		if c == nil || !l.cfg.Admits(c) {
			to, from = from, to
			w.retry = time.Now().Add(refusalTime)
		}
		l.mu.Lock()
		delete(from.young, x.hash)
		delete(from.old, x.hash)
		to.put(x.hash, w)
		delete(l.pending, x.hash)
		l.mu.Unlock()
		x.leave()
		close(x.done)
		return true
	})
}

// fetchCertificates fetches and verifies the publications of a batch.
func (l *Light) fetchCertificates(ctx context.Context, k *knowledge, batch []*lookup) error {
	var ders [][]byte
	for _, x := range batch {
		ders = append(ders, x.der)
		x.result = &watched{under: k}
	}
	// An absence is never final here, so its age does not matter.
	results, err := l.cfg.Client.LookupAgain(ctx, ders, func(*verify.Epoch) error { return nil })
	if err != nil {
		return err
	}
	records := make([]*certificateRecord, len(batch))
	owners := []ledger.OrgID{}
	for i, r := range results {
		if f := r.Found; f != nil {
			records[i], batch[i].result.err = foundRecord(f, ders[i])
			owners = append(owners, *f.Effects.Owner)
		} else if !r.Unknown() {
			batch[i].result.err = r.Err
		}
	}
	if err := l.fetchNames(ctx, k, owners); err != nil {
		return err
	}
	for i, x := range batch {
		x.result.certificate = records[i]
	}
	return nil
}

func foundRecord(f *client.Found, der []byte) (*certificateRecord, error) {
	p := &ledger.Publish{Profile: f.Profile, Certificate: der}
	if f.Effects.Evidence == ledger.EvidenceChain {
		p.CA = new(ledger.Hash)
	}
	cert, err := p.Parse()
	if err != nil {
		return nil, err
	}
	return new(newCertificateRecord(f.LogIndex, p, cert, &f.Effects)), nil
}

func deviceIDs(batch []*lookup) (ids []ledger.Hash) {
	for _, x := range batch {
		ids = append(ids, *x.result.certificate.Device)
	}
	return ids
}

// A deviceAnswer has the verified devices that one source shows.
type deviceAnswer struct {
	devices map[ledger.Hash]*client.Device
	size    uint64         // how many log entries the node claimed to have first, or 0 if it was not asked
	by      client.Witness // the member that has signed the answer and that size, if any
	err     error
}

// askDevices asks a source about devices. If size is not 0, it first waits until the source has that many log entries,
// because an honest node that is behind would confirm a liar's omission. It then also has the answer signed.
func askDevices(
	ctx context.Context, source *client.Client, ids []ledger.Hash, size uint64, timeout time.Duration,
) deviceAnswer {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a := deviceAnswer{devices: map[ledger.Hash]*client.Device{}, size: size}
	a.err = source.Retry(ctx, func() error {
		if size == 0 {
			return a.fetch(ctx, source, ids)
		}
		err := source.AwaitSize(ctx, size, timeout)
		if err != nil {
			return err
		}
		attested := source.Attest(ctx, func(ctx context.Context) { err = a.fetch(ctx, source, ids) })
		if err != nil {
			return err
		}
		if attested.Size >= size {
			a.by = attested.Witness
		}
		return nil
	})
	return a
}

// fetch adds the devices that a source shows.
func (a *deviceAnswer) fetch(ctx context.Context, source *client.Client, ids []ledger.Hash) error {
	devices, err := source.Devices(ctx, ids)
	for i, d := range devices {
		if d != nil && d.ID == ids[i] {
			a.devices[d.ID] = d
		}
	}
	return err
}

// addDevices adds an answer to the lookups. A node can leave entries out but cannot invent any, so the most complete
// record wins. It is confirmed once f+1 members have shown the device.
func (l *Light) addDevices(ctx context.Context, k *knowledge, batch []*lookup, a deviceAnswer) error {
	if a.err != nil {
		return a.err
	}
	var names []ledger.OrgID
	for _, d := range a.devices {
		names = append(names, d.Owner, d.Holder)
	}
	if err := l.fetchNames(ctx, k, names); err != nil {
		return err
	}
	for _, x := range batch {
		w := x.result
		d := a.devices[*w.certificate.Device]
		// A liar could outdo every honest answer with one entry that is newer than those.
		if d == nil || a.size > 0 && max(d.Certificates[len(d.Certificates)-1].LogIndex, d.ActivationIndex) >= a.size {
			continue
		}
		if r := newDeviceRecord(d, w.certificate); slices.Compare(r.extent(), w.device.extent()) > 0 {
			w.device = r
		}
		w.shown.Add(a.by)
		if w.shown.Enough() {
			w.confirmed = a.size
		}
	}
	return nil
}

// newDeviceRecord returns what a node's answer proves about the device of a certificate.
func newDeviceRecord(d *client.Device, c *certificateRecord) *deviceRecord {
	r := &deviceRecord{
		Vendor:      d.Owner,
		Activation:  d.ActivationIndex,
		Independent: d.Independent,
		Kept:        []uint64{d.Profile},
	}
	// Every change of holder revokes the activation and the operator certificates, so these prove the holder.
	if c.Profile == ledger.OperatorProfile {
		r.Holder = c.Owner
	} else if d.ActivationIndex != 0 {
		r.Holder = d.Holder
	}
	if d.Foreign {
		r.Foreign = d.Vendor
	}
	for _, identity := range d.Certificates {
		if identity.Effects.FirstStatus() == ledger.Revoked {
			continue // A Mirror leaves it out too. The client has checked that there is another one.
		}
		// Only the newest publication of a foreign device can be good.
		profile := cmp.Or(identity.Effects.Profile, d.Profile)
		r.Identities = append(r.Identities,
			identityRecord{newPublication(identity.LogIndex, &identity.Effects), profile})
	}
	return r
}

// extent orders the records of one device. A complete and current record is never less than another.
func (d *deviceRecord) extent() []uint64 {
	if d == nil {
		return nil
	}
	return []uint64{d.Identities[len(d.Identities)-1].Index, d.Activation, uint64(len(d.Identities))}
}

// fetchNames makes sure that the Light has the names of organisations.
func (l *Light) fetchNames(ctx context.Context, k *knowledge, organisations []ledger.OrgID) error {
	for _, id := range organisations {
		if _, s := l.current(); s.organisations[id] != "" {
			continue
		}
		org, err := l.cfg.Client.Registry().OrganisationOf(ctx, id)
		if err != nil {
			return err
		}
		l.mu.Lock()
		names := map[ledger.OrgID]string{id: org.Name}
		maps.Copy(names, k.names)
		k.names = names
		l.mu.Unlock()
	}
	return nil
}

// recent remembers the records that were used last, in two generations of limited weight.
type recent struct {
	young, old    map[ledger.Hash]*watched
	weight, limit int // of young
}

func (r *recent) get(hash ledger.Hash) *watched {
	if w := r.old[hash]; w != nil {
		r.put(hash, w)
	}
	return r.young[hash]
}

func (r *recent) put(hash ledger.Hash, w *watched) {
	delete(r.old, hash)
	if r.young == nil || r.weight >= r.limit {
		r.old = r.young
		r.young = map[ledger.Hash]*watched{}
		r.weight = 0
	}
	r.young[hash] = w
	r.weight += 4
	if w.device != nil {
		r.weight += len(w.device.Identities)
	}
}
