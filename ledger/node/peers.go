package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/reason"
)

// peers makes this member's requests to the other members, and remembers what their answers have shown. It is safe for
// concurrent use.
type peers struct {
	cfg       *Config
	store     *final.Store
	continued *continued
	tasks     *tasks
	failure   *failure
	roster    *roster

	http            *http.Client
	unauthenticated *http.Client
	clocks          clocks
	builds          *peerBuilds
	heads           peerHeads
	forwarding      sync.Map // by leader, a channel with one element for each transaction on its way
}

// wrapClient applies Config.WrapExchange to a client.
func (cfg *Config) wrapClient(client *http.Client) *http.Client {
	if cfg.WrapExchange != nil {
		client.Transport = cfg.WrapExchange(client.Transport)
	}
	return client
}

func (p *peers) post(ctx context.Context, peer, path string, body []byte, limit int64) ([]byte, error) {
	return p.do(ctx, http.MethodPost, peer, path, body, limit)
}

func (p *peers) do(ctx context.Context, method, peer, path string, body []byte, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+peer+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", octetStream)
	p.builds.announce(req.Header)
	asked := ledger.MillisOf(p.cfg.Now())
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if p.roster.sets.Load().newest.ByName(peer) != nil { // A candidate has no say in whether this clock is wrong.
		p.clocks.note(peer, resp.Header.Get("Date"), asked, ledger.MillisOf(p.cfg.Now()))
		p.builds.note(peer, resp.Header)
	}
	return readAnswer(resp, peer, limit)
}

// getUnauthenticated fetches path from a peer's address without authenticating the server. The caller must verify the
// result.
func (p *peers) getUnauthenticated(ctx context.Context, peer, path string, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+peer+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := p.unauthenticated.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return readAnswer(resp, peer, limit)
}

func readAnswer(resp *http.Response, peer string, limit int64) ([]byte, error) {
	if resp.StatusCode != http.StatusOK {
		return nil, problem.Read(resp)
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("the response of %s exceeds %d bytes", peer, limit)
	}
	return data, nil
}

// maxForwarding is the number of transactions that a member forwards to one leader at a time. It leaves connections
// free, so that votes and cosignatures never queue behind transactions.
const maxForwarding = peer.MaxRequests - 8

// queryOldest marks a forwarded transaction as its account's oldest at the sending member. See order.Item.OldestAt.
const queryOldest = "oldest"

// forward implements order.RaftConfig.Forward. It returns order.ErrBusy if the leader is unreachable or temporarily
// unable to accept the transaction.
func (p *peers) forward(ctx context.Context, leader string, tx order.Item) error {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	known, _ := p.forwarding.LoadOrStore(leader, make(chan struct{}, maxForwarding))
	select {
	case known.(chan struct{}) <- struct{}{}:
		defer func() { <-known.(chan struct{}) }()
	case <-ctx.Done(): // The request fails below.
	}
	path := pathSubmit
	if tx.OldestAt != "" {
		path += "?" + queryOldest
	}
	_, err := p.post(ctx, leader, path, tx.Raw, 1<<10)
	code, ok := reason.CodeOf(err)
	if ok && (code == reason.Busy || code == reason.Stopping || code == reason.Diverged || code == reason.Halted) ||
		err != nil && !ok {
		return fmt.Errorf("the leader %s did not accept the transaction (%v): %w", leader, err, order.ErrBusy)
	}
	return err
}

// clockWrong returns an error if this node's clock disagrees with most other members' clocks.
func (p *peers) clockWrong() error {
	return p.clocks.wrong(p.roster.members(), ledger.MillisOf(p.cfg.Now()))
}

const peerPostTimeout = 5 * time.Second
