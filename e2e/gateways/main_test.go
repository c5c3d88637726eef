//go:build e2e

// Package gateways runs the recipes of docs/guides/gateway with the quorate binary and Debian's programs. The tests
// change only the paths, addresses and URLs in those files.
package gateways

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

func TestMain(m *testing.M) {
	os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin")
	os.Exit(harness.Main(m, "quorate"))
}

const recipeDirectory = "../../docs/guides/gateway"

// prelude starts every script. A device is a directory with its identity in cert.pem and key.pem.
const prelude = `
. q/env
VENDOR="--signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key"
OPERATOR="--signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key"

manufacture() { quorate device new --org acme-cells --serial ACME-$1 --out $1; }

# deliver NAME... publishes small cells and transfers them to op-one.
deliver() {
	local certs=
	for d; do manufacture $d; certs="$certs $d/cert.pem"; done
	quorate cert submit --signer q/orgs/acme-cells/line.key $certs
	quorate device transfer --to op-one --offer $1/offer $VENDOR $certs
	quorate device accept $OPERATOR $1/offer
}

# enrol NAME... gets operator certificates by CMP, in op.pem and op.key.
enrol() {
	for d; do
		openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $d/op.key
		openssl cmp -cmd ir -server $OP_ONE_HTTP/.well-known/cmp -cert $d/cert.pem -key $d/key.pem -extracerts $d/cert.pem \
			-newkey $d/op.key -subject /CN=anything -trusted $OP_ONE_CA -certout $d/op.pem
	done
}

# enrol_system DIRECTORY NAME TEMPLATE gets a certificate with a new credential, in op.pem and op.key.
enrol_system() {
	mkdir $1; quorate authority credential add --allow $2 --template $3 --json > $1/credential
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1/op.key
	openssl cmp -cmd ir -server $OP_ONE_HTTP/.well-known/cmp -ref=$(jq -r .id $1/credential) \
		-secret pass:$(jq -r .secret $1/credential) -newkey $1/op.key -subject /CN=$2 -certout $1/op.pem
}

# install_files puts the files that a gateway's administrator provides where the recipes expect them.
install_files() {
	mkdir -p etc/quorate/tls run/quorate-gateway run/quorate-backend
	cp $QUORATE_POLICY etc/quorate/policy
	curl -fsS $OP_ONE_HTTP/ca/chain.pem > etc/quorate/op-one-chain.pem
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1,DNS:localhost \
		-keyout etc/quorate/tls/own.key -out etc/quorate/tls/own.crt
}
`

// A site is a directory that stands for a machine's root directory. It has a consortium in q.
type site struct {
	t     *testing.T
	dir   string
	enter []string // the words that run a command in the site's network namespace, if it has one
	port  string   // stands for the port that a recipe listens on
	// replacements are pairs of a text in the recipes and what stands for it.
	replacements []string

	received    *requestLog // of the application
	killGateway func()      // ends the last "quorate gateway"

	lab *ipseclab.Lab // nil unless the site is a security gateway
	// These are the processes that background, gateway and up have started last.
	lastProcess, gatewayProcess, consortiumProcess *os.Process
}

// A requestLog holds the headers of requests.
type requestLog struct {
	mu      sync.Mutex
	headers []http.Header
}

func (l *requestLog) add(r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.headers = append(l.headers, r.Header.Clone())
}

// take empties the log, and returns what it held.
func (l *requestLog) take() (headers []http.Header) {
	l.mu.Lock()
	defer l.mu.Unlock()
	headers, l.headers = l.headers, nil
	return headers
}

// newSite returns a site without a consortium. Its path is short enough for sockets.
func newSite(t *testing.T, peers ...string) *site {
	harness.Uses(t)
	for _, peer := range append(peers, "bash", "openssl", "curl", "jq") {
		testtier.Peer(t, peer)
	}
	dir, err := os.MkdirTemp("", "gw")
	testkit.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	addresses, err := freeport.Find(1)
	testkit.Check(t, err)
	_, port, _ := strings.Cut(addresses[0], ":")
	s := &site{t: t, dir: dir, port: port}
	// This script comes first in $PATH, so that a recipe's reload command never reaches the machine's own services.
	s.write("bin/systemctl", "#!/bin/sh\ncd "+dir+"\n[ $1 = reload ] && signal=$(cat daemon.signal)\n"+
		"kill -${signal:-TERM} $(cat daemon.pid)\n")
	return s
}

// up starts the consortium, and points the recipes at it.
func (s *site) up(flags ...string) {
	s.quorate(append([]string{"up", "--dir", "q", "--listen", "127.0.0.1:0"}, flags...)...)
	s.consortiumProcess = s.lastProcess
	s.useNode(0)
	s.replacements = append(s.replacements, "http://pki.op-one.example", s.run(`echo ${OP_ONE_HTTP-}`))
}

// useNode makes the recipes ask only one of the consortium's nodes.
func (s *site) useNode(n int) {
	node := strings.Split(s.run(`echo $QUORATE_NODE`), ",")[n]
	s.replacements = append(s.replacements, `"https://node-a.example", "https://node-b.example"`, `"`+node+`"`)
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) write(name, content string) {
	s.t.Helper()
	testkit.Check(s.t, os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	testkit.Check(s.t, os.WriteFile(s.path(name), []byte(content), 0o755))
}

// install copies a file of docs/guides/gateway to the site.
func (s *site) install(recipe, name string) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(recipeDirectory, recipe))
	testkit.Check(s.t, err)
	s.write(name, strings.NewReplacer(slices.Concat(s.replacements, []string{
		"/etc/quorate", s.path("etc/quorate"), "/var/lib/", s.path("var/lib") + "/", "/run/", s.path("run") + "/",
		"127.0.0.1:8451", "127.0.0.1:0", "listen 443", "listen 127.0.0.1:" + s.port, "bind :443",
		"bind 127.0.0.1:" + s.port,
		"https://:443", "https://:" + s.port, `":8443"`, `"127.0.0.1:` + s.port + `"`,
		`"reload_interval": "30s"`, `"reload_interval": "1s"`,
	})...).Replace(string(text)))
}

// replacePort lets a free port stand for one in the recipes, and returns it.
func (s *site) replacePort(port string) string {
	addresses, err := freeport.Find(1)
	testkit.Check(s.t, err)
	_, free, _ := strings.Cut(addresses[0], ":")
	s.replacements = append(s.replacements, port, free)
	return free
}

// gateway runs "quorate gateway" with a recipe's configuration.
func (s *site) gateway(recipe string) {
	s.install(recipe+"/gateway.json", "etc/quorate/gateway.json")
	s.killGateway = s.quorate("gateway", "--config", "etc/quorate/gateway.json")
	s.gatewayProcess = s.lastProcess
}

// application runs the server behind a proxy. It answers with the identity headers that it receives. At /stream
// it then keeps the response open.
func (s *site) application() {
	s.received = &requestLog{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.received.add(r)
		fmt.Fprint(w, "welcome")
		for _, name := range []string{"X-Quorate-DID", "X-Quorate-Vendor", "X-Quorate-Serial", "X-Client-Certificate"} {
			fmt.Fprint(w, " ", r.Header.Values(name))
		}
		if r.URL.Path == "/stream" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	}))
	s.t.Cleanup(server.Close)
	s.replacements = append(s.replacements, "127.0.0.1:8080", server.Listener.Addr().String())
}

func (s *site) command(ctx context.Context, args ...string) *exec.Cmd {
	words := slices.Concat(s.enter, args)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Dir, cmd.WaitDelay = s.dir, time.Second
	cmd.Env = append(os.Environ(), "PORT="+s.port, "PATH="+s.path("bin")+":"+os.Getenv("PATH"))
	return cmd
}

// background runs a program with all its children until the test ends or kill is called.
func (s *site) background(args ...string) (stdout io.Reader, kill func()) {
	s.t.Helper()
	cmd := s.command(context.Background(), args...)
	cmd.Stderr, cmd.SysProcAttr = s.t.Output(), &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	testkit.Check(s.t, err)
	testkit.Check(s.t, cmd.Start())
	s.lastProcess = cmd.Process
	kill = sync.OnceFunc(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // It may have ended already.
		_ = cmd.Wait()
	})
	s.t.Cleanup(kill)
	return out, kill
}

// quorate runs the binary in the background, and waits until it is ready.
func (s *site) quorate(args ...string) (kill func()) {
	s.t.Helper()
	out, kill := s.background(append([]string{"quorate"}, args...)...)
	ready := make(chan bool, 2)
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "ready") && len(ready) == 0 {
				ready <- true
			}
		}
		ready <- false
	}()
	select {
	case ok := <-ready:
		if ok {
			return kill
		}
	case <-time.After(2 * harness.Patience):
	}
	s.t.Fatalf("quorate %v did not become ready", args)
	return nil
}

// daemon runs a server as systemd would. The site's systemctl sends it a signal, and it starts again whenever it ends.
func (s *site) daemon(reloadSignal, command string) {
	s.write("daemon.signal", reloadSignal)
	s.background("bash", "-c", "while true; do "+command+" >&2 & echo $! > daemon.pid; wait; sleep 0.3; done")
}

// nginx runs nginx with a recipe's file in conf.d.
func (s *site) nginx(recipe string) {
	s.install(recipe+"/nginx.conf", "devices.conf")
	main := "daemon off; pid nginx.pid; events {} http { access_log off; include devices.conf; "
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		main += kind + "_temp_path tmp; "
	}
	if os.Geteuid() == 0 {
		main = "user root; " + main
	}
	s.write("nginx.conf", main+"}")
	s.daemon("HUP", "nginx -e stderr -p $PWD -c nginx.conf")
}

// try runs a script and returns all its output.
func (s *site) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*harness.Patience)
	defer cancel()
	out, err := s.command(ctx, "bash", "-euo", "pipefail", "-c", prelude+script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run runs a script that must succeed.
func (s *site) run(script string) string {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

// expect runs a script once. Its output, followed by "ok" or "failed", must match the pattern.
func (s *site) expect(script, pattern string) {
	s.t.Helper()
	s.repeat(script, pattern, 0)
}

// eventually is like expect, but repeats the script until the output matches.
func (s *site) eventually(script, pattern string) {
	s.t.Helper()
	s.repeat(script, pattern, harness.Patience)
}

func (s *site) repeat(script, pattern string, patience time.Duration) {
	s.t.Helper()
	deadline := time.Now().Add(patience)
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		out, err := s.try(script)
		out += map[bool]string{true: " ok", false: " failed"}[err == nil]
		if regexp.MustCompile("(?s)" + pattern).MatchString(out) {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s\nthe output does not match %q:\n%s", script, pattern, out)
		}
	}
}
