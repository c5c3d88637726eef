package slice

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/keystore"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

// gateForm holds the flags of the gate.
type gateForm struct {
	following
	identity                   identity
	inbound, outbound, metrics string
	upstream, inside, observe  string
	routes                     []string
}

func newGate() *cobra.Command {
	var f gateForm
	cmd := &cobra.Command{
		Use:   "gate --plmn PLMN --cert FILE --key KEY [--listen ADDRESS --upstream URL] [--outbound ADDRESS --route ROUTE...]",
		Short: "Run a proxy that enforces the links in front of the SEPP",
		Long: `Run an HTTP/2 proxy for N32 in TLS mode. It accepts a peer only under the trust anchor of the PLMN in the peer's
certificate, checks the path and the slices of every request, and closes connections when their last link has ended.

Partners connect to --listen, and their requests go to --upstream. This operator's SEPP sends its own requests to
--outbound, and they go to the --route of the PLMN that they are for. The gate prints "ready" and its addresses when it
accepts connections. It reads --cert and --key again when either file changes.`,
		Example: `  quorate slice gate --plmn 001-02 --cert sepp.pem --key sepp.key --listen :443 --upstream http://127.0.0.1:7777 \
    --outbound 127.0.0.1:7778 --route 001-01=sepp.5gc.mnc001.mcc001.3gppnetwork.org:443`,
		Args: cli.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context()) },
	}
	f.flags(cmd)
	x := cmd.Flags()
	x.StringVar(&f.identity.file, "cert", "", "this operator's SEPP certificate and its chain, in PEM")
	x.StringVar(&f.identity.key, "key", "", "the certificate's private key, as a file or a KMS URI")
	x.StringVar(&f.inbound, "listen", "", "address for other operators' SEPPs")
	x.StringVar(&f.upstream, "upstream", "", "URL of this operator's SEPP; http means HTTP/2 without TLS")
	x.StringVar(&f.outbound, "outbound", "", "address for this operator's SEPP; it must be a loopback address without --inside-ca")
	x.StringArrayVar(&f.routes, "route", nil, "a partner's SEPP, as PLMN=HOST:PORT; may be repeated")
	x.StringVar(&f.inside, "inside-ca", "", "CAs that verify this operator's SEPP; --outbound then needs TLS with a client certificate")
	x.StringVar(&f.observe, "observe", "", "only log refusals, for peers that the ledger or the CAs in this file authenticate")
	x.StringVar(&f.metrics, "metrics", "", "address for /metrics and /healthz")
	return cmd
}

func (f *gateForm) config() (cfg gate.Config, err error) {
	if err := cli.Needs(map[string]string{"cert": f.identity.file, "key": f.identity.key}); err != nil {
		return cfg, err
	}
	if (f.inbound == "") != (f.upstream == "") || (f.outbound == "") != (len(f.routes) == 0) || f.inbound+f.outbound == "" {
		return cfg, errors.New("give --listen with --upstream, or --outbound with --route, or both")
	}
	cfg = gate.Config{Certificate: f.identity.current.Load, Routes: map[slicing.PLMN]string{}, Now: time.Now}
	if f.upstream != "" {
		u, err := url.Parse(f.upstream)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || len(u.Path) > 1 {
			return cfg, fmt.Errorf("--upstream: %q is not a URL such as http://127.0.0.1:7777", f.upstream)
		}
		cfg.Upstream = u
	}
	for _, route := range f.routes {
		text, address, _ := strings.Cut(route, "=")
		plmn, err := slicing.ParsePLMN(text)
		if _, _, errAddress := net.SplitHostPort(address); err != nil || errAddress != nil {
			return cfg, fmt.Errorf("--route: %q is not of the form 001-01=HOST:PORT", route)
		}
		cfg.Routes[plmn] = address
	}
	if cfg.Inside, err = readPool(f.inside); err != nil {
		return cfg, err
	}
	if cfg.Observe, err = readPool(f.observe); err != nil {
		return cfg, err
	}
	return cfg, f.identity.reload()
}

// readPool returns nil if no file is named.
func readPool(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	certificates, err := readChain(file)
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool, err
}

func (f *gateForm) run(parent context.Context) error {
	cfg, err := f.config()
	if err != nil {
		return input.Usage(err)
	}
	follower, err := f.open("gate", true)
	if err != nil {
		return err
	}
	defer follower.Close()
	registry := prometheus.NewRegistry()
	daemon.ReportFollowing(registry, follower.Err)
	cfg.View, cfg.Log, cfg.Metrics = follower.View, f.log, registry
	g, err := gate.New(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	done, running, ready := make(chan error), 0, "ready"
	for _, l := range []struct {
		name, address string
		serve         func(context.Context, net.Listener) error
	}{{"listen", f.inbound, g.ServeInbound}, {"outbound", f.outbound, g.ServeOutbound}, {"metrics", f.metrics, monitor(registry, follower)}} {
		if l.address == "" || err != nil {
			continue
		}
		var listener net.Listener
		if listener, err = net.Listen("tcp", l.address); err == nil {
			ready, running = ready+fmt.Sprintf("  %s=%s", l.name, listener.Addr()), running+1
			go func() {
				err := l.serve(ctx, listener)
				cancel()
				done <- err
			}()
		}
	}
	if err == nil {
		fmt.Fprintln(f.Cmd.OutOrStdout(), ready)
		follower.Run(ctx, func(v *slicing.View) {
			previous := cfg.Certificate()
			if err := f.identity.reload(); err != nil {
				f.log.Error("keeping the previous certificate", "error", err)
			} else if c := cfg.Certificate(); c != previous {
				f.log.Info("using the renewed certificate", "not_after", c.Leaf.NotAfter)
			}
			g.Enforce(v)
		})
	}
	for cancel(); running > 0; running-- {
		err = errors.Join(err, <-done)
	}
	return err
}

// monitor serves the metrics, and a health check that fails while the view is too old to allow anything.
func monitor(registry *prometheus.Registry, follower *slicing.Follower) func(context.Context, net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if err := follower.View().Fresh(time.Now()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return func(ctx context.Context, listener net.Listener) error {
		server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second}
		context.AfterFunc(ctx, func() { server.Close() })
		if err := server.Serve(listener); ctx.Err() == nil {
			return err
		}
		return nil
	}
}

// An identity is the gate's own certificate, which is renewed while the gate runs.
type identity struct {
	file, key string
	seen      string // the times and sizes of the two files at the last attempt to read them
	current   atomic.Pointer[tls.Certificate]
}

// reload reads the certificate and the key if either file has changed.
func (i *identity) reload() error {
	var seen string
	for _, file := range []string{i.file, i.key} {
		if info, err := os.Stat(file); err == nil { // the key may be a URI
			seen += fmt.Sprintln(info.ModTime().UnixNano(), info.Size())
		}
	}
	if i.current.Load() != nil && seen == i.seen {
		return nil
	}
	i.seen = seen
	chain, err := readChain(i.file)
	if err != nil {
		return err
	}
	key, err := keystore.Open(i.key)
	if err != nil {
		return err
	}
	if public, ok := chain[0].PublicKey.(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(key.Public()) {
		return fmt.Errorf("%s is not the key of %s", keystore.Redact(i.key), i.file)
	}
	c := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, certificate := range chain {
		c.Certificate = append(c.Certificate, certificate.Raw)
	}
	i.current.Store(c)
	return nil
}
