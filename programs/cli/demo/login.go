package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/demo/shop"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/operator/signin"
)

func newLogin() *cobra.Command {
	return &cobra.Command{
		Use:   "login",
		Short: "Serve a sample app and a simulated phone until Ctrl-C",
		Long: `Start a temporary consortium with two operators, enrol a subscriber with each, and register a sample
app with the first. Open the printed address in a browser to sign in. Everything listens on free ports of this
machine only, and is deleted when the command stops. docs/guides/app/README.md shows how to add the same login to
your own app.`,
		Example: "  quorate demo login",
		Args:    cli.Args(cobra.NoArgs),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runDemo(cmd, 1, (*demo).serveShop) },
	}
}

// serveShop runs "quorate demo login".
func (d *demo) serveShop() error {
	fmt.Fprintln(d.out, "Starting a consortium with two operators ...")
	if _, err := d.bootstrap(); err != nil {
		return err
	}
	if _, err := d.start(); err != nil {
		return err
	}
	if err := d.startServices(); err != nil {
		return err
	}
	s, err := openShop(d.ctx, d.services)
	if err != nil {
		return err
	}
	defer s.Stop()
	fmt.Fprintf(d.out, "\nThe shop   %s\nThe phone  %[1]s%s\n\n", s.url, shop.PhonePath)
	for _, c := range s.customers {
		fmt.Fprintf(d.out, "%s has the number %s at %s.\n", c.Name, c.Number, c.Operator)
	}
	fmt.Fprintln(d.out, "\nOpen the shop in a browser. Press Ctrl-C to stop.")
	<-d.ctx.Done()
	return nil
}

// signIn signs a subscriber of op-two in to an app of op-one. It is the last step that needs the services.
func (d *demo) signIn() (string, error) {
	s, err := openShop(d.ctx, d.services)
	if err != nil {
		return "", err
	}
	defer s.Stop()
	c := s.customers[1]
	page, err := c.SignIn(d.ctx, subscriber.NewBrowser(nil), subscriber.Visit{
		URL:    s.url + shop.LoginPath,
		Via:    c.Operator,
		Claims: []string{"name"},
	})
	if err != nil {
		return "", err
	}
	if !strings.Contains(page.Body, c.Name) || strings.Contains(page.Body, c.Number[1:]) {
		return "", errors.New("the app did not receive exactly the released claims")
	}
	return fmt.Sprintf("the app sees %q but not the number", c.Name), d.stopServices()
}

// A runningShop is the sample app on a free port.
type runningShop struct {
	*daemon.Daemon
	url       string
	customers []shop.Customer
}

// openShop enrols a customer with each of the first two operators, registers the sample app with the first and starts
// it.
func openShop(ctx context.Context, services []*operators.Operator) (*runningShop, error) {
	s := new(runningShop)
	var apis []*admin.Client
	for i, p := range []struct{ name, number, email string }{
		{"Alice Li", "+8613800000001", "alice@example.com"},
		{"Bob Wang", "+8613900000002", "bob@example.com"},
	} {
		api, err := admin.Open(services[i].AdminFile())
		if err != nil {
			return nil, err
		}
		c := shop.Customer{Name: p.name, Operator: services[i].Name, Issuer: services[i].Issuer()}
		c.Subscriber, err = subscriber.Enrol(ctx, api, c.Issuer, p.number,
			map[string]any{"name": p.name, "email": p.email})
		if err != nil {
			return nil, fmt.Errorf("enrolling %s: %w", p.name, err)
		}
		apis = append(apis, api)
		s.customers = append(s.customers, c)
	}
	var app http.Handler // It needs the listener's address, and is set before the daemon starts.
	d, err := daemon.New(daemon.Settings{}, daemon.Options{})
	if err != nil {
		return nil, err
	}
	addr, err := d.Listen(daemon.Listener{Name: "shop", Address: "127.0.0.1:0"},
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { app.ServeHTTP(w, r) }))
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	s.Daemon = d
	s.url = "http://" + addr.String()
	cfg := shop.Config{Customers: s.customers}
	err = apis[0].Call(ctx, http.MethodPost, signin.AppsPath, oidc.Registration{
		Name:         "Demo shop",
		RedirectURIs: []string{s.url + shop.CallbackPath},
	}, &cfg.App)
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	app, err = shop.New(ctx, cfg)
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	d.Start()
	return s, nil
}
