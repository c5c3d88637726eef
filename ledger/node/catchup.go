package node

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// catchUp lets a member that is far behind skip the orderer. It downloads the missing log entries from any peer and
// applies them to its state without validating them again (state.Fold). It accepts the result only if the root is
// consistent with a checkpoint that a quorum cosigned, so it does not need to trust the peer.
type catchUp struct {
	cfg      *Config
	loop     *loop
	tasks    *tasks
	failure  *failure
	roster   *roster
	peers    *peers
	exchange *exchange
	driver   *driver

	rotations  atomic.Uint64 // calls of rotatedPeers
	catchingUp atomic.Bool   // ifStalled has a goroutine running
	tooOld     atomic.Bool   // a part had an unsupported protocol version
	standstill standstill    // owned by the loop

	discovering atomic.Bool // ifCutOff has a goroutine running
	cutOff      standstill  // owned by the loop
}

const catchUpPause = 500 * time.Millisecond // between rounds of requests to the peers

// until catches up from the peers until reached returns true.
func (c *catchUp) until(ctx context.Context, reached func() bool) error {
	if len(c.roster.others()) == 0 {
		return fmt.Errorf("%w: the index is older than the orderer's log", layout.ErrDamaged)
	}
	for {
		for peer, err := range c.fromPeers(ctx) {
			if err != nil {
				c.cfg.Log.Warn("catching up", "peer", peer, "err", err)
			}
			if err := c.failure.cause(); err != nil {
				return err
			}
			if c.tooOld.Load() || c.driver.diverged.Load() {
				<-ctx.Done() // this build is too old, or this member has diverged: no peer can help
				return ctx.Err()
			}
			if reached() {
				return nil
			}
		}
		if !sleep(ctx, catchUpPause, nil) {
			return ctx.Err()
		}
	}
}

// once fetches everything that is final at the reachable peers. The node calls it before it starts the orderer,
// because verifying a proof is cheaper than executing blocks. The orderer delivers whatever is still missing.
func (c *catchUp) once(ctx context.Context) {
	if c.driver.diverged.Load() {
		return
	}
	for peer, err := range c.fromPeers(ctx) {
		if err != nil {
			c.cfg.Log.Debug("cannot catch up from peer", "peer", peer, "err", err)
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

// ifStalled starts catching up when other members have been ahead for maxLagTime and the orderer has delivered
// nothing. A dishonest leader may withhold blocks from this member only. It runs on the loop, once per tick.
func (c *catchUp) ifStalled(seen observation) {
	now := c.cfg.Now()
	size := seen.finalSize
	if size != c.standstill.size || !seen.overtaken {
		c.standstill = standstill{size, now}
		return
	}
	halted := seen.halted // the orderer cannot help such a member, so it does not wait
	if !halted && now.Sub(c.standstill.since) < maxLagTime || c.tooOld.Load() || c.driver.diverged.Load() ||
		!c.catchingUp.CompareAndSwap(false, true) {
		return
	}
	c.standstill.since = now
	if !halted {
		c.cfg.Log.Warn("other members are ahead and the orderer delivers no blocks; catching up from peers", "size",
			size)
	}
	c.tasks.start(func() {
		defer c.catchingUp.Store(false)
		c.once(c.tasks.ctx)
	})
}

// maxCutOffTime is how long a member waits before it looks for member sets that it has missed. It exceeds maxLagTime,
// so that a member which is only behind catches up first.
const maxCutOffTime = 30 * time.Second

// ifCutOff looks for newer member sets when nothing has become final here for maxCutOffTime, unless the ledger is just
// idle. A member that has missed a change of keys may be unable to learn of it from the log, because the peers refuse
// its key or it refuses theirs. It runs on the loop, once per tick.
//
// The wait starts again when a search has ended. A dishonest peer can offer a set that was withdrawn, and the node uses
// that set's keys while it checks the offer. The pause lets the members find each other in between.
func (c *catchUp) ifCutOff(seen observation) {
	now := c.cfg.Now()
	// Hearing a quorum is not enough, because connections from before the change may still be open.
	idle := seen.quorumHeard && seen.hasLeader && seen.pending == 0 && !seen.overtaken
	if idle || seen.finalSize != c.cutOff.size || c.discovering.Load() || now.Before(c.cutOff.since) {
		c.cutOff = standstill{seen.finalSize, now}
		return
	}
	if now.Sub(c.cutOff.since) < maxCutOffTime {
		return
	}
	c.cutOff.since = now
	c.discovering.Store(true)
	c.tasks.start(func() {
		defer c.discovering.Store(false)
		before := c.roster.sets.Load().newest.Number
		c.exchange.discoverMemberSets(c.tasks.ctx)
		if c.roster.sets.Load().newest.Number > before {
			c.once(c.tasks.ctx)
		}
	})
}

// A peer that exceeds one of these timeouts is treated as unreachable, and the node tries the next peer.
const (
	headTime = 3 * time.Second // to fetch its checkpoint
	partTime = 2 * time.Minute // to fetch the entries of one part
)

// rotatedPeers returns the other members, starting with a different one on each call, so that a slow peer is not always
// tried first.
func (c *catchUp) rotatedPeers() []string {
	all := c.roster.others()
	if len(all) == 0 {
		return nil
	}
	first := int((c.rotations.Add(1) - 1) % uint64(len(all)))
	return append(all[first:len(all):len(all)], all[:first]...)
}

// fromPeers catches up from all other members. It yields each peer once that peer has no more entries or has
// failed. Each part comes from the peer that delivered its previous part fastest, so a slow peer delays only one part
// and is retried after the others.
func (c *catchUp) fromPeers(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		took := map[string]time.Duration{} // duration of each peer's last part; zero if it has not been tried
		for peers := c.rotatedPeers(); len(peers) > 0; {
			slices.SortStableFunc(peers, func(a, b string) int { return cmp.Compare(took[a], took[b]) })
			peer := peers[0]
			began := time.Now()
			done, err := c.nextPart(ctx, peer)
			took[peer] = time.Since(began)
			if !done && err == nil {
				if took[peer] > partTime/2 { // this peer is slow, so retry those that failed earlier
					peers = c.rotatedPeers()
				}
				continue
			}
			peers = peers[1:]
			if !yield(peer, err) {
				return
			}
		}
	}
}

// nextPart fetches and applies the next part of a peer's final log. It reports done if that part reached the peer's
// checkpoint.
func (c *catchUp) nextPart(ctx context.Context, peer string) (done bool, err error) {
	soon, cancel := context.WithTimeout(ctx, headTime)
	defer cancel()
	note, err := c.peers.do(soon, "GET", peer, pathHead, nil, 64<<10)
	if code, _ := reason.CodeOf(err); code == reason.NotAMember {
		return false, c.peers.confirmRemoval(ctx, peer, err)
	}
	if err != nil {
		return false, err
	}
	src := &source{note: note}
	src.target, err = c.peers.verifyAhead(ctx, peer, note)
	if err != nil {
		return false, fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	if err := c.peers.checkNotAbandoned(src.target.Checkpoint); err != nil {
		return false, fmt.Errorf("verifying the peer's checkpoint: %w", err)
	}
	if c.peers.doubts(peer, src.target.Checkpoint) {
		return true, nil // Another peer has a later log.
	}
	return c.catchPart(ctx, peer, src)
}

// catchPart fetches and applies the next part of src. It reports done if that was the last part.
func (c *catchUp) catchPart(ctx context.Context, peer string, src *source) (done bool, err error) {
	from, err := c.driver.finalState(ctx)
	if err != nil {
		return true, err
	}
	if src.target.Size <= from.Size() {
		return true, nil
	}
	soon, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	// On a slow link, shorten the part so that it arrives before the timeout.
	src.tiles = peerTiles{soon, c.peers, peer}
	src.until = time.Now().Add(partTime / 2)
	p, err := src.next(from, c.cfg.Part)
	if err != nil {
		return false, err
	}
	err = c.loop.run(ctx, func() error { return c.driver.adopt(src, p) })
	if known, ok := errors.AsType[*partialError](err); ok && known.entries > 0 {
		p, err = src.upTo(p, known.entries)
		if err != nil {
			return false, err
		}
		err = c.loop.run(ctx, func() error { return c.driver.adopt(src, p) })
	}
	if errors.Is(err, state.ErrNewerProtocol) {
		c.tooOld.Store(true)
	}
	if err != nil {
		return false, err
	}
	return p.from.Size()+uint64(len(p.entries)) == src.target.Size, nil
}

// peerTiles reads tiles from a peer.
type peerTiles struct {
	ctx   context.Context
	peers *peers
	peer  string
}

// ReadTile implements tlog.TileReader.
func (t peerTiles) ReadTile(tile tlog.Tile) ([]byte, error) {
	return t.peers.do(t.ctx, "GET", t.peer, "/peer/1/"+tile.Path(), nil, tilestore.MaxBundle)
}

// awaitAdmission keeps trying to catch up until this node's member is in the active member set. The other members
// give it the log once they have admitted it.
func (c *catchUp) awaitAdmission(ctx context.Context) {
	for c.roster.members().ByName(c.cfg.Member) == nil && c.failure.cause() == nil {
		c.exchange.discoverMemberSets(ctx)
		c.once(ctx)
		if !sleep(ctx, catchUpPause, nil) {
			return
		}
	}
}

// ifBehind catches up from peers' tiles when more than twice ledger.MaxPending blocks are not final here. The
// leader proposes at most ledger.MaxPending blocks above its own final height, so the other members must be ahead.
func (c *catchUp) ifBehind(ctx context.Context) error {
	seen, err := onLoop(ctx, c.loop, func() (observation, error) { return c.driver.observe(), nil })
	if err != nil {
		return err
	}
	if seen.pending <= 2*ledger.MaxPending {
		return nil
	}
	return c.until(ctx, func() bool { return c.driver.lastFinal().Height > seen.finalHeight })
}

// fetchMissingBlocks fetches the blocks that a quorum voted for and that this member lacks, one at a time, until ctx
// ends.
func (c *catchUp) fetchMissingBlocks(ctx context.Context) {
	for {
		select {
		case o := <-c.driver.missing:
			if err := c.fetchBlock(ctx, o); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("cannot fetch a block that a quorum voted for", "height", o.Height, "err", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (c *catchUp) fetchBlock(ctx context.Context, o commit.FetchBlock) (err error) {
	for _, peer := range c.roster.others() {
		raw, peerErr := c.peers.do(ctx, http.MethodGet, peer, pathBlock+hex.EncodeToString(o.Header[:]),
			nil, blockLimit)
		if peerErr == nil {
			b, peerErr := ledger.ParseBlock(raw)
			if peerErr == nil && b.Hash == o.Header {
				return c.driver.feed(ctx, commit.Fetched{Block: b})
			}
			err = errors.Join(err, fmt.Errorf("%s sent the wrong block", peer), peerErr)
			continue
		}
		// The block may already be final at the peer, so try to catch up. If one part is not enough, the machine asks
		// again.
		if _, peerErr := c.nextPart(ctx, peer); peerErr != nil {
			err = errors.Join(err, peerErr)
		}
		if c.driver.lastFinal().Height >= o.Height {
			return nil
		}
		err = errors.Join(err, peerErr)
	}
	return err
}
