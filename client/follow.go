package client

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A Follower reads and verifies the change feed. It hashes every entry into its own Merkle tree, and returns an entry
// only after it has verified that this tree is a prefix of a cosigned one. So any altered, omitted or reordered entry
// causes an error, and so does a new log that does not continue the previous one.
//
// Programs use package follow, which drives a Follower.
//
// A Follower keeps only one page of events and the tree's right edge in memory. It is not safe for concurrent use.
type Follower struct {
	// EntriesOnly makes Next fill in only the fields LogIndex and Entry of each event, which is much cheaper.
	EntriesOnly bool

	c      *Client
	edge   tlog.Frontier
	origin string // of the newest checkpoint; initially the trust policy's
	begun  bool   // the tree before the starting index is verified
}

// Followed is a verified page of the change feed.
type Followed struct {
	Events []wire.Event // in log order; empty if there is nothing new
	Size   uint64       // tree size of the checkpoint, which may extend beyond Events
	Log    uint64       // number of the checkpoint's log
	AsOf   time.Time    // the checkpoint's time; see [tlog.Verified]
	Note   []byte       // the checkpoint, with its cosignatures
	// LastBlock is the tree that ends with the last block that ends among Events. Its Size is 0 if none does.
	LastBlock tlog.Checkpoint
}

// Follow returns a Follower that starts at the log index from. To resume, pass the Size and Root from [Follower.Known];
// Follow then rejects a different history immediately. If root is nil, the earlier tree comes from a node and the first
// call of Next verifies it.
func (c *Client) Follow(ctx context.Context, from uint64, root *ledger.Hash) (*Follower, error) {
	c = c.fork()
	return withFailover(c, func() (*Follower, error) { return newFollower(ctx, c, from, root) })
}

// NextNode makes the follower continue at the next node. It does not affect the client's other requests.
func (f *Follower) NextNode() { f.c.transport.nextNode() }

func newFollower(ctx context.Context, c *Client, from uint64, root *ledger.Hash) (*Follower, error) {
	tree, err := tlog.OpenTileTree(tiles{ctx, c}, from)
	if errors.Is(err, ledger.ErrNotFound) {
		return nil, fmt.Errorf("log index %d is beyond the end of the nodes' log: %w", from, err)
	}
	if err != nil {
		return nil, err
	}
	if root != nil && tree.Root() != *root {
		return nil, untrusted("the log's first %d entries differ from those followed before", from)
	}
	return &Follower{c: c, edge: tree.Frontier(), origin: c.Trust().File().Origin, begun: root != nil}, nil
}

// tiles reads unverified tiles from the nodes. The caller checks the resulting tree against a root.
type tiles struct {
	ctx context.Context
	c   *Client
}

func (t tiles) ReadTile(tile tlog.Tile) ([]byte, error) { return t.c.Tile(t.ctx, tile) }

// Next returns the next verified page. At the end of the log it waits for new entries for up to wait, which is rounded
// down to seconds and must not exceed 50 s. If there are none, it returns an empty page whose AsOf shows how fresh the
// log is. After an error, the Follower's position is unchanged.
func (f *Follower) Next(ctx context.Context, wait time.Duration) (*Followed, error) {
	again := false
	s, err := withFreshest(f.c, (*feedStep).merit, func() (*feedStep, error) {
		if again && !f.begun { // the starting tree came from the node that just failed, so fetch it again
			other, err := newFollower(ctx, f.c, f.edge.Size(), nil)
			if err != nil {
				return nil, err
			}
			f.edge = other.edge
		}
		if again {
			wait = 0 // the first node has used up the time
		}
		again = true
		s := new(feedStep)
		return s, f.next(ctx, wait, s)
	})
	if err != nil {
		return nil, err
	}
	f.begun = true
	f.edge = s.edge
	f.origin = s.origin
	return &s.Followed, nil
}

// feedStep is a verified page with the follower's state after it.
type feedStep struct {
	Followed
	edge   tlog.Frontier
	origin string
}

// merit returns the time by which a page is compared with those of other nodes. An honest node ends a page early only
// at the end of an entry bundle, or when the page is large. Any other short page counts as older than all.
func (s *feedStep) merit() time.Time {
	const large = 64 << 10 // bytes of entries
	size := 0
	for _, e := range s.Events {
		size += len(e.Entry)
	}
	if end := s.edge.Size(); end < s.Size && end%tlog.TileWidth != 0 && size < large {
		return time.Time{}
	}
	return s.AsOf
}

// pageTime is how long a node may take to send a page before the next node is asked too.
const pageTime = time.Second

func (f *Follower) next(ctx context.Context, wait time.Duration, out *feedStep) error {
	path := f.c.transport.v1("/events?from=%d&wait=%d&bare=1", f.edge.Size(), wait/time.Second)
	raw, err := f.c.transport.ask(ctx, request{method: http.MethodGet, path: path, takes: wait + pageTime})
	if err != nil {
		return translate(err)
	}
	var page feedPage
	if err := json.Unmarshal(raw, &page); err != nil {
		return untrusted("the events: %v", err)
	}
	return f.take(ctx, &page, out)
}

// feedPage has the parts of a wire.Events that can be verified.
type feedPage struct {
	From   uint64 `json:"from"`
	Events []struct {
		Entry []byte `json:"entry"`
	} `json:"events"`
	wire.Proven
}

func (f *Follower) take(ctx context.Context, page *feedPage, out *feedStep) (err error) {
	edge := f.edge.Clone()
	if page.From != edge.Size() {
		return untrusted("asked for events from entry %d, got some from entry %d", edge.Size(), page.From)
	}
	var lastBlock *tlog.Frontier
	for _, reported := range page.Events {
		event := wire.Event{LogIndex: edge.Size(), Entry: reported.Entry}
		if !f.EntriesOnly {
			if event, err = wire.Describe(edge.Size(), reported.Entry); err != nil {
				return untrusted("%v", err)
			}
		}
		edge.Append(tlog.LeafHash(reported.Entry))
		out.Events = append(out.Events, event)
		if ledger.IsEpoch(reported.Entry) {
			lastBlock = new(edge.Clone())
		}
	}
	out.Note = []byte(page.Checkpoint)
	v, err := f.c.Following(ctx).Verify(out.Note)
	if err != nil {
		return err
	}
	var path []tlog.Hash
	for _, text := range page.Path {
		raw, err := base64.StdEncoding.Strict().DecodeString(text)
		if err != nil || len(raw) != len(tlog.Hash{}) {
			return untrusted("the consistency proof does not decode")
		}
		path = append(path, tlog.Hash(raw))
	}
	if err := tlog.VerifyConsistency(path, edge.Size(), v.Size, edge.Root(), v.Root); err != nil {
		return untrusted("the events do not match the cosigned log: %v", err)
	}
	if len(out.Events) == 0 && v.Size > edge.Size() {
		return untrusted("the log has %d entries, but the node returned none from index %d", v.Size, edge.Size())
	}
	if lastBlock != nil {
		out.LastBlock = tlog.Checkpoint{Origin: v.Origin, Size: lastBlock.Size(), Root: lastBlock.Root()}
	}
	out.edge = edge
	out.origin = v.Origin
	out.Size = v.Size
	out.Log = v.Log()
	out.AsOf = time.Unix(int64(v.Time), 0).UTC()
	f.c.transport.nodes.Saw(out.AsOf, f.c.cfg.Now())
	return nil
}

// Known returns the tree that ends with the last entry that Next returned. If Follow had no root, the tree is verified
// only after Next has succeeded once.
func (f *Follower) Known() tlog.Checkpoint {
	return tlog.Checkpoint{Origin: f.origin, Size: f.edge.Size(), Root: f.edge.Root()}
}

// Continues verifies that the tree old is a prefix of the tree next, using tiles from the nodes. The tree next may
// belong to a later log of the channel.
func (c *Client) Continues(ctx context.Context, old, next tlog.Checkpoint) error {
	_, err := withFailover(c, func() (struct{}, error) {
		path, err := tlog.ConsistencyProof(tiles{ctx, c}, old.Size, next.Size)
		if err != nil {
			return struct{}{}, err
		}
		if err := tlog.VerifyConsistency(path, old.Size, next.Size, old.Root, next.Root); err != nil {
			return struct{}{}, untrusted("the %d entries of %s do not continue the %d entries of %s: %v",
				next.Size, next.Origin, old.Size, old.Origin, err)
		}
		return struct{}{}, nil
	})
	return err
}
