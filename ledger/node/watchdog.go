package node

import (
	"context"
	"encoding/hex"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/reason"
)

const (
	pathLeaderRequest = "/peer/1/leader-request"

	leaderCheckInterval = 50 * time.Millisecond // how soon the watchdog notices a new leader
	maxResending        = 32                    // transactions that it sends at a time
)

// The watchdog sends the backlog to each new leader, and asks for another leader while a transaction is overdue.
// Package order has the rules. It is safe for concurrent use.
type watchdog struct {
	cfg      *Config
	tasks    *tasks
	backlog  *order.Backlog
	roster   *roster
	keyring  *keyring
	peers    *peers
	ordering *ordering
	intake   *intake

	asking sync.Mutex // held while this member signs a request
}

// followLeader starts sending the backlog again whenever the leader or its term changes, until ctx ends.
func (w *watchdog) followLeader(ctx context.Context) {
	for ctx.Err() == nil {
		view := w.ordering.leaderView()
		term, end := context.WithCancel(share.WithClient(ctx, w.cfg.Member))
		w.tasks.start(func() { w.resend(term) })
		for sleep(ctx, leaderCheckInterval, nil) && w.ordering.leaderView() == view {
		}
		end()
	}
}

// resend checks and sends the whole backlog. It then repeats that for the transactions that stay, until ctx ends,
// because a leader may drop one, and one may become invalid.
func (w *watchdog) resend(ctx context.Context) {
	slots := make(chan struct{}, maxResending)
	for age := time.Duration(0); ctx.Err() == nil; age = w.cfg.resendInterval() {
		for _, it := range w.backlog.Since(w.cfg.Now().Add(-age), w.cfg.Member) {
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			w.tasks.start(func() {
				defer func() { <-slots }()
				if w.backlog.Has(it.ID) && w.intake.recheck(ctx, it) {
					_ = w.ordering.submit(ctx, it) // The next round tries again.
				}
			})
		}
		sleep(ctx, w.cfg.resendInterval(), nil)
	}
}

// ask asks for another leader with a transaction, unless that is nil or no request is due yet. It does not block.
func (w *watchdog) ask(tx *order.Item) {
	sets := w.roster.sets.Load()
	now := w.cfg.Now()
	key := w.keyring.keyIn(sets.set, ledger.KeyBlock)
	if tx == nil || key == nil || len(sets.set.Members) == 1 || !w.ordering.requests.Ask(w.cfg.Member, now) {
		return
	}
	w.cfg.Log.Warn("this member asks for another leader, because a transaction is overdue or a block was backdated",
		"id", hex.EncodeToString(tx.ID[:]), "leader", w.ordering.leaderView().leader)
	if len(tx.Raw) > 0 {
		w.ordering.urge(w.cfg.Member, *tx)
	}
	w.tasks.startAlone(&w.asking, func() {
		r := ledger.LeaderRequest{Member: sets.set.ByName(w.cfg.Member).Number, Time: ledger.MillisOf(now),
			Transaction: tx.Raw}
		if r.Sign(sets.channel, key) == nil { // The keyring has logged a failure.
			w.passOn(ledger.Encode(r), w.cfg.Member)
		}
	})
}

// passOn sends a request to all other members but its signer. It ignores errors, because more requests follow.
func (w *watchdog) passOn(request []byte, signer string) {
	for _, member := range w.roster.others() {
		if member != signer {
			w.tasks.start(func() {
				ctx, cancel := context.WithTimeout(w.tasks.ctx, peerPostTimeout)
				defer cancel()
				_, _ = w.peers.post(ctx, member, pathLeaderRequest, request, 1<<10)
			})
		}
	}
}

// receive takes an encoded request from the member in ctx, which need not be its signer. The request counts even if its
// transaction is invalid, because a needless change of leader costs almost nothing.
func (w *watchdog) receive(ctx context.Context, request []byte) error {
	var r ledger.LeaderRequest
	var signer string
	sets := w.roster.sets.Load()
	// A request takes turns of its own, so that it does not wait behind a flood that its sender forwards.
	ctx = share.WithClient(ctx, share.ClientOf(ctx)+" asking")
	err := w.intake.inTurn(ctx, len(request), func() error {
		if err := ledger.Decode(request, &r); err != nil {
			return err
		}
		signer = r.Signer(sets.channel, sets.set)
		if signer == "" {
			return reason.New(reason.BadSignature, "the request is not signed by member number %d", r.Member)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !w.ordering.requests.Take(signer, r.Time.Time(), w.cfg.Now()) {
		return nil
	}
	w.passOn(request, signer)
	// The sender must not be able to stop this member from keeping the transaction by hanging up.
	it, err := w.intake.acceptFromPeer(context.WithoutCancel(ctx), r.Transaction)
	if err != nil {
		return nil // The request has counted all the same.
	}
	w.ordering.urge(signer, it)
	if w.intake.hold(it) == nil {
		_ = w.ordering.submit(ctx, it) // resend tries again
	}
	return nil
}
