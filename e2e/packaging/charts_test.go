//go:build e2e && linux

package packaging

import (
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
)

// TestChartsRender gives generated files to the charts, with the commands of their README. It needs no cluster.
func TestChartsRender(t *testing.T) {
	harness.Uses(t)
	m := newMachines(t)
	m.must(ceremony(t, 1, 4))
	m.must(on("corp", "quorate init corp --dns corp.example --host ca.corp.example --port 18440"))
	m.must(on("op-one", `mkdir svc; jq '.ledger.nodes = ["https://a.example"] | .database = "postgres://db/quorate" |
		del(.node)' ../corp/corp/quorate.json >svc/service.json`))
	m.must(on("gateway", "cat >gateway.yaml <<'END'\n"+gatewayValues(t)+"END"))

	sections := map[string]string{
		"ca-a":    "## A member",
		"corp":    "## An installation",
		"op-one":  "## An operator's service",
		"gateway": "## A gateway",
	}
	// render returns the objects of a machine's release, as they are once the daemon runs.
	render := func(machine, flags string) (string, error) {
		install := command(t, chartsGuide, sections[machine], "helm install ")
		return m.try(on(machine, strings.Replace(install, "install", "template", 1)+" --set task= "+flags))
	}

	for _, tt := range []struct{ machine, flags, ports string }{
		{"ca-a", "", "clients 8440 8440, peers 8441 8441"},
		{"ca-a", "--set config.monitor=unix:monitor.sock,config.peers.ca-a=ca-a.example:443",
			"clients 8440 8440, peers 443 8441"},
		{"corp", "", "peers 18441 18441, login 18444 18444, http 18442 18442, https 18443 18443"},
		{"corp", "--set config.node.listen=:8440,config.http.url=http://ca.corp.example",
			"clients 8440 8440, peers 18441 18441, login 18444 18444, http 80 18442, https 18443 18443"},
		{"op-one", "--set config.https.url=https://ca.corp.example",
			"login 18444 18444, http 18442 18442, https 443 18443"},
		{"gateway", "--set config.monitor=localhost:9000", "proxy-0 8883 8883"},
	} {
		objects, err := render(tt.machine, tt.flags)
		if err != nil {
			t.Fatal(err)
		}
		if got := servicePorts(objects); got != tt.ports {
			t.Errorf("%s %s: the Service has the ports %q, want %q", tt.machine, tt.flags, got, tt.ports)
		}
		// The kubelet sends its probes to the pod's IP address.
		host, port, _ := net.SplitHostPort(monitorOf(t, objects))
		if host != "" || !strings.Contains(objects, "{name: monitor, containerPort: "+port+"}") {
			t.Errorf("%s %s: the probes cannot reach the monitor at %s:%s", tt.machine, tt.flags, host, port)
		}
	}

	for _, tt := range []struct{ machine, values, want string }{
		{"ca-a", "task=init", "must be shell, restore, recover or empty"},
		{"ca-a", "secret=", "set secret"},
		{"ca-a", "backup.keep=0", "must be at least 1"},
		{"ca-a", "config.listen=127.0.0.1:8440", `config.listen is "127.0.0.1:8440", which other pods cannot reach`},
		{"ca-a", "config.listen_peers=192.0.2.7:8441", "config.listen_peers is"},
		{"corp", "task=restore", "is for a node.json"},
		{"corp", "config.node.listen_peers=localhost:8441", "config.node.listen_peers is"},
		{"corp", "config.components.login.listen=127.0.0.1:8081", "config.components.login.listen is"},
		{"corp", "config.node.data=/srv/data", "config.node.data is /srv/data, which is outside the pod's volume"},
		{"corp", "config.ca.key=state/../../ca.key", "config.ca.key is"},
		{"corp", "config.database=postgres://quorate:secret@db/quorate", "has a password"},
		{"op-one", "config.node.member=corp", "install it with the member chart"},
		{"op-one", "config.database=service.db", "must be a postgres:// URL"},
		{"op-one", "config.database=postgres://db/quorate?password=secret", "has a password"},
		{"op-one", "config.https.listen=", "config.https.listen is"},
		{"op-one", "config.ledger.nodes[0]=http://127.0.0.1:8440", "but the pod has no node"},
		{"gateway", "config.tls.key=/etc/quorate/tls/own.key", "config.tls.key is"},
		{"gateway", "config.forward_auth.listen=unix:auth.sock", "config.forward_auth.listen is"},
	} {
		_, err := render(tt.machine, "--set '"+tt.values+"'")
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s with %s: got %v, want an error with %q", tt.machine, tt.values, err, tt.want)
		}
	}
}

func gatewayValues(t *testing.T) string {
	return harness.Blocks(harness.Section(t, chartsGuide, "## A gateway"), "yaml")[0]
}

// servicePorts returns the name, the port and the target of each port of a rendered Service.
func servicePorts(objects string) string {
	var ports []string
	port := regexp.MustCompile(`name: (\S+), port: (\d+), targetPort: (\d+)`)
	for _, m := range port.FindAllStringSubmatch(objects, -1) {
		ports = append(ports, strings.Join(m[1:], " "))
	}
	return strings.Join(ports, ", ")
}

// monitorOf returns the setting "monitor" of the configuration in a rendered ConfigMap.
func monitorOf(t *testing.T, objects string) string {
	_, quoted, _ := strings.Cut(objects, ".json: ")
	quoted, _, _ = strings.Cut(quoted, "\n")
	var config struct{ Monitor string }
	text, err := strconv.Unquote(quoted)
	if err == nil {
		err = json.Unmarshal([]byte(text), &config)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, objects)
	}
	return config.Monitor
}

// TestComposeFile runs the command that creates the trial consortium. Each container's command must accept the result,
// listen at the port that the Compose file publishes, and have a monitor for its health check.
func TestComposeFile(t *testing.T) {
	harness.Uses(t)
	const prefix = "docker compose run --rm "
	dir, compose := t.TempDir(), string(read(t, "../../deploy/container/compose.yaml"))
	create := command(t, packageGuide, "## Containers", prefix)
	run(t, "cp", "deploy/container/genesis.json", dir)
	run(t, "sh", "-c", `cd "$0"; `+strings.NewReplacer(prefix, "", " /", " ./").Replace(create), dir)

	nodes := regexp.MustCompile(`(?s)command: \[node, --config, (\S+)\].*?ports: \["\S+:(\d+)"\]`).
		FindAllStringSubmatch(compose, -1)
	if len(nodes) != 4 {
		t.Fatalf("the Compose file has %d nodes, want 4", len(nodes))
	}
	for _, node := range nodes {
		file := filepath.Join(dir, node[1])
		run(t, "quorate", "node", "--check", "--config", file)
		var config struct{ Listen, Monitor string }
		if err := json.Unmarshal(read(t, file), &config); err != nil {
			t.Fatal(err)
		}
		if config.Listen != fmt.Sprint(":", node[2]) || config.Monitor == "" {
			t.Errorf("%s has %+v, want all addresses at port %s, and a monitor", node[1], config, node[2])
		}
	}
}
