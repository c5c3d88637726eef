package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A post-quantum trust policy follows a change of members only if the old members have cosigned it with ML-DSA. They may
// destroy their keys afterwards, so every node stores those cosignatures and passes them on.

const (
	pathHandover  = "/peer/1/handover/" // followed by the number of the new member set
	handoverRetry = 30 * time.Second    // longest pause between two attempts to complete a handover
)

// A handover is the checkpoint whose last epoch is the first to name a member set. All members derive the same one from
// the log.
type handover struct {
	*tally                   // of the set before
	before *ledger.MemberSet // the set that hands over
	at     uint64            // the block's time, in seconds since 1970
}

// readHandover returns the handover to the member set with the given number, with the cosignatures that are on disk.
// It ignores a damaged file, which the peers then replace.
func (n *Node) readHandover(number uint64) (*handover, error) {
	v, err := n.acquire()
	if err != nil {
		return nil, err
	}
	defer v.release()
	var old, next record.StoredMemberSet
	var block record.Block
	read := func(kind record.Kind, key uint64, into any) {
		if err != nil {
			return
		}
		var found bool
		if found, err = record.Getter(v.record).Into(kind, state.Uint64Key(key), into); err == nil && !found {
			err = ledger.ErrNotFound
		}
	}
	read(record.KindMemberSet, number-1, &old)
	read(record.KindMemberSet, number, &next)
	if read(record.KindHeight, next.From-1, &block); err != nil {
		return nil, err
	}
	h := &handover{at: max(1, uint64(block.Time.Time().Unix()))}
	if h.before, err = ledger.ParseMemberSet(old.Document); err != nil {
		return nil, fmt.Errorf("parsing the previous member set: %w", err)
	}
	log, err := n.logOfEpoch(v, block.Epoch)
	if err != nil {
		return nil, err
	}
	root, err := tlog.TreeRoot(n.tiles, block.Epoch+1)
	if err != nil {
		return nil, err
	}
	h.tally = newTally(tlog.Checkpoint{Origin: h.before.Origin(log), Size: block.Epoch + 1, Root: root}, h.before)
	stored, _ := n.storedHandover(number)
	h.add(stored)
	return h, nil
}

// logOfEpoch returns the number of the log in which the block that ends at a log index was ordered.
func (n *Node) logOfEpoch(v *view, index uint64) (uint64, error) {
	raw, err := n.entry(v, index)
	if err != nil {
		return 0, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Epoch == nil {
		return 0, errors.Join(fmt.Errorf("%w: a block does not end with an epoch", layout.ErrDamaged), err)
	}
	header, err := ledger.ParseHeader(e.Epoch.Header.Header)
	if err != nil {
		return 0, fmt.Errorf("parsing the header in an epoch entry: %w", err)
	}
	return header.Log, nil
}

// storedHandover returns the unverified file with the cosignatures on a handover.
func (n *Node) storedHandover(number uint64) ([]byte, error) {
	note, err := durablefs.Read(n.cfg.FS, path.Join(n.cfg.Dir, layout.HandoverOf(number)), tlog.MaxNote)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	return note, err
}

// collectHandovers completes the handovers to all member sets until ctx ends.
func (n *Node) collectHandovers(ctx context.Context) {
	var open []uint64 // numbers of the sets whose handovers may still gain cosignatures
	var due time.Time
	newest, pause := uint64(1), roundPause
	for sleep(ctx, roundPause, nil) {
		for newest < n.members().Number {
			newest++
			open, due, pause = append(open, newest), time.Time{}, roundPause
		}
		if len(open) == 0 || time.Now().Before(due) {
			continue
		}
		unproved := 0
		open = slices.DeleteFunc(open, func(number uint64) bool {
			proved, complete := n.completeHandover(ctx, number)
			if !proved {
				unproved++
			}
			return complete
		})
		due, pause = time.Now().Add(pause), min(pause*5/4, handoverRetry)
		n.mu.Lock()
		n.pq.unproved = unproved
		n.mu.Unlock()
	}
}

// completeHandover adds this member's and the peers' cosignatures to a handover. It is proved once a quorum has
// cosigned, and complete once all old members that remain have too.
func (n *Node) completeHandover(ctx context.Context, number uint64) (proved, complete bool) {
	h, err := n.readHandover(number)
	if err != nil {
		return errors.Is(err, ledger.ErrNotFound) || errors.Is(err, ledger.ErrStopping), false // no alarm while catching up
	}
	now := n.members()
	remains := func(member string) bool { // a member that has replaced its key can no longer sign
		row := now.ByName(member)
		return row != nil && string(row.Keys[ledger.KeyMLDSA]) == string(h.before.ByName(member).Keys[ledger.KeyMLDSA])
	}
	done := func() bool { return len(h.signed) >= h.policy.Quorum && !slices.ContainsFunc(h.missing(), remains) }
	if done() {
		return true, true
	}
	had, sign := len(h.signed), slices.Contains(h.missing(), n.cfg.Member)
	members := slices.Compact(slices.Sorted(slices.Values(append(now.Names(), h.before.Names()...))))
	n.gather(ctx, h.tally, members, func(ctx context.Context, member string) ([]byte, error) {
		switch {
		case member != n.cfg.Member:
			return n.exchange.do(ctx, http.MethodGet, member, fmt.Sprint(pathHandover, number), nil, tlog.MaxNote)
		case sign:
			return n.cosignMLDSA(h.cp, h.before, h.at)
		}
		return nil, nil
	})
	if len(h.signed) > had {
		name := path.Join(n.cfg.Dir, layout.HandoverOf(number))
		if err = durablefs.MkdirAll(n.cfg.FS, n.cfg.Dir, path.Dir(name)); err == nil {
			err = durablefs.Replace(n.cfg.FS, name, tlog.FormatNote(h.cp, h.signatures()))
		}
	}
	if err != nil {
		n.cfg.Log.Error("cannot store the ML-DSA cosignatures on a change of members", "set", number, "err", err)
		return false, false
	}
	return len(h.signed) >= h.policy.Quorum, done()
}

// peerHandover returns the cosignatures that this node has on a handover.
func (n *Node) peerHandover(w http.ResponseWriter, r *http.Request) {
	number, _ := strconv.ParseUint(r.PathValue("number"), 10, 63) // there is no set 0
	note, err := n.storedHandover(number)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(note) // the peer asks again
}

// Handover returns the receipt of the first epoch that names the member set with the given number. A quorum of the set
// before has cosigned its checkpoint with ML-DSA. If none has within two seconds, the error has the code
// reason.HandoverUnproved. It is ledger.ErrNotFound for the first set and for an unknown one.
func (n *Node) Handover(ctx context.Context, number uint64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readerWait)
	defer cancel()
	h, err := n.readHandover(number)
	for err == nil && len(h.signed) < h.policy.Quorum {
		if !sleep(ctx, roundPause, nil) {
			return nil, reason.New(reason.HandoverUnproved, "member set %d lacks the cosignatures of %v", number, h.missing())
		}
		h, err = n.readHandover(number)
	}
	if err != nil {
		return nil, err
	}
	v, err := n.acquire()
	if err != nil {
		return nil, err
	}
	defer v.release()
	old := &view{head: ledger.Head{Size: h.cp.Size, Note: tlog.FormatNote(h.cp, h.signatures())}, frozen: v.frozen}
	return n.epoch(old)
}
