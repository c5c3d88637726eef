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

// process completes the stored evidence, and sends proofs of equivocation to the other members. After a restart
// the node processes all evidence again. It runs on the loop, once per tick, and works in a goroutine of its own.
func (e *evidence) process() {
	e.tasks.startAlone(&e.processing, func() {
		err := e.processFiles(e.tasks.ctx)
		if err != nil && e.tasks.ctx.Err() == nil {
			e.cfg.Log.Warn("processing evidence", "err", err)
		}
	})
}

// processFiles does the work of process.
func (e *evidence) processFiles(ctx context.Context) error {
	names, err := e.files()
	if err != nil {
		return err
	}
	// The two jobs are independent, so a failure to warn the peers must not leave evidence incomplete.
	warnErr := e.warnAll(ctx, names)
	completeErr := e.completeAll(ctx, names)
	return errors.Join(warnErr, completeErr)
}

// warnAgain is the interval at which a proof is resent to a member. The member may have been wiped since, or may not
// have known the key in the proof.
const warnAgain = 5 * time.Minute

// warnAll sends every proof of equivocation to every other member. While only some members refuse to follow the leader,
// those members cannot submit transactions.
func (e *evidence) warnAll(ctx context.Context, names []string) error {
	now := e.cfg.Now()
	for _, name := range names {
		if !strings.HasPrefix(name, ledger.TwoHeaders.String()+"-") {
			continue
		}
		unaware := slices.DeleteFunc(e.roster.others(), func(peer string) bool {
			age := now.Sub(e.warned[name+"/"+peer])
			return age >= 0 && age < warnAgain
		})
		if len(unaware) == 0 {
			continue
		}
		raw, err := e.readFile(name)
		if err != nil {
			return err
		}
		for _, peer := range unaware {
			if e.warn(ctx, peer, raw) {
				e.warned[name+"/"+peer] = now
			}
		}
	}
	return nil
}

// warn sends a proof of equivocation to a peer, and reports whether the peer gave a definite answer.
func (e *evidence) warn(ctx context.Context, peer string, proof []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, peerPostTimeout)
	defer cancel()
	_, err := e.peers.post(ctx, peer, pathEvidence, proof, 1<<10)
	code, answered := reason.CodeOf(err)
	if err != nil {
		e.cfg.Log.Debug("cannot send evidence to peer", "peer", peer, "err", err)
	}
	return err == nil || answered && code != reason.Busy && code != reason.Stopping
}

// completeAll stores a contradiction for each conflicting cosignature whose signer has also cosigned this node's log.
// The cosignature alone proves nothing to others.
func (e *evidence) completeAll(ctx context.Context, names []string) error {
	var errs []error
	for _, name := range names {
		if !e.completed[name] {
			done, err := e.completeOne(ctx, name)
			e.completed[name] = done
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// completeOne completes one evidence file. It returns done if no retry is needed.
func (e *evidence) completeOne(ctx context.Context, name string) (done bool, err error) {
	raw, err := e.readFile(name)
	if err != nil {
		return false, err
	}
	cp, sigs, err := tlog.ParseNote(raw)
	if err != nil || len(sigs) != 1 {
		return true, nil // The file is not a cosignature.
	}
	c, err := e.contradict(ctx, cp, sigs[0])
	if err != nil {
		return false, err
	}
	if c == nil {
		return false, nil
	}
	if err := e.loop.run(ctx, func() error { return e.keepContradiction(c) }); err != nil {
		return false, err
	}
	return true, nil
}

// contradict builds a contradiction from a member's cosignature on cp, which is not a checkpoint of this log, and the
// same member's cosignature on the final checkpoint. It returns nil if the final checkpoint lacks that cosignature or
// is smaller than cp.
func (e *evidence) contradict(
	ctx context.Context, cp tlog.Checkpoint, sig tlog.Signature,
) (*ledger.Contradiction, error) {
	head, err := e.store.Head(ctx)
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
	a := tlog.FormatNote(cp, []tlog.Signature{sig})
	b := tlog.FormatNote(final, cosigners[i:i+1])
	if final.Size == cp.Size {
		return ledger.Contradict(ledger.TwoCheckpoints, a, b), nil
	}
	root, err := tlog.TreeRoot(e.store.Tiles(), cp.Size)
	if err != nil {
		return nil, err
	}
	path, err := tlog.ConsistencyProof(e.store.Tiles(), cp.Size, final.Size)
	if err != nil {
		return nil, err
	}
	return &ledger.Contradiction{
		Version:     1,
		Kind:        ledger.TwoCheckpoints,
		First:       a,
		Second:      b,
		Root:        &root,
		Consistency: path,
	}, nil
}
