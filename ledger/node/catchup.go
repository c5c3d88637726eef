package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// This file implements catching up. A node that is far behind downloads the missing log entries from any peer and
// applies them to its state without validating them again (state.Fold). It accepts the result only if the root is
// consistent with a checkpoint that a quorum cosigned, so it does not need to trust the peer.

const catchUpPause = 500 * time.Millisecond // between rounds of requests to the peers

// Fetch implements order.App.
func (a app) Fetch(ctx context.Context, atLeast uint64) (order.Ordered, error) {
	if len(a.n.others()) == 0 {
		return order.Ordered{}, fmt.Errorf("%w: the index is older than the orderer's log", layout.ErrDamaged)
	}
	for {
		for peer, err := range a.n.catchUpFromPeers(ctx) {
			if err != nil {
				a.n.cfg.Log.Warn("catching up", "peer", peer, "err", err)
			}
			if err := a.n.failed(); err != nil {
				return order.Ordered{}, err
			}
			if a.n.tooOld.Load() || a.n.diverged.Load() {
				<-ctx.Done() // this build is too old, or this member has diverged: no peer can help
				return order.Ordered{}, ctx.Err()
			}
			if last := a.Last(); last.Height >= atLeast {
				return last, nil
			}
		}
		if !sleep(ctx, catchUpPause, nil) {
			return order.Ordered{}, ctx.Err()
		}
	}
}

// catchUpOnce fetches everything that is final at the reachable peers. The node calls it before it starts the orderer,
// because verifying a proof is cheaper than executing blocks. The orderer delivers whatever is still missing.
func (n *Node) catchUpOnce(ctx context.Context) {
	if n.diverged.Load() {
		return
	}
	for peer, err := range n.catchUpFromPeers(ctx) {
		if err != nil {
			n.cfg.Log.Debug("cannot catch up from peer", "peer", peer, "err", err)
		}
	}
}

// maxLagTime is how long other members may be ahead while nothing becomes final here.
const maxLagTime = 20 * time.Second

// standstill records this member's final tree size and since when it has not grown.
type standstill struct {
	size  uint64
	since time.Time
}

// catchUpIfStalled starts catching up when other members have been ahead for maxLagTime and the orderer has delivered
// nothing. A dishonest leader may withhold blocks from this member only. It runs on the loop, once per tick.
func (n *Node) catchUpIfStalled() {
	now, size := n.cfg.Now(), n.machine.Final().Size()
	if size != n.standstill.size || !n.machine.Overtaken() {
		n.standstill = standstill{size, now}
		return
	}
	halted := n.halted() // the orderer cannot help such a member, so it does not wait
	if !halted && now.Sub(n.standstill.since) < maxLagTime || n.tooOld.Load() || n.diverged.Load() || !n.catchingUp.CompareAndSwap(false, true) {
		return
	}
	n.standstill.since = now
	if !halted {
		n.cfg.Log.Warn("other members are ahead and the orderer delivers no blocks; catching up from peers", "size", size)
	}
	n.exchange.wg.Go(func() {
		defer n.catchingUp.Store(false)
		n.catchUpOnce(n.running)
	})
}

// source is an untrusted copy of the log: a checkpoint and the tiles below it.
type source struct {
	note   []byte
	target *tlog.Verified // the note, verified against the trust policy
	tiles  tlog.TileReader
	until  time.Time // after this time a part ends at the next block boundary; zero means no deadline
}

// part is a run of whole blocks from a source, with a consistency proof to the source's cosigned checkpoint.
type part struct {
	from    *state.State
	entries [][]byte
	proof   []tlog.Hash // from the end of the part to the checkpoint; nil for the last part
}

// A part ends with the block in which it reaches one of these limits. Catching up therefore needs a few hundred MiB of
// memory at most, however large the gap is.
const (
	defaultPart = 1 << 15 // log entries
	partBytes   = 32 << 20
)

// A peer that exceeds one of these timeouts is treated as unreachable, and the node tries the next peer.
const (
	headTime = 3 * time.Second // to fetch its checkpoint
	partTime = 2 * time.Minute // to fetch the entries of one part
)

// rotatedPeers returns the other members, starting with a different one on each call, so that a slow peer is not always
// tried first.
func (n *Node) rotatedPeers() []string {
	all := n.others()
	if len(all) == 0 {
		return nil
	}
	first := int((n.rotations.Add(1) - 1) % uint64(len(all)))
	return append(all[first:len(all):len(all)], all[:first]...)
}

// catchUpFromPeers catches up from all other members. It yields each peer once that peer has no more entries or has
// failed. Each part comes from the peer that delivered its previous part fastest, so a slow peer delays only one part
// and is retried after the others.
func (n *Node) catchUpFromPeers(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		took := map[string]time.Duration{} // duration of each peer's last part; zero if it has not been tried
		for peers := n.rotatedPeers(); len(peers) > 0; {
			slices.SortStableFunc(peers, func(a, b string) int { return cmp.Compare(took[a], took[b]) })
			peer, began := peers[0], time.Now()
			done, err := n.catchUp(ctx, peer)
			took[peer] = time.Since(began)
			if !done && err == nil {
				if took[peer] > partTime/2 { // this peer is slow, so retry those that failed earlier
					peers = n.rotatedPeers()
				}
				continue
			}
			if peers = peers[1:]; !yield(peer, err) {
				return
			}
		}
	}
}

// catchUp fetches and applies the next part of a peer's final log. It reports done if that part reached the peer's
// checkpoint.
func (n *Node) catchUp(ctx context.Context, peer string) (done bool, err error) {
	soon, cancel := context.WithTimeout(ctx, headTime)
	defer cancel()
	note, err := n.exchange.do(soon, "GET", peer, pathHead, nil, 64<<10)
	if code, _ := reason.CodeOf(err); code == reason.NotAMember {
		return false, n.confirmRemoval(ctx, peer, err)
	}
	if err != nil {
		return false, err
	}
	src := &source{note: note}
	if src.target, err = n.verifyAhead(ctx, peer, note); err == nil {
		err = n.checkNotAbandoned(src.target.Checkpoint)
	}
	if err != nil {
		return false, fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	if n.doubts(peer, src.target.Checkpoint) {
		return true, nil // Another peer has a later log.
	}
	return n.catchPart(ctx, peer, src)
}

// catchPart fetches and applies the next part of src. It reports done if that was the last part.
func (n *Node) catchPart(ctx context.Context, peer string, src *source) (done bool, err error) {
	from, err := onLoop(ctx, n, func() (*state.State, error) { return n.machine.Final(), nil })
	if err != nil || src.target.Size <= from.Size() {
		return true, err
	}
	soon, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	// On a slow link, shorten the part so that it arrives before the timeout.
	src.tiles, src.until = peerTiles{soon, n.exchange, peer}, time.Now().Add(partTime/2)
	p, err := src.next(from, n.cfg.Part)
	if err != nil {
		return false, err
	}
	err = n.run(ctx, func() error { return n.adopt(src, p) })
	if known, ok := errors.AsType[*partialError](err); ok && known.entries > 0 {
		if p, err = src.upTo(p, known.entries); err == nil {
			err = n.run(ctx, func() error { return n.adopt(src, p) })
		}
	}
	if errors.Is(err, state.ErrNewerProtocol) {
		n.tooOld.Store(true)
	}
	return err == nil && p.from.Size()+uint64(len(p.entries)) == src.target.Size, err
}

// peerTiles reads tiles from a peer.
type peerTiles struct {
	ctx  context.Context
	x    *exchange
	peer string
}

// ReadTile implements tlog.TileReader.
func (t peerTiles) ReadTile(tile tlog.Tile) ([]byte, error) {
	return t.x.do(t.ctx, "GET", t.peer, "/peer/1/"+tile.Path(), nil, tilestore.MaxBundle)
}

// next reads the part that follows the state from. The part has about most entries, or defaultPart if most is 0.
func (s *source) next(from *state.State, most int) (*part, error) {
	entries, err := s.read(from, most)
	if err != nil {
		return nil, err
	}
	return s.upTo(&part{from: from, entries: entries}, len(entries))
}

// read returns the entries of the next part, without a proof.
func (s *source) read(from *state.State, most int) ([][]byte, error) {
	if most == 0 {
		most = defaultPart
	}
	var logEntries [][]byte
	whole, bytes := 0, 0 // whole counts the entries up to the last block boundary
	late := func() bool { return !s.until.IsZero() && time.Now().After(s.until) }
	for at := from.Size(); at < s.target.Size && (whole == 0 || len(logEntries) < most && bytes < partBytes && !late()); {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, at/tlog.TileWidth, s.target.Size)
		data, err := s.tiles.ReadTile(tile)
		if err != nil {
			return nil, fmt.Errorf("bundle %d: %w", tile.Index, err)
		}
		entries, err := tlog.SplitBundle(data)
		if err != nil || len(entries) != tile.Width {
			return nil, errors.Join(fmt.Errorf("bundle %d has %d entries, not %d", tile.Index, len(entries), tile.Width), err)
		}
		for _, raw := range entries[at%tlog.TileWidth:] {
			logEntries, bytes = append(logEntries, raw), bytes+len(raw)
			if bytes > 2*partBytes {
				return nil, fmt.Errorf("a block of more than %d bytes", partBytes)
			}
			if ledger.IsEpoch(raw) {
				whole = len(logEntries)
			}
		}
		at = tile.Index*tlog.TileWidth + uint64(tile.Width)
	}
	if whole == 0 {
		return nil, errors.New("the log entries do not end at a block boundary")
	}
	return logEntries[:whole], nil
}

// upTo truncates p to the given number of entries and proves the result. The last entry must end a block.
func (s *source) upTo(p *part, entries int) (*part, error) {
	end := p.from.Size() + uint64(entries)
	proof, err := tlog.ConsistencyProof(s.tiles, end, s.target.Size)
	if err != nil {
		return nil, fmt.Errorf("proving consistency from log index %d: %w", end, err)
	}
	return &part{from: p.from, entries: p.entries[:entries], proof: proof}, nil
}

// partialError is the error for a part that could be applied only up to a number of entries, because the next block
// uses a protocol version that this build does not support.
type partialError struct {
	entries int
	err     error
}

func (f *partialError) Error() string { return f.err.Error() }
func (f *partialError) Unwrap() error { return f.err }

// applyEntries applies a part and returns the state after each block. It fails unless the last state is consistent with
// the cosigned checkpoint.
func (s *source) applyEntries(p *part) ([]*commit.Pending, error) {
	blocks, err := applyEntries(p.from, p.entries)
	if err != nil {
		return nil, err
	}
	last := blocks[len(blocks)-1].State
	if err := tlog.VerifyConsistency(p.proof, last.Size(), s.target.Size, last.Root(), s.target.Root); err != nil {
		return nil, fmt.Errorf("the log entries are inconsistent with the checkpoint that a quorum cosigned at size %d: %w", s.target.Size, err)
	}
	return blocks, nil
}

// final returns the Final record for the end of a part. Its checkpoint may be of a larger tree. In that case the node
// is still catching up, and shows readers nothing newer until it reaches the checkpoint.
func (s *source) final(last *state.State) *layout.Final {
	ch := last.Channel()
	return &layout.Final{Version: layout.FinalVersion, Height: ch.Height, Size: last.Size(), Root: last.Root(), Index: ch.Height, View: ch.View, Header: ch.Header,
		Checkpoint: s.note}
}

// adopt applies a part to the final state and makes the result final. It writes nothing until the part is verified. It
// runs on the loop.
func (n *Node) adopt(src *source, p *part) error {
	if err := n.failed(); err != nil {
		return err
	}
	if n.machine.Final() != p.from {
		return nil // the final state advanced while the part was fetched
	}
	if why := n.machine.Divergence(); why != nil {
		return fmt.Errorf("diverged: %w", why)
	}
	blocks, err := src.applyEntries(p)
	if err != nil {
		return err
	}
	last := blocks[len(blocks)-1].State
	// If the part reaches this member's last cosignature, it must contain the tree that the member signed.
	memory := n.machine.Memory()
	if memory != nil && memory.Size <= last.Size() && !signedOn(*memory, p.from, blocks) {
		n.machine.Diverge(fmt.Errorf("this member's signed root at size %d differs from the one that a quorum cosigned", memory.Size))
		return errors.Join(n.machine.Divergence(), n.step(n.tick()))
	}
	if last.Size() == src.target.Size {
		// The members may have changed since the checkpoint was first verified. Verify it against the new state too,
		// because the node does so at its next start.
		if _, err := verified(src.note, last); err != nil {
			return fmt.Errorf("verifying the peer's checkpoint: %w", err)
		}
		if src.note, err = stripForeignSignatures(src.note, last); err != nil {
			return fmt.Errorf("verifying the peer's checkpoint: %w", err)
		}
	}
	f := src.final(last)
	n.minSignSize = max(n.minSignSize, src.target.Size) // sign nothing until the node has caught up
	if err := n.noteUnsigned(last); err != nil {
		return n.fail(err)
	}
	if err := n.persist(blocks, p.entries, f); err != nil {
		return n.fail(err)
	}
	// The orderer does not redeliver the blocks above the part, so they move from the old machine to the new one.
	above := n.machine.Above(f.Height)
	if err := n.openMachine(last, f, memory); err != nil {
		return n.fail(err)
	}
	n.cfg.Log.Info("caught up", "height", f.Height, "size", f.Size, "of", src.target.Size)
	n.answerRecorded()
	for _, d := range above {
		if err := n.step(d); err != nil {
			return err
		}
	}
	return n.step(n.tick())
}

// persist writes a part durably.
func (n *Node) persist(blocks []*commit.Pending, entries [][]byte, f *layout.Final) error {
	if err := n.tiles.Append(entries); err != nil {
		return err
	}
	// A crash here leaves tile data beyond the size in the index, as in finalise.
	if err := n.store.commit(blocks, f); err != nil {
		return err
	}
	// After a crash here, the node starts at the end of the part and catches up from there.
	for _, b := range blocks {
		b.State.Detach()
	}
	return nil
}

// applyEntries applies log entries to a state and returns one state per block.
func applyEntries(from *state.State, entries [][]byte) ([]*commit.Pending, error) {
	var blocks []*commit.Pending
	st, begin := from, 0
	for i, l := range entries {
		if !ledger.IsEpoch(l) {
			continue
		}
		var err error
		st, err = state.Fold(st, entries[begin:i+1])
		if errors.Is(err, state.ErrNewerProtocol) {
			return nil, &partialError{begin, err}
		}
		if err != nil {
			return nil, fmt.Errorf("the block that ends at log index %d: %w", from.Size()+uint64(i), err)
		}
		blocks = append(blocks, &commit.Pending{Executed: &state.Executed{State: st, Entries: entries[begin : i+1]}})
		begin = i + 1
	}
	if begin != len(entries) || len(blocks) == 0 {
		return nil, errors.New("the log entries do not end at a block boundary")
	}
	return blocks, nil
}

// signedOn reports whether this member's last signature m is consistent with the given blocks. That is also the case if
// m was superseded: its log was sealed before m had a quorum, and blocks of a later log now cover that size.
func signedOn(m commit.Signed, from *state.State, blocks []*commit.Pending) bool {
	if m.Size < from.Size() {
		return true // already compared
	}
	states := []*state.State{from}
	for _, b := range blocks {
		states = append(states, b.State)
	}
	for _, s := range states {
		if s.Size() >= m.Size {
			return s.Channel().Log > m.Log || s.Size() == m.Size && s.Root() == m.Root
		}
	}
	return false
}

// answerRecorded answers the clients that wait for transactions which became final by catching up, and removes the
// pending revocations among those transactions.
func (n *Node) answerRecorded() {
	n.mu.Lock()
	var ids []ledger.Hash
	for id := range n.waiters {
		ids = append(ids, id)
	}
	n.mu.Unlock()
	for _, id := range ids {
		if res, err := n.Result(context.Background(), id); err == nil {
			n.answer(id, answer{result: res})
		}
	}
	for _, id := range n.revocations.transactions() {
		if _, err := n.Result(context.Background(), id); err == nil {
			n.removeRevocation(id)
		}
	}
}
