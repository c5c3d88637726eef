package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A post-quantum trust policy follows a change of members only if the old members have cosigned it with ML-DSA. They
// may destroy their keys afterwards, so every node stores those cosignatures and passes them on.

const (
	pathHandover  = "/peer/1/handover/" // followed by the number of the new member set
	handoverRetry = 30 * time.Second    // longest pause between two attempts to complete a handover
)

// A handover is the checkpoint whose last epoch is the first to name a member set. All members derive the same one from
// the log.
type handover struct {
	*tally                   // of the set before
	before *ledger.MemberSet // the set that hands over
	height uint64            // of the block
	at     uint64            // the block's time, in seconds since 1970
}

// readHandover returns the handover to the member set with the given number, with the cosignatures that are on disk.
// It ignores a damaged file, which the peers then replace.
func (q *postQuantum) readHandover(number uint64) (*handover, error) {
	v, err := q.store.Acquire()
	if err != nil {
		return nil, err
	}
	defer v.Release()
	var old, next record.StoredMemberSet
	var block record.Block
	read := func(kind record.Kind, key uint64, into any) error {
		found, err := record.Getter(v.Record).Into(kind, state.Uint64Key(key), into)
		if err != nil {
			return err
		}
		if !found {
			return ledger.ErrNotFound
		}
		return nil
	}
	if err := read(record.KindMemberSet, number-1, &old); err != nil {
		return nil, err
	}
	if err := read(record.KindMemberSet, number, &next); err != nil {
		return nil, err
	}
	if err := read(record.KindHeight, next.From-1, &block); err != nil {
		return nil, err
	}

	h := &handover{height: next.From - 1, at: max(1, uint64(block.Time.Time().Unix()))}
	if h.before, err = ledger.ParseMemberSet(old.Document); err != nil {
		return nil, fmt.Errorf("parsing the previous member set: %w", err)
	}
	log, err := v.LogOfEpoch(block.Epoch)
	if err != nil {
		return nil, err
	}
	root, err := tlog.TreeRoot(q.store.Tiles(), block.Epoch+1)
	if err != nil {
		return nil, err
	}
	h.tally = newTally(tlog.Checkpoint{Origin: h.before.Origin(log), Size: block.Epoch + 1, Root: root}, h.before)
	stored, _ := q.storedHandover(number)
	h.add(stored)
	return h, nil
}

// storedHandover returns the unverified file with the cosignatures on a handover.
func (q *postQuantum) storedHandover(number uint64) ([]byte, error) {
	note, err := durablefs.Read(q.cfg.FS, path.Join(q.cfg.Dir, layout.HandoverOf(number)), tlog.MaxNote)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ledger.ErrNotFound
	}
	return note, err
}

// collectHandovers completes the handovers to all member sets until ctx ends.
func (q *postQuantum) collectHandovers(ctx context.Context) {
	var open []uint64 // numbers of the sets whose handovers may still gain cosignatures
	var due time.Time
	newest := uint64(1)
	pause := roundPause
	for sleep(ctx, roundPause, nil) {
		for newest < q.roster.members().Number {
			newest++
			open = append(open, newest)
			due = time.Time{}
			pause = roundPause
		}
		if len(open) == 0 || time.Now().Before(due) {
			continue
		}
		unproved := 0
		open = slices.DeleteFunc(open, func(number uint64) bool {
			proved, complete := q.completeHandover(ctx, number)
			if !proved {
				unproved++
			}
			return complete
		})
		due = time.Now().Add(pause)
		pause = min(pause*5/4, handoverRetry)
		q.mu.Lock()
		q.unproved = unproved
		q.mu.Unlock()
	}
}

// completeHandover adds this member's and the peers' cosignatures to a handover. It is proved once a quorum has
// cosigned, and complete once all old members that remain have too.
func (q *postQuantum) completeHandover(ctx context.Context, number uint64) (proved, complete bool) {
	h, err := q.readHandover(number)
	if err != nil {
		// no alarm while catching up
		return errors.Is(err, ledger.ErrNotFound) || errors.Is(err, ledger.ErrStopping), false
	}
	now := q.roster.members()
	remains := func(member string) bool { // a member that has replaced its key can no longer sign
		row := now.ByName(member)
		return row != nil && string(row.Keys[ledger.KeyMLDSA]) == string(h.before.ByName(member).Keys[ledger.KeyMLDSA])
	}
	done := func() bool { return len(h.signed) >= h.policy.Quorum && !slices.ContainsFunc(h.missing(), remains) }
	if done() {
		return true, true
	}
	had := len(h.signed)
	sign := slices.Contains(h.missing(), q.cfg.Member)
	members := slices.Compact(slices.Sorted(slices.Values(append(now.Names(), h.before.Names()...))))
	q.gather(ctx, h.tally, members, func(ctx context.Context, member string) ([]byte, error) {
		switch {
		case member != q.cfg.Member:
			return q.peers.do(ctx, http.MethodGet, member, fmt.Sprint(pathHandover, number), nil, tlog.MaxNote)
		case sign:
			return q.cosignMLDSA(h.cp, h.before, h.at)
		}
		return nil, nil
	})
	if len(h.signed) > had {
		if err := q.storeHandover(number, h); err != nil {
			q.cfg.Log.Error("cannot store the ML-DSA cosignatures on a change of members", "set", number, "err", err)
			return false, false
		}
	}
	return len(h.signed) >= h.policy.Quorum, done()
}

// storeHandover durably writes the cosignatures on the handover to the member set with the given number.
func (q *postQuantum) storeHandover(number uint64, h *handover) error {
	name := path.Join(q.cfg.Dir, layout.HandoverOf(number))
	if err := durablefs.MkdirAll(q.cfg.FS, q.cfg.Dir, path.Dir(name)); err != nil {
		return err
	}
	return durablefs.Replace(q.cfg.FS, name, tlog.FormatNote(h.cp, h.signatures()))
}

// handoverReceipt implements Member.Handover.
func (q *postQuantum) handoverReceipt(ctx context.Context, number uint64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readerWait)
	defer cancel()
	h, err := q.readHandover(number)
	if err != nil {
		return nil, err
	}
	for len(h.signed) < h.policy.Quorum {
		if !sleep(ctx, roundPause, nil) {
			return nil, reason.New(reason.HandoverUnproved, "member set %d lacks the cosignatures of %v",
				number, h.missing())
		}
		h, err = q.readHandover(number)
		if err != nil {
			return nil, err
		}
	}
	v, err := q.store.Acquire()
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return v.Under(ledger.Head{Size: h.cp.Size, Note: tlog.FormatNote(h.cp, h.signatures())}).Epoch()
}
