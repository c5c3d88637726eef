package node

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/reason"
)

// This file performs the commit machine's outputs for recovering from a dishonest leader. It sends votes, seals and
// openings, fetches missing blocks, and stores evidence.

const (
	reachableFor = 3 * time.Second  // a peer counts as reachable for this long after its last message
	waitsFor     = 10 * time.Second // a valid transaction that waits longer suggests that the log is stuck
	pathBlock    = "/peer/1/block/"
	blockLimit   = ledger.MaxBlock
)

// proposeOpening signs and broadcasts the opening of a log when it is this member's turn to propose it.
func (n *Node) proposeOpening(o *ledger.Opening) (commit.Input, error) {
	for _, key := range n.keysFor(ledger.KeyBlock) {
		if ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey))) != o.Key {
			continue
		}
		signed, err := o.Sign(key)
		if err != nil {
			return nil, fmt.Errorf("signing the opening of log %d: %w", o.Log, err)
		}
		m := &ledger.OpeningMessage{Opening: signed, Decoded: o}
		n.broadcast(bundle{Openings: [][]byte{m.Encode()}})
		return commit.Opening{Message: m}, nil
	}
	return nil, fmt.Errorf("this node lacks the block key %x", o.Key[:8])
}

// broadcast sends a bundle to every peer.
func (n *Node) broadcast(b bundle) {
	n.exchange.broadcast(b)
}

// stalled identifies a log that this member wanted sealed, and its leader at that time.
type stalled struct {
	log    uint64
	leader string // empty if this member knew no leader
}

// after returns the new value of s when this member's seal request changes to o. The arguments open and leader are the
// open log and its leader.
//
// Withdrawing the request while the log is still open means that the log resumed, so its leader is not blamed for a
// later seal. If the next log is already open, the log was sealed, and its leader must still be avoided.
func (s stalled) after(o commit.Want, open uint64, leader string) stalled {
	switch {
	case o.None && s.log == open:
		return stalled{}
	case o.None || o.Log != open: // a log that is not yet open has had no leader
		return s
	}
	return stalled{open, leader}
}

// announceWant notifies the peers that this member wants a log sealed, or no longer does.
func (n *Node) announceWant(o commit.Want) {
	n.stalled = n.stalled.after(o, n.machine.Log(), n.engine().Status().Leader)
	if o.None {
		n.cfg.Log.Warn("this member has withdrawn its request to seal the log")
	} else {
		n.cfg.Log.Error("STUCK: this member requests sealing the log; a new log opens if a quorum agrees", "log", o.Log)
	}
	if o.None {
		n.exchange.setWant(nil)
	} else {
		n.exchange.setWant(&o.Log)
	}
	n.exchange.poll()
}

// tick returns the periodic input for the commit machine.
func (n *Node) tick() commit.Tick {
	t := commit.Tick{Heard: 1, Halted: n.halted()}
	t.Heard += n.exchange.countReachable(n.members(), n.cfg.Now())
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ws := range n.waiters {
		t.Waiting = t.Waiting || !ws.since.IsZero() && n.cfg.Now().Sub(ws.since) > waitsFor
	}
	return t
}

// fetchMissingBlock starts fetching a block that a quorum voted for and that this member lacks. Only one fetch runs at
// a time.
func (n *Node) fetchMissingBlock(o commit.FetchBlock) {
	if n.fetchingBlock {
		return // the machine will ask again
	}
	n.fetchingBlock = true
	n.exchange.wg.Go(func() {
		if err := n.fetchBlock(n.running, o); err != nil && n.running.Err() == nil {
			n.cfg.Log.Warn("cannot fetch a block that a quorum voted for", "height", o.Height, "err", err)
		}
		_ = n.run(n.running, func() error { n.fetchingBlock = false; return nil })
	})
}

func (n *Node) fetchBlock(ctx context.Context, o commit.FetchBlock) (err error) {
	for _, peer := range n.others() {
		raw, peerErr := n.exchange.do(ctx, http.MethodGet, peer, pathBlock+hex.EncodeToString(o.Header[:]), nil, blockLimit)
		if peerErr == nil {
			b, peerErr := ledger.ParseBlock(raw)
			if peerErr == nil && b.Hash == o.Header {
				return n.run(ctx, func() error { return n.step(commit.Fetched{Block: b}) })
			}
			err = errors.Join(err, fmt.Errorf("%s sent the wrong block", peer), peerErr)
			continue
		}
		// The block may already be final at the peer, so try to catch up. If one part is not enough, the machine asks
		// again.
		if _, peerErr := n.catchUp(ctx, peer); peerErr != nil {
			err = errors.Join(err, peerErr)
		}
		if final, peerErr := onLoop(ctx, n, func() (uint64, error) { return n.machine.Final().Channel().Height, nil }); peerErr == nil && final >= o.Height {
			return nil
		}
		err = errors.Join(err, peerErr)
	}
	return err
}

// peerBlock returns an executed, non-final block by its hash.
func (n *Node) peerBlock(w http.ResponseWriter, r *http.Request) {
	hash, err := hex.DecodeString(r.PathValue("hash"))
	if err != nil || len(hash) != len(ledger.Hash{}) {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	b, err := onLoop(r.Context(), n, func() (*ledger.Block, error) {
		for _, p := range n.machine.Above(n.machine.Final().Channel().Height) {
			if p.Block.Hash == ledger.Hash(hash) {
				return p.Block, nil
			}
		}
		return nil, ledger.ErrNotFound
	})
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(encodeBlock(b))
}

// equivocated handles the proof that a member signed two headers for the same log, height and view.
func (n *Node) equivocated(o commit.Equivocation) error {
	h, err := o.A.Decode()
	if err != nil {
		return err
	}
	return n.banProposer(h.Proposer, ledger.Contradict(ledger.TwoHeaders, ledger.Encode(o.A), ledger.Encode(o.B)))
}

// banProposer stores the proof that a block key equivocated, and stops accepting its owner as leader. It runs on the
// loop.
func (n *Node) banProposer(key ledger.Hash, proof *ledger.Contradiction) error {
	if err := n.keepContradiction(proof); err != nil {
		return err
	}
	n.ban(key)
	return nil
}

// peerEvidence receives a proof of equivocation from another member and verifies it. All members need the proof.
// Otherwise some could keep following the dishonest leader, and leave the rest without a leader.
func (n *Node) peerEvidence(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxContradiction))
	if err != nil {
		refusePeer(w, err)
		return
	}
	key, err := n.equivocatingKey(raw)
	if err == nil && !n.isBanned(key) {
		_, err = onLoop(r.Context(), n, func() (struct{}, error) {
			proof, err := ledger.ParseContradiction(raw)
			if err != nil {
				return struct{}{}, err
			}
			return struct{}{}, n.banProposer(key, proof)
		})
	}
	if err != nil {
		refusePeer(w, err)
	}
}

// votedTwice stores the proof that a member cast two conflicting votes.
func (n *Node) votedTwice(o commit.DoubleVote) error {
	return n.keepContradiction(ledger.Contradict(ledger.TwoVotes, ledger.Encode(o.A), ledger.Encode(o.B)))
}

func (n *Node) ban(key ledger.Hash) {
	next := map[ledger.Hash]bool{key: true}
	if old := n.banned.Load(); old != nil {
		maps.Copy(next, *old)
	}
	n.banned.Store(&next)
}

func (n *Node) isBanned(key ledger.Hash) bool {
	b := n.banned.Load()
	return b != nil && (*b)[key]
}

// isBannedMember reports whether a member's current block key has provably equivocated. Such a member may not lead
// until it rotates the key.
func (n *Node) isBannedMember(member string) bool {
	row := n.members().ByName(member)
	return row != nil && n.isBanned(ledger.Sum(row.Keys[ledger.KeyBlock]))
}

// readEvidence rebuilds the set of banned block keys from the evidence files. It skips files that prove nothing.
func (n *Node) readEvidence() error {
	names, err := n.evidence()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, ledger.TwoHeaders.String()+"-") {
			continue
		}
		raw, err := n.readFile(name)
		if err != nil {
			return err
		}
		key, err := n.equivocatingKey(raw)
		if err != nil {
			n.cfg.Log.Warn("ignoring an invalid evidence file", "file", name, "err", err)
			continue
		}
		n.ban(key)
	}
	return nil
}

// equivocatingKey verifies a proof that a block key signed two headers for the same log, height and view, and returns
// the key's id.
func (n *Node) equivocatingKey(raw []byte) (ledger.Hash, error) {
	c, err := ledger.ParseContradiction(raw)
	if err != nil {
		return ledger.Hash{}, err
	}
	s := n.membership.Load()
	fact, refusal := c.Check(s.channel, s.known)
	if refusal != nil {
		return ledger.Hash{}, refusal
	}
	if fact.Kind != ledger.TwoHeaders {
		return ledger.Hash{}, errors.New("the evidence is not two headers for the same log, height and view")
	}
	return fact.Key, nil
}
