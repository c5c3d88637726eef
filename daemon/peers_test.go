//go:build e2e

package daemon

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestRealProxies sends requests through nginx and HAProxy, which connect to the daemon from 127.0.0.1.
func TestRealProxies(t *testing.T) {
	const nginx = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
		http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
		server { listen %s; location / { proxy_pass http://%s; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; } } }`
	const haproxy = "defaults\n timeout connect 30s\n timeout client 30s\n timeout server 30s\nlisten front\n" +
		" bind %s\n server daemon %s"
	for _, c := range []struct{ name, program, config, method, scheme string }{
		{"nginx", "nginx", nginx, XForwardedFor, "http"},
		{"haproxy forwardfor", "haproxy", haproxy + "\n mode http\n option forwardfor\n", XForwardedFor, "http"},
		{"haproxy Forwarded", "haproxy", haproxy + "\n mode http\n http-request add-header Forwarded for=%%[src]\n",
			Forwarded, "http"},
		{"haproxy PROXY 1", "haproxy", haproxy + " send-proxy\n mode http\n", ProxyProtocol, "http"},
		{"haproxy PROXY 2 with TLS passthrough", "haproxy", haproxy + " send-proxy-v2\n mode tcp\n",
			ProxyProtocol, "https"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := Settings{TrustedProxies: map[string]string{"127.0.0.1": c.method}, Limits: Limits{ClientRate: 1}}
			if c.scheme == "https" {
				s = withTLS(t, s)
			}
			_, address := start(t, s, echoClient)
			front := testkit.Must(freeport.Find(1))[0]
			runProxy(t, c.program, fmt.Sprintf(c.config, front, address), front)
			url, forgeries := c.scheme+"://"+front, 0
			forging := func(from string) string {
				forgeries++
				forged := fmt.Sprintf("10.0.%d.%d", forgeries/256%256, forgeries%256)
				return get(from, url, "X-Forwarded-For", forged, "Forwarded", "for="+forged)
			}
			wantIn(t, forging("127.0.0.2"), "200 127.0.0.2")
			testkit.Eventually(t, "the flood is refused", func() bool {
				return strings.HasPrefix(forging("127.0.0.2"), "429 after 1 ")
			})
			wantIn(t, forging("127.0.0.3"), "200 127.0.0.3")
		})
	}
}

func runProxy(t *testing.T, program, config, address string) {
	dir := t.TempDir()
	file := filepath.Join(dir, "proxy.conf")
	os.WriteFile(file, []byte(config), 0o600)
	args := map[string][]string{"nginx": {"-p", dir, "-e", "stderr", "-c", file}, "haproxy": {"-db", "-f", file}}
	cmd := exec.CommandContext(t.Context(), testtier.Peer(t, program), args[program]...)
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	testkit.Eventually(t, program+" listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
}
