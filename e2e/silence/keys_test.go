//go:build e2e && unix

package silence

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

// TestSSHAgent is the row for the connections from a service to the SSH agent that has its CA's key.
func TestSSHAgent(t *testing.T) { row{start: startSSHAgent}.run(t) }

// TestPKCS11 is the row for a service whose CA's key is in a module that talks to its device through a socket. Only the
// soak runs it, because it needs a build with cgo.
func TestPKCS11(t *testing.T) { row{start: startPKCS11}.run(t) }

func startSSHAgent(t *testing.T) *cell {
	s := newService(t)
	return keyCell(t, s, serveByAgent(t, s.OpOne.Config.Path(s.file.CA.Key)))
}

func startPKCS11(t *testing.T) *cell {
	s := newService(t)
	module := serveByModule(t, s)
	c := keyCell(t, s, module)
	c.uncancellable = true
	c.restartPeer = func() {
		module.relay.set(refuses) // A restart closes the module's socket, which ends the calls that wait.
		module.restart()
	}
	return c
}

func keyCell(t *testing.T, s *service, key keyServer) *cell {
	s.file.CA.Key = key.uri
	p := s.start(t)
	return &cell{
		daemon: p,
		relays: []*relay{key.relay},
		work: func(ctx context.Context) error {
			if err := s.enrol(ctx); err != nil {
				return err
			}
			// The service signs a CRL on the first request. Without its key, it can serve only those that it has.
			return s.serveCRL(ctx)
		},
		unrelated:   s.serveCRL,
		reported:    p.probesName("the module or agent", "/readyz/cmp", "/readyz/current_crl"),
		restartPeer: key.restart,
	}
}

// TestPKCS11AtTheStart checks that a starting service exits if its module hangs or refuses the PIN. The exit code tells
// a supervisor whether to try again.
func TestPKCS11AtTheStart(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	t.Parallel()
	s := newService(t)
	module := serveByModule(t, s)
	wantExit := func(uri string, want int) {
		t.Helper()
		path := filepath.Join(s.OpOne.Config.Dir, installation.ConfigName)
		s.file.CA.Key = uri
		testkit.Check(t, s.file.Write(path))
		ctx, cancel := context.WithTimeout(t.Context(), forEver)
		defer cancel()
		cmd := exec.CommandContext(ctx, s.program, "serve", "--config", path)
		cmd.Env = append(os.Environ(), s.env...)
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("got %v, want the exit code %d:\n%s", err, want, out)
		}
	}
	wantExit(module.uri+"-wrong", 2)
	module.relay.set(saysNothing)
	wantExit(module.uri, 1)
}

// TestSSHAgentAtTheStart starts a folder while the agent with a key of its node is away. The service keeps the process
// running, so no supervisor helps the node. The daemon also gets SIGHUP meanwhile.
func TestSSHAgentAtTheStart(t *testing.T) {
	harness.Uses(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "corp")
	port := strconv.Itoa(testkit.Must(freeport.Range(installation.PortCount)))
	create := exec.Command("quorate", "init", dir, "--dns", "corp.example", "--host", "localhost", "--port", port)
	create.Env = append(os.Environ(), "QUORATE_CONFIG="+filepath.Join(t.TempDir(), "config.json"))
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	keyFile := filepath.Join(dir, installation.NodeKeysDir, "cosigning.key")
	key := serveByAgent(t, keyFile)
	testkit.Check(t, os.Remove(keyFile))
	testkit.Must(keystore.Refer(keyFile, key.uri))
	key.relay.set(refuses)

	config := filepath.Join(dir, installation.ConfigName)
	monitor := testkit.Must(installation.ReadFile(config)).Monitor
	p := startProcess(t, monitor, exec.Command("quorate", "serve", "--config", config))
	c := &cell{reported: p.probeNames("/readyz/node", "the module or agent")}
	eventually(t, "the probe names the cause", c.reports(true))
	testkit.Check(t, p.cmd.Process.Signal(syscall.SIGHUP))
	key.relay.set(healthy)
	for _, probe := range []string{"/readyz/node", "/readyz/cmp"} {
		eventually(t, probe+" passes", func(ctx context.Context) error {
			_, err := getOK(ctx, "http://"+monitor+probe)
			return err
		})
	}
	p.terminate(t)
}

// A keyServer is a process behind a relay that signs with a key.
type keyServer struct {
	uri     string
	relay   *relay
	restart func()
}

// serveByAgent gives a copy of a key file to OpenSSH's agent.
func serveByAgent(t *testing.T, file string) keyServer {
	key := testkit.Must(keystore.Open(file))
	socket := filepath.Join(socketDir(t), "agent")
	restartAgent := socketServer(t, socket, testtier.Peer(t, "ssh-agent"), "-D", "-a", socket)
	restart := func() {
		restartAgent()
		conn := testkit.Must(net.Dial("unix", socket))
		defer conn.Close()
		testkit.Check(t, agent.NewClient(conn).Add(agent.AddedKey{PrivateKey: key}))
	}
	restart()
	toAgent := newRelay(t, "unix", socket)
	fingerprint := ssh.FingerprintSHA256(testkit.Must(ssh.NewPublicKey(key.Public())))
	return keyServer{"ssh-agent:" + fingerprint + "?socket=" + toAgent.address, toAgent, restart}
}

// buildWithPKCS11 returns the path of a program with PKCS#11. It is beside the ordinary one, and is removed with it.
var buildWithPKCS11 = sync.OnceValues(func() (string, error) {
	program := testkit.Must(exec.LookPath("quorate")) + "-pkcs11"
	return program, harness.Build("quorate", program, "pkcs11")
})

// serveByModule puts a copy of a service's CA key into SoftHSM, behind p11-kit's server. The URI ends with the PIN.
func serveByModule(t *testing.T, s *service) keyServer {
	tool, server := testtier.Peer(t, "softhsm2-util"), testtier.Peer(t, "p11-kit")
	clients := testkit.Must(filepath.Glob("/usr/lib/*/pkcs11/p11-kit-client.so"))
	if len(clients) == 0 {
		testtier.Missing(t, "p11-kit-client.so")
	}
	dir := socketDir(t)
	config, socket := filepath.Join(dir, "softhsm2.conf"), filepath.Join(dir, "module")
	testkit.Check(t, os.WriteFile(config, []byte("directories.tokendir = "+t.TempDir()+"\n"), 0o600))
	for _, args := range [][]string{
		{"--init-token", "--free", "--label", "q", "--so-pin", "654321"},
		{"--import", s.OpOne.Config.Path(s.file.CA.Key), "--token", "q", "--label", "ca", "--id", "01"},
	} {
		cmd := exec.Command(tool, append(args, "--pin", "s3cret")...)
		cmd.Env = append(os.Environ(), "SOFTHSM2_CONF="+config)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	restart := socketServer(t, socket, "env", "SOFTHSM2_CONF="+config, server, "server", "-f", "-s", "-n", socket,
		"--provider", "/usr/lib/softhsm/libsofthsm2.so", "pkcs11:token=q")
	restart()
	toModule := newRelay(t, "unix", socket)
	s.program = testkit.Must(buildWithPKCS11())
	s.env = append(s.env, "P11_KIT_SERVER_ADDRESS=unix:path="+toModule.address)
	return keyServer{"pkcs11:module-path=" + clients[0] + ";token=q;id=01?pin-value=s3cret", toModule, restart}
}

// socketServer returns a function that starts a program and waits until it listens on a Unix socket. The next call, or
// the end of the test, kills the program with its children.
func socketServer(t *testing.T, socket, program string, args ...string) (restart func()) {
	kill := func() {}
	t.Cleanup(func() { kill() })
	return func() {
		kill()
		testkit.Check(t, os.RemoveAll(socket))
		cmd := exec.Command(program, args...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		testkit.Check(t, cmd.Start())
		kill = sync.OnceFunc(func() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // It may have exited.
			_ = cmd.Wait()
		})
		testkit.Eventually(t, socket, func() bool {
			conn, err := net.Dial("unix", socket)
			return err == nil && conn.Close() == nil
		})
	}
}

// socketDir is like t.TempDir, whose path can be too long for a socket.
func socketDir(t *testing.T) string {
	dir := testkit.Must(os.MkdirTemp("", "silence-"))
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
