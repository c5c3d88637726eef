// Package devnet runs all members of a consortium in one process, for development, demos, tests and benchmarks.
package devnet

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// ShareProcessors raises GOMAXPROCS for a process that runs several members, unless the environment sets it. A write
// that waits for the disk briefly occupies one of Go's processors, which would stall the other members. With four
// members on two cores, this cuts the time to publish a certificate from 18 ms to 11 ms.
func ShareProcessors(members int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(runtime.NumCPU(), 4*members))
	}
}

// A Consortium is a bootstrapped directory whose members can be started in this process.
type Consortium struct {
	Dir          string
	GenesisBlock []byte
	Now          func() time.Time // the members' clock; it may be replaced before Start
	NoConsole    bool             // turns the members' consoles off; it may be set before Start
	Monitor      bool             // gives each member a monitor on a free port; it may be set before Start
	firstMembers *ledger.MemberSet
	Set          *ledger.MemberSet       // the newest member set that is active on a local node
	local        []ledger.Member         // the members of Set that run in this process
	listen       map[string]net.Listener // peer listeners that no member has taken yet
	addresses    map[string]string       // peer addresses, by member name
	log          *slog.Logger
	mainNodes    []record.Reader // for a further channel

	renewing   sync.Mutex      // guards responders and the file of responder certificates
	responders []crypto.Signer // OCSP responder keys, in the order of the local members
}

// Open reads a consortium's directory and reserves a free loopback port for each member's peer connections. It renews
// the responder certificates if necessary, and restores a missing trust policy.
func Open(dir string, log *slog.Logger) (*Consortium, error) {
	c := &Consortium{
		Dir:       dir,
		Now:       member.Clock,
		listen:    map[string]net.Listener{},
		addresses: map[string]string{},
		log:       log,
	}
	var err error
	if c.GenesisBlock, err = os.ReadFile(filepath.Join(dir, bootstrap.GenesisName)); err != nil {
		return nil, err
	}
	if c.firstMembers, err = bootstrap.GenesisMembers(c.GenesisBlock); err != nil {
		return nil, err
	}
	if c.Set, err = newestSet(dir, c.firstMembers, log); err != nil {
		return nil, err
	}
	c.local = LocalMembers(c.firstMembers, c.Set, log)
	if c.responders, err = bootstrap.ResponderKeys(dir, c.local); err != nil {
		return nil, err
	}
	if err := bootstrap.RenewResponders(dir, bootstrap.NamesOf(c.local), c.responders, time.Now()); err != nil {
		return nil, err
	}
	policy := filepath.Join(dir, bootstrap.PolicyName)
	// Clients can follow later member sets from the initial policy.
	if _, err := os.Stat(policy); errors.Is(err, fs.ErrNotExist) {
		if err := bootstrap.ReplaceFile(policy, bootstrap.FirstPolicy(c.firstMembers, time.Now())); err != nil {
			return nil, err
		}
	}
	for _, m := range c.local {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.listen[m.Name], c.addresses[m.Name] = l, l.Addr().String()
	}
	return c, nil
}

// close releases the peer ports that no member has taken.
func (c *Consortium) close() error {
	var errs []error
	for _, l := range c.listen {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}

// peerListener returns the listener reserved for a member, or listens on the same address again after a restart.
func (c *Consortium) peerListener(name string) (net.Listener, error) {
	if l := c.listen[name]; l != nil {
		delete(c.listen, name)
		return l, nil
	}
	return net.Listen("tcp", c.addresses[name])
}

// PortsFrom splits the address of the first member into host and port. The other members use the following ports. Port
// 0 gives each member a free port.
func PortsFrom(listen string) (host string, first int, err error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "", 0, input.Usage(fmt.Errorf("--listen: %w", err))
	}
	if first, err = net.LookupPort("tcp", port); err != nil {
		return "", 0, input.Usage(fmt.Errorf("--listen: %w", err))
	}
	if first > 65536-ledger.MaxMembers {
		return "", 0, input.Usage(fmt.Errorf("--listen %s: the port is too high, because the members use up to %d "+
			"consecutive ports", listen, ledger.MaxMembers))
	}
	return host, first, nil
}

// portOf returns the client port of the member with the given number, or 0 for any free port.
func portOf(first int, number uint64) int {
	if first == 0 {
		return 0
	}
	return first + int(number) - 1
}

// Start starts the local members and returns when all serve clients. They start concurrently, because each waits for a
// quorum. listen is the address of the first member, as for [PortsFrom].
func (c *Consortium) Start(ctx context.Context, listen string) ([]*member.Member, error) {
	host, base, err := PortsFrom(listen)
	if err != nil {
		return nil, err
	}
	ShareProcessors(len(c.local))
	members, errs := make([]*member.Member, len(c.local)), make([]error, len(c.local))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for i, m := range c.local {
		at := portOf(base, m.Number)
		l, err := c.peerListener(m.Name)
		if err != nil {
			errs[i] = err
			cancel()
			break
		}
		wg.Go(func() {
			members[i], errs[i] = c.startMember(ctx, m, net.JoinHostPort(host, fmt.Sprint(at)), l)
			if errors.Is(errs[i], node.ErrRemoved) {
				c.log.Warn("not starting a member that was removed", "member", m.Name)
				errs[i] = nil
				return
			}
			if errors.Is(errs[i], node.ErrNotInitialised) {
				errs[i] = fmt.Errorf("%w; recreate it with quorate node recover --dir %s --member %s",
					errs[i], c.Dir, m.Name)
			}
			if errs[i] != nil {
				cancel() // The others may be waiting for this member.
			}
		})
	}
	wg.Wait()
	var cause error
	for _, err := range errs {
		if err != nil && (cause == nil || errors.Is(cause, context.Canceled)) {
			cause = err
		}
	}
	if cause != nil {
		return nil, errors.Join(cause, member.StopAll(members), c.close())
	}
	return slices.DeleteFunc(members, func(m *member.Member) bool { return m == nil }), nil
}

// Rejoin recovers and starts a member whose data directory is gone.
func (c *Consortium) Rejoin(ctx context.Context, name, listen string) (*member.Member, error) {
	if err := bootstrap.Recover(c.Dir, name, c.GenesisBlock); err != nil {
		return nil, err
	}
	l, err := c.peerListener(name)
	if err != nil {
		return nil, err
	}
	return c.startMember(ctx, *c.Set.ByName(name), listen, l)
}

// Restart stops a member, calls meanwhile, and starts the member again. It keeps the member's peer port reserved.
func (c *Consortium) Restart(
	ctx context.Context, m *member.Member, listen string, meanwhile func(),
) (*member.Member, error) {
	if err := m.Stop(); err != nil {
		return nil, err
	}
	l, err := c.peerListener(m.Name)
	if err != nil {
		return nil, err
	}
	meanwhile()
	return c.startMember(ctx, *c.Set.ByName(m.Name), listen, l)
}

func (c *Consortium) startMember(
	ctx context.Context, m ledger.Member, listen string, peers net.Listener,
) (*member.Member, error) {
	keys, err := member.ReadKeys(filepath.Join(c.Dir, "orgs", m.Name))
	if err != nil {
		return nil, err
	}
	// All services, commands and load generators share the loopback address, so the default rate would be too low.
	settings := daemon.Settings{Limits: daemon.Limits{ClientRate: 1_000_000}}
	if c.Monitor {
		settings.Monitor = "127.0.0.1:0"
	}
	return member.Start(ctx, member.MemberConfig{
		Name:         m.Name,
		Data:         filepath.Join(c.Dir, "nodes", m.Name),
		GenesisBlock: c.GenesisBlock,
		Keys:         keys,
		Certificate:  func(now time.Time, key crypto.Signer) ([]byte, error) { return c.certificate(m.Name, now, key) },
		Listen:       listen,
		Peers:        peers,
		Addresses:    c.addresses,
		Fixed:        bootstrap.NamesOf(c.local), // Their ports change at each start.
		Now:          c.Now,
		Log:          c.log,
		Settings:     settings,
		NoConsole:    c.NoConsole,
		MainNodes:    c.mainNodes,
	})
}

// certificate returns a member's responder certificate for key. If one certificate needs renewal, all are renewed.
func (c *Consortium) certificate(name string, now time.Time, key crypto.Signer) ([]byte, error) {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	names := bootstrap.NamesOf(c.local)
	i := slices.Index(names, name)
	c.responders[i] = key
	if err := bootstrap.RenewResponders(c.Dir, names, c.responders, now); err != nil {
		return nil, err
	}
	ders, err := bootstrap.ReadResponders(filepath.Join(c.Dir, bootstrap.ResponderName))
	if err != nil {
		return nil, err
	}
	return ders[i], nil
}
