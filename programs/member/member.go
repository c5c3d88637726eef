// Package member assembles a member's process from its configuration: a node for each channel, the HTTP API, the OCSP
// responder, health checks and metrics.
package member

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// nodeKeys holds the six private keys that a node uses. The node never has the member's governance key.
type nodeKeys struct {
	Log, Cosigning, Block crypto.Signer // Ed25519
	tls, Responder        crypto.Signer
	mldsa                 crypto.Signer
	more                  *nodeKeys // the NAME.next.key files; any of them may be missing
}

// nodePurposes lists the purposes of the keys in nodeKeys.
var nodePurposes = []uint64{ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS, ledger.KeyResponder, ledger.KeyMLDSA}

// ReadKeys reads a node's keys from dir, with any next keys for a rotation. The log determines which of them are
// active.
func ReadKeys(dir string) (*nodeKeys, error) {
	k := nodeKeys{more: &nodeKeys{}}
	for _, purpose := range nodePurposes {
		now, next := bootstrap.KeyFiles(dir, purpose)
		if err := k.read(now, purpose); err != nil {
			return nil, err
		}
		if err := k.more.read(next, purpose); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return &k, nil
}

func (k *nodeKeys) read(path string, purpose uint64) error {
	key, err := keystore.Open(path)
	if err != nil {
		return err
	}
	switch purpose { // All other purposes require Ed25519.
	case ledger.KeyTLS:
		k.tls = key
		return nil
	case ledger.KeyResponder:
		k.Responder = key
		return nil
	case ledger.KeyMLDSA:
		k.mldsa = key
		return nil
	}
	if _, ok := key.Public().(ed25519.PublicKey); !ok {
		return fmt.Errorf("%s is not an Ed25519 key", filepath.Base(path))
	}
	switch purpose {
	case ledger.KeyLog:
		k.Log = key
	case ledger.KeyCosigning:
		k.Cosigning = key
	case ledger.KeyBlock:
		k.Block = key
	}
	return nil
}

// ResponderIn returns the current or next responder key, whichever matches the member's entry in a member set.
func (k *nodeKeys) ResponderIn(m *ledger.Member) (crypto.Signer, error) {
	for _, key := range []crypto.Signer{k.Responder, k.more.Responder} {
		if key == nil {
			continue
		}
		if spki, err := ca.SPKI(key.Public()); err == nil && bytes.Equal(spki, m.Keys[ledger.KeyResponder]) {
			return key, nil
		}
	}
	return nil, fmt.Errorf("%w: the responder key of %s", node.ErrKeys, m.Name)
}

// check returns an error, and the name of the key's file, if one of the keys in a member's entry cannot sign. A replica
// has no entry.
func (k *nodeKeys) check(row *ledger.Member) (file string, err error) {
	if row == nil {
		return bootstrap.MemberKeys[ledger.KeyResponder], keystore.Check(k.Responder)
	}
	for _, keys := range []*nodeKeys{k, k.more} {
		for purpose, key := range []crypto.Signer{ledger.KeyLog: keys.Log, ledger.KeyCosigning: keys.Cosigning, ledger.KeyBlock: keys.Block,
			ledger.KeyTLS: keys.tls, ledger.KeyResponder: keys.Responder} {
			if key == nil {
				continue
			}
			if spki, _ := ca.SPKI(key.Public()); !bytes.Equal(spki, row.Keys[uint64(purpose)]) {
				continue // After a rotation, the old key may be deleted.
			}
			if err := keystore.Check(key); err != nil {
				return bootstrap.MemberKeys[uint64(purpose)], err
			}
		}
	}
	return "", nil
}

// MemberConfig holds the settings for [Start].
type MemberConfig struct {
	Name         string
	Data         string // the main channel's data directory
	GenesisBlock []byte
	Keys         *nodeKeys
	// Certificate returns the OCSP responder certificate for key in DER, and renews it if necessary. The member calls
	// it periodically.
	Certificate func(now time.Time, key crypto.Signer) ([]byte, error)
	ocsp        OCSPConfig
	Listen      string            // host:port for clients; port 0 picks a free one
	Channels    string            // directory of further channels; "" runs none
	Peers       net.Listener      // accepts peer connections; nil for a sole member
	Addresses   map[string]string // peer addresses, by member name
	followers   int               // change feed followers per address; 0 means the default
	Settings    daemon.Settings   // the monitor, TLS, proxies and limits
	MainNodes   []record.Reader   // for a private channel: the nodes of the main channel
	hosts       []string          // for a private channel: see Config.URLs
	replica     *replica          // nil for a member
	logWaiting  bool              // log the members that the node is waiting for
	NoConsole   bool              // turns the web console and its index off
	Now         func() time.Time  // the member's clock, for everything except timeouts
	Log         *slog.Logger
}

// A Member is a running member or replica, with a node for each of its channels and the HTTP servers for clients.
type Member struct {
	cfg       MemberConfig
	Name      string
	port      *peer.Port // shared by the peers of all channels; nil for a sole member
	first     *Channel   // the main channel, which creates the others
	Node      *node.Node // the main channel's node
	Listeners *listeners
	gate      *gate          // nil unless the node runs a private channel
	further   *further       // nil until Attend is called
	URL       string         // base URL of the main channel for clients
	Daemon    *daemon.Daemon // the client listeners and the monitor; it fails with the peer port or the main node

	executions node.ExecutionLock // shared by the nodes of all channels
}

// Start starts a member's main channel and returns once it serves clients. While the node waits for a quorum, the
// client address answers only /healthz and /readyz. Call [Member.WatchChannels] to start the further channels.
func Start(ctx context.Context, cfg MemberConfig) (*Member, error) {
	cfg.Log = cfg.Log.With("member", cfg.Name)
	first, err := NewChannelOf(cfg.GenesisBlock)
	if err != nil {
		return nil, err
	}
	first.Data, first.replica = cfg.Data, cfg.replica
	m := &Member{cfg: cfg, Name: cfg.Name, first: first, gate: newGate(first, cfg)}
	m.Listeners = &listeners{m: m, capacity: api.NewCapacity(cfg.followers), pages: share.NewDividedSlots(maxConsolePages, 4)}
	if m.Daemon, err = daemon.New(cfg.Settings, daemon.Options{Log: cfg.Log, Now: cfg.Now, Ready: health(m.Listeners.channels)}); err != nil {
		return nil, err
	}
	m.monitor()
	if r := cfg.replica; r != nil {
		m.Listeners.capacity.LimitForwarding(r.forwards)
		r.policy.Monitor(m.Daemon)
		m.Daemon.Go(r.policy.Run)
	}
	m.Daemon.Start()
	if cfg.Peers != nil {
		m.port = peer.NewPort(cfg.Now, cfg.Log)
		go func() { m.Daemon.Fail(m.port.Serve(cfg.Peers)) }()
	}
	m.first.setStarting(starting{member: m.Name})
	m.Listeners.mu.Lock()
	own, err := m.Listeners.open(cfg.Listen)
	m.Listeners.mu.Unlock()
	if err != nil {
		return nil, errors.Join(err, m.Listeners.stop(), m.closePort())
	}
	m.URL = own.url
	if err := m.Listeners.addChannel(m.first); err != nil {
		return nil, errors.Join(err, m.Listeners.stop(), m.closePort())
	}
	if cfg.logWaiting {
		go m.logWaiting(m.Daemon.Stopping())
	}
	if m.Node, err = m.startChannel(ctx, m.first, cfg.Log); err != nil {
		return nil, errors.Join(err, m.Listeners.stop(), m.closePort())
	}
	if err := m.serve(ctx); err != nil {
		return nil, errors.Join(err, m.Listeners.stop(), m.Node.Close(), m.closePort())
	}
	return m, nil
}

func (m *Member) closePort() error {
	if m.port == nil {
		return nil
	}
	return m.port.Close()
}

// serve starts to serve the main channel at the member's own address.
func (m *Member) serve(ctx context.Context) (err error) {
	var row *ledger.Member
	if r := m.cfg.replica; r != nil {
		r.Node, err = m.Node, m.cfg.Keys.checkNotMembers(ctx, m.Node)
	} else {
		row, err = awaitRow(ctx, m.Node, m.Name)
	}
	if err != nil {
		return err
	}
	m.first.setRunning(m.Node, row)
	if err := m.Listeners.updateRoutes(m.first); err != nil {
		return err
	}
	if row != nil {
		go m.followResponderKey(m.Daemon.Stopping(), m.first, m.Node)
	}
	if m.first.Private() {
		m.Daemon.Go(func(ctx context.Context) { m.relayProofs(ctx, m.first, m.cfg.MainNodes...) })
	}
	go func() {
		if err := m.Node.Failure(m.Daemon.Stopping()); err != nil {
			m.Daemon.Fail(err)
		}
	}()
	return nil
}

// followResponderKey switches a channel to the new responder key whenever a member set changes that key. It runs until ctx ends.
func (m *Member) followResponderKey(ctx context.Context, c *Channel, n *node.Node) {
	for {
		changed := n.Changed()
		row, err := rowNow(ctx, n, m.Name)
		if before := c.currentRow(); err == nil && row != nil && !bytes.Equal(row.Keys[ledger.KeyResponder], before.Keys[ledger.KeyResponder]) {
			c.setRunning(n, row)
			if err = m.Listeners.reloadKeys(c); err == nil {
				m.cfg.Log.Warn("switched to the responder key of the new member set", "channel", c.Name)
			} else {
				c.setRunning(n, before) // Retry at the next change.
			}
		}
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Error("cannot switch to the new responder key; still using the previous one", "channel", c.Name, "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// awaitRow waits until the current member set contains the named member, and returns its entry.
func awaitRow(ctx context.Context, n *node.Node, name string) (*ledger.Member, error) {
	for {
		changed := n.Changed()
		if m, err := rowNow(ctx, n, name); err != nil || m != nil {
			return m, err
		}
		select {
		case <-changed: // The node is catching up.
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// rowNow returns a member's entry in the current member set, or nil if it has none.
func rowNow(ctx context.Context, n *node.Node, name string) (*ledger.Member, error) {
	for rec, err := range n.Records(ctx, record.KindChannel, nil, nil) {
		var ch record.Channel
		if err == nil {
			err = ledger.Decode(rec.Value, &ch)
		}
		if err != nil {
			return nil, err
		}
		set, err := ledger.ParseMemberSet(ch.MemberSet)
		if err != nil {
			return nil, fmt.Errorf("parsing the current member set: %w", err)
		}
		return set.ByName(name), nil
	}
	return nil, nil
}

// Stop stops accepting requests, waits for those in progress, and then closes the nodes.
func (m *Member) Stop() error {
	m.Daemon.Fail(nil) // wakes a caller that waits for the member to end
	err := m.Listeners.stop()
	if m.further != nil {
		err = errors.Join(err, m.further.close())
	}
	return errors.Join(err, m.Node.Close(), m.closePort())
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
	case errors.Is(err, node.ErrNotInitialised):
		return input.Usage(fmt.Errorf("data: %w; run quorate init if this member has never run, or quorate recover if it lost its data", err))
	case errors.Is(err, node.ErrKeys), errors.Is(err, node.ErrRemoved), errors.Is(err, node.ErrPlatform), errors.Is(err, node.ErrMemberData):
		return input.Usage(err)
	case errors.Is(err, layout.ErrDamaged):
		return input.Usage(fmt.Errorf("data: %w; run quorate fsck for details, and see docs/guides/member/operations.md to recover", err))
	case errors.Is(err, node.ErrRolledBack):
		return input.Usage(fmt.Errorf("data: %w; make sure that no copy of this member is running, move the directory away and run quorate recover", err))
	}
	if code, _ := reason.CodeOf(err); code == reason.Diverged {
		return input.Usage(fmt.Errorf("data: %w; see docs/guides/member/operations.md to recover a member that diverged", err))
	}
	return err
}
