//go:build e2e && linux

package packaging

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// cluster is a Kubernetes API server with etcd. It has no controllers, no kubelet and no proxy, so [cluster.sync] does
// their work.
type cluster struct {
	machines
	pods     map[string]*pod     // the running pods, by name
	services map[string]*service // by name
	started  int                 // the number of pods so far
}

func kubernetesPeer(t *testing.T, program string) string {
	return testtier.CondaPeer(t, "/opt/kubernetes/bin/"+program)
}

func helm(t *testing.T) string { return testtier.CondaPeer(t, "/opt/helm/bin/helm") }

// isolate runs the calling test again in new namespaces, where it can use any address, port and host name. It returns
// true in that process.
func isolate(t *testing.T) bool {
	if os.Getenv(isolatedVariable) != "" {
		return true
	}
	if os.Getuid() != 0 {
		t.Skip("only root can create the pods' networks")
	}
	hosts := write(t, t.TempDir(), "hosts", "127.0.0.1 localhost\n")
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child",
		"--mount-proc", "sh", "-ec", `mount -t tmpfs hidden /run; mount --bind "$0" /etc/hosts; "$@"`,
		hosts, os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=20m")
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), isolatedVariable+"=1"), t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return false
}

// newCluster starts a cluster whose namespace enforces the "restricted" Pod Security Standard. It needs [isolate].
func newCluster(t *testing.T) *cluster {
	c := &cluster{machines: newMachines(t), pods: map[string]*pod{}, services: map[string]*service{}}
	t.Setenv("PATH", os.Getenv("PATH")+":"+filepath.Dir(kubernetesPeer(t, "kubectl")))
	c.must("add_switch; ip address add 10.0.0.1/24 dev lo") // This machine has the addresses of all Services.
	addresses := freeAddresses(t, 3)
	etcd, etcdPeers, api := "http://"+addresses[0], "http://"+addresses[1], addresses[2]
	key := filepath.Join(c.dir, "accounts.key")
	run(t, testtier.Peer(t, "openssl"), "genrsa", "-out", key)
	start(t, "etcd", exec.Command(kubernetesPeer(t, "etcd"), "--data-dir", filepath.Join(c.dir, "etcd"),
		"--listen-client-urls", etcd,
		"--advertise-client-urls", etcd, "--listen-peer-urls", etcdPeers))
	start(t, "API server", exec.Command(kubernetesPeer(t, "kube-apiserver"),
		"--etcd-servers", etcd, "--cert-dir", c.dir,
		"--bind-address", "127.0.0.1", "--secure-port", port(api), "--advertise-address", "192.0.2.1",
		"--service-cluster-ip-range", "10.0.0.0/24",
		"--token-auth-file", write(t, c.dir, "tokens", "test,admin,admin,system:masters"),
		"--service-account-issuer", "https://"+api, "--service-account-key-file", key,
		"--service-account-signing-key-file", key,
		// The first plugin needs a controller for the default account, and the second one for deleting a claim.
		"--disable-admission-plugins", "ServiceAccount,StorageObjectInUseProtection"))
	t.Setenv("KUBECONFIG",
		write(t, c.dir, "kubeconfig", `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": "https://`+api+
			`", "certificate-authority": "apiserver.crt"}}],
		"users": [{"name": "test", "user": {"token": "test"}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "quorate"}}]}`))
	eventually(t, func() error { return exec.Command(kubernetesPeer(t, "kubectl"), "get", "--raw", "/readyz").Run() })
	c.kubectl("create", "namespace", "quorate")
	c.kubectl("label", "namespace", "quorate", "pod-security.kubernetes.io/enforce=restricted")
	return c
}

func (c *cluster) kubectl(args ...string) string {
	c.t.Helper()
	return run(c.t, kubernetesPeer(c.t, "kubectl"), args...)
}

// get decodes the part of an object that a JSONPath selects.
func (c *cluster) get(object, path string, value any) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.kubectl("get", object, "--output", "jsonpath={"+path+"}")), value); err != nil {
		c.t.Fatalf("%s of %s: %v", path, object, err)
	}
}

// follow runs a page's commands on a machine. After each one, the pods and Services catch up with the API server.
func (c *cluster) follow(machine string, lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		if words := strings.Fields(line); strings.HasPrefix(line, "kubectl port-forward ") {
			c.portForward(words[2], words[3:len(words)-1]) // The line ends in "&".
			continue
		}
		c.must(on(machine, execWithoutKubelet+line))
		c.sync()
	}
}

// start runs a server until the test ends, or until the caller calls stop. It logs the end of its output if the test
// fails.
func start(t *testing.T, name string, cmd *exec.Cmd) (stop func()) {
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait() // This also waits for the children, which hold the output's pipe.
		}
	}
	t.Cleanup(func() {
		if stop(); t.Failed() {
			t.Logf("%s:\n%s", name, output.Bytes()[max(0, output.Len()-2000):])
		}
	})
	return stop
}

// eventually repeats a check until it passes. An API server can take minutes to start on a busy machine.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func freeAddresses(t *testing.T, n int) []string {
	addresses, err := freeport.Find(n)
	if err != nil {
		t.Fatal(err)
	}
	return addresses
}

func port(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// write writes a file and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
