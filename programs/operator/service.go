// Package operator assembles "quorate serve", an operator's service. [Register] registers a new service on the
// ledger, and [Start] runs it. The table in components.go lists what it serves.
//
// watch.go finds out what the ledger would refuse the service, for example because a quota is used up. It reports that
// as warnings, which leave /readyz at 200, because the service can still serve statuses. uniting.go stops the service's
// writes and unites it with another ledger.
package operator

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// A Service is a running service. Stopping it lets the requests in progress finish, ends the background work and closes
// the database. The journal keeps what is unfinished.
type Service struct {
	*daemon.Daemon
	// Env is what the components got, without any settings. Tests and demos use it to reach the service's parts.
	Env component.Env
	// Keeper anchors the audit trail, and knows whether the database may be used.
	Keeper *audittrail.Keeper
	// Policy renews the trust policy, and saves the URLs that the members announce.
	Policy *trustpolicy.Keeper

	dial    Dialer
	cas     *issuingCAs
	uniting enroll.Uniting
}

// A Dialer opens a connection to a node, like net.Dialer.DialContext.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// Start starts a service. It does not need the ledger to be reachable; see [daemon.Daemon.WaitReady]. The context
// covers only the start.
func Start(ctx context.Context, cfg *Config, opts daemon.Options) (*Service, error) {
	d, err := daemon.New(cfg.Settings, opts)
	if err != nil {
		return nil, err
	}
	return StartIn(ctx, d, cfg, nil)
}

// StartIn is like [Start], in a daemon that has not started. It stops the daemon if it fails. The service connects to
// the nodes with dial, unless that is nil.
func StartIn(ctx context.Context, d *daemon.Daemon, cfg *Config, dial Dialer) (*Service, error) {
	s := &Service{Daemon: d, dial: dial}
	if err := s.assemble(ctx, cfg); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	d.Start()
	return s, nil
}

func (s *Service) assemble(ctx context.Context, cfg *Config) error {
	h := &host{
		Daemon:      s.Daemon,
		certificate: newListenerCertificate(cfg.ExtraHosts, s.Now, s.Log),
	}
	s.Env = component.Env{Host: h, Dir: cfg.Dir, Outbound: cfg.Outbound, Logger: s.Log, Now: s.Now, Metrics: s.Metrics,
		URL: cfg.HTTPS.URL, HTTPURL: cfg.HTTP.URL, HTTPS: http.NewServeMux(), HTTP: http.NewServeMux()}
	s.Env.OperatorFailed = countOperatorFailures(s.Metrics)
	// Each step fills in the parts of s.Env that the later ones use, so their order matters.
	if err := s.connect(ctx, cfg); err != nil {
		return err
	}
	if err := s.checkUniting(ctx, cfg); err != nil {
		return err
	}
	if err := s.keepTrail(ctx, cfg); err != nil {
		return err
	}
	if err := s.openAdminAPI(cfg); err != nil {
		return err
	}
	s.WatchDisk(cfg.StatePath("."))
	if source := cfg.databaseSource(); !strings.Contains(source, "://") {
		s.WatchDisk(filepath.Dir(source))
	}
	if err := s.openMirror(cfg); err != nil {
		return err
	}
	ca, err := s.openIssuers(ctx, cfg, h.certificate)
	if err != nil {
		return fmt.Errorf("opening the CA: %w", err)
	}
	s.watchLedger(cfg, ca)
	if err := s.startIssuer(ca, h.ownHosts(cfg)); err != nil {
		return err
	}
	guarded := s.guardedEnv(ca)
	for _, c := range components(ca) {
		if slices.Contains(cfg.Disabled, c.name) {
			continue
		}
		env := s.Env
		if slices.Contains(c.needs, "database") { // Such a component must stop if the database was restored.
			env = guarded
			c.needs = append(slices.Clip(c.needs), "restore")
		}
		if cfg.Destination != nil && slices.Contains(c.needs, "persons") { // The issuer freezes the other components.
			env.Host = frozenHost{env.Host}
			env.HTTPS = http.NewServeMux()
			env.HTTP = http.NewServeMux()
		}
		env.Settings = cfg.Components[c.name]
		env.Logger = s.Log.With("component", c.name)
		if err := c.mount(ctx, &env); err != nil {
			return fmt.Errorf("starting the component %s: %w", c.name, err)
		}
		s.Needs(c.name, c.needs...)
	}
	if !slices.Contains(cfg.Disabled, "crl") {
		s.addCurrentCRLProbe()
		if !s.Env.DB.IsSQLite() {
			s.deferToCurrentInstances(cfg.instanceName())
		}
	}
	s.Go(s.correctDates)
	// These listeners open last, so that no client sees a service with only some of its routes.
	if err := h.Listen(cfg.HTTPS, escapeOCSP(s.Env.HTTPS)); err != nil {
		return err
	}
	if err := h.Listen(cfg.HTTP, escapeOCSP(s.Env.HTTP)); err != nil {
		return err
	}
	if _, err = h.certificate.get(); errors.Is(err, errNoSigner) {
		s.Log.Error("cannot sign the TLS certificate", "error", err)
		return nil // The admin API has its own certificate, so an admin can add an issuer.
	}
	return err
}

// connect opens the service key, the ledger client and the database.
func (s *Service) connect(ctx context.Context, cfg *Config) (err error) {
	env := &s.Env
	if env.Organisation, err = cfg.organisation(); err != nil {
		return err
	}
	key, err := keystore.Open(cfg.Path(cfg.Ledger.ServiceKey))
	if err != nil {
		return fmt.Errorf("opening the service key: %w", input.Usage(err))
	}
	if env.ServiceKey, _, err = input.SignerOf(key); err != nil {
		return fmt.Errorf("opening the service key: %w", err)
	}
	s.checkKey("service_signer", func() crypto.Signer { return key })
	nodes := newNodeClient(time.Minute, s.dial)
	s.OnClose(func() error {
		nodes.CloseIdleConnections()
		return nil
	})
	if s.Policy, err = openPolicy(cfg, nodes, env.Now, env.Logger); err != nil {
		return err
	}
	env.Ledger = s.Policy.Client()
	s.Go(s.Policy.Run)
	s.Policy.Monitor(s.Daemon)
	s.Check("ledger", func(ctx context.Context) error {
		if errors.Is(env.Mirror.Err(), follow.ErrAbandoned) {
			return follow.ErrAbandoned // The log says how to reset the service.
		}
		return trustpolicy.CheckLedger(ctx, env.Ledger, env.Now(), maxLedgerAge)
	})
	s.Warning("quorum", func(ctx context.Context) error { return checkQuorum(ctx, env.Ledger) })

	env.DB, err = servicedb.Open(ctx, cfg.databaseSource())
	if code, _ := reason.CodeOf(err); code == reason.DatabaseTooNew {
		return input.Usage(err) // A supervisor must not start this build again.
	}
	if err != nil {
		return err
	}
	s.OnClose(env.DB.Close)
	// A starting instance writes: it tells the others which issuers it can use, and creates the keys that are due.
	if err := servicedb.Ready(ctx, env.DB); err != nil {
		return fmt.Errorf("%w; start the service again when its database accepts writes", err)
	}
	if env.Secrets, err = secrets.Open(ctx, secrets.Config{DB: env.DB, File: cfg.Path(cfg.SecretKey)}); err != nil {
		return err
	}
	env.Trail, err = audittrail.New(ctx, audittrail.Config{
		DB:      env.DB,
		Secrets: env.Secrets,
		Logger:  env.Logger,
		Now:     env.Now,
	})
	if err != nil {
		return err
	}
	s.Check("database", func(ctx context.Context) error {
		if err := servicedb.Ready(ctx, env.DB); err != nil {
			return err
		}
		if env.Secrets.Check(ctx) != nil {
			return errors.New("this instance lacks the key for the database's secrets; see quorate serve --check")
		}
		return nil
	})
	return nil
}

func openPolicy(cfg *Config, via *http.Client, now func() time.Time, log *slog.Logger) (*trustpolicy.Keeper, error) {
	return trustpolicy.Open(trustpolicy.Config{
		File:      cfg.Path(cfg.Ledger.Policy),
		Copy:      cfg.StatePath(trustpolicy.CopyName),
		Client:    ledgerConfig(cfg.Ledger.Nodes, via, now),
		Outbound:  cfg.Outbound,
		Own:       cfg.OwnNode,
		Log:       log,
		Classical: true, // Devices and apps get the proofs that the service fetches.
	})
}

func (s *Service) startIssuer(ca *issuingCAs, hosts func() []string) error {
	env := &s.Env
	publisher := &client.Operator{
		Client:      env.Ledger,
		Signer:      env.ServiceKey,
		Now:         env.Now,
		Independent: ca.cfg.CA.IndependentActivations,
	}
	cas := func() *enroll.CAs { return &ca.State().CAs }
	var destination *enroll.Destination
	if to := ca.cfg.Destination; to != nil {
		destination = &enroll.Destination{Ledger: to.Ledger, Operator: to.Organisation, Admins: to.Admins}
	}
	issuer, err := enroll.New(enroll.Config{
		Operator:  env.Organisation.ID,
		CAs:       cas,
		Ledger:    env.Ledger,
		Publisher: publisher,
		Mirror:    env.Mirror,
		DB:        env.DB,
		Limits:    ca.cfg.CA.Limits,
		MaxAge:    maxLedgerAge,
		Secrets:   env.Secrets,
		Hosts:     hosts,
		Retention: retention(ca.cfg.Audit.JournalRetentionDays),
		Trail:     env.Trail,
		Outbound:  env.Outbound,
		Logger:    env.Logger,
		Now:       env.Now,

		Destination: destination,
	})
	if err != nil {
		return err
	}
	s.cas = ca
	s.uniting = enroll.UnitingOf(issuer)
	env.Issuer = meter(issuer, env.Metrics)
	env.Credentials = issuer.Credentials()
	mountCredentials(env, issuer)
	mountCertificateSearch(env, issuer)
	mountSigning(env, issuer, s.Keeper)
	ca.imported = issuer.Imported()
	ca.mountImports()
	mountVendorRevocations(env, issuer)
	mountTemplates(env, issuer)
	mountInventory(env, issuer.Catalog(), issuer.Foreign())
	mountForeign(env, issuer.Foreign())
	s.Go(func(ctx context.Context) {
		s.Keeper.Wait(ctx)
		issuer.Run(ctx)
	})
	return nil
}

func newNodeClient(timeout time.Duration, dial Dialer) *http.Client {
	transport := outbound.NamedTransport()
	if dial != nil {
		transport.DialContext = dial
	}
	transport.MaxIdleConnsPerHost = 32
	return outbound.WithoutRedirects(&http.Client{Transport: transport, Timeout: timeout})
}

// LedgerClient returns a client, as a service uses it, for the channel of a trust policy file. The HTTP client may be
// nil.
func LedgerClient(nodes []string, policyFile string, via *http.Client, now func() time.Time) (*client.Client, error) {
	policy, err := input.ParsePolicyFile(policyFile) // The client checks its expiry by the given clock.
	if err != nil {
		return nil, err
	}
	cfg := ledgerConfig(nodes, via, now)
	cfg.Policy = policy
	cfg.Channel = path.Base(path.Dir(policy.Origin)) // An origin is CONSORTIUM/CHANNEL/NUMBER.
	return client.New(cfg)
}

// ledgerConfig returns the settings of a service's client, without the trust policy and the channel.
func ledgerConfig(nodes []string, via *http.Client, now func() time.Time) client.Config {
	return client.Config{Nodes: slices.Clone(nodes), HTTP: via, Now: now, MaxAge: time.Minute}
}
