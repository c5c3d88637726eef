//go:build e2e && linux

package packaging

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestHelmCharts installs, upgrades and uninstalls the charts on a real API server. It runs the containers of the
// stored objects, until a gateway admits a device that four members have published.
func TestHelmCharts(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	c := &charts{cluster: newCluster(t)}
	run(t, "cp", "-r", "deploy/helm", c.dir)
	run(t, "quorate", "channel", "new", "--dir", c.path("q"), "--members", "4")

	c.installMembers()
	c.installService()
	c.installGateway()
	c.checkRefusals()

	run(t, kubernetesPeer(t, "helm"), "uninstall", "ca-a", "ca-b", "ca-c", "ca-d", "operator", "gateway")
	left := c.kubectl("get", "statefulsets,jobs,services,configmaps,persistentvolumeclaims", "--output", "name",
		"--selector", "app.kubernetes.io/instance")
	if strings.Count(left, "\n") != 4 || strings.Count(left, "persistentvolumeclaim/") != 4 {
		t.Errorf("uninstalling left:\n%swant only the members' volumes", left)
	}
}

// charts is a cluster with a copy of the charts in "helm", and a consortium's files in "q".
type charts struct {
	*cluster
	nodes []string // the URLs of the members' nodes
}

func (c *charts) path(elements ...string) string {
	return filepath.Join(c.dir, filepath.Join(elements...))
}

// apply installs or upgrades a release. The values are in Helm's --set syntax, or are further flags.
func (c *charts) apply(release, chart string, values ...string) error {
	args := []string{"upgrade", "--install", "--dependency-update", "--reuse-values", release, c.path("helm", chart)}
	for _, value := range values {
		if !strings.HasPrefix(value, "--") {
			value = "--set=" + value
		}
		args = append(args, value)
	}
	return succeeds(kubernetesPeer(c.t, "helm"), args...)
}

func (c *charts) mustApply(release, chart string, values ...string) {
	c.t.Helper()
	if err := c.apply(release, chart, values...); err != nil {
		c.t.Fatal(err)
	}
}

// createSecret creates a Secret with the named files of a directory, and with further files.
func (c *charts) createSecret(name, dir, files string, paths ...string) {
	args := []string{"create", "secret", "generic", name}
	for file := range strings.FieldsSeq(files) {
		paths = append(paths, filepath.Join(dir, file))
	}
	for _, path := range paths {
		args = append(args, "--from-file", path)
	}
	c.kubectl(args...)
}

// checkService checks that a Service selects the pods of a StatefulSet, and that they listen at its ports.
func (c *charts) checkService(service, set string) {
	c.t.Helper()
	var selector, labels map[string]string
	c.get("service/"+service, ".spec.selector", &selector)
	c.get("statefulset/"+set, ".spec.template.metadata.labels", &labels)
	if fmt.Sprint(selector) != fmt.Sprint(labels) {
		c.t.Errorf("%s selects %v, but the pods have %v", service, selector, labels)
	}
	var ports []struct{ TargetPort int }
	c.get("service/"+service, ".spec.ports", &ports)
	for _, port := range ports {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port.TargetPort))
		if err != nil {
			c.t.Fatalf("%s: %v", service, err)
		}
		conn.Close()
	}
}

// installMembers installs a release for each member. The last one then loses its volume, and recovers.
func (c *charts) installMembers() {
	t, members := c.t, []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	addresses := freeAddresses(t, 12)
	clients, peers, monitors := addresses[:4], addresses[4:8], addresses[8:]
	// create runs a member's Job on a new volume, and then starts its node.
	create := func(member, task string) (*pod, func()) {
		volume := t.TempDir()
		if sets := c.kubectl("get", "statefulsets", "--output", "name"); strings.Contains(sets, member) {
			t.Errorf("the node of %s may run during the task %s", member, task)
		}
		if out, err := c.preparePod("job/quorate-"+member+"-"+task, volume).cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s of %s: %v\n%s", task, member, err, out)
		}
		c.mustApply(member, "member", "task=")
		node := c.preparePod("statefulset/quorate-"+member, volume)
		return node, start(t, node.cmd)
	}
	var nodes [4]*pod
	var stop func()
	for i, member := range members {
		c.createSecret(member, c.path("q/orgs", member),
			"log.key cosigning.key block.key tls.key responder.key mldsa.key",
			c.path("q/genesis.block"))
		c.mustApply(member, "member", "secret="+member, "task=init",
			"--set-json=config="+string(read(t, c.path("q/members", member, "node.json"))),
			"config.peers.ca-a="+peers[0], "config.peers.ca-b="+peers[1], "config.peers.ca-c="+peers[2],
			"config.peers.ca-d="+peers[3],
			"config.listen=:"+port(clients[i]), "config.listen_peers=:"+port(peers[i]), "config.monitor="+monitors[i])
		nodes[i], stop = create(member, "init")
		c.nodes = append(c.nodes, "http://"+clients[i])
	}
	for _, node := range nodes {
		node.awaitProbes(t)
	}
	c.checkService("quorate-ca-a", "quorate-ca-a")
	c.checkService("quorate-ca-a-peers", "quorate-ca-a")

	stop()
	c.mustApply("ca-d", "member", "task=recover")
	recovered, _ := create("ca-d", "recover")
	recovered.awaitProbes(t)
	t.Setenv("QUORATE_NODE", strings.Join(c.nodes, ","))
	t.Setenv("QUORATE_POLICY", c.path("q/policy"))
}

// installService installs op-one's service from the files of "serve init", and replaces its pod once.
func (c *charts) installService() {
	t, dir := c.t, c.path("service")
	addresses, database := freeAddresses(t, 4), storetest.Postgres(t)
	run(t, "quorate", "serve", "init", "--dir", dir, "--org", "op-one", "--database", database,
		"--admin-listen", addresses[0],
		"--signer", c.path("q/orgs/op-one/admin-1.key"), "--signer", c.path("q/orgs/op-one/admin-2.key"),
		"--listen", ":"+port(addresses[1]), "--http-listen", ":"+port(addresses[2]),
		"--url", "https://localhost:"+port(addresses[1]), "--http-url", "http://localhost:"+port(addresses[2]))
	c.createSecret("operator", dir, "policy chain.pem ca.key service.key secret.key admin-tls.key")
	c.mustApply("operator", "service", "secret=operator", "config.monitor="+addresses[3],
		"--set-json=config="+string(read(t, filepath.Join(dir, "service.json"))))

	source, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	volume, socket := t.TempDir(), source.Query().Get("host")
	if err := os.Chmod(socket, 0o711); err != nil { // The directory belongs to the database's user.
		t.Fatal(err)
	}
	service := c.preparePod("statefulset/operator", volume, socket)
	stop := start(t, service.cmd)
	service.awaitProbes(t)
	stop()

	template := []string{"get", "statefulset/operator", "--output", "jsonpath={.spec.template}"}
	before := c.kubectl(template...)
	if c.mustApply("operator", "service", "config.log=debug"); c.kubectl(template...) == before {
		t.Error("a new configuration does not replace the pods")
	}
	service = c.preparePod("statefulset/operator", volume, socket)
	start(t, service.cmd)
	service.awaitProbes(t)
	c.checkService("operator", "operator")
	run(t, "quorate", "serve", "admin", "list", "--service", filepath.Join(dir, "admin.json"))
}

// installGateway installs a TLS proxy in front of a node, and connects through it as a published device.
func (c *charts) installGateway() {
	t := c.t
	addresses := freeAddresses(t, 2)
	run(t, "openssl", "req", "-config", os.DevNull, "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=localhost",
		"-keyout", c.path("tls.key"), "-out", c.path("tls.crt"))
	c.createSecret("gateway", c.dir, "tls.crt tls.key q/policy")
	c.mustApply("gateway", "gateway", "secret=gateway", "--values="+write(t, c.dir, "gateway.yaml", fmt.Sprintf(`
config:
  nodes: [%s]
  monitor: %s
  tls: {certificate: tls.crt, key: tls.key}
  rules: [{vendors: [acme-cells]}]
  tls_proxies: [{listen: ":%s", backend: "%s"}]`,
		c.nodes[0], addresses[0], port(addresses[1]), strings.TrimPrefix(c.nodes[0], "http://"))))
	c.mustApply("gateway", "gateway", "replicas=2")
	gateway := c.preparePod("statefulset/gateway", t.TempDir())
	start(t, gateway.cmd)
	gateway.awaitProbes(t)
	c.checkService("gateway", "gateway")

	run(t, "quorate", "device", "new", "--org", "acme-cells", "--serial", "ACME-000001", "--out", c.path("cell"))
	run(t, "quorate", "cert", "submit", "--signer", c.path("q/orgs/acme-cells/line.key"), c.path("cell/cert.pem"))
	eventually(t, func() error {
		return succeeds("curl", "-fsS", "--cacert", c.path("tls.crt"), "--cert", c.path("cell/cert.pem"),
			"--key", c.path("cell/key.pem"),
			"https://localhost:"+port(addresses[1])+"/readyz")
	})
}

// checkRefusals checks that a member gets only one pod, and that the charts explain wrong values.
func (c *charts) checkRefusals() {
	var modes []string
	if c.get("persistentvolumeclaim/quorate-ca-a", ".spec.accessModes", &modes); !slices.Equal(modes,
		[]string{"ReadWriteOncePod"}) {
		c.t.Errorf("a member's volume has the access modes %q", modes)
	}
	for _, tt := range []struct{ release, chart, values, want string }{
		{"second", "member", "secret=ca-a config.member=ca-a", `"meta.helm.sh/release-name" must equal "second"`},
		{"ca-a", "member", "task=fsck", "must be init, recover or empty"},
		{"ca-a", "member", "config.listen=127.0.0.1:8440", "other pods cannot reach"},
		{"operator", "service", "config.database=service.db", "must be a postgres:// URL"},
		{"operator", "service", "config.database=postgres://quorate:secret@db/quorate", "has a password"},
		{"operator", "service", "config.https.listen=", "set config.https.listen"},
		{"gateway", "gateway", "secret=", "set secret"},
	} {
		err := c.apply(tt.release, tt.chart, strings.Fields(tt.values)...)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			c.t.Errorf("the chart %s with %s: got %v, want an error with %q", tt.chart, tt.values, err, tt.want)
		}
	}
}
