//go:build e2e && linux

package packaging

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// object has the fields of a Kubernetes object that the test acts on.
type object struct {
	Kind     string
	Metadata struct {
		Name, UID string
		Labels    map[string]string
	}
	Spec json.RawMessage
}

// podSpec has the fields of a pod that the test acts on.
type podSpec struct {
	SecurityContext struct {
		RunAsUser, RunAsGroup int
		Sysctls               []struct{ Name, Value string }
	}
	InitContainers, Containers []container
	Volumes                    []struct {
		Name                  string
		ConfigMap             *struct{ Name string }
		PersistentVolumeClaim *struct{ ClaimName string }
		Secret                *struct {
			SecretName  string
			DefaultMode os.FileMode
		}
	}
}

type container struct {
	Name, WorkingDir string
	Command, Args    []string
	Env              []struct{ Name, Value string }
	Ports            []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, LivenessProbe, ReadinessProbe probe
}

type probe struct{ HTTPGet struct{ Path, Port string } }

// pod is a pod with its own network namespace and IP address.
type pod struct {
	podSpec
	owner    object
	name     string
	template string // the JSON from which the pod was created
	labels   map[string]string

	network, ip string
	volumes     map[string]string // directories, by the name of the volume
	stops       []func()
}

// execWithoutKubelet makes a script's "kubectl exec [-i] POD -c CONTAINER -- COMMAND" use the file that
// [cluster.startPod] writes.
const execWithoutKubelet = `kubectl() {
	if [ "$1" != exec ]; then command kubectl "$@"
	elif [ "$2" = -i ]; then bash "$MACHINES/exec-$3-$5" "${@:7}"
	else bash "$MACHINES/exec-$2-$4" "${@:6}" </dev/null
	fi
}
`

func (c *cluster) decode(data []byte, value any) {
	c.t.Helper()
	if err := json.Unmarshal(data, value); err != nil {
		c.t.Fatalf("%v\n%s", err, data)
	}
}

// sync stops and starts pods until they are those that the API server describes, and connects the Services to them. It
// runs only the first pod of a StatefulSet.
func (c *cluster) sync() {
	c.t.Helper()
	var list struct{ Items []object }
	c.decode([]byte(c.kubectl("get", "statefulsets,pods,services", "--output", "json")), &list)
	wanted := map[string]*pod{}
	for _, o := range list.Items {
		if o.Kind == "Service" {
			c.listen(o)
		} else {
			p := c.podOf(o)
			wanted[p.name] = p
		}
	}
	for name, p := range c.pods {
		if wanted[name] == nil || wanted[name].template != p.template {
			c.stopPod(name)
		}
	}
	for name, p := range wanted {
		if c.pods[name] == nil {
			c.startPod(p)
		}
	}
	c.route()
}

// podOf returns the pod of a StatefulSet or a Pod. It adds a volume for each claim template.
func (c *cluster) podOf(o object) *pod {
	var controller struct {
		Template struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     map[string]any
		}
		VolumeClaimTemplates []object
	}
	template := &controller.Template
	if c.decode(o.Spec, &controller); o.Kind == "Pod" {
		c.decode(o.Spec, &template.Spec)
		template.Metadata.Labels = o.Metadata.Labels
	}
	p := &pod{owner: o, name: o.Metadata.Name, labels: template.Metadata.Labels}
	if o.Kind == "StatefulSet" {
		p.name += "-0"
	}
	for _, claim := range controller.VolumeClaimTemplates {
		template.Spec["volumes"] = append(template.Spec["volumes"].([]any), map[string]any{
			"name":                  claim.Metadata.Name,
			"persistentVolumeClaim": map[string]any{"claimName": claim.Metadata.Name + "-" + p.name},
		})
	}
	text, err := json.Marshal(map[string]any{
		"apiVersion": "v1",
		"kind":       "Pod",
		"metadata":   map[string]any{"name": "test", "annotations": template.Metadata.Annotations},
		"spec":       template.Spec,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	p.template = string(text)
	c.decode(text, &struct{ Spec *podSpec }{&p.podSpec})
	return p
}

// startPod checks that the API server admits a pod, and runs it.
func (c *cluster) startPod(p *pod) {
	c.t.Helper()
	c.kubectl("create", "--dry-run=server", "--filename", write(c.t, c.dir, "pod.json", p.template))
	c.started++
	p.network, p.ip = fmt.Sprint("/run/netns/pod", c.started), fmt.Sprint("10.1.0.", 100+c.started)
	c.must(fmt.Sprintf("add_machine pod%d %d", c.started, 100+c.started))
	for _, sysctl := range p.SecurityContext.Sysctls {
		run(c.t, "nsenter", "--net="+p.network, "sysctl", sysctl.Name+"="+sysctl.Value)
	}
	c.fillVolumes(p)

	for _, container := range p.InitContainers {
		run(c.t, "nsenter", slices.Concat(c.enter(p, container), container.Command, container.Args)...)
	}
	for _, container := range p.Containers {
		enter := c.enter(p, container)
		cmd := exec.Command("nsenter", slices.Concat(enter, container.Command, container.Args)...)
		p.stops = append(p.stops, start(c.t, p.name+"/"+container.Name, cmd))
		script := `exec nsenter '` + strings.Join(enter, "' '") + `' "$@"`
		file := write(c.t, c.dir, "exec-"+p.name+"-"+container.Name, script)
		p.stops = append(p.stops, func() { os.Remove(file) })
	}
	if c.pods[p.name] = p; p.owner.Kind == "Pod" {
		c.kubectl("patch", "pod", p.name, "--subresource=status", "--type=merge",
			"--patch", `{"status": {"conditions": [{"type": "Ready", "status": "True"}]}}`)
	}
}

// stopPod kills a pod's containers. The next sync replaces the pod if it is still wanted.
func (c *cluster) stopPod(name string) {
	for _, stop := range c.pods[name].stops {
		stop()
	}
	delete(c.pods, name)
}

// enter returns the arguments of nsenter that run a command in a container. It has the pod's user and network, no
// capabilities and a read-only root. This machine's programs stand in for the image.
func (c *cluster) enter(p *pod, container container) []string {
	args := []string{
		"--net=" + p.network, "bwrap", "--unshare-user", "--cap-drop", "ALL",
		"--uid", fmt.Sprint(p.SecurityContext.RunAsUser), "--gid", fmt.Sprint(p.SecurityContext.RunAsGroup),
		"--clearenv", "--setenv", "PATH", "/usr/bin:/bin", "--chdir", container.WorkingDir,
		"--dev", "/dev", "--ro-bind", testtier.Peer(c.t, "quorate"), "/usr/bin/quorate",
	}
	for _, path := range []string{"/proc", "/bin", "/lib", "/lib64", "/etc/hosts", databaseSockets} {
		args = append(args, "--ro-bind-try", path, path)
	}
	for _, mount := range container.VolumeMounts {
		args = append(args, map[bool]string{false: "--bind", true: "--ro-bind"}[mount.ReadOnly],
			p.volumes[mount.Name], mount.MountPath)
	}
	for _, variable := range container.Env {
		args = append(args, "--setenv", variable.Name, variable.Value)
	}
	return append(args, "--remount-ro", "/")
}

// databaseSockets is a directory that every container sees, in place of a database on the network.
const databaseSockets = "/run/postgresql"

// fillVolumes gives each of a pod's volumes a directory in "volumes". That of a claim lasts as long as the claim.
func (c *cluster) fillVolumes(p *pod) {
	p.volumes = map[string]string{}
	for _, volume := range p.Volumes {
		name := fmt.Sprint(volume.Name, c.started)
		if claim := volume.PersistentVolumeClaim; claim != nil {
			name = claim.ClaimName +
				c.kubectl("get", "pvc", claim.ClaimName, "--ignore-not-found", "--output", "jsonpath={.metadata.uid}")
		}
		dir := filepath.Join(c.dir, "volumes", name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			c.t.Fatal(err)
		}
		for _, other := range c.pods {
			if other.volumes[volume.Name] == dir {
				c.t.Fatalf("%s needs the volume %s of %s", p.name, name, other.name)
			}
		}
		p.volumes[volume.Name] = dir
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
}

// ask sends a probe of the first container to the pod's IP address, as the kubelet does.
func (p *pod) ask(probe probe) error {
	for _, port := range p.Containers[0].Ports {
		if port.Name != probe.HTTPGet.Port {
			continue
		}
		client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Get(fmt.Sprintf("http://%s:%d%s", p.ip, port.ContainerPort, probe.HTTPGet.Path))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s: %s", p.name, probe.HTTPGet.Path, resp.Status, body)
		}
		return nil
	}
	return fmt.Errorf("%s has no port %q", p.name, probe.HTTPGet.Port)
}

func (p *pod) ready() error { return p.ask(p.Containers[0].ReadinessProbe) }

// awaitAlive waits until a pod passes the probes that could restart it, and returns it.
func (c *cluster) awaitAlive(name string) *pod {
	c.t.Helper()
	p := c.pods[name]
	if p == nil {
		c.t.Fatalf("there is no pod %s", name)
	}
	eventually(c.t, func() error { return p.ask(p.Containers[0].StartupProbe) })
	eventually(c.t, func() error { return p.ask(p.Containers[0].LivenessProbe) })
	return p
}

// awaitReady waits until pods pass all their probes.
func (c *cluster) awaitReady(names ...string) {
	c.t.Helper()
	for _, name := range names {
		eventually(c.t, c.awaitAlive(name).ready)
	}
}
