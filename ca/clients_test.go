//go:build e2e

package ca_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// stockServers are standard TLS servers that require a client certificate and trust only cert.pem. The test replaces
// PORT with a free port. The pattern ready matches their output once they listen, and captures the port if they chose
// it.
var stockServers = []struct {
	command, args string
	ready         string
	purposes      bool // whether the server checks extKeyUsage
}{
	{"openssl", "s_server -accept 127.0.0.1:0 -cert other.pem -key other.key -CAfile cert.pem -Verify 1 " +
		"-verify_return_error", `^ACCEPT 127\.0\.0\.1:([0-9]+)`, true},
	{"gnutls-serv", "--echo --port PORT --x509certfile other.pem --x509keyfile other.key --x509cafile cert.pem " +
		"--require-client-cert --verify-client-cert", `^Echo Server listening on IPv4 .*done$`, false},
}

// clients presents the certificate as a client to standard servers that have it as their only trust anchor.
func (s sample) clients(t *testing.T, dir string, want bool) {
	t.Helper()
	run(t, dir, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
		"-noenc", "-subj", "/CN=server",
		"-days", "2", "-keyout", "other.key", "-out", "other.pem")
	mine, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	testkit.Check(t, err)
	others, err := tls.LoadX509KeyPair(filepath.Join(dir, "other.pem"), filepath.Join(dir, "other.key"))
	testkit.Check(t, err)
	for _, server := range stockServers {
		testtier.Peer(t, server.command)
		address := serve(t, dir, server.command, server.args, regexp.MustCompile(server.ready))
		for _, c := range []struct {
			who  string
			cert tls.Certificate
			want bool
		}{{"itself", mine, want || !server.purposes}, {"another", others, false}} {
			// In TLS 1.2, the handshake ends only after the server has validated the certificate. The server's identity
			// does not matter here.
			conn, err := tls.Dial("tcp", address, &tls.Config{
				InsecureSkipVerify: true,
				MaxVersion:         tls.VersionTLS12,
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					return &c.cert, nil
				},
			})
			if (err == nil) != c.want {
				t.Errorf("%s, a client that is %s: %v, want success %v", server.command, c.who, err, c.want)
			}
			if err == nil {
				conn.Close()
			}
		}
	}
}

// serve runs a server until the test ends and returns its address when it listens.
func serve(t *testing.T, dir, command, args string, ready *regexp.Regexp) string {
	t.Helper()
	free, err := freeport.Find(1)
	testkit.Check(t, err)
	_, port, err := net.SplitHostPort(free[0])
	testkit.Check(t, err)
	cmd := exec.Command(command, strings.Fields(strings.ReplaceAll(args, "PORT", port))...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	stdin, err := cmd.StdinPipe() // stays open, because openssl exits when its input ends
	testkit.Check(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Check(t, err)
	cmd.Stderr = cmd.Stdout
	testkit.Check(t, cmd.Start())
	t.Cleanup(func() {
		stdin.Close()
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if m := ready.FindStringSubmatch(lines.Text()); m != nil {
			go io.Copy(io.Discard, out)
			if len(m) > 1 {
				port = m[1]
			}
			return net.JoinHostPort("127.0.0.1", port)
		}
	}
	t.Fatalf("%s does not listen: %v", command, lines.Err())
	return ""
}
