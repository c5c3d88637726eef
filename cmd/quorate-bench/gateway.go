package main

import (
	"bufio"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

// knownCertificates is how many of the preloaded certificates the forward-auth clients present.
const knownCertificates = 10_000

func newBenchGateway() *cobra.Command {
	b := &gatewayBench{}
	b.generated, b.filled = b.keepIdentity, b.keepRequests
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "gateway [--members 4] [--preload 20000] [--connections 10000] [--tunnels 1000] [--samples 100] [--json]",
		Short: "How fast a gateway answers, and how soon it enforces a revocation",
		Long: `Run a consortium, the operators' services and a gateway in a temporary directory. The gateway is a
process of its own.

  rate        forward-auth answers for up to 10,000 certificates, against a bare HTTP handler in the same process
  revocation  from submitting the revocation of a device until forward auth refuses its operator certificate, until
              the TLS proxy has closed its connection, until strongSwan has closed its tunnel, and until the reload
              command has run on CRLs that list it, with a reload_interval of 0
  memory      the gateway's peak resident memory, including the first reading of the log

During the revocations, other devices hold --connections connections through the TLS proxy, and none of them may be
closed. Each takes two file descriptors, so the benchmark opens fewer if "ulimit -Hn" is too low. Likewise,
--tunnels other devices each hold an IKE SA, which has no CHILD SA.

The tunnel needs root and strongSwan (see .ci/peers), and is left out without them. To check the memory limit, pass
--preload 1000000 --members 1, which takes several minutes.`,
		Example: "  quorate-bench gateway\n  quorate-bench gateway --preload 1000000 --members 1 --json",
	})
	cmd.members(&b.members)
	cmd.count(&b.preload, "preload", 20_000, 1, 20_000_000, "certificates on the ledger before the gateway starts")
	cmd.count(&b.connections, "connections", 10_000, 0, 1_000_000, "open connections of devices that are not revoked")
	cmd.count(&b.tunnels, "tunnels", 1000, 0, 5000, "open IKE SAs of devices that are not revoked")
	cmd.count(&b.samples, "samples", 100, 1, 1000, "devices to revoke")
	cmd.count(&b.turns, "turns", 7, 1, 1000, "turns of the rate, one second each")
	cmd.AddCommand(childCommand("process", 2, gatewayChild))
	return cmd.Command
}

// gatewayChild starts a gateway from a configuration file, and a bare HTTP handler at an address. It prints their
// addresses.
func gatewayChild(cmd *cobra.Command, args []string) (stop func() error, _ error) {
	cfg, err := gateway.ReadConfig(args[0])
	if err != nil {
		return nil, err
	}
	key, err := newP256()
	if err != nil {
		return nil, err
	}
	bare, err := serve(&http.Server{Addr: args[1], Handler: bareHandler(key)})
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	cfg.TuneMemory()
	g, err := gateway.Start(cfg, daemon.Options{Log: log})
	if err != nil {
		return nil, err
	}
	if err = g.WaitReady(cmd.Context()); err == nil {
		fmt.Fprintln(cmd.OutOrStdout(), g.ForwardAuthAddr, bare, strings.Trim(fmt.Sprint(g.TLSProxyAddrs), "[]"))
	}
	return g.Stop, err
}

// signPath is the path at which bareHandler signs.
const signPath = "/sign"

// bareHandler answers with an empty body, or at signPath with a new signature.
func bareHandler(key crypto.Signer) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != signPath {
			return
		}
		signature, err := crypto.SignMessage(key, nil, []byte(r.RemoteAddr), crypto.SHA256)
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_, _ = w.Write(signature)
	}
}

// gatewayFigures is what "quorate-bench gateway --json" prints.
type gatewayFigures struct {
	Members     int `json:"members"`
	Cores       int `json:"cores"`
	Preloaded   int `json:"preloaded"`
	Samples     int `json:"samples"`
	Connections int `json:"open_connections"`
	Tunnels     int `json:"open_tunnels"`

	ForwardAuthPerSecond float64 `json:"forward_auth_per_second"`
	BarePerSecond        float64 `json:"bare_per_second"`
	Ratio                float64 `json:"ratio"`

	Refused          distribution  `json:"revocation_to_refusal"`
	ConnectionClosed distribution  `json:"revocation_to_closed_connection"`
	TunnelClosed     *distribution `json:"revocation_to_closed_tunnel"` // null without strongSwan
	CRLReloaded      distribution  `json:"revocation_to_crl_reload"`

	FirstSyncSeconds float64 `json:"first_sync_seconds"`
	PeakResidentMiB  float64 `json:"peak_resident_mib"`
}

func (r *gatewayFigures) table(w table) {
	w.row("members, cores, preloaded, revocations", "%d, %d, %d, %d", r.Members, r.Cores, r.Preloaded, r.Samples)
	w.row("open connections, tunnels", "%d, %d", r.Connections, r.Tunnels)
	fmt.Fprintf(w, "forward auth\t%.0f/s\nbare HTTP handler\t%.0f/s\nratio\t%.2f\n",
		r.ForwardAuthPerSecond, r.BarePerSecond, r.Ratio)
	row := func(what string, d *distribution) {
		if d != nil {
			fmt.Fprintf(w, "revocation to %s\t%.0f ms (p99 %.0f)\n", what, d.Median, d.P99)
		}
	}
	row("refusal by forward auth", &r.Refused)
	row("closed connection", &r.ConnectionClosed)
	row("closed tunnel", r.TunnelClosed)
	row("reloaded CRLs", &r.CRLReloaded)
	fmt.Fprintf(w, "first reading of the log\t%.1f s\npeak resident memory\t%.0f MiB\n",
		r.FirstSyncSeconds, r.PeakResidentMiB)
}

type gatewayBench struct {
	revokeBench
	turns, connections, tunnels int

	identitiesMu sync.Mutex
	identities   []tls.Certificate // of preloaded devices

	seen              int      // preloaded certificates
	requests          [][]byte // of forward auth, for preloaded certificates
	operator          *operators.Operator
	lab               *ipseclab.Lab // nil if the machine cannot run one
	peers             []string      // the connections of the devices that keep their tunnels
	auth, bare, proxy string        // addresses in the gateway's process
}

// keepRequests remembers the forward-auth requests for an even sample of the preloaded certificates.
func (b *gatewayBench) keepRequests(ders [][]byte) error {
	for _, der := range ders {
		if b.seen++; b.seen%max(1, b.preload/knownCertificates) == 0 && len(b.requests) < knownCertificates {
			b.requests = append(b.requests, authRequest(der))
		}
	}
	return nil
}

func (b *gatewayBench) run() (_ figures, err error) {
	b.fitConnections()
	services, err := operators.Start(b.ctx, b.consortium.Dir, b.urls(), bootstrap.QuietLog())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, operators.Stop(services)) }()
	b.operator = services[0]
	if missing := ipseclab.Available(); missing != nil {
		b.logf("tunnels are not measured: %v", missing)
		b.tunnels = 0
	} else if b.lab, err = ipseclab.Start(b.dir); err != nil {
		return nil, err
	} else {
		defer b.lab.Close()
	}
	cells, err := b.enrolCells()
	if err != nil {
		return nil, err
	}

	r := &gatewayFigures{
		Members:     b.members,
		Cores:       runtime.NumCPU(),
		Preloaded:   b.preload,
		Samples:     b.samples,
		Connections: b.connections,
		Tunnels:     b.tunnels,
	}
	return r, b.measure(r, cells)
}

// measure starts the gateway and fills in the figures.
func (b *gatewayBench) measure(r *gatewayFigures, cells []cell) error {
	backend, err := b.startBackend()
	if err != nil {
		return err
	}
	defer backend.Close()
	b.logf("starting the gateway")
	begin := time.Now()
	process, err := b.startGateway(backend.Addr().String())
	if err != nil {
		return err
	}
	defer func() { _ = process.Process.Kill(); _ = process.Wait() }()
	r.FirstSyncSeconds = time.Since(begin).Seconds()
	if err := b.rates(r); err != nil {
		return err
	}
	bystanders, err := b.connectBystanders()
	if err != nil {
		return err
	}
	if err := b.openTunnels(); err != nil {
		return err
	}
	err = b.revokeCells(r, cells)
	if slices.ContainsFunc(bystanders, func(closed <-chan time.Time) bool { return len(closed) > 0 }) {
		err = errors.Join(err, errors.New("the gateway closed the connection of a device that is not revoked"))
	}
	r.PeakResidentMiB = memoryMiB(process.Process.Pid, "VmHWM")
	return err
}

func (b *gatewayBench) startGateway(backend string) (*exec.Cmd, error) {
	service := b.operator.Config
	cfg := gateway.Config{
		Nodes:    b.urls(),
		Policy:   filepath.Join(b.consortium.Dir, bootstrap.PolicyName),
		State:    "gateway",
		Operator: b.operator.Name,
		Rules:    gateway.Rules{{Vendors: []string{"acme-cells"}}},
		TLSProxies: []gateway.TLSProxyConfig{
			{Listen: "127.0.0.1:0", Backend: backend, ProxyProtocol: true, BackendTLS: true,
				DeviceConnections: b.connections + 1},
		},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "nginx"},
		Files: &gateway.FilesConfig{
			Bundle:         "ca.pem",
			CRLs:           "crl.pem",
			Reload:         []string{"cp", "crl.pem", loadedCRLs},
			ReloadInterval: "0s",
			CAs: []gateway.CAConfig{
				{Chain: filepath.Join(service.Dir, service.CA.Chain), Service: service.HTTP.URL},
			},
		},
	}
	cfg.TLS = &daemon.TLSFiles{Certificate: "own.crt", Key: "own.key"}
	// All clients have one address.
	cfg.Limits = daemon.Limits{Connections: daemon.Unlimited, ClientConnections: daemon.Unlimited}
	if b.lab != nil {
		cfg.StrongSwan = &gateway.StrongSwanConfig{Socket: b.lab.Gateway.Socket, Connections: []string{"cells"}}
	}
	file := b.path("gateway.json")
	process, err := selfCommand("gateway", "process", file, "127.0.0.1:0")
	if err := errors.Join(err, input.WritePrivateJSON(file, cfg)); err != nil {
		return nil, err
	}
	process.Stderr = b.log
	out, err := process.StdoutPipe()
	if err == nil {
		err = process.Start()
	}
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fscanln(bufio.NewReader(out), &b.auth, &b.bare, &b.proxy); err != nil {
		return nil, fmt.Errorf("the gateway did not start: %w",
			errors.Join(err, process.Process.Kill(), process.Wait()))
	}
	return process, nil
}

// authRequest returns the request that nginx sends about a client certificate.
func authRequest(der []byte) []byte {
	return fmt.Appendf(nil, "GET / HTTP/1.1\r\nHost: gateway\r\n%s: %s\r\n\r\n", gateway.HeaderCertificate,
		url.PathEscape(string(ca.EncodeCertificate(der))))
}

// rates measures forward auth and the bare handler in turns. It presents each certificate once beforehand, and does
// not count the first turn.
func (b *gatewayBench) rates(r *gatewayFigures) error {
	b.logf("measuring the rate")
	load := &ocspBench{bench: b.bench, connections: 16, slice: time.Second / 2}
	if err := requestEach(b.auth, b.requests); err != nil {
		return err
	}
	hosts := []string{b.auth, b.bare}
	turns, err := compare(b.turns, func(side int) (float64, error) { return load.requestRate(hosts[side], b.requests) })
	if err == nil {
		r.ForwardAuthPerSecond, r.BarePerSecond, r.Ratio = turns.medians()
	}
	return err
}
