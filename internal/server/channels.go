package server

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// Channel is one channel that a member takes part in: the consortium's first, or a further one.
type Channel struct {
	Name         string
	ID           ledger.Hash
	GenesisBlock []byte
	Set          *ledger.MemberSet
	tag          ledger.Hash // of its peers' protocols; zero: the first channel
	Data         string      // its node's directory
	listen       string      // host:port for its users; "": where the first channel's are

	submissions api.Submissions // since the member started

	mu       sync.Mutex     // guards what follows
	node     *node.Node     // nil while it does not run
	row      *ledger.Member // this member's, in the set in force
	starting *starting      // nil when it does not
	trouble  string         // why it does neither

	asking  chan struct{} // one place: the node is asked how it is; guards what follows
	told    node.Health
	askedAt time.Time
}

// healthFor is how long an answer about a node's health serves all who ask. Each takes the loop that judges blocks, and
// two signatures a member to check.
const healthFor = 100 * time.Millisecond

// NewChannelOf judges a genesis block and returns the channel that it starts.
func NewChannelOf(genesis []byte) (*Channel, error) {
	set, err := bootstrap.GenesisMembers(genesis)
	if err != nil {
		return nil, err
	}
	b, err := ledger.ParseBlock(genesis)
	if err != nil {
		return nil, err
	}
	return &Channel{Name: set.Channel, ID: b.Txs[0].ID, GenesisBlock: genesis, Set: set, asking: make(chan struct{}, 1)}, nil
}

// main is the channel that creates this one, by its genesis; false: it is the first.
func (c *Channel) main() (ledger.Hash, bool) {
	b, err := ledger.ParseBlock(c.GenesisBlock)
	if err != nil {
		return ledger.Hash{}, false
	}
	_, args, err := ledger.ParseBody(b.Txs[0].Bodies[0])
	if a, ok := args.(*ledger.Consortium); err == nil && ok && a.Main != nil {
		return *a.Main, true
	}
	return ledger.Hash{}, false
}

// running is the channel's node, or nil and why there is none.
func (c *Channel) running() (*node.Node, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.node, c.trouble
}

func (c *Channel) runs(n *node.Node, row *ledger.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node, c.row, c.starting, c.trouble = n, row, nil, ""
}

// inForce is this member's row in the channel's member set, once the channel runs.
func (c *Channel) inForce() *ledger.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.row
}

// waits notes why the channel does not run, and reports whether that is news.
func (c *Channel) waits(why string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	news := c.trouble != why
	c.starting, c.trouble = nil, why
	return news
}

// ends notes why the channel runs no more.
func (c *Channel) ends(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node, c.starting, c.trouble = nil, nil, why
}

// health is the node's, or why there is none.
func (c *Channel) health(ctx context.Context) (node.Health, error) {
	c.mu.Lock()
	n, s, trouble := c.node, c.starting, c.trouble
	c.mu.Unlock()
	if s != nil {
		n = s.node
	}
	none := node.Health{Channel: c.Name, Origin: c.Set.Origin(0), Trouble: trouble}
	switch {
	case n == nil && s != nil:
		return s.health(none), nil
	case n == nil:
		return none, nil
	}
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return node.Health{}, ctx.Err()
	}
	if time.Since(c.askedAt) < healthFor {
		return c.told, nil
	}
	h, err := n.Health(ctx)
	if s != nil { // it has no head yet, and tells the rest
		h.Channel, h.Origin = none.Channel, none.Origin
		h, err = s.health(h), nil
	}
	if err == nil && s == nil { // else the first answer of a node that is ready might say that it is not
		c.told, c.askedAt = h, time.Now()
	}
	return h, err
}

// startChannel boots a channel's node (recovery, peers, orderer) and returns once a quorum is there.
func (m *Member) startChannel(ctx context.Context, c *Channel, log *slog.Logger) (*node.Node, error) {
	nc := node.Config{FS: vfs.Default, Dir: c.Data, Genesis: c.GenesisBlock, Member: m.Name, Now: m.cfg.Now, Log: log,
		LogKey: m.cfg.Keys.Log, CosigningKey: m.cfg.Keys.Cosigning, BlockKey: m.cfg.Keys.Block,
		More: []node.MemberKeys{{Log: m.cfg.Keys.more.Log, Cosigning: m.cfg.Keys.more.Cosigning, Block: m.cfg.Keys.more.Block}}}
	if m.port != nil {
		var more []crypto.Signer
		if m.cfg.Keys.more.tls != nil {
			more = append(more, m.cfg.Keys.more.tls)
		}
		var err error
		nc.Network, err = peer.New(peer.Config{Members: c.Set, Earlier: true, Self: m.Name, Key: m.cfg.Keys.tls, More: more, Addresses: m.cfg.Addresses, Now: m.cfg.Now,
			Log: log, Port: m.port, Tag: c.tag})
		if err != nil {
			return nil, err
		}
	}
	c.starts(starting{member: m.Name, network: nc.Network})
	n, err := node.Open(ctx, nc)
	if err != nil {
		return nil, err
	}
	c.starts(starting{member: m.Name, network: nc.Network, node: n})
	if err := n.Ready(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// further is what a member does about the channels beyond its first: it runs each that an operator gave it the genesis
// block of, also one that is given while it runs.
type further struct {
	m     *Member
	ready func(url string, c *Channel) // told when one answers
	ctx   context.Context              // ends with stop
	stop  context.CancelFunc
	wg    sync.WaitGroup

	// Of the goroutine that looks; after it, of close.
	seen map[string]string   // names in the directory -> what was wrong with it
	of   map[string]*Channel // those that run, or will
}

// lookAgain is how often the directory of further channels is looked at.
const lookAgain = time.Second

// Attend looks after further channels until the member stops.
func (m *Member) Attend(ready func(url string, c *Channel)) {
	f := &further{m: m, ready: ready, seen: map[string]string{}, of: map[string]*Channel{}}
	f.ctx, f.stop = context.WithCancel(context.Background())
	m.further = f
	if m.cfg.Channels == "" {
		return
	}
	f.wg.Go(func() {
		tick := time.NewTicker(lookAgain)
		defer tick.Stop()
		for {
			f.look()
			select {
			case <-tick.C:
			case <-f.ctx.Done():
				return
			}
		}
	})
}

// look starts what is new in the directory. What is wrong with it is said once.
func (f *further) look() {
	entries, err := os.ReadDir(f.m.cfg.Channels)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	if err != nil {
		f.say("", err)
		return
	}
	for _, e := range entries {
		name := e.Name()
		if !e.IsDir() || !ledger.ValidName(name) || f.of[name] != nil {
			continue
		}
		c, err := ReadChannel(filepath.Join(f.m.cfg.Channels, name), name, f.m.first, f.m.Name)
		if err == nil {
			err = f.m.Faces.expect(c)
		}
		if f.say(name, err); err != nil {
			continue
		}
		f.of[name] = c
		f.wg.Go(func() { f.run(c) })
	}
}

// say logs what is wrong with an entry of the directory, when it is news.
func (f *further) say(name string, err error) {
	why := ""
	if err != nil {
		why = err.Error()
	}
	if why != "" && f.seen[name] != why {
		f.m.cfg.Log.Error("a channel is not run", "channel", name, "err", why)
	}
	f.seen[name] = why
}

// run takes part in a channel until the member stops.
func (f *further) run(c *Channel) {
	log := f.m.cfg.Log.With("channel", c.Name)
	if err := f.created(c, log); err != nil {
		return // told to stop
	}
	n, err := f.m.startChannel(f.ctx, c, log)
	var row *ledger.Member
	if err == nil {
		if row, err = rowInForce(f.ctx, n, f.m.Name); err != nil {
			err = errors.Join(err, n.Close())
		}
	}
	if err == nil {
		c.runs(n, row)
		err = f.m.Faces.show(c)
	}
	if err != nil {
		if f.ctx.Err() == nil {
			c.waits(ExplainOpen(err).Error())
			log.Error("a channel is not run", "err", ExplainOpen(err))
		}
		return
	}
	f.ready(f.m.Faces.url(c), c)
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	f.wg.Go(func() { f.m.follow(ctx, c, n) })
	switch err := n.Failure(f.ctx); {
	case errors.Is(err, node.ErrRemoved):
		f.leave(c, n, err, log)
	case err != nil:
		log.Error("a channel stands still until this node is started again", "err", err)
	}
}

// leave ends a channel that this member is no member of any more: what it has of it stays as it was, and nobody is
// answered by it.
func (f *further) leave(c *Channel, n *node.Node, why error, log *slog.Logger) {
	c.ends(ExplainOpen(why).Error())
	log.Error("this member takes no more part in a channel", "err", why)
	if err := errors.Join(f.m.Faces.show(c), n.Close()); err != nil {
		log.Error("ending a channel", "err", err)
	}
}

// created waits until the first channel has created this one: nothing is signed, nor asked of peers, for a genesis that
// was not voted for.
func (f *further) created(c *Channel, log *slog.Logger) error {
	for {
		changed := f.m.Node.Changed()
		err := createdBy(f.ctx, f.m.Node, c)
		if err == nil || f.ctx.Err() != nil {
			return err
		}
		if c.waits(err.Error()) {
			log.Warn("a channel is not run until the first channel has created it", "err", err)
		}
		select {
		case <-changed:
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
}

// createdBy demands that a channel is in force on the first channel, with this very genesis block and these members.
func createdBy(ctx context.Context, first ledger.Reader, c *Channel) error {
	for rec, err := range first.Records(ctx, ledger.RecordFurther, c.ID[:], nil) {
		if err != nil {
			return err
		}
		var f ledger.FurtherChannel
		if err := ledger.Decode(rec.Value, &f); err != nil {
			return err
		}
		switch numbers := memberNumbers(c.Set); {
		case f.Name != c.Name || f.ID != c.ID || !slices.Equal(f.Members, numbers):
			return reason.New(reason.ChannelNotCreated, "%q of members %v, not %q of %v", f.Name, f.Members, c.Name, numbers)
		case f.Genesis != c.tag:
			return reason.New(reason.ChannelNotCreated, "the genesis block of %q has SHA-256 %x, this one %x", f.Name, f.Genesis, c.tag)
		}
		return nil
	}
	return reason.New(reason.ChannelNotCreated, "%q, id %x", c.Name, c.ID)
}

func memberNumbers(set *ledger.MemberSet) (out []uint64) {
	for _, m := range set.Members {
		out = append(out, m.Number)
	}
	return out
}

// close ends all of them, side by side.
func (f *further) close() error {
	f.stop()
	f.wg.Wait()
	ended := make(chan error, len(f.of))
	for _, c := range f.of {
		n, _ := c.running()
		go func() {
			if n == nil {
				ended <- nil
				return
			}
			ended <- n.Close()
		}()
	}
	var errs []error
	for range f.of {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

// ChannelsName is where `quorate up` keeps the members' further channels, a directory for each member.
const ChannelsName = "channels"

// Names in the directory of a further channel.
const (
	ChannelData   = "data"
	ChannelConfig = "channel.json"
	ChannelSets   = "members" // member sets up to one with this member, who is none of those at genesis
)

// ChannelSettings is the file channel.json of a further channel, which may be missing; docs/guides/member/node.md is its manual.
type ChannelSettings struct {
	// Listen is host:port for the channel's users, and for nothing else. Default: where the node's own are. Danger:
	// whoever reaches it reads the channel, which members outside must not.
	Listen string `json:"listen,omitempty"`
}

func (s ChannelSettings) Encode() []byte {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		panic(fmt.Errorf("encoding a string: %w", err))
	}
	return append(data, '\n')
}

// ReadChannel reads the directory of the further channel of this name and holds its genesis block against the first
// channel.
func ReadChannel(dir, name string, first *Channel, self string) (*Channel, error) {
	genesis, err := os.ReadFile(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	c, err := NewChannelOf(genesis)
	if err != nil {
		return nil, err
	}
	if c.Data = filepath.Join(dir, ChannelData); c.Name != name {
		return nil, fmt.Errorf("its genesis block is that of channel %q", c.Name)
	}
	if err := Within(c.Set, first.Set); err != nil {
		return nil, err
	}
	if main, ok := c.main(); !ok || main != first.ID {
		return nil, fmt.Errorf("its genesis block names channel %x, not %x, as the one that creates it", main, first.ID)
	}
	if err := c.takes(self, filepath.Join(dir, ChannelSets)); err != nil {
		return nil, err
	}
	c.tag = ledger.Sum(c.GenesisBlock)
	var s ChannelSettings
	switch data, err := input.ReadSmall(filepath.Join(dir, ChannelConfig), maxNodeConfig); {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return nil, err
	default:
		if err := input.StrictJSON(data, &s); err != nil {
			return nil, fmt.Errorf("%s: %w", ChannelConfig, err)
		}
		if s.Listen != "" {
			if err := checkAddress(s.Listen, 0); err != nil {
				return nil, fmt.Errorf("%s: listen: %w", ChannelConfig, err)
			}
		}
	}
	c.listen = s.Listen
	return c, nil
}

// takes demands that somebody is a member of the channel: one that it began with, or of a set that those in a file lead
// to. Whether the last of them is in force his node learns from the channel's log, and waits until it is.
func (c *Channel) takes(self, sets string) error {
	if slices.Contains(bootstrap.MemberNames(c.Set), self) {
		return nil
	}
	raw, err := input.ReadSmall(sets, ledger.MaxMemberChain)
	if _, missing := os.Stat(sets); errors.Is(missing, os.ErrNotExist) {
		return fmt.Errorf("%s is none of its members %v; who came later needs their member sets, --members", self, bootstrap.MemberNames(c.Set))
	}
	if err != nil {
		return err
	}
	chain, err := ledger.ParseProvenChain(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", ChannelSets, err)
	}
	known, no := ledger.Walk(ledger.Sum(ledger.Encode(c.Set)), chain.Links, profile.VerifySPKI)
	if no != nil {
		return fmt.Errorf("%s: %w", ChannelSets, no)
	}
	for _, m := range known {
		if m.ByName(self) != nil {
			return nil
		}
	}
	return fmt.Errorf("%s is in none of its member sets 1 to %d", self, known[len(known)-1].Number)
}

// Within demands that a further channel is of the first one's consortium, under another name.
func Within(set, first *ledger.MemberSet) error {
	if set.Consortium != first.Consortium {
		return fmt.Errorf("it is of consortium %q, not %q", set.Consortium, first.Consortium)
	}
	if set.Channel == first.Channel {
		return fmt.Errorf("%q is the first channel's name", set.Channel)
	}
	return nil
}
