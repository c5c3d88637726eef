package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// This file implements recovery after data loss, and the check for a rolled-back directory.
//
// A member whose directory was wiped does not know what it cosigned, but must not contradict it. It asks its peers for
// its newest cosignature and uses that as its signer memory. It also signs nothing below any peer's final size, because
// peers forget cosignatures when they restart.
//
// A quorum, including this member, must answer. Every cosignature of this member that made a checkpoint final is then
// either known to an honest peer among them, or at or below that peer's final size.

// recoverMemory asks the peers for this member's newest cosignature, and retries until a quorum has answered. It
// returns nil if they know none. It also raises n.minSignSize and n.votedTo.
func (n *Node) recoverMemory(ctx context.Context) (*commit.Signed, error) {
	if len(n.others()) == 0 {
		const alone = "the only member of a consortium cannot recover: it has no peers that know what it signed; " +
			"use quorate node continue plan"
		if len(n.cfg.Network.Addressed()) == 0 {
			return nil, errors.New(alone)
		}
		n.cfg.Log.Warn("waiting for a peer to show that other members have joined", "otherwise", alone)
	}
	heard, reported := map[string]bool{}, map[string]string{}
	var newest *commit.Signed
	for {
		for _, peer := range n.others() {
			if heard[peer] {
				continue
			}
			s, err := n.fetchOwnCosignature(ctx, peer)
			if err == nil {
				err = n.fetchHead(ctx, peer)
			}
			if err == nil {
				err = n.raiseVotedTo(ctx, peer)
			}
			if failure := n.failed(); failure != nil {
				return nil, failure
			}
			if err != nil {
				// Log each error once, because it can take days until a quorum is online.
				if why := err.Error(); reported[peer] != why {
					reported[peer] = why
					n.cfg.Log.Warn("cannot get this member's last cosignature from peer", "peer", peer, "err", err)
				}
				continue
			}
			heard[peer] = true
			if s == nil {
				continue
			}
			if newest != nil && newest.Log == s.Log && newest.Size == s.Size && newest.Root != s.Root {
				return nil, fmt.Errorf("this member's key signed two roots at size %d of log %d; rotate the key", s.Size, s.Log)
			}
			if newest == nil || newerThan(s, newest) {
				newest = s
			}
		}
		// Peers forget cosignatures when they restart, so the member also signs nothing below their final size.
		if len(heard) > 0 && n.membership.Load().enough(heard) {
			n.minSignSize = max(n.minSignSize, n.heads.size())
			return newest, nil
		}
		n.discoverMemberSets(ctx)
		if !sleep(ctx, catchUpPause, nil) {
			return nil, fmt.Errorf("%d of the required %d peers have reported this member's last cosignature: %w", len(heard), n.membership.Load().newest.Quorum-1, ctx.Err())
		}
	}
}

// ErrRolledBack means that the directory is older than this member's newest signature. Either it was restored from a
// backup, or another copy of the member is running. The node has signed nothing from this directory. If no other copy
// is running, wipe the directory and recover with Config.Rejoin.
var ErrRolledBack = errors.New("the directory is older than what this member has signed")

// rollbackCheck asks the peers whether this member has signed more than its signer memory records. A crash cannot cause
// that, because the memory is durable before a signature is sent. The node neither signs nor orders until a quorum,
// including itself, has answered. Nothing could become final with fewer members anyway.
type rollbackCheck struct {
	n     *Node
	own   *commit.Signed // the newest signature in the signer memory
	heard map[string]bool
}

// ask queries the peers that have not answered yet, and reports whether enough have now answered.
func (r *rollbackCheck) ask(ctx context.Context) (enough bool, err error) {
	n := r.n
	// A recovering member has already asked, and a diverged one never signs.
	if n.rejoins || n.diverged.Load() {
		return true, nil
	}
	for _, peer := range n.others() {
		if r.heard[peer] {
			continue
		}
		s, err := n.fetchOwnCosignature(ctx, peer)
		// Signatures in the logs that a plan has sealed no longer bind this member.
		if s != nil && s.Log >= n.continued.Log && (r.own == nil || newerThan(s, r.own) || s.Log == r.own.Log && s.Size == r.own.Size && s.Root != r.own.Root) {
			return false, fmt.Errorf("%s has this member's cosignature for tree size %d: %w", peer, s.Size, ErrRolledBack)
		}
		if err == nil {
			err = n.fetchHead(ctx, peer) // the peer may have forgotten cosignatures on its final log
		}
		if err := n.failed(); err != nil {
			return false, err
		}
		if err != nil {
			n.cfg.Log.Debug("cannot get this member's last cosignature from peer", "peer", peer, "err", err)
			continue
		}
		r.heard[peer] = true
	}
	s := n.membership.Load()
	// A node that is not yet a member signs nothing anyway.
	return s.newest.ByName(n.cfg.Member) == nil || s.enough(r.heard), nil
}

// wait repeats ask until enough peers have answered.
func (r *rollbackCheck) wait(ctx context.Context) error {
	for pause := retryMin; ; pause = min(2*pause, catchUpPause) {
		if !sleep(ctx, pause, nil) {
			return ctx.Err()
		}
		if enough, err := r.ask(ctx); enough || err != nil {
			return err
		}
		r.n.discoverMemberSets(ctx) // the known peers may no longer be members
	}
}

// newerThan reports whether s is newer than o, a signature of the same member. It compares the log number, then the
// tree size, then the time.
func newerThan(s, o *commit.Signed) bool {
	return cmp.Or(cmp.Compare(s.Log, o.Log), cmp.Compare(s.Size, o.Size), cmp.Compare(s.Time, o.Time)) > 0
}

// enough reports whether a quorum of the newest member set has answered, counting this member. Answers from members
// that are not in that set do not count.
func (s *membership) enough(heard map[string]bool) bool {
	n := uint64(1)
	for _, m := range s.newest.Members {
		if heard[m.Name] {
			n++
		}
	}
	return n >= s.newest.Quorum
}

// fetchHead records the end of a peer's final log in n.heads. If the peer shows that this member was removed, the node
// fails.
func (n *Node) fetchHead(ctx context.Context, peer string) error {
	note, err := n.exchange.do(ctx, "GET", peer, pathHead, nil, 64<<10)
	switch code, _ := reason.CodeOf(err); {
	case err == nil:
	case code == reason.Stopping:
		return nil // the peer has published nothing yet
	case code == reason.NotAMember:
		return n.confirmRemoval(ctx, peer, err)
	default:
		return err
	}
	v, err := n.verifyAhead(ctx, peer, note)
	if err == nil {
		err = n.checkNotAbandoned(v.Checkpoint)
	}
	if err != nil {
		return fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	n.doubts(peer, v.Checkpoint)
	return nil
}

// raiseVotedTo raises n.votedTo to the highest height at which a peer has seen a vote of this member.
func (n *Node) raiseVotedTo(ctx context.Context, peer string) error {
	raw, err := n.exchange.do(ctx, "GET", peer, pathVoted, nil, 32)
	if err != nil {
		return err
	}
	height, err := strconv.ParseUint(string(raw), 10, 63)
	if err != nil {
		return fmt.Errorf("the peer's response is not a height: %w", err)
	}
	n.votedTo = max(n.votedTo, height)
	return nil
}

// fetchOwnCosignature returns this member's newest cosignature that a peer knows, or nil if the peer knows none.
func (n *Node) fetchOwnCosignature(ctx context.Context, peer string) (*commit.Signed, error) {
	raw, err := n.exchange.do(ctx, "GET", peer, pathTrace, nil, maxMessage)
	if err != nil {
		return nil, err
	}
	msg, err := parseBundle(raw)
	if err != nil || len(msg.Notes) > 1 {
		return nil, errors.Join(errors.New("the peer's response has an unsupported format"), err)
	}
	if len(msg.Notes) == 0 {
		return nil, nil
	}
	cp, sigs, err := tlog.ParseNote(msg.Notes[0])
	log, ours := n.members().LogOf(cp.Origin)
	if err != nil || len(sigs) != 1 || !ours {
		return nil, errors.Join(errors.New("the peer's response is not a cosignature on this log"), err)
	}
	for _, key := range n.signer.VKeys() {
		if at, ok := tlog.VerifyCosignature(cp, key, sigs[0]); ok {
			return &commit.Signed{Statement: commit.Statement{Log: log, Size: cp.Size, Root: cp.Root, Time: at}, Signature: sigs[0]}, nil
		}
	}
	return nil, errors.New("the peer's response is not signed by this member's key")
}

// noteUnsigned records in the directory that this member has never signed. It must run before the index shows that the
// node is a member or that anything is final. Otherwise a restart before the first signature would treat the signer
// memory as lost. With the marker, the node asks its peers as a wiped member does, and they report no signature.
func (n *Node) noteUnsigned(next *state.State) error {
	if n.rejoins || n.unsigned || n.signer.Last() != nil || n.signer.Promises() != nil {
		return nil
	}
	set, err := next.Members()
	if err != nil || set.ByName(n.cfg.Member) == nil {
		return err
	}
	if err := durablefs.Replace(n.cfg.FS, path.Join(n.cfg.Dir, layout.Rejoin), nil); err != nil {
		return fmt.Errorf("recording that this member has never signed: %w", err)
	}
	n.unsigned = true
	return nil
}

// finishRejoin removes the recovery marker once the signer memory is durable.
func (n *Node) finishRejoin() error {
	n.rejoins, n.unsigned = false, false
	if err := n.cfg.FS.Remove(path.Join(n.cfg.Dir, layout.Rejoin)); err != nil {
		return fmt.Errorf("removing the recovery marker: %w", err)
	}
	return durablefs.SyncDir(n.cfg.FS, n.cfg.Dir)
}
