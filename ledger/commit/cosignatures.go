package commit

import (
	"cmp"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// A voter identifies a cosigning key. A member that replaces its key signs the handover with both keys.
type voter struct {
	name string      // cosigner name
	key  ledger.Hash // SHA-256 of the key; the 32-bit key id is not used because a member can make it collide
}

func voterOf(k tlog.VKey) voter { return voter{k.Name, ledger.Sum(k.Public)} }

// A cosignature is a verified signature on a checkpoint.
type cosignature struct {
	tlog.Checkpoint
	voter
	time uint64
	sig  tlog.Signature
}

// cosignatures holds the cosignatures that are still needed. Its size is bounded by the numbers of members and pending
// blocks, because it takes only members' verified signatures and limits each key separately.
type cosignatures struct {
	on     map[uint64]map[voter]cosignature // on this node's root, by size; the newest of each key
	other  map[voter][]cosignature          // on a different root; each key's first at each size
	early  map[voter][]cosignature          // not yet comparable with this node's log; sorted by size
	newest map[voter]cosignature            // each key's newest on any root; never dropped
}

// maxEarly is the number of early cosignatures kept per key. A node that is further behind catches up from tiles.
const maxEarly = 2 * ledger.MaxPending

func newCosignatures() cosignatures {
	return cosignatures{map[uint64]map[voter]cosignature{}, map[voter][]cosignature{}, map[voter][]cosignature{},
		map[voter]cosignature{}}
}

// count keeps a cosignature on this node's root. It reports false if that key has an equally recent one already.
func (v cosignatures) count(x cosignature) bool {
	if v.on[x.Size] == nil {
		v.on[x.Size] = map[voter]cosignature{}
	}
	if old, have := v.on[x.Size][x.voter]; have && x.time <= old.time {
		return false
	}
	v.on[x.Size][x.voter] = x
	return true
}

// tally returns how many members of b have cosigned this node's root at a size.
func (v cosignatures) tally(size uint64, b *committee) (n int) {
	for _, x := range b.members {
		if _, ok := v.on[size][x.voter]; ok {
			n++
		}
	}
	return n
}

// backdated reports whether the quorum of b at a size needs a cosignature that is much older than the others, while a
// member that could replace it has not cosigned. The checkpoint would then have that old time. There must be a quorum.
//
// It compares the checkpoint's time with the (f+1)-th latest, which dishonest members cannot move into the future. It
// uses neither the block's time nor the local clock, because either may be wrong.
func (v cosignatures) backdated(size uint64, b *committee) bool {
	var times []uint64
	for _, x := range b.members {
		if c, ok := v.on[size][x.voter]; ok {
			times = append(times, c.time)
		}
	}
	slices.Sort(times)
	slices.Reverse(times)
	f := len(b.members) - b.quorum
	return len(times) < len(b.members) && times[f]-times[b.quorum-1] > uint64(ledger.MaxTimeAhead/1000)
}

// cosigners returns the cosignatures on this node's root at a size, in the order of the given members.
func (v cosignatures) cosigners(size uint64, of []member) (out []tlog.Signature) {
	for _, m := range of {
		if x, ok := v.on[size][m.voter]; ok {
			out = append(out, x.sig)
		}
	}
	return out
}

// contradict keeps a cosignature on a different root. It reports false if the key already has one at that size or has
// reached its limit. The limit is per key, so a member cannot push out evidence about others.
func (v cosignatures) contradict(x cosignature) bool {
	own := v.other[x.voter]
	if len(own) >= maxEarly || slices.ContainsFunc(own, func(o cosignature) bool { return o.Size == x.Size }) {
		return false
	}
	v.other[x.voter] = append(own, x)
	return true
}

// against returns how many members of b have cosigned the same conflicting checkpoint as x.
func (v cosignatures) against(x cosignature, b *committee) (n int) {
	for _, m := range b.members {
		if slices.ContainsFunc(v.other[m.voter], func(o cosignature) bool {
			return o.Size == x.Size && o.Root == x.Root
		}) {
			n++
		}
	}
	return n
}

// keepEarly keeps a cosignature on a tree that this node does not have yet. At the limit it drops the smallest sizes,
// because a quorum on one block covers all lower blocks.
func (v cosignatures) keepEarly(x cosignature) {
	own := v.early[x.voter]
	i, have := slices.BinarySearchFunc(own, x, func(a, b cosignature) int {
		return cmp.Or(cmp.Compare(a.Size, b.Size), slices.Compare(a.Root[:], b.Root[:]))
	})
	if have {
		if x.time > own[i].time {
			own[i] = x
		}
		return
	}
	own = slices.Insert(own, i, x)
	v.early[x.voter] = own[max(0, len(own)-maxEarly):]
}

// requeue moves peers' cosignatures above a size back to the early list, after the blocks above that size were dropped.
func (v cosignatures) requeue(size uint64, self string) {
	for s, by := range v.on {
		if s <= size {
			continue
		}
		for key, x := range by {
			if key.name != self {
				v.keepEarly(x)
			}
		}
		delete(v.on, s)
	}
	for key, own := range v.other {
		for _, x := range own {
			if x.Size > size {
				v.keepEarly(x)
			}
		}
		v.other[key] = slices.DeleteFunc(own, func(o cosignature) bool { return o.Size > size })
	}
}

// takeEarly removes and returns the early cosignatures up to a size, in the order of the given members.
func (v cosignatures) takeEarly(size uint64, of []member) (out []cosignature) {
	for _, m := range of {
		own := v.early[m.voter]
		n := 0
		for n < len(own) && own[n].Size <= size {
			n++
		}
		out = append(out, own[:n]...)
		v.early[m.voter] = own[n:]
	}
	return out
}

// noteNewest records the largest tree that each key has cosigned, with the latest time. [Machine.Trace] reports it.
func (v cosignatures) noteNewest(x cosignature) {
	old, ok := v.newest[x.voter]
	if !ok || x.Size > old.Size || x.Size == old.Size && x.time > old.time {
		v.newest[x.voter] = x
	}
}

// forget drops the cosignatures below the given size.
func (v cosignatures) forget(size uint64) {
	for s := range v.on {
		if s < size {
			delete(v.on, s)
		}
	}
	for key, own := range v.other {
		v.other[key] = slices.DeleteFunc(own, func(o cosignature) bool { return o.Size < size })
	}
}
