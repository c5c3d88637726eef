package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/joining"
	"github.com/quorate-pki/quorate/programs/member"
)

// A party is one program of the scale benchmark.
type party struct {
	name    string
	dir     string       // has its data
	address string       // at which it serves OCSP or forward auth
	monitor string       // the address of /readyz
	args    []string     // of the hidden command that runs it
	prepare func() error // if not nil, creates its configuration unless that exists

	process *process      // nil while it is stopped
	spent   time.Duration // CPU time of its earlier processes
}

func (p *party) cpu() time.Duration {
	if p.process == nil {
		return p.spent
	}
	return p.spent + p.process.cpuTime()
}

// memberChild starts the members of the consortium in a directory. The first one listens at an address.
func memberChild(cmd *cobra.Command, args []string) (stop func() error, _ error) {
	members, err := startMembers(cmd.Context(), args[0], args[1])
	return func() error { return member.StopAll(members) }, err
}

// startMembers starts the consortium in a directory, without consoles.
func startMembers(ctx context.Context, dir, address string) ([]*member.Member, error) {
	c, err := devnet.Open(dir, bootstrap.QuietLog())
	if err != nil {
		return nil, err
	}
	c.NoConsole = true
	return c.Start(ctx, address)
}

// replicaChild starts a replica from a configuration file, at an address.
func replicaChild(cmd *cobra.Command, args []string) (stop func() error, _ error) {
	c, err := member.ReadConfig(args[0])
	if err != nil {
		return nil, err
	}
	c.Listen, c.Monitor = args[1], ""
	c.NoConsole, c.Limits.ClientRate = true, 1_000_000 // All simulated clients have one address.
	cfg, err := c.MemberConfig()
	if err != nil {
		return nil, err
	}
	devnet.ShareProcessors(1)
	m, err := member.Start(cmd.Context(), cfg)
	return func() error { return m.Stop() }, err
}

func (b *scaleBench) parties() []*party {
	return []*party{b.member, b.replica, b.service, b.gateway, b.light}
}

func (b *scaleBench) defineParties() error {
	at := b.state.Addresses
	b.member = &party{name: "member", dir: b.data(b.consortium.Set.Members[0].Name), address: at[0], monitor: at[0],
		args: []string{"scale", "member", b.consortium.Dir, at[0]}}
	b.replica = &party{name: "replica", dir: b.path("replica"), address: at[1], monitor: at[1],
		args: []string{"scale", "replica", b.path("replica", bootstrap.ConfigName), at[1]}, prepare: b.createReplica}
	b.service = serviceParty("service", filepath.Join(b.consortium.Dir, "services", "op-one"), at[2])
	b.service.prepare, b.bare = b.createService, at[7]
	b.gateway, b.light = b.gatewayParty("gateway", at[3], at[4], b.bare), b.gatewayParty("light", at[5], at[6],
		"127.0.0.1:0")
	c, err := b.clientOf(b.member, nil)
	b.clients = []*client.Client{c}
	return err
}

func (b *scaleBench) clientOf(node *party, via *http.Client) (*client.Client, error) {
	return client.New(client.Config{
		Nodes:  []string{"http://" + node.address},
		Policy: b.consortium.Set.Policy(0),
		HTTP:   via,
	})
}

func (b *scaleBench) createReplica() error {
	if _, err := os.Stat(b.replica.args[2]); err == nil {
		return nil
	}
	set := b.consortium.Set
	_, err := joining.CreateReplica(b.ctx, joining.Config{
		Dir:         b.replica.dir,
		Ledger:      client.Config{Nodes: []string{"http://" + b.member.address}},
		Fingerprint: set.Fingerprint(),
		ConfirmedBy: set.Names(),
		NewKey:      cli.NewKey(""),
	}, installation.Addresses{Host: "localhost"})
	return err
}

func serviceParty(name, dir, monitor string) *party {
	return &party{
		name:    name,
		dir:     dir,
		monitor: monitor,
		args:    []string{"serve", filepath.Join(dir, installation.ConfigName)},
	}
}

// createService creates the services as "quorate up" does, and gives op-one's a monitor.
func (b *scaleBench) createService() error {
	if cfg, err := installation.ReadService(b.service.args[1]); err == nil && cfg.Monitor != "" {
		return nil
	}
	created, err := operators.Start(b.ctx, b.consortium.Dir, []string{"http://" + b.member.address},
		bootstrap.QuietLog())
	if err != nil {
		return err
	}
	created[0].Config.Monitor = b.service.monitor
	file := installation.File{Config: *created[0].Config}
	return errors.Join(operators.Stop(created), file.Write(b.service.args[1]))
}

func (b *scaleBench) gatewayParty(name, address, monitor, bare string) *party {
	file := b.path(name + ".json")
	cfg := gateway.Config{
		Nodes:       []string{"http://" + b.member.address},
		Policy:      filepath.Join(b.consortium.Dir, bootstrap.PolicyName),
		State:       name,
		Operator:    "op-one",
		Rules:       gateway.Rules{{Vendors: []string{"acme-cells"}}},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: address, Format: "nginx"},
		Light:       name == "light",
	}
	cfg.Monitor = monitor
	return &party{
		name:    name,
		dir:     b.path(name),
		address: address,
		monitor: monitor,
		args:    []string{"gateway", "process", file, bare},
		prepare: func() error {
			data, err := json.Marshal(cfg)
			return cmp.Or(err, os.WriteFile(file, data, 0o600))
		},
	}
}

// start starts the parties that do not run, and waits until they are ready.
func (b *scaleBench) start(parties ...*party) error {
	for _, p := range parties {
		if err := b.startOne(p); err != nil {
			b.stop(p)
			return fmt.Errorf("starting the %s: %w", p.name, err)
		}
	}
	return nil
}

func (b *scaleBench) startOne(p *party) error {
	if p.process != nil {
		select {
		case <-p.process.exited:
			b.step.Failed[p.name+" process"] = fmt.Sprintf("%s: %.2000s",
				p.process.cmd.ProcessState, p.process.output.Bytes())
		default:
			return nil
		}
	}
	if p.prepare != nil {
		if err := p.prepare(); err != nil {
			return err
		}
	}
	cmd, err := selfCommand(p.args...)
	if err != nil {
		return err
	}
	web := outbound.Named()
	defer web.CloseIdleConnections()
	if p.process, err = startProcess(b.ctx, cmd, web, "http://"+p.monitor+"/healthz"); err != nil {
		return err
	}
	return p.process.await(b.ctx, "readiness", func() bool {
		isNode := p == b.member || p == b.replica
		return healthy(b.ctx, web, "http://"+p.monitor+"/readyz") && (!isNode || b.logSize(p) > 0)
	})
}

// stop kills the parties that run, and records their peak memory.
func (b *scaleBench) stop(parties ...*party) {
	for _, p := range parties {
		if p.process != nil {
			peak := p.name + ".peak_mib"
			b.step.Figures[peak], p.spent = max(b.step.Figures[peak], p.process.peakMiB()), p.cpu()
			p.process.stop()
			p.process = nil
		}
	}
}

// catchUp starts a follower if necessary, and waits until it has all that the member has now.
func (b *scaleBench) catchUp(p *party) error {
	_, head, err := b.clients[0].Checkpoint(b.ctx)
	if err := cmp.Or(err, b.start(p)); err != nil {
		return err
	}
	return p.process.await(b.ctx, "the end of the log", func() bool {
		if p == b.replica {
			return b.logSize(p) >= head.Size
		}
		return b.viewTime(p) >= float64(head.Time)
	})
}

// logSize returns the number of log entries that a node serves, or 0 if it does not answer.
func (b *scaleBench) logSize(node *party) uint64 {
	if c, err := b.clientOf(node, nil); err == nil {
		if _, head, err := c.Checkpoint(b.ctx); err == nil {
			return head.Size
		}
	}
	return 0
}

// viewTime returns the time of the ledger state that a daemon has, in Unix seconds, or 0 if it does not say.
func (b *scaleBench) viewTime(p *party) float64 {
	web := outbound.Named()
	defer web.CloseIdleConnections()
	page, _ := outbound.Get(b.ctx, web, "http://"+p.monitor+"/metrics", maxBody)
	_, page, _ = bytes.Cut(page, []byte("\nquorate_view_timestamp_seconds "))
	page, _, _ = bytes.Cut(page, []byte("\n"))
	seconds, _ := strconv.ParseFloat(string(page), 64)
	return seconds
}
