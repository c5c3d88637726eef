// Package operators runs the operators' services of a development consortium in the same process as its members.
package operators

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

// The services have startTimeout to become ready, and entryTimeout more for each log entry that they may have to read.
const (
	startTimeout = time.Minute
	entryTimeout = 500 * time.Microsecond
)

// An Operator is an operator's running service. Its folder is DIR/services/NAME.
type Operator struct {
	*operator.Service
	Name   string
	Config *operator.Config
}

// RootFile returns the path of the operator's root certificate.
func (o *Operator) RootFile() string { return filepath.Join(o.Config.Dir, installation.RootName) }

// AdminFile returns the path of the service's admin file.
func (o *Operator) AdminFile() string { return filepath.Join(o.Config.Dir, installation.AdminFile) }

// Issuer returns the operator's OpenID Connect issuer.
func (o *Operator) Issuer() string {
	var s signin.Settings
	_ = json.Unmarshal(o.Config.Components[signin.Name], &s) // The service has accepted these settings.
	return s.IssuerURL()
}

// Variables returns the variables of DIR/env that describe the services. The first service is the default of --service.
func Variables(operators []*Operator) map[string]string {
	variables := map[string]string{}
	for i, o := range operators {
		if i == 0 {
			variables["QUORATE_SERVICE"] = o.AdminFile()
			variables["QUORATE_ALLOW_NETWORK"] = "127.0.0.0/8,::1/128"
		}
		prefix := strings.ToUpper(strings.ReplaceAll(o.Name, "-", "_"))
		if prefix[0] <= '9' { // A shell variable cannot start with a digit.
			prefix = "_" + prefix
		}
		variables[prefix+"_URL"] = o.Config.HTTPS.URL
		variables[prefix+"_HTTP"] = o.Config.HTTP.URL
		variables[prefix+"_ISSUER"] = o.Issuer()
		variables[prefix+"_CA"] = o.RootFile()
		variables[prefix+"_SERVICE"] = o.AdminFile()
	}
	return variables
}

// Start runs a service for each operator that has a service key in DIR/orgs and a DNS namespace, and waits until
// all are ready. The first run creates the services. The result is in order of name. The functions in adjust may change
// each configuration before its service starts.
func Start(
	ctx context.Context, dir string, nodes []string, log *slog.Logger, adjust ...func(*operator.Config),
) ([]*Operator, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	l := launcher{dir: dir, policy: filepath.Join(dir, bootstrap.PolicyName), nodes: nodes, log: log, adjust: adjust}
	orgs, entries, err := l.operators(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the operators: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout+time.Duration(entries)*entryTimeout)
	defer cancel()
	operators := make([]*Operator, len(orgs))
	errs := make([]error, len(orgs))
	var wg sync.WaitGroup
	for i, org := range orgs {
		wg.Go(func() {
			operators[i], errs[i] = l.start(ctx, org)
			if errs[i] != nil {
				errs[i] = fmt.Errorf("starting the service of %s: %w", org.Name, errs[i])
			}
		})
	}
	wg.Wait()
	operators = slices.DeleteFunc(operators, func(o *Operator) bool { return o == nil })
	if err := errors.Join(errs...); err != nil {
		return nil, errors.Join(err, Stop(operators))
	}
	return operators, nil
}

// Stop stops the operators' services.
func Stop(operators []*Operator) (err error) {
	for _, o := range operators {
		err = errors.Join(err, o.Stop())
	}
	return err
}

// A launcher starts the services of one consortium.
type launcher struct {
	dir, policy string
	nodes       []string
	log         *slog.Logger
	adjust      []func(*operator.Config)
	namespaces  []client.Namespace
}

func (l *launcher) keyFile(org, name string) string { return filepath.Join(l.dir, "orgs", org, name) }

// operators returns the operators that get a service, and the number of log entries.
func (l *launcher) operators(ctx context.Context) ([]client.Organisation, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c, err := operator.LedgerClient(l.nodes, l.policy, nil, time.Now)
	if err != nil {
		return nil, 0, err
	}
	_, head, err := c.Checkpoint(ctx)
	if err != nil {
		return nil, 0, err
	}
	if l.namespaces, err = c.Registry().Namespaces(ctx); err != nil {
		return nil, 0, err
	}
	orgs, err := c.Registry().Organisations(ctx)
	if err != nil {
		return nil, 0, err
	}
	slices.SortFunc(orgs, func(a, b client.Organisation) int { return strings.Compare(a.Name, b.Name) })
	orgs = slices.DeleteFunc(orgs, func(o client.Organisation) bool {
		_, err := os.Stat(l.keyFile(o.Name, "service.key"))
		return o.Roles&ledger.RoleOperator == 0 || err != nil || operator.DeviceDomain(l.namespaces, o.ID) == ""
	})
	return orgs, head.Size, nil
}

func (l *launcher) start(ctx context.Context, org client.Organisation) (*Operator, error) {
	reserved := ports{}
	defer reserved.release()
	cfg, err := l.configure(ctx, org, reserved)
	if err != nil {
		return nil, err
	}
	for _, adjust := range l.adjust {
		adjust(cfg)
	}
	s, err := operator.Start(ctx, cfg, daemon.Options{
		Log:    l.log.With("operator", org.Name),
		Now:    time.Now,
		Listen: reserved.listen,
	})
	if err != nil {
		return nil, err
	}
	// The consortium must start even if an operator has revoked its service key or narrowed its rights.
	return &Operator{Service: s, Name: org.Name, Config: cfg}, s.WaitReady(ctx)
}

// configure creates an operator's service, or updates the configuration of an earlier run. A service keeps its ports,
// because certificates and ACME accounts name them.
func (l *launcher) configure(ctx context.Context, org client.Organisation, reserved ports) (*operator.Config, error) {
	dir := filepath.Join(l.dir, "services", org.Name)
	path := filepath.Join(dir, installation.ConfigName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := l.create(ctx, org, dir, reserved); err != nil {
			return nil, err
		}
	}
	f, err := installation.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// Relative paths let the consortium's directory be moved.
	f.Ledger = operator.LedgerConfig{Nodes: l.nodes, Policy: filepath.Join("..", "..", bootstrap.PolicyName),
		ServiceKey: filepath.Join("..", "..", "orgs", org.Name, "service.key")}
	if f.Outbound.Allow == nil {
		f.Outbound.Allow = outbound.Loopback().Allow
	}
	if f.Unregistered() {
		if err := l.register(ctx, org, &f.Config); err != nil {
			return nil, err
		}
	}
	if err := f.Config.Check(); err != nil {
		return nil, input.Usage(fmt.Errorf("%s: %w", path, err))
	}
	return &f.Config, f.Write(path)
}

// create creates the folder of a service that is not registered yet.
func (l *launcher) create(ctx context.Context, org client.Organisation, dir string, reserved ports) (err error) {
	s := installation.NewService{
		Organisation: org.Name,
		LegalName:    org.LegalName,
		DeviceDomain: operator.DeviceDomain(l.namespaces, org.ID),
		Login: &signin.Settings{
			AcceptUncheckedApps: true, PhoneApp: true, Dialling: oidc.Dialling{CountryCode: "86"},
		},
	}
	for endpoint, base := range map[*component.Endpoint]string{
		&s.HTTPS:          "https://localhost",
		&s.HTTP:           "http://127.0.0.1",
		&s.Admin:          "https://127.0.0.1",
		&s.Login.Endpoint: "http://localhost", // Browsers allow passkeys there.
	} {
		if *endpoint, err = reserved.endpoint(base); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return err
	}
	stage, err := installation.Stage(dir, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stage.Discard()) }()
	f := new(installation.File)
	if err := stage.AddService(ctx, f, s); err != nil {
		return err
	}
	// The service uses the key that the genesis block has registered.
	if err := os.Remove(f.Path(installation.ServiceKeyFile)); err != nil {
		return err
	}
	return stage.Commit(f)
}

// register registers a service with the operator's admin keys.
func (l *launcher) register(ctx context.Context, org client.Organisation, cfg *operator.Config) error {
	var files []string
	for i := range org.AdminM {
		files = append(files, l.keyFile(org.Name, fmt.Sprintf("admin-%d.key", i+1)))
	}
	keys, err := input.ReadSigners(files)
	if err != nil {
		return err
	}
	return operator.Register(ctx, cfg, operator.Admins{Keys: keys}, time.Now)
}

// ports holds the listeners of a new service, by address, so that nobody takes a port before the service starts.
type ports map[string]net.Listener

// endpoint reserves a free port. Its URL is base with that port.
func (p ports) endpoint(base string) (component.Endpoint, error) {
	for {
		addresses, err := freeport.Find(1)
		if err != nil {
			return component.Endpoint{}, err
		}
		if l, err := net.Listen("tcp", addresses[0]); err == nil {
			p[addresses[0]] = l
			return component.Endpoint{
				Listen: addresses[0],
				URL:    fmt.Sprintf("%s:%d", base, l.Addr().(*net.TCPAddr).Port),
			}, nil
		}
	}
}

func (p ports) listen(address string) (net.Listener, error) {
	if l := p[address]; l != nil {
		delete(p, address)
		return l, nil
	}
	return net.Listen("tcp", address)
}

func (p ports) release() {
	for _, l := range p {
		_ = l.Close() // Nothing was accepted on it.
	}
}
