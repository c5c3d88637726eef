//go:build e2e && linux

package packaging

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// cluster is a Kubernetes API server with etcd. It has no controllers and no kubelet, so the test runs the containers
// itself.
type cluster struct {
	t   *testing.T
	dir string
}

func kubernetesPeer(t *testing.T, program string) string {
	return testtier.CondaPeer(t, "/opt/kubernetes/bin/"+program)
}

// newCluster starts a cluster whose namespace enforces the "restricted" Pod Security Standard.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t, t.TempDir()}
	addresses := freeAddresses(t, 3)
	etcd, etcdPeers, api := "http://"+addresses[0], "http://"+addresses[1], addresses[2]
	key := filepath.Join(c.dir, "accounts.key")
	run(t, testtier.Peer(t, "openssl"), "genrsa", "-out", key)
	start(t, exec.Command(kubernetesPeer(t, "etcd"), "--data-dir", filepath.Join(c.dir, "etcd"),
		"--listen-client-urls", etcd,
		"--advertise-client-urls", etcd, "--listen-peer-urls", etcdPeers))
	start(t, exec.Command(kubernetesPeer(t, "kube-apiserver"), "--etcd-servers", etcd, "--cert-dir", c.dir,
		"--bind-address", "127.0.0.1", "--secure-port", port(api), "--advertise-address", "192.0.2.1",
		"--service-cluster-ip-range", "10.0.0.0/24",
		"--token-auth-file", write(t, c.dir, "tokens", "test,admin,admin,system:masters"),
		"--service-account-issuer", "https://"+api, "--service-account-key-file", key,
		"--service-account-signing-key-file", key,
		// The first plugin needs a controller for the default account, and the second one for deleting a claim.
		"--disable-admission-plugins", "ServiceAccount,StorageObjectInUseProtection"))
	t.Setenv("HOME", c.dir)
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

// podSpec has the fields of a pod that the test acts on.
type podSpec struct {
	SecurityContext            struct{ RunAsUser, RunAsGroup int }
	InitContainers, Containers []container
	Volumes                    []struct {
		Name      string
		ConfigMap *struct{ Name string }
		Secret    *struct {
			SecretName  string
			DefaultMode os.FileMode
		}
	}
}

type container struct {
	Command, Args []string
	Env           []struct{ Name, Value string }
	Ports         []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, LivenessProbe, ReadinessProbe struct{ HTTPGet struct{ Path, Port string } }
}

// pod is a pod whose init containers have run.
type pod struct {
	container
	cmd *exec.Cmd // runs the container
}

// preparePod does the kubelet's part for a StatefulSet or a Job: it fills the volumes and runs the init containers. The
// directory claim stands in for the persistent volume. The containers also see the directories in share.
func (c *cluster) preparePod(object, claim string, share ...string) *pod {
	t := c.t
	c.admit(object)
	var spec podSpec
	c.get(object, ".spec.template.spec", &spec)
	volumes := c.fillVolumes(spec)
	volumes["state"] = claim

	// A container has the pod's user, no capabilities, a read-only root and this machine's network.
	command := func(container container) *exec.Cmd {
		args := []string{
			"--unshare-user", "--uid", fmt.Sprint(spec.SecurityContext.RunAsUser), "--gid",
			fmt.Sprint(spec.SecurityContext.RunAsGroup), "--cap-drop", "ALL", "--die-with-parent", "--dev", "/dev",
			"--ro-bind", "/proc", "/proc", "--clearenv", "--setenv", "PATH", "/bin", "--ro-bind",
			testtier.Peer(t, "quorate"), "/usr/bin/quorate",
		}
		for _, dir := range []string{"/bin", "/lib", "/lib64"} {
			args = append(args, "--ro-bind-try", dir, dir)
		}
		for _, mount := range container.VolumeMounts {
			args = append(args, map[bool]string{false: "--bind", true: "--ro-bind"}[mount.ReadOnly],
				volumes[mount.Name], mount.MountPath)
		}
		for _, dir := range share {
			args = append(args, "--bind", dir, dir)
		}
		for _, variable := range container.Env {
			args = append(args, "--setenv", variable.Name, variable.Value)
		}
		return exec.Command(testtier.Peer(t, "bwrap"),
			slices.Concat(args, []string{"--remount-ro", "/"}, container.Command, container.Args)...)
	}
	for _, container := range spec.InitContainers {
		if out, err := command(container).CombinedOutput(); err != nil {
			t.Fatalf("an init container of %s: %v\n%s", object, err, out)
		}
	}
	return &pod{spec.Containers[0], command(spec.Containers[0])}
}

// admit checks that the API server would accept a pod of a StatefulSet or a Job. Like the controller, it adds a volume
// for each claim template.
func (c *cluster) admit(object string) {
	var spec map[string]any
	c.get(object, ".spec.template.spec", &spec)
	for name := range strings.FieldsSeq(c.kubectl("get", object,
		"--output", "jsonpath={.spec.volumeClaimTemplates[*].metadata.name}")) {
		claim := map[string]any{"name": name, "persistentVolumeClaim": map[string]any{"claimName": name}}
		spec["volumes"] = append(spec["volumes"].([]any), claim)
	}
	pod, err := json.Marshal(map[string]any{
		"apiVersion": "v1",
		"kind":       "Pod",
		"metadata":   map[string]any{"name": "test"},
		"spec":       spec,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.kubectl("create", "--dry-run=server", "--filename", write(c.t, c.dir, "pod.json", string(pod)))
}

// fillVolumes returns a new directory for each of a pod's volumes that is not persistent.
func (c *cluster) fillVolumes(spec podSpec) map[string]string {
	volumes := map[string]string{}
	for _, volume := range spec.Volumes {
		dir := c.t.TempDir()
		volumes[volume.Name] = dir
		switch {
		case volume.ConfigMap != nil:
			var files map[string]string
			c.get("configmap/"+volume.ConfigMap.Name, ".data", &files)
			for name, text := range files {
				write(c.t, dir, name, text)
			}
		case volume.Secret != nil:
			var files map[string][]byte
			c.get("secret/"+volume.Secret.SecretName, ".data", &files)
			for name, data := range files {
				if err := os.Chmod(write(c.t, dir, name, string(data)), volume.Secret.DefaultMode); err != nil {
					c.t.Fatal(err)
				}
			}
		}
	}
	return volumes
}

// awaitProbes waits until each of the pod's probes succeeds.
func (p *pod) awaitProbes(t *testing.T) {
	t.Helper()
	ports := map[string]int{}
	for _, port := range p.Ports {
		ports[port.Name] = port.ContainerPort
	}
	for _, probe := range []struct{ Path, Port string }{
		p.StartupProbe.HTTPGet, p.LivenessProbe.HTTPGet, p.ReadinessProbe.HTTPGet,
	} {
		url := fmt.Sprintf("http://127.0.0.1:%d%s", ports[probe.Port], probe.Path)
		eventually(t, func() error { return succeeds(testtier.Peer(t, "curl"), "--silent", "--fail-with-body", url) })
	}
}

// start runs a server until the test ends, or until the caller calls stop. It logs the end of its output if the test
// fails.
func start(t *testing.T, cmd *exec.Cmd) (stop func()) {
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
			t.Logf("%s:\n%s", filepath.Base(cmd.Path), output.Bytes()[max(0, output.Len()-2000):])
		}
	})
	return stop
}

// succeeds runs a program. If that fails, the error has its output.
func succeeds(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return nil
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
