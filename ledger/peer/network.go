// Package peer connects the members of a consortium with mutual TLS 1.3, without a CA. It identifies a peer by
// comparing its TLS public key, byte for byte, with the keys in the member set. One TCP port carries several protocols,
// selected by ALPN. Members learn each other's addresses from signed announcements.
//
// Both ends of every connection have proved possession of their member's key, for the requested protocol.
// Network.Close closes all connections. The package never trusts an address or a name in a certificate, and never
// answers an unidentified peer.
package peer

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

// These are the ALPN protocol names.
const (
	Raft     = "quorate-raft/1" // the orderer of log 0; see RaftOf for later logs
	Exchange = "quorate-peer/1" // carries HTTP/1.1
)

// RaftOf returns the protocol name for the orderer of a log. Each log restarts its Raft terms and indexes, so its
// messages must not reach another log's orderer.
func RaftOf(log uint64) string {
	if log == 0 {
		return Raft
	}
	return fmt.Sprintf("%s/log-%d", Raft, log)
}

const (
	handshakeTimeout = 10 * time.Second // limit for a handshake, and again for Accept to take the connection
	maxHandshakes    = 64               // concurrent handshakes per client
	allHandshakes    = 1024             // concurrent handshakes of all clients
	maxAccepted      = 64               // open incoming connections per key of a member
	maxRefusals      = 10               // rejections logged per minute; the next logged one counts the suppressed ones
	// How long a connection with a retired key stays open, so that the peer learns of the change.
	retiredKeyGrace = time.Minute
	// The pause after a handshake, as a multiple of its work. Members need few, because their connections last.
	handshakePause = 19
	// How long a handshake may wait behind others of its client. A member's HTTP client stops dialling after 3 s.
	handshakePatience = 2 * time.Second
)

// Config configures a Network.
type Config struct {
	Members *ledger.MemberSet // required; pass later sets to Follow
	Earlier bool              // Members may be outdated, so New does not check Key against it
	Self    string            // this member's name; it need not be a member yet
	Key     crypto.Signer     // this member's TLS key: ECDSA P-256 or P-384, or Ed25519; safe for concurrent use
	Now     func() time.Time  // required
	Log     *slog.Logger      // required

	// More returns further keys, for the previous or a future member set. The network calls it whenever it lacks the
	// key that a set names. It must be safe for concurrent use, and may be nil.
	More func() []crypto.Signer

	// Next returns the TLS keys that wait for a rotation, which More must return too. See
	// [Network.UnauthenticatedClient] for their use. It must be safe for concurrent use, and may be nil.
	Next func() []crypto.Signer

	Channel ledger.Hash // the channel id, to which announcements are bound
	// Addresses maps member names to first guesses of the host:port where they listen for peers. Any may be missing.
	// The entry of Self is the address that this member announces.
	Addresses map[string]string
	Fixed     []string // the members whose entry in Addresses overrides their announcements
	URL       string   // what this member announces to clients; empty, or valid for ledger.CheckClientURL
}

// Network manages this member's connections to the other members of one channel. It is safe for concurrent use.
type Network struct {
	self             string
	channel          ledger.Hash
	addresses        map[string]string      // Config.Addresses
	fixed            map[string]bool        // Config.Fixed
	url              string                 // Config.URL
	certs            sync.Map               // certificates for this member's own keys, by SPKI
	more             func() []crypto.Signer // Config.More
	next             func() []crypto.Signer // Config.Next
	now              func() time.Time
	log              *slog.Logger
	handshakeTimeout time.Duration
	retiredKeyGrace  time.Duration
	silentAfter      time.Duration
	client           *http.Transport
	unauthenticated  *http.Transport
	refusals         logThrottle

	ctx  context.Context // ends with Close
	stop context.CancelFunc

	mu       sync.Mutex
	keys     map[string]string // member name -> SPKI of its TLS key in the newest set
	names    map[string]string // SPKI -> member name, for the newest set and the previous one
	followed *ledger.MemberSet // the set that keys comes from
	incoming map[string]string // member name -> SPKI, for the set passed to AllowPending
	missing  error             // the result of CheckOwnKey in the last call of FollowIf
	cert     tls.Certificate
	open     map[io.Closer]connInfo // everything that Close must close
	streams  map[string]*streams    // by ALPN name

	candidates map[string]Candidate // by SPKI; guarded by mu
	admitted   Candidate            // zero if there is none; guarded by mu

	// These maps are by member name, and mu guards them too.
	announced map[string]announced
	failed    map[string]string    // the address at which a connection last failed
	answered  map[string]time.Time // when the member last answered a request
	asked     map[string]time.Time // when the member last sent a request
}

// connInfo describes the other end of a connection. It is zero for a listener and during a handshake.
type connInfo struct {
	key      string // SPKI of the peer's authenticated key
	protocol string // ALPN name
	from     string // the member's name, for an incoming connection
	to       string // the member's name, for an outgoing connection
	address  string // the dialled host:port, for an outgoing connection
}

// New returns a Network. Unless cfg.Earlier is set, it returns ErrNoKey if cfg lacks the TLS key that the member set
// assigns to this member.
func New(cfg Config) (*Network, error) {
	if cfg.Members == nil || cfg.Key == nil || cfg.Now == nil || cfg.Log == nil {
		return nil, errors.New("peer: members, key, clock and log are required")
	}
	n := &Network{
		self:             cfg.Self,
		more:             cfg.More,
		next:             cfg.Next,
		addresses:        maps.Clone(cfg.Addresses),
		fixed:            map[string]bool{},
		url:              cfg.URL,
		channel:          cfg.Channel,
		silentAfter:      SilentAfter,
		announced:        map[string]announced{},
		failed:           map[string]string{},
		answered:         map[string]time.Time{},
		asked:            map[string]time.Time{},
		now:              cfg.Now,
		log:              cfg.Log,
		handshakeTimeout: handshakeTimeout,
		retiredKeyGrace:  retiredKeyGrace,
		open:             map[io.Closer]connInfo{},
		streams:          map[string]*streams{},
	}
	if err := n.configureAddresses(cfg.Fixed); err != nil {
		return nil, err
	}
	cert, spki, err := selfSigned(cfg.Key, cfg.Now())
	if err != nil {
		return nil, fmt.Errorf("peer: TLS key of %q: %w", cfg.Self, err)
	}
	n.cert = cert
	n.certs.Store(spki, cert)
	if err := n.follow(cfg.Members, nil); err != nil {
		return nil, err
	}
	if err := n.CheckOwnKey(cfg.Members); err != nil && !cfg.Earlier {
		return nil, err
	}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.client = n.transport(true)
	n.unauthenticated = n.transport(false)
	n.unauthenticated.DisableKeepAlives = true // never reuse an unauthenticated connection
	return n, nil
}

// configureAddresses checks n.addresses, and marks the fixed ones.
func (n *Network) configureAddresses(fixed []string) error {
	for name, address := range n.addresses {
		_, _, err := net.SplitHostPort(address)
		if name == n.self {
			err = ledger.CheckPeerAddress(address)
		}
		if err != nil {
			return fmt.Errorf("peer: address of %q: %w", name, err)
		}
	}
	for _, name := range fixed {
		if n.addresses[name] == "" {
			return fmt.Errorf("peer: the address of %q is fixed, but missing", name)
		}
		n.fixed[name] = true
	}
	return nil
}

// Follow switches to a new active member set. The argument before is the previous set, or nil.
//
// Outgoing connections require a member's current key. A key that is only in the previous set is still accepted on
// Exchange, so that its owner can learn of the change. After a minute, Follow closes the connections with such keys,
// except a removed member's on Exchange. If it returns ErrNoKey, it has switched anyway, and this member keeps
// presenting its previous key.
func (n *Network) Follow(set, before *ledger.MemberSet) error {
	if err := n.follow(set, before); err != nil {
		return err
	}
	n.retire()
	return n.CheckOwnKey(set)
}

// retire forgets the addresses of former members, and closes the connections with retired keys after a delay.
func (n *Network) retire() {
	time.AfterFunc(n.retiredKeyGrace, n.closeRetired)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forgetFormer()
}

// ErrNoKey means that this member lacks the TLS key that a member set assigns to it.
var ErrNoKey = errors.New("peer: no key")

// CheckOwnKey returns ErrNoKey if this member lacks the TLS key that set assigns to it. A node that is not in set needs
// no key.
func (n *Network) CheckOwnKey(set *ledger.MemberSet) error {
	row := set.ByName(n.self)
	if row == nil {
		return nil
	}
	if _, has := n.certs.Load(string(row.Keys[ledger.KeyTLS])); !has && !n.addOwnKey(row.Keys[ledger.KeyTLS]) {
		return fmt.Errorf("%w: the TLS key of %s in member set %d", ErrNoKey, n.self, set.Number)
	}
	return nil
}

// MissingKey returns a sentence for the node's owner if the last call of [Network.FollowIf] has failed with ErrNoKey,
// and otherwise "". That is no reason to stop, because one peer can show a signed set that never became active.
func (n *Network) MissingKey() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.missing == nil {
		return ""
	}
	return fmt.Sprintf("a peer shows that this member has newer keys than the node has (%v); restore a backup from after the rotation", n.missing)
}

// addOwnKey looks for a key among Config.More, and reports whether it has made a certificate for it. It presents that
// certificate from now on if the followed set names the key.
func (n *Network) addOwnKey(wanted []byte) bool {
	if n.more == nil {
		return false
	}
	for _, key := range n.more() {
		if spki, _ := x509.MarshalPKIXPublicKey(key.Public()); !bytes.Equal(spki, wanted) {
			continue
		}
		cert, spki, err := selfSigned(key, n.now())
		if err != nil {
			n.log.Error("cannot use the new TLS key", "err", err)
			return false
		}
		n.mu.Lock()
		n.certs.Store(spki, cert)
		if n.keys[n.self] == spki {
			n.cert = cert
		}
		n.mu.Unlock()
		return true
	}
	return false
}

// FollowIf is like Follow, for a set that may never have become active. It switches to the set so that the callback can
// ask its members. If the callback returns false, FollowIf switches back, unless Follow was called in the meantime. It
// reports whether the switch was kept.
func (n *Network) FollowIf(set, before *ledger.MemberSet, current func() bool) (bool, error) {
	missing := n.CheckOwnKey(set)
	n.mu.Lock()
	keys := n.keys
	names := n.names
	cert := n.cert
	followed := n.followed
	n.missing = missing
	n.mu.Unlock()
	if missing != nil {
		return false, missing
	}
	if err := n.follow(set, before); err != nil {
		return false, err
	}
	if current() {
		n.retire()
		return true, nil
	}
	n.mu.Lock()
	if n.followed == set {
		n.keys = keys
		n.names = names
		n.cert = cert
		n.followed = followed
	}
	n.mu.Unlock()
	n.closeRetired() // members of the rejected set may have connected in the meantime
	return false, nil
}

// closeRetired closes the connections whose keys are no longer allowed. A key may have been rotated because it was
// stolen.
func (n *Network) closeRetired() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c, m := range n.open {
		name := n.names[m.key]
		current := name != "" && n.keys[name] == m.key
		removed := name != "" && n.keys[name] == "" // Such a member may lack the last cosignatures.
		if m.key == "" || current || removed && m.protocol == Exchange || n.allowsCandidate(m) {
			continue
		}
		n.log.Info("closing a connection that uses a retired key", "peer", name, "protocol", m.protocol)
		_ = c.Close() // its user sees an error and reconnects if it still can
	}
}

// AllowPending also allows the members of a set that is not yet active on Exchange, because they may be needed before
// it activates. It replaces the set of the previous call. A nil set allows no extra members.
func (n *Network) AllowPending(set *ledger.MemberSet) {
	incoming := map[string]string{}
	if set != nil {
		for _, m := range set.Members {
			incoming[m.Name] = string(m.Keys[ledger.KeyTLS])
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.incoming = incoming
}

func (n *Network) follow(set, before *ledger.MemberSet) error {
	keys := map[string]string{}
	names := map[string]string{}
	for _, m := range set.Members {
		key := string(m.Keys[ledger.KeyTLS])
		if other, twice := names[key]; twice || key == "" {
			return fmt.Errorf("peer: TLS key of %q is missing or the same as that of %q", m.Name, other)
		}
		keys[m.Name] = key
		names[key] = m.Name
	}
	if before != nil {
		for _, m := range before.Members {
			if key := string(m.Keys[ledger.KeyTLS]); names[key] == "" {
				names[key] = m.Name
			}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if cert, has := n.certs.Load(keys[n.self]); has {
		n.cert = cert.(tls.Certificate)
	}
	n.keys = keys
	n.names = names
	n.followed = set
	return nil
}

// Close closes the listener that was passed to Serve, and all incoming and outgoing connections. No new connection can
// be opened afterwards.
func (n *Network) Close() error {
	n.stop()
	n.mu.Lock()
	open := n.open
	n.open = nil
	n.mu.Unlock()
	var errs []error
	for c := range open { // close below TLS, so that a peer that does not read cannot delay it
		if err := c.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	n.client.CloseIdleConnections()
	return errors.Join(errs...)
}

// track registers c to be closed by Close. It returns false after Close.
func (n *Network) track(c io.Closer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		return false
	}
	n.open[c] = connInfo{}
	return true
}

func (n *Network) forget(c io.Closer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.open, c)
}
