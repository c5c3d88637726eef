package member

import (
	"cmp"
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
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// A Channel is one ledger that a member takes part in: the main channel or a further one.
type Channel struct {
	Name         string
	ID           ledger.Hash
	GenesisBlock []byte
	Set          *ledger.MemberSet
	genesis      ledger.Consortium
	tag          ledger.Hash // identifies the channel in the peer protocol; zero for the main channel
	Data         string      // the node's data directory
	listen       string      // host:port for clients; "" uses the main channel's address

	submissions api.Submissions // counts since the member started

	mu       sync.Mutex     // guards the next four fields
	node     *node.Node     // nil while the channel is not running
	row      *ledger.Member // this member's entry in the current member set
	starting *starting      // nil unless the node is starting
	problem  string         // why the node is neither running nor starting

	healthLock   chan struct{} // a lock that a context can interrupt; guards the cached health below
	lastHealth   wire.Health
	lastHealthAt time.Time
	failingKey   string // the file of the key that failed the last check

	replica *replica  // nil at a member
	keys    *nodeKeys // set before the node starts
	log     *slog.Logger
}

// healthCacheTime is how long a health report is cached. Each report needs a turn of the node's main loop and two signature
// checks per member.
const healthCacheTime = 100 * time.Millisecond

// NewChannelOf validates a genesis block and returns its channel.
func NewChannelOf(genesis []byte) (*Channel, error) {
	set, err := bootstrap.GenesisMembers(genesis)
	if err != nil {
		return nil, err
	}
	b, err := ledger.ParseBlock(genesis)
	if err != nil {
		return nil, fmt.Errorf("parsing the genesis block: %w", err)
	}
	_, args, err := ledger.ParseBody(b.Txs[0].Bodies[0])
	if err != nil {
		return nil, fmt.Errorf("parsing the first operation of the genesis block: %w", err)
	}
	return &Channel{Name: set.Channel, ID: b.Txs[0].ID, GenesisBlock: genesis, Set: set, genesis: *args.(*ledger.Consortium),
		healthLock: make(chan struct{}, 1)}, nil
}

// Private reports whether the channel authenticates its readers. Such a channel has a node to itself.
func (c *Channel) Private() bool { return c.genesis.Private }

// running returns the channel's node, or nil and the reason why it is not running.
func (c *Channel) running() (*node.Node, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.node, c.problem
}

func (c *Channel) setRunning(n *node.Node, row *ledger.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node, c.row, c.starting, c.problem = n, row, nil, ""
}

// currentRow returns this member's entry in the channel's current member set. It is nil until the channel runs.
func (c *Channel) currentRow() *ledger.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.row
}

// setWaiting records why the channel is not running yet, and reports whether the reason has changed.
func (c *Channel) setWaiting(why string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := c.problem != why
	c.starting, c.problem = nil, why
	return changed
}

// setStopped records why the channel has stopped.
func (c *Channel) setStopped(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node, c.starting, c.problem = nil, nil, why
}

// health returns the node's health, or a report that says why there is no node.
func (c *Channel) health(ctx context.Context) (wire.Health, error) {
	c.mu.Lock()
	n, s, problem := c.node, c.starting, c.problem
	c.mu.Unlock()
	if s != nil {
		n = s.node
	}
	none := wire.Health{Channel: c.Name, Origin: c.Set.Origin(0), Error: problem}
	switch {
	case n == nil && s != nil:
		return s.health(none), nil
	case n == nil:
		return none, nil
	}
	select {
	case c.healthLock <- struct{}{}:
		defer func() { <-c.healthLock }()
	case <-ctx.Done():
		return wire.Health{}, ctx.Err()
	}
	if time.Since(c.lastHealthAt) < healthCacheTime {
		return c.lastHealth, nil
	}
	h, err := n.Health(ctx)
	if c.replica != nil {
		c.replica.addHealth(&h)
	}
	if s != nil { // A starting node has no checkpoint yet, but the rest of its report is valid.
		h.Channel, h.Origin = none.Channel, none.Origin
		h, err = s.health(h), nil
	}
	if err == nil && s == nil { // A cached "starting" could outlive the ready line.
		c.checkKeys(&h)
		c.lastHealth, c.lastHealthAt = h, time.Now()
	}
	return h, err
}

// checkKeys marks h as unhealthy if a key outside the process does not sign. Anybody may read h, so only the log has the
// cause. The caller must hold c.healthLock.
func (c *Channel) checkKeys(h *wire.Health) {
	file, err := c.keys.check(c.currentRow())
	if err != nil {
		h.OK, h.Error = false, fmt.Sprintf("the module or agent that has %s is slow or gone; the node resumes when it returns", file)
		if file != c.failingKey {
			c.log.Error("a key failed its check", "file", file, "err", err)
		}
	}
	c.failingKey = file
}

// startChannel opens a channel's node and connects it to its peers. It returns once the node is ready.
func (m *Member) startChannel(ctx context.Context, c *Channel, log *slog.Logger) (*node.Node, error) {
	c.keys, c.log = m.cfg.Keys, log
	nc := node.Config{FS: vfs.Default, Dir: c.Data, Engines: policies.NewEngines(),
		Genesis: c.GenesisBlock, Member: m.Name, Now: m.cfg.Now, Log: log, Executions: &m.executions,
		LogKey: m.cfg.Keys.Log, CosigningKey: m.cfg.Keys.Cosigning, BlockKey: m.cfg.Keys.Block, MLDSAKeys: []crypto.Signer{m.cfg.Keys.mldsa, m.cfg.Keys.more.mldsa},
		More: []node.MemberKeys{{Log: m.cfg.Keys.more.Log, Cosigning: m.cfg.Keys.more.Cosigning, Block: m.cfg.Keys.more.Block}}}
	if r := c.replica; r != nil {
		nc = node.Config{FS: nc.FS, Dir: nc.Dir, Engines: policies.NewEngines(),
			Genesis: nc.Genesis, Now: nc.Now, Log: log,
			Replica: &node.ReplicaConfig{Trust: r.policy.Client(), Follow: r.follow}}
	}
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
	c.setStarting(starting{member: m.Name, network: nc.Network})
	n, err := node.Open(ctx, nc)
	if err != nil {
		return nil, err
	}
	c.setStarting(starting{member: m.Name, network: nc.Network, node: n})
	if err := n.Ready(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// further runs the member's further channels. It starts each one that appears in the channels directory, including
// those that are added while the member runs.
type further struct {
	m     *Member
	ready func(url string, c *Channel) // called when a channel starts to serve clients
	ctx   context.Context              // cancelled by stop
	stop  context.CancelFunc
	wg    sync.WaitGroup

	// The watching goroutine owns these fields. close uses them after that goroutine has ended.
	seen map[string]string   // the last error of each directory entry, by name
	of   map[string]*Channel // the channels that are running or starting
}

// scanInterval is the interval at which the channels directory is scanned.
const scanInterval = time.Second

// WatchChannels starts the further channels, and watches for new ones until the member stops. It calls ready when a channel
// starts to serve clients.
func (m *Member) WatchChannels(ready func(url string, c *Channel)) {
	f := &further{m: m, ready: ready, seen: map[string]string{}, of: map[string]*Channel{}}
	f.ctx, f.stop = context.WithCancel(context.Background())
	m.further = f
	if m.cfg.Channels == "" {
		return
	}
	f.wg.Go(func() {
		tick := time.NewTicker(scanInterval)
		defer tick.Stop()
		for {
			f.scan()
			select {
			case <-tick.C:
			case <-f.ctx.Done():
				return
			}
		}
	})
}

// scan scans the channels directory and starts any new channel.
func (f *further) scan() {
	entries, err := os.ReadDir(f.m.cfg.Channels)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	if err != nil {
		f.logOnce("", err)
		return
	}
	for _, e := range entries {
		name := e.Name()
		if !e.IsDir() || !ledger.ValidName(name) || f.of[name] != nil {
			continue
		}
		c, err := ReadChannel(filepath.Join(f.m.cfg.Channels, name), name, f.m.first, f.m.Name)
		if err == nil {
			err = f.m.Listeners.addChannel(c)
		}
		if f.logOnce(name, err); err != nil {
			continue
		}
		f.of[name] = c
		f.wg.Go(func() { f.run(c) })
	}
}

// logOnce logs the error of a directory entry, unless it is the same as last time.
func (f *further) logOnce(name string, err error) {
	why := ""
	if err != nil {
		why = err.Error()
	}
	if why != "" && f.seen[name] != why {
		f.m.cfg.Log.Error("cannot start a channel", "channel", name, "err", why)
	}
	f.seen[name] = why
}

// run runs a channel until the member stops.
func (f *further) run(c *Channel) {
	log := f.m.cfg.Log.With("channel", c.Name)
	if err := f.awaitCreation(c, log); err != nil {
		return // The member is stopping.
	}
	n, err := f.m.startChannel(f.ctx, c, log)
	var row *ledger.Member
	if err == nil {
		if row, err = awaitRow(f.ctx, n, f.m.Name); err != nil {
			err = errors.Join(err, n.Close())
		}
	}
	if err == nil {
		c.setRunning(n, row)
		err = f.m.Listeners.updateRoutes(c)
	}
	if err != nil {
		if f.ctx.Err() == nil {
			c.setWaiting(ExplainOpen(err).Error())
			log.Error("cannot start a channel", "err", ExplainOpen(err))
		}
		return
	}
	f.ready(f.m.Listeners.url(c), c)
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	f.wg.Go(func() { f.m.followResponderKey(ctx, c, n) })
	f.wg.Go(func() { f.m.relayProofs(ctx, c, f.m.Node) })
	switch err := n.Failure(f.ctx); {
	case errors.Is(err, node.ErrRemoved):
		f.leave(c, n, err, log)
	case err != nil:
		log.Error("a channel has failed; restart the node to resume it", "err", err)
	}
}

// leave stops serving a channel from which this member was removed. The channel's data stays on disk.
func (f *further) leave(c *Channel, n *node.Node, why error, log *slog.Logger) {
	c.setStopped(ExplainOpen(why).Error())
	log.Error("this member was removed from a channel", "err", why)
	if err := errors.Join(f.m.Listeners.updateRoutes(c), n.Close()); err != nil {
		log.Error("cannot close a channel", "err", err)
	}
}

// awaitCreation waits until the main channel has created c. The node must not sign anything or contact peers for a genesis
// block that the members have not approved.
func (f *further) awaitCreation(c *Channel, log *slog.Logger) error {
	for {
		changed := f.m.Node.Changed()
		err := createdBy(f.ctx, f.m.Node, c)
		if err == nil || f.ctx.Err() != nil {
			return err
		}
		if c.setWaiting(err.Error()) {
			log.Warn("waiting for the main channel to create this channel", "err", err)
		}
		select {
		case <-changed:
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
}

// createdBy checks that the main channel has an active record of c, with the same genesis block and members.
func createdBy(ctx context.Context, first record.Reader, c *Channel) error {
	for rec, err := range first.Records(ctx, record.KindFurther, c.ID[:], nil) {
		if err != nil {
			return err
		}
		var f ledger.FurtherChannel
		if err := ledger.Decode(rec.Value, &f); err != nil {
			return fmt.Errorf("decoding the record of a channel: %w", err)
		}
		switch names := c.Set.Names(); {
		case f.Name != c.Name || f.ID != c.ID || !slices.Equal(f.Members, names):
			return reason.New(reason.ChannelNotCreated, "the main channel created %q with members %v, but the genesis block has %q with %v", f.Name, f.Members, c.Name, names)
		case f.Genesis != c.tag:
			return reason.New(reason.ChannelNotCreated, "the approved genesis block of %q has SHA-256 %x, but this one has %x", f.Name, f.Genesis, c.tag)
		}
		return nil
	}
	return reason.New(reason.ChannelNotCreated, "%q, id %x", c.Name, c.ID)
}

// close stops all further channels concurrently.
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

// ChannelsName is the usual directory of further channels. Under "quorate up", it has a subdirectory for each member.
const ChannelsName = "channels"

// Names in the directory of a further channel.
const (
	ChannelData   = "data"
	ChannelConfig = "channel.json"
	ChannelSets   = "members" // member sets that lead to one with this member, if it joined later
)

// ChannelSettings is a further channel's optional channel.json, which docs/reference/configuration.md lists.
type ChannelSettings struct {
	// Listen is a host:port that serves only this channel to clients. The default is the node's own address. Anyone who
	// reaches the address can read the channel, so keep non-participants away from it.
	Listen string `json:"listen,omitempty"`
}

// Encode returns the contents of channel.json.
func (s ChannelSettings) Encode() []byte {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		panic(fmt.Errorf("encoding a string: %w", err))
	}
	return append(data, '\n')
}

// ReadChannel reads the directory of the named further channel. It checks that the genesis block belongs to the main
// channel first, and that self is a member of the channel.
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
		return nil, fmt.Errorf("its genesis block is for channel %q", c.Name)
	}
	if err := Within(c.Set, first.Set); err != nil {
		return nil, err
	}
	if main := cmp.Or(c.genesis.Main, &ledger.Hash{}); *main != first.ID {
		return nil, fmt.Errorf("its genesis block names %x as the main channel, but the main channel is %x", *main, first.ID)
	}
	if c.Private() {
		return nil, errors.New("a private channel needs a node of its own; use quorate channel configure")
	}
	if err := c.checkMembership(self, filepath.Join(dir, ChannelSets)); err != nil {
		return nil, err
	}
	c.tag = ledger.Sum(c.GenesisBlock)
	var s ChannelSettings
	switch data, err := input.ReadSmall(filepath.Join(dir, ChannelConfig), 64<<10); {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		return nil, err
	default:
		if err := input.StrictJSON(data, &s); err != nil {
			return nil, fmt.Errorf("%s: %w", ChannelConfig, err)
		}
		if s.Listen != "" {
			if err := daemon.CheckAddress(s.Listen); err != nil {
				return nil, fmt.Errorf("%s: listen: %w", ChannelConfig, err)
			}
		}
	}
	c.listen = s.Listen
	return c, nil
}

// checkMembership checks that self is an initial member of the channel, or is in one of the verified member sets in the file
// sets. The node later waits until the channel's log shows that such a set is active.
func (c *Channel) checkMembership(self, sets string) error {
	if slices.Contains(c.Set.Names(), self) {
		return nil
	}
	raw, err := input.ReadSmall(sets, ledger.MaxMemberChain)
	if _, missing := os.Stat(sets); errors.Is(missing, os.ErrNotExist) {
		return fmt.Errorf("%s is not among its initial members %v; a member that joined later must pass --member-sets", self, c.Set.Names())
	}
	if err != nil {
		return err
	}
	chain, err := ledger.ParseMemberChain(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", ChannelSets, err)
	}
	known, refusal := ledger.Walk(ledger.Sum(ledger.Encode(c.Set)), chain.Links, profile.VerifySPKI)
	if refusal != nil {
		return fmt.Errorf("%s: %w", ChannelSets, refusal)
	}
	for _, m := range known {
		if m.ByName(self) != nil {
			return nil
		}
	}
	return fmt.Errorf("%s is not in any of its member sets 1 to %d", self, known[len(known)-1].Number)
}

// Within checks that a further channel belongs to the same consortium as the main channel, and has a different name.
func Within(set, first *ledger.MemberSet) error {
	if set.Consortium != first.Consortium {
		return fmt.Errorf("it belongs to consortium %q, not %q", set.Consortium, first.Consortium)
	}
	if set.Channel == first.Channel {
		return fmt.Errorf("%q is the name of the main channel", set.Channel)
	}
	return nil
}
