package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Checked counts what the auditor has checked since the copy was created.
type Checked struct {
	Blocks       uint64         `cbor:"1,keyasint" json:"blocks"`
	Transactions uint64         `cbor:"2,keyasint" json:"transactions"`
	Operations   uint64         `cbor:"3,keyasint" json:"operations"` // accepted operations that were validated again
	Refusals     uint64         `cbor:"4,keyasint" json:"refusals"`   // rejected operations that were validated again
	Taken        []RefusalCount `cbor:"5,keyasint" json:"refusals_taken"`
	Signers      uint64         `cbor:"6,keyasint" json:"signatures_not_verified"`
	Unlogged     uint64         `cbor:"7,keyasint" json:"unlogged_transactions"`
	Rounds       uint64         `cbor:"8,keyasint" json:"rounds"`
	Checkpoints  uint64         `cbor:"9,keyasint" json:"checkpoints"` // trusted checkpoints compared with the copy
	Answers      uint64         `cbor:"10,keyasint" json:"ocsp_answers"`
	// NotCompared counts OCSP responses that were not compared, usually because the status changed after the node's
	// checkpoint.
	NotCompared uint64 `cbor:"11,keyasint" json:"ocsp_answers_too_early"`
	Proofs      uint64 `cbor:"12,keyasint" json:"status_proofs"`
	Silent      uint64 `cbor:"13,keyasint" json:"ocsp_not_answered"`
	// Skipped counts samples that were activations, or whose CA has not delegated OCSP signing to the responder.
	Skipped uint64 `cbor:"14,keyasint" json:"not_asked"`
	Dropped uint64 `cbor:"15,keyasint" json:"alarms_dropped"` // alarms dropped because of maxOpen
}

// RefusalCount counts rejected operations with one reason code. In Checked, these are rejections that the auditor could
// not validate.
type RefusalCount struct {
	Code  reason.Code `cbor:"1,keyasint" json:"code"`
	Count uint64      `cbor:"2,keyasint" json:"count"`
}

func (c *Checked) add(j *validated) {
	c.Blocks += j.blocks
	c.Transactions += j.out.Transactions
	c.Operations += j.out.Operations
	c.Refusals += j.out.Refusals
	c.Signers += j.out.Signers
	c.Unlogged += j.out.Unlogged
	for code, n := range j.out.Taken {
		i, found := slices.BinarySearchFunc(c.Taken, code, func(t RefusalCount, code reason.Code) int {
			return int(t.Code) - int(code)
		})
		if !found {
			c.Taken = slices.Insert(c.Taken, i, RefusalCount{Code: code})
		}
		c.Taken[i].Count += n
	}
}

// Round performs one round of the audit. It fetches every node's checkpoint, updates and validates the copy, compares
// the nodes with it, samples responses, and raises and clears alarms.
//
// Misbehaviour causes an alarm, never an error. An error means that the audit could not be done: the copy failed, the
// log uses a protocol version that this build does not know, or ctx is done.
func (a *Auditor) Round(ctx context.Context) error {
	r := &round{
		Auditor:   a,
		now:       a.cfg.Now(),
		found:     map[alarmID]bool{},
		forked:    map[string]bool{},
		continues: map[ledger.Hash]bool{},
	}
	if a.copy.Begun == 0 {
		a.copy.Begun = r.now.Unix()
	}
	a.addStandIns(ctx)
	r.all = a.fetchCheckpoints(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{
		r.checkCheckpoints, r.advance, r.compareUnproven, r.compare, r.saveAlarms, r.checkAges, r.sample,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	a.alarms.clearEnded(r.found)
	a.copy.Checked.Rounds++
	a.copy.Last = r.now.Unix()
	if err := r.saveAlarms(ctx); err != nil {
		return err
	}
	return a.copy.writeCheckpoint()
}

// saveAlarms makes the round's alarms so far durable, and reports them. It also runs before sampling, which can take
// minutes: after a crash, a node might not return the same checkpoint again.
func (r *round) saveAlarms(context.Context) error {
	if err := r.copy.write(r.alarms.staged); err != nil {
		return err
	}
	return r.alarms.flush()
}

// round is the state of one call to Round.
type round struct {
	*Auditor
	now    time.Time
	all    []nodeCheckpoint
	found  map[alarmID]bool
	forked map[string]bool // nodes that show a forked log; they are not sampled

	continues map[ledger.Hash]bool // roots from status proofs that are known to be consistent with the copy
}

func (r *round) raise(fs ...problem) error {
	for _, f := range fs {
		r.found[alarmID{f.code, f.subject}] = true
		if err := r.alarms.raise(f); err != nil {
			return err
		}
	}
	return nil
}

// addStandIns replaces the nodes that follow the configured ones. Alarms and the copy name them by their member, which
// could otherwise fill both by announcing a new URL for each round.
func (a *Auditor) addStandIns(ctx context.Context) {
	a.nodes = a.nodes[:len(a.cfg.Nodes)]
	if a.cfg.StandIns == nil {
		return
	}
	nodes := a.cfg.StandIns(ctx)
	for _, member := range slices.Sorted(maps.Keys(nodes)) {
		c := nodes[member]
		a.nodes = append(a.nodes, &node{url: member + "'s announced node", secretURL: c.Nodes().URLs()[0], client: c})
	}
}

// fetchCheckpoints requests the newest checkpoint from all nodes concurrently.
func (a *Auditor) fetchCheckpoints(ctx context.Context) []nodeCheckpoint {
	out := make([]nodeCheckpoint, len(a.nodes))
	var wait sync.WaitGroup
	for i, n := range a.nodes {
		wait.Go(func() {
			out[i] = nodeCheckpoint{url: n.url}
			out[i].note, out[i].v, out[i].err = n.client.Checkpoint(ctx)
			// Limit the size, because the note may be stored as evidence.
			out[i].note = out[i].note[:min(len(out[i].note), tlog.MaxNote)]
		})
	}
	wait.Wait()
	return out
}

func (r *round) limits() limits { return limits{r.cfg.MaxAge, r.cfg.MaxLag, r.cfg.Notice} }

// checkCheckpoints checks each node's checkpoint without comparing it with the copy, and records it.
func (r *round) checkCheckpoints(context.Context) error {
	c := r.copy
	if err := r.raise(checkCheckpoints(r.all, c.Nodes, r.now)...); err != nil {
		return err
	}
	for i, s := range r.all {
		if s.v == nil {
			continue
		}
		if unix(s.v.Time).Sub(r.now) > verify.MaxFuture {
			r.all[i].v = nil // A checkpoint from the future says nothing about the present.
			continue
		}
		c.Checked.Checkpoints++
		c.seen(s, r.now)
	}
	return nil
}

// seen records a node's checkpoint and the times of its cosignatures.
func (c *ledgerCopy) seen(s nodeCheckpoint, now time.Time) {
	i := slices.IndexFunc(c.Nodes, func(n seenNode) bool { return n.URL == s.url })
	if i < 0 {
		i = len(c.Nodes)
		c.Nodes = append(c.Nodes, seenNode{URL: s.url})
	}
	if n := &c.Nodes[i]; s.v.Size >= n.Size {
		n.Size = s.v.Size
		n.Note = s.note
		n.Time = s.v.Time
	}
	c.cosigned(s.v, now)
}

// cosigned records when each member cosigned a checkpoint. It ignores times in the future, which would stop that member
// from being reported as silent.
func (c *ledgerCopy) cosigned(v *tlog.Verified, now time.Time) {
	ahead := func(seconds uint64) bool { return unix(seconds).Sub(now) > verify.MaxFuture }
	for i, m := range c.Members {
		if ahead(m.Time) { // The clock was set back.
			c.Members[i].Time = 0
		}
	}
	for k, name := range v.Members {
		if ahead(v.Times[k]) {
			continue
		}
		i := slices.IndexFunc(c.Members, func(m seenName) bool { return m.Name == name })
		if i < 0 {
			i = len(c.Members)
			c.Members = append(c.Members, seenName{Name: name})
		}
		c.Members[i].Time = max(c.Members[i].Time, v.Times[k])
	}
}

// advance extends the copy to the newest checkpoint that is consistent with it. If a node's entries do not match the
// checkpoint, it raises an alarm and tries the other nodes.
func (r *round) advance(ctx context.Context) error {
	order := slices.Clone(r.all)
	slices.SortStableFunc(order, func(x, y nodeCheckpoint) int { return cmp.Compare(size(y), size(x)) })
	for _, s := range order {
		if s.v == nil || s.v.Size <= r.copy.Size || r.copy.Halted != "" {
			continue
		}
		if err := r.advanceTo(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func size(s nodeCheckpoint) uint64 {
	if s.v == nil {
		return 0
	}
	return s.v.Size
}

func (r *round) advanceTo(ctx context.Context, s nodeCheckpoint) error {
	for _, n := range r.sources(s) {
		before := r.copy.Size
		err := r.follow(ctx, n, s.note, s.v)
		var forked errForked
		switch {
		case err == nil, errors.Is(err, errHalted):
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &forked):
			return r.raise(r.splitView(s.url, s.note, s.v, before, forked.proof))
		case !errors.Is(err, errWrongEntries):
			return err
		case n.url != s.url && codeOf(err) == reason.NotFound:
			continue // This node does not have the entries yet.
		}
		if err := r.raise(problem{
			code:     reason.EntriesRefused,
			subject:  n.url,
			text:     err.Error(),
			evidence: []durablefs.File{{Name: "checkpoint", Data: s.note}},
		}); err != nil {
			return err
		}
	}
	return nil
}

// sources returns all nodes, starting with the one that returned the checkpoint.
func (r *round) sources(s nodeCheckpoint) (out []*node) {
	for _, n := range r.nodes {
		if n.url == s.url {
			out = append(out, n)
		}
	}
	for _, n := range r.nodes {
		if n.url != s.url {
			out = append(out, n)
		}
	}
	return out
}

// newestNote returns the copy's checkpoint. While the copy is catching up, it returns the largest checkpoint seen.
func (c *ledgerCopy) newestNote() []byte {
	if len(c.Note) > 0 {
		return c.Note
	}
	best := seenNode{}
	for _, n := range c.Nodes {
		if n.Size >= best.Size {
			best = n
		}
	}
	return best.Note
}

// compare checks every trusted checkpoint against the copy, and so indirectly against every other checkpoint.
func (r *round) compare(ctx context.Context) error {
	trusts, err := r.trusts()
	if err != nil {
		return err
	}
	if len(trusts) == 0 {
		return r.raise(problem{
			code:    reason.OtherMemberSets,
			subject: "policy",
			text:    "the member sets on the log do not follow from the trust policy's member set",
		})
	}
	newest := slices.Clone(trusts)
	slices.Reverse(newest)
	for i, s := range r.all {
		if s.v == nil || r.copy.Size == 0 {
			continue
		}
		f, err := r.compareOne(r.nodes[i].tiles(ctx), s)
		if err != nil {
			return err
		}
		logged := slices.ContainsFunc(newest, func(t *verify.Trust) bool {
			v, err := t.Verify(s.note)
			if err != nil {
				return false
			}
			r.copy.cosigned(v, r.now) // This also records members with keys that the policy does not list.
			return true
		})
		if f == nil && s.v.Size == r.copy.Size {
			r.copy.Note = s.note // The note may have been renewed, or lost in a crash.
		}
		if f == nil && s.v.Size <= r.copy.Size && !logged {
			f = &problem{
				code:     reason.OtherMemberSets,
				subject:  s.url,
				text:     "the checkpoint's cosigners are a validly signed member set that is not on the log",
				evidence: []durablefs.File{{Name: "checkpoint", Data: s.note}},
			}
		}
		if f != nil {
			r.forked[s.url] = f.code == reason.SplitView
			if err := r.raise(*f); err != nil {
				return err
			}
		}
	}
	return nil
}

// compareOne checks a trusted checkpoint against the copy, and returns nil if they are consistent. It uses the node's
// tiles if the checkpoint is larger than the copy.
func (r *round) compareOne(t *remoteTiles, s nodeCheckpoint) (*problem, error) {
	c := r.copy
	if s.v.Size <= c.Size {
		root, err := c.rootAt(s.v.Size)
		if err != nil {
			return nil, fmt.Errorf("reading the copy: %w", err)
		}
		if root == s.v.Root {
			return nil, nil
		}
		f := r.splitView(s.url, s.note, s.v, s.v.Size, nil)
		return &f, nil
	}
	err := t.consistency(s.v, c.Size, c.Root)
	if err == nil {
		return nil, nil
	}
	if proof := t.otherHistory(s.v, c.Size, c.Root); proof != nil {
		f := r.splitView(s.url, s.note, s.v, c.Size, proof)
		return &f, nil
	}
	c.rememberUnproven(s)
	return &problem{
		code:       reason.EntriesRefused,
		subject:    s.url,
		noResponse: errors.Is(err, client.ErrNoNode) || errors.Is(err, ledger.ErrBusy),
		text: fmt.Sprintf("the node did not prove that its %d entries extend the copy's %d: %v",
			s.v.Size, c.Size, err),
		evidence: []durablefs.File{{Name: "checkpoint", Data: s.note}},
	}, nil
}

// maxUnproven limits the unproven trees that are remembered per node.
const maxUnproven = 4

// rememberUnproven saves a trusted tree that its node did not prove to be consistent with the copy. It keeps the
// smallest trees, because the copy reaches them first and a node cannot displace them with larger ones.
func (c *ledgerCopy) rememberUnproven(s nodeCheckpoint) {
	if slices.ContainsFunc(c.Unproven, func(o unprovenTree) bool { return o.URL == s.url && o.Root == s.v.Root }) {
		return
	}
	c.Unproven = append(c.Unproven, unprovenTree{s.url, s.v.Size, s.v.Root, s.note, s.v.Members})
	slices.SortStableFunc(c.Unproven, func(x, y unprovenTree) int { return cmp.Compare(x.Size, y.Size) })
	n := 0
	c.Unproven = slices.DeleteFunc(c.Unproven, func(o unprovenTree) bool {
		if o.URL == s.url {
			n++
		}
		return o.URL == s.url && n > maxUnproven
	})
}

// compareUnproven compares the copy with the saved unproven trees whose size it has reached.
func (r *round) compareUnproven(context.Context) error {
	c := r.copy
	for len(c.Unproven) > 0 && c.Unproven[0].Size <= c.Size {
		o := c.Unproven[0]
		root, err := c.rootAt(o.Size)
		if err != nil {
			return fmt.Errorf("reading the copy: %w", err)
		}
		if root != o.Root {
			v := &tlog.Verified{Checkpoint: tlog.Checkpoint{Size: o.Size, Root: o.Root}, Members: o.Members}
			if err := r.raise(r.splitView(o.URL, o.Note, v, o.Size, nil)); err != nil {
				return err
			}
		}
		c.Unproven = c.Unproven[1:]
	}
	return nil
}

// trusts returns a verifier for the policy's member set, and one for each later set on the log. It returns none if the
// sets on the log do not follow from the policy's.
func (r *round) trusts() (out []*verify.Trust, err error) {
	t, err := verify.NewTrust(r.cfg.Policy, r.now)
	if err != nil {
		return nil, err
	}
	if r.cfg.Policy.Set == nil || r.copy.Size == 0 {
		return []*verify.Trust{t}, nil
	}
	links := r.copy.state.MemberLinks(r.cfg.Policy.Set.Number)
	if len(links) == 0 {
		return []*verify.Trust{t}, nil // The copy has not reached the policy's member set yet.
	}
	for i := range links {
		next, err := t.FollowValidated(links[:i+1])
		if err != nil {
			return nil, nil
		}
		out = append(out, next)
	}
	return out, nil
}

// checkAges raises alarms about old checkpoints, silent members and an expiring policy.
func (r *round) checkAges(context.Context) error {
	c := r.copy
	found := checkAges(r.all, c.missing, r.limits(), r.now)
	if m, err := c.state.Members(); err == nil {
		found = append(found, checkCosigners(m.Names(), c.Members, time.Unix(c.Begun, 0), r.limits(), r.now)...)
	}
	return r.raise(append(found, checkPolicyExpiry(r.cfg.Policy, r.limits(), r.now)...)...)
}

// missing returns the time of the first block that a tree of the given size lacks, or false if it lacks none.
func (c *ledgerCopy) missing(size uint64) (time.Time, bool) {
	if size >= c.Size || c.Size == 0 {
		return time.Time{}, false
	}
	lo, hi := uint64(0), c.state.Channel().Height
	for lo < hi { // Find the first block that starts at or after size.
		mid := (lo + hi) / 2
		if b, err := c.block(mid); err != nil || b.First >= size {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	b, err := c.block(lo)
	if err != nil {
		return time.Time{}, false
	}
	return b.Time.Time(), true
}

func (c *ledgerCopy) block(height uint64) (b record.Block, err error) {
	found, err := record.Getter(c.index.record).Into(record.KindHeight, state.Uint64Key(height), &b)
	if err != nil {
		return b, err
	}
	if !found {
		return b, fmt.Errorf("no block at height %d", height)
	}
	return b, nil
}

// writeCheckpoint writes the copy's checkpoint file next to its tiles, as C2SP tlog-tiles specifies.
func (c *ledgerCopy) writeCheckpoint() error {
	if len(c.Note) == 0 {
		return nil
	}
	return durablefs.Replace(c.fs, c.checkpointFile(), c.Note)
}

// OpenAlarms returns the open alarms, ordered by number.
func (a *Auditor) OpenAlarms() []Alarm { return a.alarms.openAlarms() }

var _ tlog.TileReader = (*ledgerCopy)(nil)
