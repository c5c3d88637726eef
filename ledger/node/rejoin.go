package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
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
//
// A restored applicant does not know whether its lost machine became a member. A peer that still treats it as the
// admitted candidate has taken no signature from it, so that counts as an answer. A node that is not in the member set
// cannot count itself, so it needs the answers of a whole quorum.
//
// A key that the newest member set has replaced no longer binds the member. It may have been stolen, and all that the
// member itself has signed with it is at or below the final block that replaced it.

// recall asks the peers what this member has signed. One goroutine uses it while the member starts.
type recall struct {
	cfg      *Config
	failure  *failure
	roster   *roster
	peers    *peers
	exchange *exchange
	keys     []tlog.VKey    // this member's cosigning keys
	own      *commit.Signed // the newest signature in the signer memory
	fromLog  uint64         // a recovery plan has sealed all earlier logs

	heard   map[string]bool // the peers that have answered ask
	votedTo uint64          // the highest vote of this member that a peer has reported

	warnOutgrown sync.Once
}

// recoverMemory asks the peers for this member's newest cosignature, and retries until a quorum has answered. It
// returns nil if they know none. It also raises r.votedTo.
func (r *recall) recoverMemory(ctx context.Context) (*commit.Signed, error) {
	if len(r.roster.others()) == 0 {
		const alone = "the only member of a consortium cannot recover: it has no peers that know what it signed; use quorate restore"
		if len(r.cfg.Network.Addressed()) == 0 {
			return nil, errors.New(alone)
		}
		r.cfg.Log.Warn("waiting for a peer to show that other members have joined", "otherwise", alone)
	}
	heard := map[string]bool{}
	reported := map[string]string{}
	var newest *commit.Signed
	for {
		for _, peer := range r.roster.others() {
			if heard[peer] {
				continue
			}
			s, err := r.fetchReport(ctx, peer)
			if failure := r.failure.cause(); failure != nil {
				return nil, failure
			}
			if err != nil {
				// Log each error once, because it can take days until a quorum is online.
				if why := err.Error(); reported[peer] != why {
					reported[peer] = why
					r.cfg.Log.Warn("cannot get this member's last cosignature from peer", "peer", peer, "err", err)
				}
				continue
			}
			heard[peer] = true
			if s == nil {
				continue
			}
			if newest != nil && newest.Log == s.Log && newest.Size == s.Size && newest.Root != s.Root {
				return nil, fmt.Errorf("this member's key signed two roots at size %d of log %d; rotate the key",
					s.Size, s.Log)
			}
			if newest == nil || newerThan(s, newest) {
				newest = s
			}
		}
		if r.keyWasReplaced(ctx) {
			clear(heard)
			newest = nil
			continue
		}
		// Peers forget cosignatures when they restart, so the member also signs nothing below their final size.
		if len(heard) > 0 && r.roster.sets.Load().enough(r.cfg.Member, heard) {
			return newest, nil
		}
		if !sleep(ctx, catchUpPause, nil) {
			return nil, fmt.Errorf("%d of the required %d peers have reported this member's last cosignature: %w",
				len(heard), r.roster.sets.Load().peersNeeded(r.cfg.Member), ctx.Err())
		}
	}
}

// keyWasReplaced looks for newer member sets, and reports whether they give this member another cosigning key. What the
// peers have reported so far may then be the work of a thief.
func (r *recall) keyWasReplaced(ctx context.Context) bool {
	before := r.roster.sets.Load().newest.ByName(r.cfg.Member)
	r.exchange.discoverMemberSets(ctx)
	after := r.roster.sets.Load().newest.ByName(r.cfg.Member)
	if before == nil || after == nil {
		return false
	}
	return !bytes.Equal(before.Keys[ledger.KeyCosigning], after.Keys[ledger.KeyCosigning])
}

// fetchReport is like fetchOwnCosignature, but also records the peer's final size and raises r.votedTo.
func (r *recall) fetchReport(ctx context.Context, peer string) (*commit.Signed, error) {
	s, err := r.fetchOwnCosignature(ctx, peer)
	newest := r.roster.sets.Load().newest
	if code, _ := reason.CodeOf(err); code == reason.NoAdmission && newest.ByName(r.cfg.Member) == nil {
		// The peer refuses this request too until it has admitted the node. It then shows which members must answer.
		sets, err := r.peers.setsAfter(ctx, peer, newest)
		if err != nil {
			return nil, err
		}
		if last := sets[len(sets)-1]; last.Number != newest.Number {
			return nil, fmt.Errorf("the peer has member set %d, which this node has not confirmed yet", last.Number)
		}
		return nil, r.peers.fetchHead(ctx, peer)
	}
	if err != nil {
		return nil, err
	}
	if err := r.peers.fetchHead(ctx, peer); err != nil {
		return nil, err
	}
	return s, r.raiseVotedTo(ctx, peer)
}

// ErrRolledBack means that the directory is older than this member's newest signature. Either it was restored from a
// backup, or another copy of the member is running. The node has signed nothing from this directory. If no other copy
// is running, wipe the directory and recover with Config.Rejoin.
var ErrRolledBack = errors.New("the directory is older than what this member has signed")

// ask asks the peers whether this member has signed more than its signer memory records. A crash cannot cause
// that, because the memory is durable before a signature is sent. The node neither signs nor orders until a quorum,
// including itself, has answered. Nothing could become final with fewer members anyway.
//
// It queries the peers that have not answered yet, and reports whether enough have now answered.
func (r *recall) ask(ctx context.Context) (enough bool, err error) {
	// A sole member is its own quorum, so a directory from before others joined would fork the log. The member cannot
	// wait for its configured peers, because it also has their addresses before they join. Any candidate
	// can show the next set, but the one after it has been signed only if the next one became active.
	if len(r.roster.others()) == 0 && r.exchange.discoverMemberSets(ctx) > 1 {
		return false, nil
	}
	if err := r.roster.checkNotOutgrown(); err != nil {
		r.warnOutgrown.Do(func() { r.cfg.Log.Error("refusing to sign", "err", err) })
		return false, nil
	}
	for _, peer := range r.roster.others() {
		if r.heard[peer] {
			continue
		}
		err := r.askPeer(ctx, peer)
		if errors.Is(err, ErrRolledBack) && r.keyWasReplaced(ctx) {
			return r.ask(ctx) // The node was down during the rotation, so the old key may be a thief's.
		}
		if errors.Is(err, ErrRolledBack) {
			return false, err
		}
		if err := r.failure.cause(); err != nil {
			return false, err
		}
		if err != nil {
			r.cfg.Log.Debug("cannot get this member's last cosignature from peer", "peer", peer, "err", err)
			continue
		}
		r.heard[peer] = true
	}
	s := r.roster.sets.Load()
	// A node that is not yet a member signs nothing anyway.
	return s.newest.ByName(r.cfg.Member) == nil || s.enough(r.cfg.Member, r.heard), nil
}

// askPeer fetches this member's last cosignature and the end of the final log from one peer. The error wraps
// ErrRolledBack if the signer memory lacks that cosignature.
func (r *recall) askPeer(ctx context.Context, peer string) error {
	s, err := r.fetchOwnCosignature(ctx, peer)
	if err != nil {
		return err
	}
	// Signatures in the logs that a plan has sealed no longer bind this member.
	if s != nil && s.Log >= r.fromLog {
		if r.own == nil || newerThan(s, r.own) || s.Log == r.own.Log && s.Size == r.own.Size && s.Root != r.own.Root {
			return fmt.Errorf("%s has this member's cosignature for tree size %d: %w", peer, s.Size, ErrRolledBack)
		}
	}
	return r.peers.fetchHead(ctx, peer) // the peer may have forgotten cosignatures on its final log
}

// wait repeats ask until enough peers have answered.
func (r *recall) wait(ctx context.Context) error {
	for pause := retryMin; ; pause = min(2*pause, catchUpPause) {
		if !sleep(ctx, pause, nil) {
			return ctx.Err()
		}
		enough, err := r.ask(ctx)
		if err != nil {
			return err
		}
		if enough {
			return nil
		}
		r.exchange.discoverMemberSets(ctx) // the known peers may no longer be members
	}
}

// newerThan reports whether s is newer than o, a signature of the same member. It compares the log number, then the
// tree size, then the time.
func newerThan(s, o *commit.Signed) bool {
	return cmp.Or(cmp.Compare(s.Log, o.Log), cmp.Compare(s.Size, o.Size), cmp.Compare(s.Time, o.Time)) > 0
}

// raiseVotedTo raises r.votedTo to the highest height at which a peer has seen a vote of this member.
func (r *recall) raiseVotedTo(ctx context.Context, peer string) error {
	raw, err := r.peers.do(ctx, "GET", peer, pathVoted, nil, 32)
	if err != nil {
		return err
	}
	height, err := strconv.ParseUint(string(raw), 10, 63)
	if err != nil {
		return fmt.Errorf("the peer's response is not a height: %w", err)
	}
	r.votedTo = max(r.votedTo, height)
	return nil
}

// fetchOwnCosignature returns this member's newest cosignature that a peer knows, or nil if the peer knows none
// that binds the member.
func (r *recall) fetchOwnCosignature(ctx context.Context, peer string) (*commit.Signed, error) {
	raw, err := r.peers.do(ctx, "GET", peer, pathTrace, nil, maxMessage)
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
	const notOurs = "the peer's response is not a cosignature on this log"
	cp, sigs, err := tlog.ParseNote(msg.Notes[0])
	if err != nil {
		return nil, errors.Join(errors.New(notOurs), err)
	}
	log, ours := r.roster.members().LogOf(cp.Origin)
	if len(sigs) != 1 || !ours {
		return nil, errors.New(notOurs)
	}
	for _, key := range r.keys {
		at, ok := tlog.VerifyCosignature(cp, key, sigs[0])
		if !ok {
			continue
		}
		// An honest peer that has not finished the handover reports the old key, so this counts as an answer.
		sets := r.roster.sets.Load()
		if sets.replacedIn(sets.newest, r.cfg.Member, ledger.Ed25519SPKI(key.Public)) {
			return nil, nil
		}
		return &commit.Signed{
			Statement: commit.Statement{Log: log, Size: cp.Size, Root: cp.Root, Time: at},
			Signature: sigs[0],
		}, nil
	}
	return nil, errors.New("the peer's response is not signed by this member's key")
}
