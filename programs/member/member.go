// Package member assembles a member's process from its configuration: the node of one channel, the HTTP API, the OCSP
// responder, health checks and metrics.
//
// On a private channel, readers.go has the one check in front of all routes. For a replica, replica.go feeds a node
// without keys from the log, and forwards its submissions to the members.
package member

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// MemberConfig holds the settings for [Start].
type MemberConfig struct {
	Name         string
	Data         string // the node's data directory
	GenesisBlock []byte
	Keys         *nodeKeys
	// Certificate returns the OCSP responder certificate for key in DER, and renews it if necessary. The member calls
	// it periodically.
	Certificate func(now time.Time, key crypto.Signer) ([]byte, error)
	ocsp        OCSPConfig
	Listen      string            // host:port for clients; port 0 picks a free one
	Peers       net.Listener      // accepts peer connections; a sole member needs none
	Addresses   map[string]string // see Config.Peers
	Fixed       []string          // see Config.FixedPeers
	url         string            // what the node announces to clients, or empty
	accepted    func() uint64     // see Config.AcceptedDecision
	followers   int               // change feed followers per address; 0 means the default
	Settings    daemon.Settings   // the monitor, TLS, proxies and limits
	MainNodes   []record.Reader   // for a further channel: the nodes of the main channel
	hosts       []string          // for a private channel: see Config.URLs
	replica     *replica          // nil for a member
	logWaiting  bool              // log the members that the node is waiting for
	configFile  string            // for the commands that the log names; may be empty
	seen        node.Sighting     // see node.Config.Seen
	setFile     string            // records the newest member set; may be empty
	policyFile  string            // see Config.PolicyFiles; may be empty
	policyCopy  string            // see Config.PolicyFiles
	uniting     bool              // see UnitingFile
	NoConsole   bool              // turns the web console and its index off
	Now         func() time.Time  // the member's clock, for everything except timeouts
	Log         *slog.Logger

	// Within, if not nil, is the daemon of a service in the same process. Its monitor then serves the node's metrics.
	Within *daemon.Daemon
	// Watch, if not nil, receives a function that reports the node's health, before the node opens.
	Watch func(health func(context.Context) error)
	// Local, if not nil, accepts that service's connections. They have no TLS and none of the client address's limits.
	Local net.Listener
	// Personal says that a loopback Listen is meant for the people at this machine, unless Settings names a proxy. The
	// node then refuses other host names, so that a web page cannot read it by DNS rebinding.
	Personal bool
}

// A Node is a [node.Member] or a [node.Replica].
type Node interface {
	record.Reader
	api.Bundles
	api.Contracts
	api.Epochs
	api.Sealed
	Changed() <-chan struct{}
	Health(context.Context) (wire.Health, error)
	Ready(context.Context) error
	Failure(context.Context) error
	Close() error
}

// A Member is a running member or replica of one channel, with its node and the HTTP server for clients.
type Member struct {
	Name   string
	Node   Node
	URL    string         // base URL for clients
	Daemon *daemon.Daemon // the client listener and the monitor; it fails with the node

	cfg     MemberConfig
	signing *node.Member // the same as Node; nil for a replica
	channel *Channel
	status  *nodeStatus
	routes  atomic.Pointer[routes] // nil until the node serves clients

	// These fields outlive the routes, which are replaced when the responder key changes.
	capacity    *api.Capacity
	submissions api.Submissions
	responder   activeResponder
	console     http.Handler
	indexing    sync.WaitGroup // the console's index
}

// Start starts a member and returns once it serves clients. While the node waits for a quorum, the client address
// answers only /healthz and /readyz.
func Start(ctx context.Context, cfg MemberConfig) (*Member, error) {
	cfg.Log = cfg.Log.With("member", cfg.Name)
	channel, err := NewChannelOf(cfg.GenesisBlock)
	if err != nil {
		return nil, err
	}
	m := &Member{Name: cfg.Name, cfg: cfg, channel: channel, status: newNodeStatus(cfg, channel),
		capacity: api.NewCapacity(cfg.followers)}
	options := daemon.Options{Log: cfg.Log, Now: cfg.Now, Ready: m.status.probes(m.warnings)}
	options.Within = cfg.Within
	if m.Daemon, err = daemon.New(cfg.Settings, options); err != nil {
		return nil, err
	}
	m.monitor()
	if cfg.Watch != nil {
		cfg.Watch(m.status.check)
	}
	if r := cfg.replica; r != nil {
		m.capacity.LimitForwarding(r.forwards)
		r.policy.Monitor(m.Daemon)
		m.Daemon.Go(r.policy.Run)
	}
	if cfg.configFile != "" && cfg.replica == nil {
		m.Daemon.Go(m.status.logClockReset)
	}
	m.Daemon.Start()
	if cfg.logWaiting {
		go m.status.logWaiting(m.Daemon.Stopping())
	}
	if err := m.listen(); err != nil {
		return nil, errors.Join(err, m.Stop())
	}
	if err := m.openNode(ctx); err != nil {
		return nil, errors.Join(err, m.Stop())
	}
	if err := m.serve(ctx); err != nil {
		return nil, errors.Join(err, m.Stop())
	}
	return m, nil
}

// nodeConfig returns the settings of the member's node.
func (cfg MemberConfig) nodeConfig(channel *Channel) (nc node.Config, err error) {
	nc = node.Config{FS: vfs.Default, Dir: cfg.Data, Engines: policies.NewEngines(), Genesis: cfg.GenesisBlock,
		Now: cfg.Now, Log: cfg.Log}
	if cfg.replica != nil {
		return nc, nil
	}
	keys := cfg.Keys
	nc.Member = cfg.Name
	nc.LogKey = keys.Log
	nc.CosigningKey = keys.Cosigning
	nc.BlockKey = keys.Block
	nc.MLDSAKeys = []crypto.Signer{keys.mldsa}
	nc.MoreKeys = keys.dir.keys
	network := peer.Config{Members: channel.Set, Earlier: true, Self: cfg.Name, Key: keys.tls, Channel: channel.ID,
		Addresses: cfg.Addresses, Fixed: cfg.Fixed, URL: cfg.url, More: keys.dir.keys, Next: keys.dir.nextTLSKeys,
		Now: cfg.Now, Log: cfg.Log}
	nc.Listen = cfg.Peers
	nc.AcceptedDecision = cfg.accepted
	nc.Seen = cfg.seen
	nc.Network, err = peer.New(network)
	return nc, err
}

// openNode opens m.Node and connects it to its peers. It returns once the node is ready.
func (m *Member) openNode(ctx context.Context) error {
	nc, err := m.cfg.nodeConfig(m.channel)
	if err != nil {
		return err
	}
	m.status.progress.Store(&progress{network: nc.Network})
	var n Node
	if r := m.cfg.replica; r != nil {
		r.Replica, err = node.OpenReplica(nc, node.ReplicaConfig{Trust: r.policy.Client(), Follow: r.follow})
		n = r.Replica
	} else {
		m.signing, err = node.Open(ctx, nc)
		n = m.signing
	}
	if err != nil {
		return err
	}
	m.Node = n
	m.status.progress.Store(&progress{network: nc.Network, node: n})
	return n.Ready(ctx)
}

// serve starts to serve clients, and starts the background tasks.
func (m *Member) serve(ctx context.Context) (err error) {
	var row *ledger.Member
	if m.cfg.replica != nil {
		err = m.cfg.Keys.checkNotMembers(ctx, m.Node)
	} else {
		row, err = awaitRow(ctx, m.Node, m.Name)
	}
	if err != nil {
		return err
	}
	m.console = m.startConsole()
	if err := m.setRoutes(row); err != nil {
		return err
	}
	m.Daemon.Expires(m.expiries)
	if row != nil {
		go m.followResponderKey(m.Daemon.Stopping(), row.Keys[ledger.KeyResponder])
		m.Daemon.Go(m.finishRotations)
		if m.cfg.setFile != "" {
			m.Daemon.Go(m.recordMemberSets)
		}
		if m.cfg.policyFile != "" && m.cfg.Within == nil { // A service renews the policy itself.
			m.Daemon.Go(m.renewPolicy)
		}
		if m.channel.genesis.MainSet != nil {
			m.Daemon.Go(m.relayProofs)
		}
	}
	go func() {
		if err := m.Node.Failure(m.Daemon.Stopping()); err != nil {
			m.Daemon.Fail(err)
		}
	}()
	return nil
}

// followResponderKey switches to the new responder key whenever a member set changes that key. spki is the key in use.
// It runs until ctx ends, and retries a failed switch at the ledger's next change.
func (m *Member) followResponderKey(ctx context.Context, spki []byte) {
	for {
		changed := m.Node.Changed()
		var err error
		spki, err = m.switchResponderKey(ctx, spki)
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Error("cannot switch to the new responder key; still using the previous one", "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// switchResponderKey switches to the responder key of the current member set, unless that is inUse. It returns the key
// that is in use afterwards, also with an error.
func (m *Member) switchResponderKey(ctx context.Context, inUse []byte) ([]byte, error) {
	row, err := rowNow(ctx, m.Node, m.Name)
	if err != nil {
		return inUse, err
	}
	if row == nil || bytes.Equal(row.Keys[ledger.KeyResponder], inUse) {
		return inUse, nil
	}
	if err := m.setRoutes(row); err != nil {
		return inUse, err
	}
	m.cfg.Log.Warn("switched to the responder key of the new member set")
	return row.Keys[ledger.KeyResponder], nil
}

// awaitRow waits until the current member set contains the named member, and returns its entry.
func awaitRow(ctx context.Context, n Node, name string) (*ledger.Member, error) {
	for {
		changed := n.Changed()
		row, err := rowNow(ctx, n, name)
		if err != nil {
			return nil, err
		}
		if row != nil {
			return row, nil
		}
		select {
		case <-changed: // The node is catching up.
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// rowNow returns a member's entry in the current member set, or nil if it has none.
func rowNow(ctx context.Context, n Node, name string) (*ledger.Member, error) {
	set, err := setNow(ctx, n)
	if err != nil {
		return nil, err
	}
	if set == nil {
		return nil, nil
	}
	return set.ByName(name), nil
}

// setNow returns the current member set, or nil if the node has no state yet.
func setNow(ctx context.Context, n Node) (*ledger.MemberSet, error) {
	for rec, err := range n.Records(ctx, record.KindChannel, nil, nil) {
		if err != nil {
			return nil, err
		}
		var ch record.Channel
		if err := ledger.Decode(rec.Value, &ch); err != nil {
			return nil, err
		}
		set, err := ledger.ParseMemberSet(ch.MemberSet)
		if err != nil {
			return nil, fmt.Errorf("parsing the current member set: %w", err)
		}
		return set, nil
	}
	return nil, nil
}

// Stop stops accepting requests, waits for those in progress, and then closes the node.
func (m *Member) Stop() error {
	m.Daemon.Fail(nil) // wakes a caller that waits for the member to end
	err := m.Daemon.Stop()
	m.indexing.Wait()
	if m.Node != nil {
		err = errors.Join(err, m.Node.Close())
	}
	if m.cfg.Peers != nil {
		_ = m.cfg.Peers.Close() // The node has closed it, unless it failed to start.
	}
	return err
}

// StopAll stops members concurrently. It skips nil entries.
func StopAll(members []*Member) error {
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m != nil {
			wg.Go(func() { errs[i] = m.Stop() })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// ExplainOpen turns an error that a restart cannot fix into a usage error with the next step. It returns other errors
// unchanged.
func ExplainOpen(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return input.Usage(err)
	case errors.Is(err, node.ErrNotInitialised):
		return input.Usage(fmt.Errorf("data: %w; run quorate restore", err))
	case errors.Is(err, node.ErrKeys), errors.Is(err, node.ErrRemoved), errors.Is(err, node.ErrPlatform),
		errors.Is(err, node.ErrMemberData):
		return input.Usage(err)
	case errors.Is(err, layout.ErrDamaged):
		return input.Usage(fmt.Errorf("data: %w; run quorate node check for details, and see docs/guides/member/operations.md to recover", err))
	case errors.Is(err, node.ErrRolledBack):
		return input.Usage(fmt.Errorf("data: %w; make sure that no copy of this member is running, move the directory away and run quorate restore", err))
	}
	if code, _ := reason.CodeOf(err); code == reason.Diverged {
		return input.Usage(fmt.Errorf("data: %w; see docs/guides/member/operations.md to recover a member that diverged", err))
	}
	return err
}
