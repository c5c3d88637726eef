// Package server assembles a member's process from its configuration: a node for each channel, the HTTP API, the OCSP
// responder, health checks and metrics.
package server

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
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/peer"
)

// nodeKeys are the keys that a member's node uses. The sixth, for governance, is its people's.
type nodeKeys struct {
	Log, Cosigning, Block ed25519.PrivateKey
	tls, Responder        crypto.Signer
	more                  *nodeKeys // of the next member set, or of the one before: NAME.next.key; any may be missing
}

// nodePurposes are the purposes of nodeKeys.
var nodePurposes = []uint64{ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock, ledger.KeyTLS, ledger.KeyResponder}

// ReadKeys reads a member's keys, and those of the next member set that are there. Which are in force the log says.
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
	key, err := ca.ReadSigner(path)
	if err != nil {
		return err
	}
	switch purpose { // a member set's keys of these purposes are Ed25519
	case ledger.KeyTLS:
		k.tls = key
		return nil
	case ledger.KeyResponder:
		k.Responder = key
		return nil
	}
	own, ok := key.(ed25519.PrivateKey)
	if !ok {
		return fmt.Errorf("%s is no Ed25519 key", filepath.Base(path))
	}
	switch purpose {
	case ledger.KeyLog:
		k.Log = own
	case ledger.KeyCosigning:
		k.Cosigning = own
	case ledger.KeyBlock:
		k.Block = own
	}
	return nil
}

// ResponderIn is the responder key that a member set gives a member.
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

// MemberConfig is what a member is started with, whoever starts it.
type MemberConfig struct {
	Name         string
	Data         string // the node's directory
	GenesisBlock []byte
	Keys         *nodeKeys
	// Certificate is the DER of the OCSP responder's certificate over a key, renewed when it must be. It is asked for
	// again while the member runs.
	Certificate func(now time.Time, key crypto.Signer) ([]byte, error)
	ocsp        OCSPConfig
	Listen      string            // host:port for users; port 0: any free one
	Channels    string            // directory of further channels; "": none are run
	Peers       net.Listener      // for peers; nil for a member alone
	Addresses   map[string]string // member name -> host:port for peers
	followers   int               // of the change feed, for each address; 0: the default
	proxied     bool              // no address is held to a share
	logWaiting  bool              // log the members that the node is waiting for
	NoConsole   bool              // turns the web console and its index off
	Now         func() time.Time  // the member's only clock; deadlines apart, which are measured
	Log         *slog.Logger
}

// Member is one running member: a node for each of its channels, and the servers that answer users.
type Member struct {
	cfg     MemberConfig
	Name    string
	port    *peer.Port // of its peers, on all channels; nil for a member alone
	first   *Channel   // the consortium's first channel, which decides about the others
	Node    *node.Node // of that
	Faces   *faces
	further *further   // nil: not attended to
	URL     string     // where the first channel's users are answered
	Done    chan error // why the member cannot go on: a server's end, the port's, or the first channel's node's
}

// Start boots a member: the listener for users, the first channel's node (recovery, peers, orderer), responder.
// Before a quorum is there users are told no more than what the node waits for. Further channels come by attend.
func Start(ctx context.Context, cfg MemberConfig) (*Member, error) {
	cfg.Log = cfg.Log.With("member", cfg.Name)
	first, err := NewChannelOf(cfg.GenesisBlock)
	if err != nil {
		return nil, err
	}
	first.Data = cfg.Data
	m := &Member{cfg: cfg, Name: cfg.Name, Done: make(chan error, 1), first: first}
	m.Faces = &faces{m: m, capacity: api.NewCapacity(cfg.followers, cfg.proxied), pages: share.Parted(maxConsolePages, 4, cfg.proxied)}
	if cfg.Peers != nil {
		m.port = peer.NewPort(cfg.Now, cfg.Log)
		go func() { m.ends(m.port.Serve(cfg.Peers)) }()
	}
	m.first.starts(starting{member: m.Name})
	own, err := m.Faces.open(cfg.Listen)
	if err != nil {
		return nil, errors.Join(err, m.closePort())
	}
	m.URL = own.url
	if err := m.Faces.expect(m.first); err != nil {
		return nil, errors.Join(err, m.Faces.stop(), m.closePort())
	}
	if cfg.logWaiting {
		go m.logWaiting(own.stopping)
	}
	if m.Node, err = m.startChannel(ctx, m.first, cfg.Log); err != nil {
		return nil, errors.Join(err, m.Faces.stop(), m.closePort())
	}
	if err := m.serve(ctx, own); err != nil {
		return nil, errors.Join(err, m.Faces.stop(), m.Node.Close(), m.closePort())
	}
	return m, nil
}

func (m *Member) closePort() error {
	if m.port == nil {
		return nil
	}
	return m.port.Close()
}

// serve answers users of the first channel at the member's own address.
func (m *Member) serve(ctx context.Context, own *face) error {
	row, err := rowInForce(ctx, m.Node, m.Name)
	if err != nil {
		return err
	}
	m.first.runs(m.Node, row)
	if err := m.Faces.show(m.first); err != nil {
		return err
	}
	go m.follow(own.stopping, m.first, m.Node)
	go func() {
		if err := m.Node.Failure(own.stopping); err != nil {
			m.ends(err)
		}
	}()
	return nil
}

// follow has a channel answer by the responder key that the set in force gives this member, whichever that was when the
// channel began to run, until ctx ends.
func (m *Member) follow(ctx context.Context, c *Channel, n *node.Node) {
	for {
		changed := n.Changed()
		row, err := rowNow(ctx, n, m.Name)
		if before := c.inForce(); err == nil && row != nil && !bytes.Equal(row.Keys[ledger.KeyResponder], before.Keys[ledger.KeyResponder]) {
			c.runs(n, row)
			if err = m.Faces.again(c); err == nil {
				m.cfg.Log.Warn("answers are signed by the responder key of a new member set", "channel", c.Name)
			} else {
				c.runs(n, before) // so that it is tried again at the next change
			}
		}
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Error("following the member set: what is asked is answered as before", "channel", c.Name, "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// rowInForce is this member's row in the member set in force, once there is one.
func rowInForce(ctx context.Context, n *node.Node, name string) (*ledger.Member, error) {
	for {
		changed := n.Changed()
		if m, err := rowNow(ctx, n, name); err != nil || m != nil {
			return m, err
		}
		select {
		case <-changed: // it catches up
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// rowNow is a member's row in the member set in force; nil when it has none.
func rowNow(ctx context.Context, n *node.Node, name string) (*ledger.Member, error) {
	for rec, err := range n.Records(ctx, ledger.RecordChannel, nil, nil) {
		var ch ledger.ChannelRecord
		if err == nil {
			err = ledger.Decode(rec.Value, &ch)
		}
		if err != nil {
			return nil, err
		}
		set, err := ledger.ParseMemberSet(ch.MemberSet)
		if err != nil {
			return nil, err
		}
		return set.ByName(name), nil
	}
	return nil, nil
}

// ends tells whoever runs the member why it cannot go on. The first reason is enough.
func (m *Member) ends(err error) {
	select {
	case m.Done <- err:
	default:
	}
}

// Stop takes no new requests, lets the ones at hand end, then closes the nodes.
func (m *Member) Stop() error {
	err := m.Faces.stop()
	if m.further != nil {
		err = errors.Join(err, m.further.close())
	}
	return errors.Join(err, m.Node.Close(), m.closePort())
}

// StopAll stops members side by side.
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

// ExplainOpen says what to do about a directory that no start can help.
func ExplainOpen(err error) error {
	switch {
	case errors.Is(err, node.ErrNotInitialised):
		return input.Usage(fmt.Errorf("data: %w; quorate init makes it for a member that never ran, quorate recover for one that lost it", err))
	case errors.Is(err, node.ErrKeys), errors.Is(err, node.ErrRemoved):
		return input.Usage(err)
	case errors.Is(err, layout.ErrDamaged):
		return input.Usage(fmt.Errorf("data: %w; quorate fsck says what else is, and docs/guides/member/operations.md how the member comes back", err))
	case errors.Is(err, node.ErrRolledBack):
		return input.Usage(fmt.Errorf("data: %w; unless a copy of this member runs, move it away and quorate recover", err))
	}
	if code, _ := reason.CodeOf(err); code == reason.Diverged {
		return input.Usage(fmt.Errorf("data: %w; docs/guides/member/operations.md says how a member that diverged comes back", err))
	}
	return err
}
