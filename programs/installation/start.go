package installation

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// nodeHeadStart is how long the service waits at most for its node, so that its first requests succeed. A node that
// waits for its peers must not keep the service from serving its CRLs.
const nodeHeadStart = 3 * time.Second

// diskInterval is how often a node with a service looks at the free space of its disk.
const diskInterval = 100 * time.Millisecond

// An Installation is a running configuration file. The service stops before the node, so that the requests in progress
// can still reach the ledger, and the monitor stops last.
//
// The service outlives its node, because certificates name its URLs for their status. If the node cannot start, fails
// or is removed, the service logs the cause and uses the other nodes. The node stays down until the next start,
// unless it only lacks a port or a key's module; see startingNode.awaitResources.
type Installation struct {
	// Service is nil if the file has none. Its daemon has the monitor, whose warning "node" reports on the node.
	Service *operator.Service

	node *startingNode // nil if the file has none
}

// Start starts what a configuration has, and writes the log to w. It returns once the service listens. The node may
// still wait for its peers; see [Installation.WaitReady]. The context covers only the start.
func Start(ctx context.Context, cfg *Config, w io.Writer) (_ *Installation, err error) {
	i := new(Installation)
	if cfg.Service == nil {
		i.node = startNode(cfg, w, nil, nil)
		return i, nil
	}
	d, err := daemon.New(cfg.Settings, daemon.Options{Log: cfg.Logger(w), Now: cfg.Now})
	if err != nil {
		return nil, err
	}
	service := *cfg.Service
	var dial operator.Dialer
	if cfg.NodeURL != "" {
		// The service reaches its node through memory, whatever the node's address, TLS, proxies and limits are.
		pipes := newPipeListener(loopback + cfg.NodeURL[strings.LastIndex(cfg.NodeURL, ":"):])
		service.Ledger.Nodes = slices.Concat([]string{"http://" + pipes.address}, service.Ledger.Nodes[1:])
		dial = pipes.dial
		i.node = startNode(cfg, w, d, pipes)
		service.OwnNode = &trustpolicy.OwnNode{URL: cfg.NodeURL, Data: i.node.data}
		d.Warning("node", i.node.check)
		if cfg.Node != nil || errors.Is(cfg.nodeErr, keystore.ErrUnavailable) {
			d.WatchDisk(cfg.Path(NodeDataDir))
		}
		d.OnClose(i.node.stop)
		select {
		case <-i.node.started:
		case <-time.After(nodeHeadStart):
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), d.Stop())
		}
	}
	if i.Service, err = operator.StartIn(ctx, d, &service, dial); err != nil {
		return nil, err
	}
	if i.node != nil {
		d.Go(i.inheritNodes)
	}
	return i, nil
}

// inheritNodes gives the service the URLs that the node has stored, when the node fails or has to wait. The service
// asks for them only from time to time, and cannot verify the members through a node that they have removed.
func (i *Installation) inheritNodes(ctx context.Context) {
	for {
		select {
		case <-i.node.failed:
		case <-i.node.delayed:
		case <-ctx.Done():
			return
		}
		list, _ := node.ReadAnnouncements(vfs.Default, i.node.cfg.Path(NodeDataDir)) // The data may be lost.
		i.Service.Policy.AddNodes(list)
	}
}

// Node returns the node once it serves clients. It returns nil if the file has none.
func (i *Installation) Node(ctx context.Context) (*member.Member, error) {
	if i.node == nil {
		return nil, nil
	}
	select {
	case <-i.node.started:
		return i.node.member, i.node.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// WaitReady returns once the node serves clients and all checks of the service pass. With a service, it waits for the
// node to be healthy, unless the node has stopped.
func (i *Installation) WaitReady(ctx context.Context) error {
	_, err := i.Node(ctx)
	if i.Service == nil { // A service goes on without its node, so only a lone node's failure counts.
		return err
	}
	for i.node != nil && !i.node.ended.Load() && i.node.check(ctx) != nil {
		if !daemon.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
	return i.Service.WaitReady(ctx)
}

// Wait waits until ctx ends or the service fails, and then stops everything. Without a service, the node's failure ends
// the wait.
func (i *Installation) Wait(ctx context.Context) (err error) {
	if i.Service != nil {
		return i.Service.Wait(ctx)
	}
	select {
	case <-ctx.Done():
	case err = <-i.node.failed:
	}
	return errors.Join(err, i.Stop())
}

// Stop stops the service and then the node. Calling it again does nothing.
func (i *Installation) Stop() error {
	if i.Service != nil {
		return i.Service.Stop()
	}
	return i.node.stop()
}

// A startingNode is a node that starts in the background, because it may wait for its peers.
type startingNode struct {
	cfg    *Config
	log    io.Writer
	within *daemon.Daemon // the service's daemon, or nil
	local  net.Listener   // for the service, if there is one

	started chan struct{} // closed once member or err is set
	member  *member.Member
	err     error
	failed  chan error    // receives err, or the error that later ends the node
	delayed chan struct{} // receives a value if the node has to wait for a port or a key
	stop    func() error

	health atomic.Pointer[func(context.Context) error] // nil until the node reports
	ended  atomic.Bool                                 // the node has failed
}

// startNode starts the node of a file. With a service, within is the service's daemon and local is the listener for the
// service.
func startNode(c *Config, w io.Writer, within *daemon.Daemon, local net.Listener) *startingNode {
	n := &startingNode{
		cfg: c, log: w, within: within, local: local, started: make(chan struct{}), failed: make(chan error, 1),
		delayed: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- n.run(ctx) }()
	var once sync.Once
	n.stop = func() (err error) {
		once.Do(func() {
			cancel()
			err = <-stopped
		})
		return err
	}
	return n
}

// run runs the node until ctx ends or the node fails, and returns the error of stopping it.
func (n *startingNode) run(ctx context.Context) error {
	n.member, n.err = n.open(ctx)
	close(n.started)
	if n.err != nil {
		n.fail(ctx, n.err)
		return nil
	}
	for tick := time.Tick(diskInterval); !n.ended.Load() && ctx.Err() == nil; {
		select {
		case err := <-n.member.Daemon.Failed():
			n.fail(ctx, member.ExplainOpen(err))
		case <-tick:
			n.fail(ctx, n.checkDisk())
		case <-ctx.Done():
		}
	}
	return n.member.Stop()
}

// open starts the node, and returns once it serves clients.
func (n *startingNode) open(ctx context.Context) (*member.Member, error) {
	settings, err := n.awaitResources(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.checkDisk(); err != nil {
		return nil, err
	}
	cfg, err := settings.MemberConfig()
	if err != nil {
		return nil, err
	}
	cfg.Log = settings.Logger(n.log)
	cfg.Within = n.within
	cfg.Local = n.local
	cfg.Personal = true
	cfg.Now = n.cfg.Now
	cfg.Watch = func(health func(context.Context) error) { n.health.Store(&health) }
	m, err := member.Start(ctx, cfg)
	return m, member.ExplainOpen(err)
}

// checkDisk makes a node with a service stop before its disk is quite full. That leaves room for the service, and keeps
// the node's databases from ending the process with a panic.
func (n *startingNode) checkDisk() error {
	if n.within == nil {
		return nil
	}
	return daemon.CheckDisk(n.cfg.Path(NodeDataDir))
}

// fail reports the error that ends the node. It does nothing if err is nil, or if the node was told to stop.
func (n *startingNode) fail(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	n.ended.Store(true)
	n.failed <- err
	if n.within != nil {
		n.within.Log.Error("the node has stopped, and the service goes on without it", "error", err,
			"see", "docs/guides/operator/README.md#if-the-node-stops")
		_ = n.local.Close() // The service's requests now fail at once, and go to the other nodes.
	}
}

// check is the service's check "node". Anybody can read its result, so only the log has the cause of a failure.
func (n *startingNode) check(ctx context.Context) error {
	switch health := n.health.Load(); {
	case n.ended.Load():
		return errors.New("the node has stopped; the daemon's log has the cause")
	case health != nil:
		return (*health)(ctx)
	}
	return errors.New("starting")
}

// data implements trustpolicy.OwnNode.Data.
func (n *startingNode) data(ctx context.Context) *trustpolicy.NodeData {
	select {
	case <-n.started:
	case <-ctx.Done():
		return nil
	}
	for n.err == nil && !n.ended.Load() {
		// After a start or a suspend, the node needs a moment to cosign again.
		data := n.member.NodeData(ctx)
		if data != nil && n.cfg.Now().Sub(data.AsOf) <= daemon.MaxReadyAge {
			// A database on another machine remembers the members even if this whole folder is an old copy.
			seen, err := n.cfg.Service.MemberSetSeen(ctx)
			if err != nil || seen > data.Set.Number {
				return nil
			}
			return data
		}
		if !daemon.Sleep(ctx, 50*time.Millisecond) {
			break
		}
	}
	return nil
}
