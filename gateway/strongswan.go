package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	sweepInterval = 5 * time.Second // between checks of all SAs while nothing changes on the ledger
	// listInterval is the time between two lists of all SAs. The events tell the gateway of every new SA, but charon
	// drops some SAs without an event.
	listInterval = 10 * time.Minute
	// catchUpTime is how long a gateway that starts with a stale view has to update it. After that, a stale view ends
	// all SAs.
	catchUpTime = 5 * time.Minute
	// overtakingTime is how long newer revocations may hold up a check of all SAs, which must finish on a busy ledger.
	overtakingTime = 500 * time.Millisecond
	// maxQueuedTasks is how many of charon's requests a peer may leave waiting. charon names each in the SA's events
	// and list item, and drops those once they exceed viciMaxLength, which takes about 35,000.
	maxQueuedTasks = 5000
	// maxAttempts is how many commands it can take to end an SA. The first runs without the rekeyFilter. The peer
	// can spoil one each by its rekeyings before the filter, by one that is under way, and by one that gets no answer.
	maxAttempts = 5
	// noName is a filter that matches nothing, because swanctl.conf cannot give this name to a connection or a child.
	noName = "{}"
)

// decideSA returns why an SA must end, or nil. certs are the certificates that the peer may have used, and last is the
// last flush of charon's cache.
//
// VICI does not say which of them the peer used. So the SA ends if none is admitted. It also ends if one is suspended
// or revoked, and charon is more aware of that than when the peer authenticated. That can happen twice for each
// revocation. A peer that has a good certificate then reconnects.
// So does a peer whose certificate is so new that the view lacks it. Any time allowed for that would also go to a
// refused peer that spells its identity in a way that the gateway cannot match.
//
// Subjects, private names and private addresses have no owner, so several parties can have one identity. The SA then
// also ends if one of them has a good certificate and is not admitted, because it must not pass for another.
func (rules Rules) decideSA(sa ikeSA, certs []*mirror.Certificate, last flush, now time.Time) *reason.Error {
	refusal := rules.Decide(nil, now)
	for _, c := range certs {
		own := rules.Decide(c, now)
		if c.Status != ledger.Good && sa.after.awareness(c) < last.awareness(c) {
			return own
		}
		if own != nil && (own.Code == reason.PeerNotAllowed || own.Code == reason.PeerDeactivated) &&
			!slices.ContainsFunc(certs, func(o *mirror.Certificate) bool {
				return sameParty(c, o) && rules.Decide(o, now) == nil
			}) {
			return own
		}
		if refusal != nil {
			refusal = own
		}
	}
	return refusal
}

// sameParty reports whether two certificates are for one device, or for the own systems of one operator. A holder that
// has only passed challenges is not one of those systems.
func sameParty(a, b *mirror.Certificate) bool {
	return a.Vendor == b.Vendor && a.Serial == b.Serial && a.ChallengeOnly == b.ChallengeOnly &&
		(a.Vendor != "" || a.Operator == b.Operator)
}

// A tunnelWatcher terminates the SAs that the gateway refuses. Its history outlasts a connection to charon.
//
// It works in rounds. A round begins when there is something to do, and ends once each SA that was due has been
// admitted or has ended. A peer that escapes by rekeying thus prolongs the round, which first pauses the statusProxy
// and then fails the readiness check.
type tunnelWatcher struct {
	g         *Gateway
	history   *saHistory
	charon    *viciSession  // the current connection
	connected time.Time     // when the gateway opened it
	timeout   time.Duration // for each command
	filter    *rekeyFilter
	escaped   bool // an SA has outlasted maxAttempts in the last call of enforce
	proxy     *statusProxy
	roundDone func()      // from proxy.pauseIfLate
	checking  atomic.Bool // set during checkSA
	listSoon  bool        // the history may lack an SA
	misled    bool        // charon's cache may have an answer that lacks a revocation

	// The readiness checks read these fields.
	roundBegan   atomic.Pointer[time.Time] // nil between rounds
	sawHandshake atomic.Bool               // a peer with a certificate has authenticated on this connection
	shortLists   atomic.Int64              // how many lists in a row have had fewer SAs than charon counts
	strayCounts  atomic.Int64              // how many counts in a row have found a leased address without an SA
	// missing has the names in strongswan.connections that charon lacked when the gateway last asked.
	missing atomic.Pointer[[]string]

	lastChange uint64          // mirror.State.LastChange at the last flush
	settled    time.Time       // from when OCSP responses and CRLs show that change
	changed    map[string]bool // the DIDs that were changed between the last two flushes
}

func newTunnelWatcher(g *Gateway) *tunnelWatcher {
	return &tunnelWatcher{
		g:       g,
		history: newSAHistory(),
		timeout: viciTimeout,
		proxy:   newStatusProxy(g.http),
		// The proxy is on a loopback address, so the gateway then shares its firewall with charon.
		filter: &rekeyFilter{enabled: g.cfg.StrongSwan.StatusProxy != ""},
	}
}

// beginRound does nothing during a round.
func (w *tunnelWatcher) beginRound() {
	if w.roundBegan.CompareAndSwap(nil, new(time.Now())) {
		w.roundDone = w.proxy.pauseIfLate(w.g.Log, &w.checking)
	}
}

// endRound does nothing between rounds.
func (w *tunnelWatcher) endRound() {
	if w.roundBegan.Swap(nil) != nil {
		w.roundDone()
	}
}

// watch terminates refused SAs until the connection to charon fails. It checks each new or rekeyed SA, and checks all
// SAs whenever a status changes on the ledger.
//
// Each timeout doubles the time limit. The gateway thus replaces a lost connection, but no charon is too slow for it.
func (w *tunnelWatcher) watch(ctx context.Context, working func()) error {
	w.filter.remove(ctx)
	err := w.watchConnection(ctx, working)
	if errors.Is(err, context.DeadlineExceeded) {
		w.timeout *= 2
	}
	return err
}

func (w *tunnelWatcher) watchConnection(ctx context.Context, working func()) error {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	w.beginRound()
	defer w.endRound()
	w.sawHandshake.Store(false) // charon may have restarted with another environment.
	w.proxy.used.Store(false)
	w.connected = w.g.Now()
	charon, err := dialVICI(ctx, w.g.cfg.Path(w.g.cfg.StrongSwan.Socket), w.timeout, w.history.apply)
	if err != nil {
		return err
	}
	w.charon = charon
	if err := w.flush(ctx); err != nil {
		return err
	}
	// The list must precede any termination. If charon has restarted, the ids in the history belong to other peers now.
	if err := w.list(ctx); err != nil {
		return err
	}
	if err := w.findConnections(ctx); err != nil {
		return err
	}
	// charon may still be running a termination from an earlier connection, so the first count decides.
	w.strayCounts.Store(maxStrayCounts)
	defer w.strayCounts.Store(0)
	if err := w.countLeases(ctx); err != nil {
		return err
	}
	sweeps := time.Tick(sweepInterval)
	lists := time.Tick(listInterval)
	atOnce := make(chan struct{})
	close(atOnce)
	for {
		w.beginRound()
		wake := w.g.view.Changed()
		if _, lastChange := w.g.position(); lastChange != w.lastChange {
			if err := w.flush(ctx); err != nil {
				return err
			}
		}
		if err := w.enforce(ctx); err != nil {
			return err
		}
		if !w.escaped {
			if w.checkRound(ctx) == nil { // charon is fast again.
				w.timeout = viciTimeout
				charon.timeout = viciTimeout
			}
			w.endRound()
			if w.checkLeases(ctx) == nil {
				working()
			}
		}
		if len(w.history.unchecked) > 0 { // Events have arrived during a termination.
			wake = atOnce
		}
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-w.g.rulesChanged:
			w.history.uncheckAll()
		case <-sweeps:
			w.beginRound()
			err = w.sweep(ctx)
		case <-lists:
			w.listSoon = true
		case event, open := <-charon.events:
			if !open {
				return errors.New("charon closed the connection")
			}
			charon.deliver(event)
		}
		if err != nil {
			return err
		}
	}
}

// flush drops charon's cached OCSP responses and CRLs, which would let a revoked peer back in or keep a resumed one
// out. All SAs are then due for a check.
func (w *tunnelWatcher) flush(ctx context.Context) error {
	size, lastChange := w.g.position()
	now := w.g.Now()
	answers := newRelayed()
	w.proxy.recordIn(w.history.flushed.answers, answers) // A handshake in progress may count for either flush.
	if _, err := w.charon.call(ctx, "flush-certs", nil); err != nil {
		return err
	}
	// A handshake in progress may have used the cache, so its event must arrive before the history has this flush.
	// charon answers this request once it has waited for each busy SA.
	if _, err := w.charon.call(ctx, "list-sas", map[string]string{"ike": noName}); err != nil {
		return err
	}
	w.changed = w.g.changedDIDs(w.history.flushed.size, len(w.history.sas))
	w.history.flushed = flush{size: size, time: now, answers: answers}
	w.proxy.recordIn(answers)
	w.misled = false
	w.history.uncheckAll()
	if lastChange != w.lastChange {
		w.lastChange = lastChange
		// A revocation has the ledger's time, which may be ahead of this machine's.
		ahead := max(w.g.view.AsOf().Sub(now), 0)
		w.settled = now.Add(ahead + revocationLag)
	}
	return nil
}

// sweep makes all SAs due for a check, because certificates expire without a log entry. It always sends a
// command, so that the gateway notices a charon that has stopped answering.
func (w *tunnelWatcher) sweep(ctx context.Context) error {
	w.filter.remove(ctx) // The last removal may have failed.
	if err := w.findConnections(ctx); err != nil {
		return err
	}
	if err := w.countLeases(ctx); err != nil {
		return err
	}
	if w.listSoon {
		if err := w.list(ctx); err != nil {
			return err
		}
	}
	if w.misled || w.history.flushed.time.Before(w.settled) {
		return w.flush(ctx)
	}
	w.history.uncheckAll()
	return nil
}

// findConnections records which of the configured connections charon lacks. That is no error here, because the gateway
// must go on watching the others.
func (w *tunnelWatcher) findConnections(ctx context.Context) error {
	answer, err := w.charon.call(ctx, "get-conns", nil)
	if err != nil {
		return err
	}
	loaded, _ := answer.Get("conns").([]string)
	var missing []string
	for _, name := range w.g.cfg.StrongSwan.Connections {
		if !slices.Contains(loaded, name) {
			missing = append(missing, name)
		}
	}
	before := w.missing.Swap(&missing)
	if len(missing) > 0 && (before == nil || !slices.Equal(*before, missing)) {
		w.g.Log.Warn("cannot watch every connection", "error", w.checkConnections(ctx))
	}
	return nil
}

// list brings the history up to date with all of charon's SAs. It does not pass "noblock", with which a peer could stay
// off the list by keeping its SA busy. It leaves the CHILD SAs out, because charon drops an item that exceeds
// viciMaxLength, and a peer can reach that size with about 1,450 of them.
//
// charon can still drop an item, so list compares their number with charon's own count.
func (w *tunnelWatcher) list(ctx context.Context) error {
	before, err := w.countSAs(ctx)
	if err != nil {
		return err
	}
	err = w.history.relist(func() error {
		_, err := w.charon.call(ctx, "list-sas", map[string]string{"child": noName})
		return err
	})
	if err != nil {
		return err
	}
	after, err := w.countSAs(ctx)
	if err != nil {
		return err
	}
	// If the two counts differ, the list may lack an SA or not. The next sweep tries again.
	w.listSoon = w.history.listed < max(before, after)
	switch {
	case !w.listSoon:
		w.shortLists.Store(0)
	case w.history.listed < min(before, after):
		w.shortLists.Add(1)
	}
	return nil
}

// countSAs returns the number of charon's IKE SAs, of all connections and in all states.
func (w *tunnelWatcher) countSAs(ctx context.Context) (int, error) {
	answer, err := w.charon.call(ctx, "stats", nil)
	if err != nil {
		return 0, err
	}
	counts, ok := answer.Get("ikesas").(*vici.Message)
	if !ok {
		return 0, errors.New("charon's statistics lack the section ikesas")
	}
	total, err := strconv.Atoi(field(counts, "total"))
	if err != nil {
		return 0, fmt.Errorf("reading charon's number of IKE SAs: %w", err)
	}
	return total, nil
}

// countLeases records whether charon's pools have leased more addresses than its SAs have. That is the only sign of a
// tunnel that charon is still removing. charon first reports the end of the IKE SA and takes it off its list. It then
// removes the CHILD SAs, which carry the traffic, and releases the addresses last.
func (w *tunnelWatcher) countLeases(ctx context.Context) error {
	before := w.history.addresses()
	pools, err := w.charon.call(ctx, "get-pools", nil)
	if err != nil {
		return err
	}
	var leased int
	for _, name := range pools.Keys() {
		pool, ok := pools.Get(name).(*vici.Message)
		if !ok {
			continue
		}
		online, err := strconv.Atoi(field(pool, "online"))
		if err != nil {
			return fmt.Errorf("reading the number of leases in charon's pool %q: %w", name, err)
		}
		leased += online
	}
	if leased > min(before, w.history.addresses()) {
		w.strayCounts.Add(1)
	} else {
		w.strayCounts.Store(0)
	}
	return nil
}

// enforce checks the SAs that are due, and terminates the refused ones. A check of 1,000 SAs takes tens of
// milliseconds, so the SAs of a newer revocation overtake the rest.
func (w *tunnelWatcher) enforce(ctx context.Context) error {
	began := time.Now()
	w.escaped = false
	w.history.markDue()
	if err := w.enforceUrgent(ctx); err != nil {
		return err
	}
	// An SA that is rekeyed before its turn leaves a pending successor. Each pass checks at least one SA.
	for len(w.history.pending) > 0 {
		if err := w.enforcePending(ctx, began); err != nil {
			return err
		}
	}
	return nil
}

// enforcePending makes one pass over the pending SAs. began is when enforce was called.
func (w *tunnelWatcher) enforcePending(ctx context.Context, began time.Time) error {
	for _, key := range slices.Collect(maps.Keys(w.history.pending)) {
		if _, lastChange := w.g.position(); lastChange != w.lastChange && time.Since(began) < overtakingTime {
			if err := w.flush(ctx); err != nil {
				return err
			}
			if err := w.enforceUrgent(ctx); err != nil {
				return err
			}
		}
		if err := w.enforceOne(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (w *tunnelWatcher) enforceUrgent(ctx context.Context) error {
	for _, key := range w.history.urgent(w.changed) {
		if err := w.enforceOne(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (w *tunnelWatcher) enforceOne(ctx context.Context, key saKey) error {
	delete(w.history.pending, key)
	if !w.history.unchecked[key] { // It was urgent, or has ended or been rekeyed during a command.
		return nil
	}
	sa := w.history.sas[key]
	delete(w.history.unchecked, key)
	if !slices.Contains(w.g.cfg.StrongSwan.Connections, sa.connection) {
		return nil
	}
	w.checking.Store(true)
	refusal, err := w.checkSA(&sa)
	w.checking.Store(false)
	if err != nil {
		return err
	}
	if refusal == nil {
		w.history.sas[key] = sa
		if sa.did != "" && !sa.after.time.Before(w.connected) {
			w.sawHandshake.Store(true)
		}
		return nil
	}
	return w.terminate(ctx, sa, refusal)
}

// terminate ends an SA. charon finds an SA only by an id that each rekeying changes. So if the peer rekeys first,
// terminate stops it from doing so again, and ends the successor.
func (w *tunnelWatcher) terminate(ctx context.Context, sa ikeSA, refusal *reason.Error) error {
	w.history.target = sa.key
	for attempt := range maxAttempts {
		key := w.history.target
		if attempt > 0 { // Each installation also exempts the SAs that have appeared since the last.
			w.filter.install(ctx, w.history.allExcept(key))
			defer w.filter.remove(ctx)
		}
		// With force and a negative timeout, charon does not wait for the peer to agree. It answers once it has removed
		// all CHILD SAs.
		request := map[string]string{"ike-id": key.id, "force": "yes", "timeout": "-1"}
		answer, err := w.charon.call(ctx, "terminate", request)
		if answer == nil {
			return err
		}
		if w.history.target != key { // Even a success has then ended only the old SA, which has no CHILD SAs left.
			continue
		}
		if _, remains := w.history.sas[key]; remains { // No event has reported its end or its successor.
			w.listSoon = true
		}
		w.history.remove(key)
		if err != nil { // The SA has ended by itself.
			return nil
		}
		w.g.logRefusal("terminated an IKE SA", "strongswan", refusal, "connection", sa.connection,
			"identity", sa.identity)
		return nil
	}
	w.escaped = true // The filter does not work. The successor is unchecked, so it gets another turn after the others.
	return nil
}

// checkSA returns why an SA must end, or nil, and sets sa.did.
func (w *tunnelWatcher) checkSA(sa *ikeSA) (refusal *reason.Error, err error) {
	g := w.g
	if sa.queued > maxQueuedTasks {
		return reason.New(reason.PeerBacklog, "%d are waiting, and the limit is %d", sa.queued, maxQueuedTasks), nil
	}
	now := g.Now()
	if err := g.view.Fresh(now); err != nil {
		if g.view.AsOf().IsZero() || now.Sub(g.started) < catchUpTime {
			return nil, nil
		}
		return asRefusal(err), nil
	}
	issuers := g.cfg.StrongSwan.Issuers
	if len(issuers) == 0 {
		issuers = []string{g.cfg.Operator}
	}
	err = g.view.Read(func(s *mirror.State) error {
		certs, err := certificatesNamed(s, sa.identity, sa.after.time)
		if err != nil {
			return err
		}
		// Any organisation can publish a certificate with the same subject, so only the trusted issuers count.
		certs = slices.DeleteFunc(certs, func(c *mirror.Certificate) bool {
			return !slices.Contains(issuers, cmp.Or(c.Operator, c.Vendor))
		})
		if len(certs) > 0 {
			sa.did = certs[0].DID
		}
		rules := g.rules.Load()
		refusal = rules.decideSA(*sa, certs, w.history.flushed, now)
		if refusal != nil {
			return nil
		}
		overlooked, err := sa.after.overlooked(s, certs)
		if err != nil {
			return err
		}
		sa.after.answers = nil // Later answers have had no part in this handshake.
		if overlooked != nil {
			w.misled = true
			refusal = rules.Decide(overlooked, now)
		}
		return nil
	})
	return refusal, err
}

// overlooked returns a suspended or revoked certificate that charon should know of since the flush, but that an answer
// has let pass. It returns nil if there is none.
func (f flush) overlooked(s *mirror.State, certs []*mirror.Certificate) (*mirror.Certificate, error) {
	for _, c := range certs {
		if f.answers == nil || c.Status == ledger.Good || f.awareness(c) != aware {
			continue
		}
		issuer, err := s.Get(hookName, issuerKey(c.CA))
		if err != nil {
			return nil, err
		}
		if f.answers.admits(issuer, c.SerialNumber) {
			return c, nil
		}
	}
	return nil, nil
}

// changedDIDs returns the DIDs of at most limit certificates that have changed since the view had a size. The result
// only decides which SAs the gateway checks first, so it may be incomplete.
func (g *Gateway) changedDIDs(size uint64, limit int) map[string]bool {
	dids := map[string]bool{}
	_ = g.view.Read(func(s *mirror.State) error { // The checks report a view that cannot be read.
		if s.LastBulkRevocation() >= size {
			return nil // Changes could read millions of certificates.
		}
		for c, err := range s.Changes(size) {
			if err != nil {
				return err
			}
			if limit == 0 {
				break
			}
			dids[c.DID] = true
			limit--
		}
		return nil
	})
	return dids
}

// position returns the size of the view, and the log index of the newest entry that changed a certificate or its
// device.
func (g *Gateway) position() (size, lastChange uint64) {
	_ = g.view.Read(func(s *mirror.State) error { // It fails only after Stop.
		size = s.Size
		lastChange = s.LastChange
		return nil
	})
	return size, lastChange
}
