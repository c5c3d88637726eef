package main

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"

	acmez "github.com/mholt/acmez/v3/acme"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// serviceChild starts a service from a configuration file.
func serviceChild(cmd *cobra.Command, args []string) (stop func() error, _ error) {
	cfg, err := installation.ReadService(args[0])
	if err != nil {
		return nil, err
	}
	cfg.Limits.ClientRate = 1_000_000                                    // All simulated clients have one address.
	cfg.CA.Limits = enroll.Limits{Device: -1, Account: -1, Renewals: -1} // A few clients stand for a fleet.
	var login signin.Settings
	if err := json.Unmarshal(cfg.Components[signin.Name], &login); err != nil {
		return nil, err
	}
	login.MaxUnapproved = 1000
	if cfg.Components[signin.Name], err = json.Marshal(login); err != nil {
		return nil, err
	}
	s, err := operator.Start(cmd.Context(), cfg, daemon.Options{Log: bootstrap.QuietLog()})
	return func() error { return s.Stop() }, err
}

// A serviceBench runs concurrent clients against an operator's service and its peers, in turns.
type serviceBench struct {
	bench
	concurrency int // clients
	perTurn     int // requests of each workload
	turns       int

	nodes    *process // runs all members, unless they run in this process
	nodeURLs []string
}

// onSeparateNodes is like onConsortium, but runs the members in a child process. Their CPU time and their syncs can
// then be told from those of the clients.
func (b *serviceBench) onSeparateNodes(run func() (figures, error)) func() (figures, error) {
	b.slowsServers = true
	return func() (figures, error) {
		if err := b.startNodes(); err != nil {
			return nil, fmt.Errorf("starting the members: %w", err)
		}
		defer b.nodes.stop()
		return run()
	}
}

func (b *serviceBench) startNodes() error {
	if err := b.create(); err != nil {
		return err
	}
	if err := b.open(); err != nil {
		return err
	}
	port, err := freeport.Range(b.members)
	if err != nil {
		return err
	}
	for i := range b.members {
		url := fmt.Sprint("http://127.0.0.1:", port+i)
		c, err := client.New(client.Config{Nodes: []string{url}, Policy: b.consortium.Set.Policy(0)})
		if err != nil {
			return err
		}
		b.nodeURLs, b.clients = append(b.nodeURLs, url), append(b.clients, c)
	}
	cmd, err := selfCommand("serve-members", b.consortium.Dir, fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return err
	}
	b.logf("starting %s", cli.Count(b.members, "member"))
	web := outbound.Named()
	if b.nodes, err = b.startOnDisk(cmd, "", web, b.nodeURLs[0]+"/readyz"); err != nil {
		return err
	}
	return b.nodes.await(b.ctx, "the other members", func() bool {
		return !slices.ContainsFunc(b.nodeURLs, func(url string) bool { return !healthy(b.ctx, web, url+"/readyz") })
	})
}

// A serviceProcess is the running service of an operator.
type serviceProcess struct {
	*process
	id        ledger.OrgID
	url       string
	issuer    string
	adminFile string
	roots     *x509.CertPool
	web       *http.Client
}

// startService runs op-one's service as a child process.
func (b *serviceBench) startService() (*serviceProcess, error) {
	services, err := b.startServices(1)
	if err != nil {
		return nil, err
	}
	return services[0], nil
}

// startServices creates the services as "quorate up" does, and then runs the first n as child processes.
func (b *serviceBench) startServices(n int) (services []*serviceProcess, _ error) {
	b.logf("starting %s", cli.Count(n, "service"))
	urls := b.nodeURLs
	if b.nodes == nil {
		urls = b.urls()
	}
	created, err := operators.Start(b.ctx, b.path("consortium"), urls, bootstrap.QuietLog())
	if err != nil {
		return nil, err
	}
	if err := operators.Stop(created); err != nil {
		return nil, err
	}
	for _, o := range created[:n] {
		s, err := b.restartAsChild(o)
		if err != nil {
			for _, started := range services {
				started.stop()
			}
			return nil, err
		}
		services = append(services, s)
	}
	return services, nil
}

// restartAsChild runs an operator's stopped service as a child process.
func (b *serviceBench) restartAsChild(o *operators.Operator) (*serviceProcess, error) {
	s := &serviceProcess{
		id:        o.Env.Organisation.ID,
		url:       o.Config.HTTPS.URL,
		issuer:    o.Issuer(),
		adminFile: o.AdminFile(),
		roots:     x509.NewCertPool(),
	}
	chain := o.Env.Issuer.Chain()
	s.roots.AddCert(chain[len(chain)-1])
	s.web = newWebClient(s.roots, b.concurrency)
	cmd, err := selfCommand("serve", filepath.Join(o.Config.Dir, installation.ConfigName))
	if err != nil {
		return nil, err
	}
	if s.process, err = b.startOnDisk(cmd, "", s.web, s.url+"/readyz"); err != nil {
		return nil, err
	}
	s.nodes = b.nodes
	return s, nil
}

// serviceWorkloads prepares the accounts and the devices for the whole run.
func (b *serviceBench) serviceWorkloads(s *serviceProcess, r *enrollFigures) ([]workload, error) {
	orders, err := s.orders(b.ctx, b.concurrency)
	if err != nil {
		return nil, fmt.Errorf("creating ACME accounts: %w", err)
	}
	devices, err := b.published(s)
	return []workload{{"ACME", s.process, orders, &r.ACME}, {"CMP", s.process, s.enrolments(devices), &r.CMP}}, err
}

// An identity is the certificate and the key with which a device enrols.
type identity struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// published publishes the devices for the whole run, and transfers them to a service's operator.
func (b *serviceBench) published(s *serviceProcess) (chan identity, error) {
	devices := make(chan identity, b.concurrency+b.turns*b.perTurn)
	b.logf("publishing and transferring %s", cli.Count(cap(devices), "device"))
	b.generated = func(d device) {
		cert, _ := x509.ParseCertificate(d.der) // newDevice has generated it.
		devices <- identity{cert, d.key}
	}
	defer func() { b.generated = nil }()
	ders, indexes, err := b.publish(cap(devices))
	if err != nil {
		return nil, fmt.Errorf("publishing devices: %w", err)
	}
	return devices, b.transfer(ders, indexes, s.id)
}

// enrolments returns a function that enrols the next device by CMP.
func (s *serviceProcess) enrolments(devices chan identity) requestFunc {
	client := &cmp.Client{URL: s.url + cmp.Path, Roots: s.roots, HTTP: s.web}
	return func(ctx context.Context, _ int) error {
		key, err := newP256()
		if err == nil {
			d := <-devices
			_, err = client.Enroll(ctx, d.cert, d.key, key)
		}
		return err
	}
}

// orders creates an account for each client, from a credential that is bound to the client's name.
func (s *serviceProcess) orders(ctx context.Context, clients int) (requestFunc, error) {
	api, err := admin.Open(s.adminFile)
	if err != nil {
		return nil, err
	}
	accounts := make([]*acmeAccount, clients)
	for i := range accounts {
		name := fmt.Sprintf("host-%d.op-one.example", i)
		var c enroll.Credential
		settings := enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, name)}
		if err := api.Call(ctx, http.MethodPost, "/admin/enrolment/credentials/add", settings, &c); err != nil {
			return nil, err
		}
		accounts[i], err = newACMEAccount(ctx, s.web, s.url+"/acme/directory",
			&acmez.EAB{KeyID: c.ID, MACKey: c.Secret})
		if err != nil {
			return nil, err
		}
		accounts[i].name = name
	}
	return func(ctx context.Context, client int) error { return accounts[client].order(ctx) }, nil
}
