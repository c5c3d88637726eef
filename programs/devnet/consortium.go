// Package devnet runs all members of a consortium in one process, for development, demos, tests and benchmarks.
package devnet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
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
	Now          func() time.Time        // the members' clock; it may be replaced before Start
	NoConsole    bool                    // turns the members' consoles off; it may be set before Start
	Monitor      bool                    // gives each member a monitor on a free port; it may be set before Start
	Set          *ledger.MemberSet       // the first member set
	local        []ledger.Member         // the members of Set whose folders are in Dir
	listen       map[string]net.Listener // peer listeners that no member has taken yet
	addresses    map[string]string       // peer addresses, by member name
	log          *slog.Logger
}

// Open reads a consortium's directory and reserves a free loopback port for each member's peer connections. It restores
// a missing trust policy. A member that has left may have removed its folder, and one that joined later runs by itself.
func Open(dir string, log *slog.Logger) (*Consortium, error) {
	first, err := member.ReadGenesis(filepath.Join(dir, bootstrap.GenesisName))
	if err != nil {
		return nil, err
	}
	c := &Consortium{Dir: dir, GenesisBlock: first.GenesisBlock, Set: first.Set, Now: time.Now, log: log,
		listen: map[string]net.Listener{}, addresses: map[string]string{}}
	policy := filepath.Join(dir, bootstrap.PolicyName)
	// Clients can follow later member sets from the initial policy.
	if _, err := os.Stat(policy); errors.Is(err, fs.ErrNotExist) {
		if err := bootstrap.ReplaceFile(policy, bootstrap.FirstPolicy(c.Set, time.Now())); err != nil {
			return nil, err
		}
	}
	for _, m := range c.Set.Members {
		if _, err := os.Stat(bootstrap.MemberPath(dir, m.Name, ".")); errors.Is(err, fs.ErrNotExist) {
			log.Warn("not starting a member whose folder is gone", "member", m.Name)
			continue
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.local = append(c.local, m)
		c.listen[m.Name] = l
		c.addresses[m.Name] = l.Addr().String()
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
		return "", 0, input.Usage(fmt.Errorf("--listen %s: the port is too high, because the members use up to %d consecutive ports", listen, ledger.MaxMembers))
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
	members := make([]*member.Member, len(c.local))
	errs := make([]error, len(c.local))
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
			members[i], errs[i] = c.startMember(ctx, m.Name, net.JoinHostPort(host, fmt.Sprint(at)), l)
			if errors.Is(errs[i], node.ErrRemoved) {
				c.log.Warn("not starting a member that was removed", "member", m.Name)
				errs[i] = nil
				return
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
	members = slices.DeleteFunc(members, func(m *member.Member) bool { return m == nil })
	if cause != nil {
		return nil, errors.Join(cause, member.StopAll(members), c.close())
	}
	if err := c.bundleResponders(members); err != nil {
		return nil, errors.Join(err, member.StopAll(members), c.close())
	}
	return members, nil
}

// bundleResponders copies the members' OCSP responder certificates into one file, which a client of all can pin.
func (c *Consortium) bundleResponders(members []*member.Member) error {
	if len(members) == 0 {
		return input.Usage(fmt.Errorf("%s has no folder of a current member; choose a new directory", c.Dir))
	}
	var all []byte
	for _, m := range members {
		own, err := os.ReadFile(bootstrap.MemberPath(c.Dir, m.Name, bootstrap.ResponderFile))
		if err != nil {
			return err
		}
		all = append(all, own...)
	}
	return bootstrap.ReplaceFile(filepath.Join(c.Dir, bootstrap.ResponderName), all)
}

// Rejoin recovers and starts a member whose data directory is gone.
func (c *Consortium) Rejoin(ctx context.Context, name, listen string) (*member.Member, error) {
	data := bootstrap.MemberPath(c.Dir, name, bootstrap.NodeDataDir)
	if err := bootstrap.InitData(data, data+bootstrap.RecoveringSuffix, c.GenesisBlock, true); err != nil {
		return nil, err
	}
	l, err := c.peerListener(name)
	if err != nil {
		return nil, err
	}
	return c.startMember(ctx, name, listen, l)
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
	return c.startMember(ctx, m.Name, listen, l)
}

// startMember starts a member from its folder, at other addresses than those in its configuration.
func (c *Consortium) startMember(ctx context.Context, name, listen string, peers net.Listener) (*member.Member, error) {
	file, err := member.ReadConfig(bootstrap.MemberPath(c.Dir, name, bootstrap.ConfigName))
	if err != nil {
		return nil, errors.Join(err, peers.Close())
	}
	file.Listen = listen
	file.ListenPeers = ""
	file.Monitor = ""
	file.Peers = c.addresses
	file.FixedPeers = slices.Collect(maps.Keys(c.addresses)) // They change at each start.
	// All services, commands and load generators share the loopback address, so the default rate would be too low.
	file.Limits.ClientRate = 1_000_000
	file.NoConsole = file.NoConsole || c.NoConsole
	if c.Monitor {
		file.Monitor = "127.0.0.1:0"
	}
	cfg, err := file.MemberConfig()
	if err != nil {
		return nil, errors.Join(err, peers.Close())
	}
	cfg.Peers = peers
	cfg.Now = c.Now
	cfg.Log = c.log
	return member.Start(ctx, cfg)
}
