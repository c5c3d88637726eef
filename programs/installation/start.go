package installation

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/operator"
)

// nodeHeadStart is how long the service waits at most for its node, so that its first requests succeed. A node that
// waits for its peers must not keep the service from serving its CRLs.
const nodeHeadStart = 3 * time.Second

// An Installation is a running configuration file. The service stops before the node, so that the requests in progress
// can still reach the ledger, and the monitor stops last.
type Installation struct {
	// Service is nil if the file has none. Its daemon has the monitor, whose check "node" reports on the node.
	Service *operator.Service

	node *startingNode // nil if the file has none
}

// Start starts what a configuration has, and writes the log to w. It returns once the service listens. The node may
// still wait for its peers; see [Installation.WaitReady]. The context covers only the start.
func Start(ctx context.Context, cfg *Config, w io.Writer) (_ *Installation, err error) {
	i := new(Installation)
	if cfg.Service == nil {
		if i.node, err = startNode(cfg.Node, w, nil, nil); err != nil {
			return nil, err
		}
		return i, nil
	}
	d, err := daemon.New(cfg.Settings, daemon.Options{Log: cfg.Logger(w), Now: member.Clock})
	if err != nil {
		return nil, err
	}
	service, dial := *cfg.Service, operator.Dialer(nil)
	if cfg.Node != nil {
		// The service reaches its node through memory, whatever the node's address, TLS, proxies and limits are.
		_, port, _ := net.SplitHostPort(cfg.Node.Listen)
		pipes := newPipeListener(net.JoinHostPort(loopback, port))
		service.Ledger.Nodes = slices.Concat([]string{"http://" + pipes.address}, service.Ledger.Nodes[1:])
		dial = pipes.dial
		if i.node, err = startNode(cfg.Node, w, d, pipes); err != nil {
			return nil, errors.Join(err, d.Stop())
		}
		d.OnClose(i.node.stop)
		if err := i.node.awaitHeadStart(ctx); err != nil {
			return nil, errors.Join(err, d.Stop())
		}
	}
	if i.Service, err = operator.StartIn(ctx, d, &service, dial); err != nil {
		return nil, err
	}
	return i, nil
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

// WaitReady returns once the node serves clients and all checks of the service pass.
func (i *Installation) WaitReady(ctx context.Context) error {
	if _, err := i.Node(ctx); err != nil || i.Service == nil {
		return err
	}
	return i.Service.WaitReady(ctx)
}

// Wait waits until ctx ends or either part fails, and then stops both.
func (i *Installation) Wait(ctx context.Context) (err error) {
	var nodeFailed, serviceFailed <-chan error
	if i.node != nil {
		nodeFailed = i.node.failed
	}
	if i.Service != nil {
		serviceFailed = i.Service.Failed()
	}
	select {
	case <-ctx.Done():
	case err = <-nodeFailed:
	case err = <-serviceFailed:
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
	started chan struct{} // closed once member or err is set
	member  *member.Member
	err     error
	failed  chan error // receives err, or the error that later ends the node
	stop    func() error
}

// startNode starts a node. With a service, within is the service's daemon and local is the listener for the service.
func startNode(c *member.Config, w io.Writer, within *daemon.Daemon, local net.Listener) (*startingNode, error) {
	cfg, err := c.MemberConfig()
	if err != nil {
		return nil, err
	}
	cfg.Log, cfg.Within, cfg.Local, cfg.Personal = c.Logger(w), within, local, true
	ctx, cancel := context.WithCancel(context.Background())
	n := &startingNode{started: make(chan struct{}), failed: make(chan error, 1)}
	stopped := make(chan error, 1)
	go func() { stopped <- n.run(ctx, cfg) }()
	var once sync.Once
	n.stop = func() (err error) {
		once.Do(func() { cancel(); err = <-stopped })
		return err
	}
	return n, nil
}

// run runs the node until ctx ends, and returns the error of stopping it.
func (n *startingNode) run(ctx context.Context, cfg member.MemberConfig) error {
	m, err := member.Start(ctx, cfg)
	n.member, n.err = m, member.ExplainOpen(err)
	close(n.started)
	if err != nil {
		n.failed <- n.err
		return nil
	}
	select {
	case err := <-m.Daemon.Failed():
		n.failed <- member.ExplainOpen(err)
		<-ctx.Done()
	case <-ctx.Done():
	}
	return m.Stop()
}

// awaitHeadStart waits until the node serves, but at most for nodeHeadStart.
func (n *startingNode) awaitHeadStart(ctx context.Context) error {
	select {
	case <-n.started:
		return n.err
	case <-time.After(nodeHeadStart):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
