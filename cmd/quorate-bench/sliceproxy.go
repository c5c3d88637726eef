package main

import (
	"bufio"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

// A proxyProcess is the gate or the bare proxy.
type proxyProcess struct {
	cmd *exec.Cmd
	url string // at which it creates sessions
}

// startProxies starts both proxies in front of one server. The caller calls stop even after an error.
func (b *sliceBench) startProxies() (stop func(), err error) {
	core, err := roaming.StartCore()
	if err != nil {
		return func() {}, err
	}
	stop = func() {
		for _, p := range []*proxyProcess{b.gate, b.bare} {
			if p != nil {
				_, _ = p.cmd.Process.Kill(), p.cmd.Wait()
			}
		}
		core.Stop()
	}
	certFile, keyFile, partnerFile := b.path("sepp.pem"), b.path("sepp.key"), b.path("partner.pem")
	var chain []byte
	for _, der := range b.home.Certificate.Certificate {
		chain = append(chain, ca.EncodeCertificate(der)...)
	}
	err = errors.Join(os.WriteFile(certFile, chain, 0o600),
		ca.WriteKey(keyFile, b.home.Certificate.PrivateKey.(crypto.Signer)),
		ca.WriteCertificate(partnerFile, b.visited.Chain[1].Raw))
	if err == nil {
		b.bare, err = b.startProxy("bare", certFile, keyFile, partnerFile, core.Addr)
	}
	config := gate.File{
		Nodes:    []string{b.running[len(b.running)-1].URL},
		Policy:   b.path("consortium", bootstrap.PolicyName),
		State:    string(b.home.Store),
		PLMNs:    []string{string(b.home.PLMN)},
		Listen:   "127.0.0.1:0",
		Upstream: "http://" + core.Addr,
	}
	// All simulated partners have one address.
	config.Limits = daemon.Limits{ClientConnections: 10_000, ClientRequests: 10_000, ClientRate: 1_000_000}
	config.Partners = map[slicing.PLMN]gate.Partner{b.visited.PLMN: {MaxRecords: 1 << 40}} // no session is released
	config.TLS = &daemon.TLSFiles{Certificate: certFile, Key: keyFile}
	if err = errors.Join(err, input.WritePrivateJSON(b.path("gate.json"), config)); err == nil {
		b.gate, err = b.startProxy("slice", "gate", "--config", b.path("gate.json"))
	}
	return stop, err
}

// startProxy runs a subcommand of "slice child", and waits for its address.
func (b *sliceBench) startProxy(args ...string) (*proxyProcess, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	log, err := os.Create(b.path(args[0] + ".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := &proxyProcess{cmd: exec.CommandContext(b.ctx, program, append([]string{"slice", "child"}, args...)...)}
	p.cmd.Stderr = log
	out, err := p.cmd.StdoutPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	_, address, ready := strings.Cut(strings.TrimSpace(line), "listen=")
	if !ready {
		err := p.cmd.Wait()
		text, _ := os.ReadFile(log.Name())
		return nil, fmt.Errorf("the proxy did not start: %v: %s", err, text)
	}
	p.url = "https://" + address + roaming.SessionsPath
	return p, nil
}

// newBareProxy returns the proxy that the gate is compared with. It has the same TLS and pooled buffers, and checks
// nothing.
func newBareProxy() *cobra.Command {
	return &cobra.Command{
		Use:  "bare CERT KEY CLIENTCA UPSTREAM",
		Args: cli.Args(cobra.ExactArgs(4)),
		RunE: func(cmd *cobra.Command, args []string) error {
			clients, err := os.ReadFile(args[2])
			if err != nil {
				return err
			}
			server := &http.Server{
				TLSConfig: &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()},
			}
			server.TLSConfig.ClientCAs.AppendCertsFromPEM(clients)
			server.Handler = &httputil.ReverseProxy{
				Rewrite:    func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", args[3] },
				Transport:  &http.Transport{Protocols: roaming.HTTP2(), DisableCompression: true},
				BufferPool: &bufferPool{sync.Pool{New: func() any { return new(buffer) }}},
			}
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			context.AfterFunc(cmd.Context(), func() { server.Close() })
			fmt.Fprintf(cmd.OutOrStdout(), "ready  listen=%s\n", listener.Addr())
			return server.ServeTLS(listener, args[0], args[1])
		},
	}
}

type (
	buffer     [16 << 10]byte
	bufferPool struct{ pool sync.Pool }
)

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*buffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*buffer)(b)) }
