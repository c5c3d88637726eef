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
	m.must(on("corp", "quorate init corp --dns corp.example --host ca.corp.example --port 18440"))
	run(t, "cp", "deploy/container/genesis.json", m.dir)
	m.must(on("member", "quorate up --create-only --dir q --genesis ../genesis.json; mv q/members/ca-a corp"))
	m.must(on("replica", `mkdir corp; jq '.node |= {channel, listen, replica: {nodes: ["https://a.example"]}}' \
		../member/corp/quorate.json >corp/quorate.json`))
	m.must(on("op-one", `mkdir svc; jq '.ledger.nodes = ["https://a.example"] | .database = "postgres://db/quorate" |
		del(.node)' ../corp/corp/quorate.json >svc/quorate.json`))
	m.must(on("gateway", "cat >gateway.yaml <<'END'\n"+gatewayValues(t)+"END"))

	sections := map[string]string{
		"member":  "## An installation",
		"replica": "## An installation",
		"corp":    "## An installation",
		"op-one":  "## Several instances of a service",
		"gateway": "## A gateway",
	}
	// render returns the objects of a machine's release, as they are once the daemon runs.
	render := func(machine, flags string) (string, error) {
		install := command(t, chartsGuide, sections[machine], "helm install ")
		return m.try(on(machine, strings.Replace(install, "install", "template", 1)+" --set shell=false "+flags))
	}

	const service = "login 18444 18444, http 18442 18442, https 18443 18443"
	for _, tt := range []struct {
		machine, flags, ports string
		backups               bool // whether the only pod has a volume that it backs up
	}{
		{"member", "", "clients 8440 8440, peers 8441 8441", true},
		{"member", "--set config.monitor=unix:monitor.sock,config.node.peers.ca-a=ca-a.example:443",
			"clients 8440 8440, peers 443 8441", true},
		{"replica", "", "clients 8440 8440", true},
		{"corp", "", "peers 18441 18441, " + service, true},
		{"corp", "--set config.database=postgres://db/quorate", "peers 18441 18441, " + service, true},
		{"corp", "--set config.node.listen=:8440,config.http.url=http://ca.corp.example",
			"clients 8440 8440, peers 18441 18441, login 18444 18444, http 80 18442, https 18443 18443", true},
		{"op-one", "--set config.https.url=https://ca.corp.example",
			"login 18444 18444, http 18442 18442, https 443 18443", false},
		{"op-one", "--set config.database=state/service.db,replicas=1,secret=", service, true},
		{"gateway", "--set config.monitor=localhost:9000", "proxy-0 8883 8883", false},
	} {
		objects, err := render(tt.machine, tt.flags)
		if err != nil {
			t.Fatal(err)
		}
		if got := servicePorts(objects); got != tt.ports {
			t.Errorf("%s %s: the Service has the ports %q, want %q", tt.machine, tt.flags, got, tt.ports)
		}
		for _, text := range []string{"- name: backup\n", "ReadWriteOncePod", "publishNotReadyAddresses: true"} {
			if got := strings.Contains(objects, text); got != tt.backups {
				t.Errorf("%s %s: the objects have %q: %t, want %t", tt.machine, tt.flags, text, got, tt.backups)
			}
		}
		// The kubelet sends its probes to the pod's IP address.
		host, port, _ := net.SplitHostPort(monitorOf(t, objects))
		if host != "" || !strings.Contains(objects, "{name: monitor, containerPort: "+port+"}") {
			t.Errorf("%s %s: the probes cannot reach the monitor at %s:%s", tt.machine, tt.flags, host, port)
		}
	}

	for _, tt := range []struct{ machine, flags, probe string }{
		{"member", "", "/readyz/ocsp"},
		{"replica", "", "/readyz/ocsp"},
		{"corp", "", "/readyz/crl"},
		{"op-one", "", "/readyz/crl"},
		{"op-one", "--set config.disabled[0]=crl", "/readyz/ocsp"},
		{"op-one", "--set config.disabled[0]=crl,config.disabled[1]=ocsp", "/readyz/database"},
		{"gateway", "", "/readyz/decisions"},
	} {
		objects, err := render(tt.machine, tt.flags)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(objects, "readinessProbe: {httpGet: {path: "+tt.probe+",") {
			t.Errorf("%s %s: the readiness probe is not %s", tt.machine, tt.flags, tt.probe)
		}
	}

	for _, tt := range []struct{ machine, values, want string }{
		{"member", "config.node=null", "set config to the content of quorate.json"},
		{"member", "replicas=2", "replicas must be 1"},
		{"member", "backup.keep=0", "must be at least 1"},
		{"member", "config.node.listen_peers=192.0.2.7:8441", "config.node.listen_peers is"},
		{"replica", "config.node.listen=127.0.0.1:8440", `listen is "127.0.0.1:8440", which other pods cannot reach`},
		{"corp", "config.database=postgres://db/quorate,replicas=2", "replicas must be 1"},
		{"corp", "config.node.listen_peers=localhost:8441", "config.node.listen_peers is"},
		{"corp", "config.components.login.listen=127.0.0.1:8081", "config.components.login.listen is"},
		{"corp", "config.state=/srv/data", "config.state is /srv/data, which is outside the pod's volume"},
		{"corp", "config.ca.key=state/../../ca.key", "config.ca.key is"},
		{"corp", "config.database=postgres://quorate:secret@db/quorate", "has a password"},
		{"op-one", "secret=", "set secret"},
		{"op-one", "shell=true", "has no volume for a shell"},
		{"op-one", "config.database=state/service.db", "replicas must be 1"},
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

	nodes := regexp.MustCompile(`(?s)command: \[serve, --config, (\S+)\].*?ports: \["\S+:(\d+)"\]`).
		FindAllStringSubmatch(compose, -1)
	if len(nodes) != 4 {
		t.Fatalf("the Compose file has %d nodes, want 4", len(nodes))
	}
	for _, node := range nodes {
		file := filepath.Join(dir, node[1])
		run(t, "quorate", "serve", "--check", "--config", file)
		var config struct {
			Monitor string
			Node    struct{ Listen string }
		}
		if err := json.Unmarshal(read(t, file), &config); err != nil {
			t.Fatal(err)
		}
		if config.Node.Listen != fmt.Sprint(":", node[2]) || config.Monitor == "" {
			t.Errorf("%s has %+v, want all addresses at port %s, and a monitor", node[1], config, node[2])
		}
	}
}
