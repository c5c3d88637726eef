package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// processEvidence completes the stored evidence, and sends proofs of equivocation to the other members. After a restart
// the node processes all evidence again. It runs on the loop, once per tick, and works in a goroutine of its own.
func (n *Node) processEvidence() {
	if !n.warning.CompareAndSwap(false, true) {
		return
	}
	n.views.Add(1) // Close waits for this goroutine
	go func() {
		defer n.views.Done()
		defer n.warning.Store(false)
		names, err := n.evidence()
		if err == nil {
			err = errors.Join(n.warnAll(n.running, names), n.completeAll(n.running, names))
		}
		if err != nil && n.running.Err() == nil {
			n.cfg.Log.Warn("processing evidence", "err", err)
		}
	}()
}

// warnAgain is the interval at which a proof is resent to a member. The member may have been wiped since, or may not
// have known the key in the proof.
const warnAgain = 5 * time.Minute

// warnAll sends every proof of equivocation to every other member. While only some members refuse to follow the leader,
// those members cannot submit transactions.
func (n *Node) warnAll(ctx context.Context, names []string) error {
	now := n.cfg.Now()
	for _, name := range names {
		if !strings.HasPrefix(name, ledger.TwoHeaders.String()+"-") {
			continue
		}
		unaware := slices.DeleteFunc(n.others(), func(peer string) bool {
			age := now.Sub(n.warned[name+"/"+peer])
			return age >= 0 && age < warnAgain
		})
		if len(unaware) == 0 {
			continue
		}
		raw, err := n.readFile(name)
		if err != nil {
			return err
		}
		for _, peer := range unaware {
			if n.warn(ctx, peer, raw) {
				n.warned[name+"/"+peer] = now
			}
		}
	}
	return nil
}

// warn sends a proof of equivocation to a peer, and reports whether the peer gave a definite answer.
func (n *Node) warn(ctx context.Context, peer string, proof []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	_, err := n.exchange.post(ctx, peer, pathEvidence, proof, 1<<10)
	code, answered := reason.CodeOf(err)
	if err != nil {
		n.cfg.Log.Debug("cannot send evidence to peer", "peer", peer, "err", err)
	}
	return err == nil || answered && code != reason.Busy && code != reason.Stopping
}

// completeAll stores a contradiction for each conflicting cosignature whose signer has also cosigned this node's log.
// The cosignature alone proves nothing to others.
func (n *Node) completeAll(ctx context.Context, names []string) error {
	var errs []error
	for _, name := range names {
		if !n.completed[name] {
			done, err := n.completeOne(ctx, name)
			n.completed[name] = done
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// completeOne completes one evidence file. It returns done if no retry is needed.
func (n *Node) completeOne(ctx context.Context, name string) (done bool, err error) {
	raw, err := n.readFile(name)
	if err != nil {
		return false, err
	}
	cp, sigs, err := tlog.ParseNote(raw)
	if err != nil || len(sigs) != 1 {
		return true, nil // The file is not a cosignature.
	}
	c, err := n.contradict(ctx, cp, sigs[0])
	if c == nil || err != nil {
		return false, err
	}
	err = n.run(ctx, func() error { return n.keepContradiction(c) })
	return err == nil, err
}

// contradict builds a contradiction from a member's cosignature on cp, which is not a checkpoint of this log, and the
// same member's cosignature on the final checkpoint. It returns nil if the final checkpoint lacks that cosignature or
// is smaller than cp.
func (n *Node) contradict(ctx context.Context, cp tlog.Checkpoint, sig tlog.Signature) (*ledger.Contradiction, error) {
	head, err := n.Head(ctx)
	if err != nil {
		return nil, err
	}
	final, cosigners, err := tlog.ParseNote(head.Note)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(cosigners, func(s tlog.Signature) bool { return s.Name == sig.Name && s.ID == sig.ID })
	if i < 0 || final.Origin != cp.Origin || final.Size < cp.Size {
		return nil, nil
	}
	a, b := tlog.FormatNote(cp, []tlog.Signature{sig}), tlog.FormatNote(final, cosigners[i:i+1])
	if final.Size == cp.Size {
		return ledger.Contradict(ledger.TwoCheckpoints, a, b), nil
	}
	root, err := tlog.TreeRoot(n.tiles, cp.Size)
	if err != nil {
		return nil, err
	}
	path, err := tlog.ConsistencyProof(n.tiles, cp.Size, final.Size)
	if err != nil {
		return nil, err
	}
	return &ledger.Contradiction{Version: 1, Kind: ledger.TwoCheckpoints, First: a, Second: b, Root: &root, Consistency: path}, nil
}
