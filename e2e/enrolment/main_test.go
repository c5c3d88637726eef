//go:build e2e

// Package enrolment tests an operator's service from the outside, with the quorate binary and real clients.
package enrolment

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate")) }

// prelude starts every script. The functions use the service that URL, HTTP and CA describe, which is op-one's by
// default.
const prelude = `
. q/env
: "${URL:=${OP_ONE_URL-}}" "${HTTP:=${OP_ONE_HTTP-}}" "${CA:=${OP_ONE_CA-}}"
VENDOR="--signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key"
OPERATOR="--signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key"

# deliver NAME publishes a small cell in the directory NAME, and transfers it to op-one.
deliver() {
	quorate device new --org acme-cells --serial ACME-$1 --out $1
	quorate cert submit --signer q/orgs/acme-cells/line.key $1/cert.pem
	quorate device transfer --to op-one --offer $1/offer $VENDOR $1/cert.pem
	quorate device accept $OPERATOR $1/offer
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1/new.key
	openssl req -new -key $1/new.key -subj /CN=anything -outform DER -out $1/csr.der
}

# join_service FLAG... creates the folder svc for a service of op-one, and leaves its admin file in svc/admin.json.
join_service() {
	quorate key public q/orgs/op-one/admin-1.key > admin-1.pub
	QUORATE_CONFIG=$PWD/own/config.json ${QUORATE:-quorate} join svc --org op-one --operator --admin admin-1.pub \
		--confirmed ca-a=$(quorate gov member list | grep -oP 'fingerprint \K\w{64}') \
		--service-host 127.0.0.1 --port $PORT "$@" && cp own/contexts/op-one/admin.json svc/
}

# create_service FLAG... also registers that service.
create_service() { join_service "$@" && ${QUORATE:-quorate} join svc $OPERATOR; }

# cmp_ir NAME gets NAME/op.pem by CMP.
cmp_ir() {
	openssl cmp -cmd ir -server $HTTP/.well-known/cmp -cert $1/cert.pem -key $1/key.pem -extracerts $1/cert.pem \
		-newkey $1/new.key -subject /CN=anything -trusted $CA -certout $1/op.pem -chainout $1/chain.pem
}

# est_post NAME sends an EST request, and prints the headers of the answer. Its body goes to NAME/answer.
est_post() {
	openssl base64 -in $1/csr.der | curl -sS -D - --cacert $CA --cert $1/cert.pem --key $1/key.pem -o $1/answer \
		-H 'Content-Type: application/pkcs10' --data-binary @- $URL/.well-known/est/simpleenroll
}

# fetch CERT SUFFIX downloads the URL in a certificate that has the suffix.
fetch() { curl -fsS "$(openssl x509 -in $1 -noout -text | grep -o "http://.*$2")"; }

# statuses CERT prints what OCSP, the CRL and the ledger say, using only the URLs in the certificate. That of a server
# names no responder, but the service answers for it next to its issuer's certificate.
statuses() {
	fetch $1 '\.der' | openssl x509 -inform DER -out issuer.pem
	fetch $1 '\.crl' | openssl crl -inform DER -out crl.pem
	local url=$(openssl x509 -in $1 -noout -ocsp_uri)
	: ${url:=$(openssl x509 -in $1 -noout -ext authorityInfoAccess | grep -o 'http.*/ca/' | sed 's|/ca/$|/ocsp|')}
	openssl ocsp -issuer issuer.pem -cert $1 -CAfile $CA -url $url
	openssl verify -crl_check -CRLfile crl.pem -CAfile $CA -untrusted issuer.pem $1 || true
	quorate cert status $1 || true
}
`

// The output of the shell function statuses.
const (
	good      = `(?s)verify OK.*\.pem: good.*\.pem: OK.*verdict: good`
	revoked   = `(?s)verify OK.*\.pem: revoked.*certificate revoked.*verdict: revoked`
	suspended = `(?s)verify OK.*\.pem: revoked.*certificateHold.*certificate revoked.*verdict: suspended`
)

// A shell runs commands in a directory that has a consortium in q.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// newShell starts "quorate up" with the given flags.
func newShell(t *testing.T, flags ...string) (*shell, *process) {
	harness.Uses(t)
	for _, peer := range []string{"bash", "openssl", "curl"} {
		testtier.Peer(t, peer)
	}
	s := &shell{t: t, dir: t.TempDir(), env: os.Environ()}
	return s, s.up(flags...)
}

func (s *shell) up(flags ...string) *process {
	return s.start("quorate", append([]string{"up", "--dir", "q", "--listen", "127.0.0.1:0"}, flags...)...)
}

func (s *shell) path(name string) string { return filepath.Join(s.dir, name) }

func (s *shell) setenv(name, value string) { s.env = append(s.env, name+"="+value) }

// try runs a script and returns all its output.
func (s *shell) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", prelude+script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.dir, s.env, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run runs a script that must succeed, and whose output must match the patterns.
func (s *shell) run(script string, patterns ...string) string {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			s.t.Fatalf("%s\nthe output does not match %q:\n%s", script, pattern, out)
		}
	}
	return out
}

// fails runs a command that must fail, and whose output must match the pattern.
func (s *shell) fails(command, pattern string) {
	s.t.Helper()
	s.run(fmt.Sprintf("if %s; then echo it succeeded; exit 1; fi", command), pattern)
}

// eventually repeats a script until it succeeds with output that matches the pattern.
func (s *shell) eventually(script, pattern string) {
	s.t.Helper()
	deadline := time.Now().Add(harness.Patience)
	for tick := time.Tick(200 * time.Millisecond); ; <-tick {
		out, err := s.try(script)
		if err == nil && regexp.MustCompile(pattern).MatchString(out) {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s\nthe output does not match %q (%v):\n%s", script, pattern, err, out)
		}
	}
}

// A process is "quorate up" or "quorate serve" in the background.
type process struct {
	t   *testing.T
	cmd *exec.Cmd
}

// start runs a program until the test ends, and waits for its first line that starts with "ready".
func (s *shell) start(program string, args ...string) *process {
	s.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, s.env, s.t.Output()
	out, err := cmd.StdoutPipe()
	testkit.Check(s.t, err)
	testkit.Check(s.t, cmd.Start())
	p := &process{s.t, cmd}
	s.t.Cleanup(p.kill)
	timeout := time.AfterFunc(2*harness.Patience, func() { _ = cmd.Process.Kill() })
	defer timeout.Stop()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "ready ") {
			go io.Copy(io.Discard, out)
			return p
		}
	}
	s.t.Fatalf("%s %v did not become ready", program, args)
	return nil
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // It may have ended already.
	_ = p.cmd.Wait()
}

// stop ends the process as Ctrl-C does. It must exit with 0.
func (p *process) stop() {
	p.t.Helper()
	testkit.Check(p.t, p.cmd.Process.Signal(syscall.SIGINT))
	testkit.Check(p.t, p.cmd.Wait())
}

// useOwnService points the scripts at the service of op-one that create_service puts into the folder svc.
func (s *shell) useOwnService() {
	port := testkit.Must(freeport.Range(installation.PortCount))
	s.setenv("PORT", fmt.Sprint(port))
	s.setenv("URL", fmt.Sprint("https://127.0.0.1:", port+3))
	s.setenv("HTTP", fmt.Sprint("http://127.0.0.1:", port+2))
	s.setenv("CA", "svc/root.pem")
	s.setenv("QUORATE_SERVICE", "svc/admin.json")
}

// copyInstance copies the folder svc to svc2, for a second instance on other ports. It returns both configurations.
func (s *shell) copyInstance() (first, second *installation.File) {
	s.run(`cp -r svc svc2`)
	first = testkit.Must(installation.ReadFile(s.path("svc/quorate.json")))
	second = testkit.Must(installation.ReadFile(s.path("svc2/quorate.json")))
	free := testkit.Must(freeport.Find(3))
	second.HTTPS.Listen, second.HTTP.Listen, second.Admin.Listen = free[0], free[1], free[2]
	second.Monitor, second.Components = "", nil
	testkit.Check(s.t, second.Write(s.path("svc2/quorate.json")))
	return first, second
}

func (s *shell) serve() *process { return s.start("quorate", "serve", "--config", "svc/quorate.json") }
