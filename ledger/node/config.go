package node

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/state"
)

// Config configures a node. A replica needs only FS, Dir, Genesis, Engines, Now, Log and Part.
type Config struct {
	FS      vfs.FS // file system for everything that the node writes
	Dir     string // the node's own directory
	Genesis []byte // the signed genesis block
	Member  string // this member's name

	// Engines run admission rules and contracts. Only Init and Restore do not require them.
	Engines state.Engines

	// ForReplica makes Rebuild fill the directory of a replica.
	ForReplica bool

	// These three are Ed25519 keys. If one fails, the node waits for it, as it waits for a disk that hangs.
	LogKey       crypto.Signer // signs checkpoints under the origin's name
	CosigningKey crypto.Signer // cosigns checkpoints
	BlockKey     crypto.Signer // signs block headers

	// MLDSAKeys are this member's ML-DSA-44 keys. A node with an empty list takes no part in post-quantum checkpoints.
	MLDSAKeys []crypto.Signer

	// MoreKeys returns this member's keys for future or previous member sets, for any purposes. The active member set
	// determines which keys sign. The node calls it whenever it lacks a key, so a new key needs no restart. It must be
	// safe for concurrent use, and may be nil.
	MoreKeys func() []crypto.Signer

	Now func() time.Time // the clock; required
	Log *slog.Logger     // required

	// Storage opens Raft's stores. It is required only if FS is not the real disk.
	Storage func(dir string) (order.Storage, error)

	Network *peer.Network // connections to the other members; the node serves and closes it
	Listen  net.Listener  // listener for peers; a sole member needs none
	// Heartbeat is how long a member waits without hearing from the leader before it starts an election. The default is
	// 1 s.
	Heartbeat time.Duration
	// Entries is the number of Raft entries after which the orderer compacts its log. A member that lags further
	// catches up from tiles. The default is 512.
	Entries uint64

	// Part is the number of log entries that the node applies at a time when it catches up or restores. Memory use
	// grows with it. The default is 32,768.
	Part int

	// Rejoin makes Init prepare the recovery of a member that has lost its directory but kept its keys. The node
	// neither signs nor votes until it has learned from enough peers what its keys signed, and has caught up.
	//
	// Recovery is unsafe if another copy of the member is still running. In that case, rotate the member's keys.
	Rejoin bool

	// AcceptedDecision returns the log index up to which a candidate's owner has accepted the members' decisions. The
	// node asks before each attempt to join, and waits while there is a later one. If it is nil, the node accepts all.
	AcceptedDecision func() uint64

	// Seen is the newest member set that something outside Dir shows. A sole member that is behind it signs nothing,
	// because its directory is an old copy that would fork the log.
	Seen Sighting

	// Patience is how long an accepted transaction may wait before this member asks for another leader. Once an account
	// has waited six times as long, the member lets statuses go stale. The default is 10 s.
	Patience time.Duration

	// ContestedAfter is how long a log may be stuck with two blocks at one height before this member asks to seal it
	// (default 10 s). StuckAfter is the same limit for any other cause (default 10 min). OpenAfter is how long the next
	// log may take to open (default 5 s), and doubles after each failed attempt. With less than a few seconds, members
	// mistake a slow network for a dishonest leader.
	ContestedAfter, StuckAfter, OpenAfter time.Duration

	Resign time.Duration // interval for renewing the last cosignature; default 30 s
	Tick   time.Duration // interval for periodic work; default 1 s

	// WrapExchange wraps the transport for requests to peers, so that tests can alter them.
	WrapExchange func(http.RoundTripper) http.RoundTripper

	dial   func(log uint64, dial dialFunc) dialFunc // lets tests alter the leader's Raft traffic
	orders func(order.App) order.App                // lets tests alter how the leader builds blocks
	facts  func(state.Facts) state.Facts            // lets tests watch or break the validation of transactions

	intBits         int  // lets tests pretend to be a 32-bit build
	distrustsItself bool // lets tests make statuses stale with a sole member and a manual clock
}

// dialFunc connects to a member's orderer.
type dialFunc = func(ctx context.Context, member string) (net.Conn, error)

// ErrNotInitialised means that the directory was never initialised or was wiped. A wiped member must recover with
// Config.Rejoin, and must not start from scratch with the same keys.
var ErrNotInitialised = final.ErrNotInitialised

// ErrPlatform means that this build cannot run a node.
var ErrPlatform = errors.New("a node needs a 64-bit system")

// checkPlatform refuses a build whose int has fewer than 64 bits. Sizes overflow at different values there, so the
// member could reach other results than its peers and cosign them.
func checkPlatform(intBits int) error {
	if intBits < 64 {
		return fmt.Errorf("%w, but this is a %d-bit build; install the build for amd64 or arm64", ErrPlatform, intBits)
	}
	return nil
}

// check returns why no node can run with this build and configuration, or nil.
func (cfg *Config) check() error {
	if err := checkPlatform(cmp.Or(cfg.intBits, strconv.IntSize)); err != nil {
		return err
	}
	return cfg.Engines.Check()
}

// moreKeys returns the result of MoreKeys, if that is set.
func (cfg *Config) moreKeys() []crypto.Signer {
	if cfg.MoreKeys == nil {
		return nil
	}
	return cfg.MoreKeys()
}

// resendInterval returns the pause before the backlog is checked and sent to the leader again: 2 s by default.
func (cfg *Config) resendInterval() time.Duration { return min(cfg.Patience/5, 2*time.Second) }

// blockTime returns the time that a block proposed now would have.
func (cfg *Config) blockTime(head *state.State) ledger.Millis {
	return max(ledger.MillisOf(cfg.Now()), head.Channel().Time+1)
}
