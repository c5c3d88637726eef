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

	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node"
)

// ShareProcessors lets members that share this process write side by side: a write that waits for the disk holds one of
// Go's processors for a while, and with as many as cores everything else would wait too. Measured with four members on
// two cores: 18 ms for a certificate, 11 ms with this. Whoever set GOMAXPROCS keeps it.
func ShareProcessors(members int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(runtime.NumCPU(), 4*members))
	}
}

// Consortium is a founded directory, and where its members meet.
type Consortium struct {
	Dir          string
	GenesisBlock []byte
	Now          func() time.Time // the members' clock; it may be replaced before Start
	NoConsole    bool             // turns the members' consoles off; it may be set before Start
	founders     *ledger.MemberSet
	Set          *ledger.MemberSet       // the newest that a node here has in force
	here         []ledger.Member         // those of it that run here
	listen       map[string]net.Listener // for peers; taken by the member that starts
	addresses    map[string]string       // of the same
	log          *slog.Logger

	renewing   sync.Mutex      // the file of responder certificates; guards what follows
	responders []crypto.Signer // by which those who run here answer OCSP, in the same order
}

// Open reads the directory and takes a free port on the loopback interface for each member's peers.
func Open(dir string, log *slog.Logger) (*Consortium, error) {
	c := &Consortium{Dir: dir, Now: server.Clock, listen: map[string]net.Listener{}, addresses: map[string]string{}, log: log}
	var err error
	if c.GenesisBlock, err = os.ReadFile(filepath.Join(dir, bootstrap.GenesisName)); err != nil {
		return nil, err
	}
	if c.founders, err = bootstrap.GenesisMembers(c.GenesisBlock); err != nil {
		return nil, err
	}
	if c.Set, err = newestSet(dir, c.founders, log); err != nil {
		return nil, err
	}
	if c.here, err = Residents(dir, c.founders, c.Set, log); err != nil {
		return nil, err
	}
	if c.responders, err = bootstrap.ResponderKeys(dir, c.here); err != nil {
		return nil, err
	}
	if err := bootstrap.RenewResponders(dir, bootstrap.NamesOf(c.here), c.responders, time.Now()); err != nil {
		return nil, err
	}
	policy := filepath.Join(dir, bootstrap.PolicyName)
	if _, err := os.Stat(policy); errors.Is(err, fs.ErrNotExist) { // as it was founded with: who uses it follows the members from there
		if err := bootstrap.ReplaceFile(policy, bootstrap.FirstPolicy(c.founders, time.Now())); err != nil {
			return nil, err
		}
	}
	if len(c.Set.Members) == 1 {
		return c, nil
	}
	for _, m := range c.founders.Members {
		c.addresses[m.Name] = "" // of one that left
	}
	for _, m := range c.here {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.listen[m.Name], c.addresses[m.Name] = l, l.Addr().String()
	}
	return c, nil
}

// close gives back the ports that no member took.
func (c *Consortium) close() error {
	var errs []error
	for _, l := range c.listen {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}

// peerListener is the port of a member's peers: the one taken for it, or the same again after it was stopped.
func (c *Consortium) peerListener(name string) (net.Listener, error) {
	if l := c.listen[name]; l != nil {
		delete(c.listen, name)
		return l, nil
	}
	return net.Listen("tcp", c.addresses[name])
}

// PortsFrom is the address of the first member, and its port, from which the others count; 0 gives each a free one.
func PortsFrom(listen string) (host string, first int, err error) {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return "", 0, input.Usage(fmt.Errorf("--listen: %w", err))
	}
	if first, err = net.LookupPort("tcp", port); err != nil {
		return "", 0, input.Usage(fmt.Errorf("--listen: %w", err))
	}
	if first > 65536-ledger.MaxMembers {
		return "", 0, input.Usage(fmt.Errorf("--listen %s: the members take the ports that follow, up to %d of them", listen, ledger.MaxMembers))
	}
	return host, first, nil
}

// portOf is where a member listens for users: member number i on the i-th port from first on; on any free port when
// that is 0.
func portOf(first int, number uint64) int {
	if first == 0 {
		return 0
	}
	return first + int(number) - 1
}

// Start boots the members that run here side by side: one that is behind asks the others.
func (c *Consortium) Start(ctx context.Context, listen string) ([]*server.Member, error) {
	host, base, err := PortsFrom(listen)
	if err != nil {
		return nil, err
	}
	ShareProcessors(len(c.here))
	members, errs := make([]*server.Member, len(c.here)), make([]error, len(c.here))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for i, m := range c.here {
		at := portOf(base, m.Number)
		err := c.settle(m)
		var l net.Listener
		if err == nil {
			l, err = c.network(m.Name)
		}
		if err != nil {
			errs[i] = err
			cancel()
			break
		}
		wg.Go(func() {
			members[i], errs[i] = c.startMember(ctx, m, net.JoinHostPort(host, fmt.Sprint(at)), l)
			if errors.Is(errs[i], node.ErrRemoved) {
				c.log.Warn("a member that was removed is not started", "member", m.Name)
				errs[i] = nil
				return
			}
			if errors.Is(errs[i], node.ErrNotInitialised) {
				errs[i] = fmt.Errorf("%w; quorate recover --dir %s --member %s makes it anew", errs[i], c.Dir, m.Name)
			}
			if errs[i] != nil {
				cancel() // the others may wait for it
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
		return nil, errors.Join(cause, server.StopAll(members), c.close())
	}
	return slices.DeleteFunc(members, func(m *server.Member) bool { return m == nil }), nil
}

// Rejoin brings a member back whose directory is gone.
func (c *Consortium) Rejoin(ctx context.Context, name, listen string) (*server.Member, error) {
	if err := bootstrap.Recover(c.Dir, name, c.GenesisBlock); err != nil {
		return nil, err
	}
	l, err := c.network(name)
	if err != nil {
		return nil, err
	}
	return c.startMember(ctx, *c.Set.ByName(name), listen, l)
}

// network is a member's port for peers and its connections to them; nothing for a member alone.
func (c *Consortium) network(name string) (net.Listener, error) {
	if len(c.Set.Members) == 1 {
		return nil, nil
	}
	return c.peerListener(name)
}

func (c *Consortium) startMember(ctx context.Context, m ledger.Member, listen string, peers net.Listener) (*server.Member, error) {
	keys, err := server.ReadKeys(filepath.Join(c.Dir, "orgs", m.Name))
	if err != nil {
		return nil, err
	}
	return server.Start(ctx, server.MemberConfig{Name: m.Name, Data: filepath.Join(c.Dir, "nodes", m.Name), GenesisBlock: c.GenesisBlock, Keys: keys,
		Certificate: func(now time.Time, key crypto.Signer) ([]byte, error) { return c.certificate(m.Name, now, key) },
		Listen:      listen, Channels: filepath.Join(c.Dir, server.ChannelsName, m.Name), Peers: peers, Addresses: c.addresses, Now: c.Now, Log: c.log,
		NoConsole: c.NoConsole})
}

// certificate is a member's responder certificate over the key that it answers by; all are renewed when one must be.
func (c *Consortium) certificate(name string, now time.Time, key crypto.Signer) ([]byte, error) {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	names := bootstrap.NamesOf(c.here)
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
