//go:build e2e

package monitoring

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/enroll/station"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

const (
	expiry = "quorate_expiry_timestamp_seconds"
	quota  = "quorate_quota_used_ratio"
)

// execute runs a command against the world's first node.
func (w *world) execute(ctx context.Context, args ...string) (code int, output string) {
	root := tree.New()
	if args[0] == "quorate-scenarios" {
		root, args = scenario.Program(), args[1:]
	}
	return cli.Execute(ctx, root, append(args, "--node", w.Nodes[0], "--policy", w.Policy)...)
}

// monitor runs a command with --monitor until the test ends. It returns the monitor's URL once the command is ready.
func (w *world) monitor(args ...string) string {
	address, done := testkit.Must(freeport.Find(1))[0], make(chan struct{})
	go func() {
		defer close(done)
		if code, output := w.execute(w.t.Context(), append(args, "--monitor", address)...); code != 0 {
			w.t.Errorf("%s exited with %d: %s", args[:2], code, output)
		}
	}()
	w.t.Cleanup(func() { <-done })
	w.eventually(fmt.Sprint(args[:2], " is ready"), func() error {
		_, err := body(http.Get("http://" + address + "/readyz"))
		return err
	})
	return "http://" + address
}

// describe returns the descriptions of a daemon's metrics, which include those that have no series yet.
func describe(d *daemon.Daemon) (text string) {
	descs := make(chan *prometheus.Desc)
	go func() { d.Metrics.Describe(descs); close(descs) }()
	for desc := range descs {
		text += desc.String()
	}
	return text
}

// TestMetrics runs each kind of daemon, and compares their metrics with the rules, the dashboard and the runbook.
func TestMetrics(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir()) // for the adapter's trust policy
	w := newWorld(t, 1)
	w.start(daemon.Settings{})
	portal := []string{"quorate-scenarios", "cloud", "serve", "--listen", "127.0.0.1:0", "--orders", t.TempDir(),
		"--meter", strings.Repeat("00", 32), "--signer", filepath.Join(w.Dir, "orgs", "op-one", "service.key")}
	adapter := w.monitor(portal...)
	var exported string
	for _, url := range []string{adapter, w.monitor("audit", "follow", "--dir", t.TempDir()),
		w.monitor("slice", "sync", "--plmn", "001-01", "--dir", t.TempDir(), "--out", t.TempDir())} {
		text := string(testkit.Must(body(http.Get(url + "/metrics"))))
		exported += text
		if !strings.Contains(text, expiry+`{kind="trust_policy"`) || !strings.Contains(text, "quorate_disk_bytes{") {
			t.Errorf("a daemon does not report its trust policy or its disk:\n%s", text)
		}
	}
	w.eventually("the gateway is ready", func() error { return ready(w.gateway.Daemon) })
	checks := "round"
	line := testkit.Must(station.Start(&station.Config{
		Listen: "127.0.0.1:0", State: t.TempDir(), Nodes: w.Nodes, Policy: w.Policy, SerialPrefix: "ACME-",
		Organisation: "acme-cells", LineKey: filepath.Join(w.Dir, "orgs", "acme-cells", "line.key"),
	}, daemon.Options{}))
	exported += describe(line.Daemon)
	testkit.Check(t, line.Stop())
	for name, d := range w.daemons() {
		exported += describe(d)
		if len(gauges(d, "quorate_disk_bytes")) == 0 || len(gauges(d, expiry)) == 0 {
			t.Errorf("%s reports no disk or no expiry", name)
		}
		for labels := range gauges(d, "quorate_ready") {
			checks += " " + labels
		}
		for _, metric := range []string{expiry, quota} {
			for labels := range gauges(d, metric) {
				if kind, _, _ := strings.Cut(labels, " "); !strings.Contains(read(runbook), "`"+kind+"`") {
					t.Errorf("the runbook does not explain the kind %s of %s", kind, metric)
				}
			}
		}
	}
	metricName := regexp.MustCompile(`quorate_[a-z_]+`)
	known := metricName.FindAllString(exported, -1)
	for _, name := range metricName.FindAllString(rules()+read(deployed+"dashboard.json")+read(runbook), -1) {
		if !slices.Contains(known, strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")) {
			t.Errorf("no daemon exports %s", name)
		}
	}
	for _, match := range regexp.MustCompile(`check[=!~]+"([a-z_|]+)"`).FindAllStringSubmatch(rules(), -1) {
		for name := range strings.SplitSeq(match[1], "|") {
			if !slices.Contains(strings.Fields(checks), name) {
				t.Errorf("no daemon has the check %s", name)
			}
		}
	}

	testkit.Check(t, w.Members[0].Daemon.Stop())
	w.eventually("the adapter misses the nodes", func() error {
		_, err := body(http.Get(adapter + "/readyz"))
		if !strings.Contains(fmt.Sprint(err), "no node answers") {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
	for flag, want := range map[string]int{"--json": 0, "--monitor=nowhere": 2, "--listen=localhost:x": 2} {
		if code, output := w.execute(t.Context(), append(portal, "--check", flag)...); code != want {
			t.Errorf("--check %s exited with %d, want %d: %s", flag, code, want, output)
		}
	}
}

// TestServiceKey checks what the service and the node report about the service key, as its admins take it away.
func TestServiceKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	device := w.Deliver(t, "ACME-1", w.OpOne)
	w.start(daemon.Settings{})
	w.enrol(&holder{device.Key, testkit.Must(x509.ParseCertificate(device.DER))})
	key, org, node := w.service.Env.ServiceKey.KeyID(), w.service.Env.Organisation.ID, w.Members[0].Daemon
	// after lets the service read its key's status again, and waits until /readyz has the text.
	after := func(op ledger.Op, args any, want string) {
		t.Helper()
		w.Operate(t, op, args, w.Admins(t, "op-one")...)
		w.ahead.Add(int64(31 * time.Second))
		w.eventually("the service says "+want, func() error {
			report, err := body(http.Get(w.OpOne.Config.HTTP.URL + "/readyz"))
			if !strings.Contains(string(report), want) {
				return errors.Join(fmt.Errorf("it says %s", report), err)
			}
			return nil
		})
	}
	testkit.Check(t, w.service.WaitReady(t.Context()))
	after(ledger.OpAppoint, ledger.Appoint{
		Contract: "persons", Organisation: org, Key: key, Role: "identity", Withdraw: true,
	},
		`"contract_rights":"the service key lacks the role identity in persons`)
	used := 1 / float64(testkit.Must(w.Client.Registry().OrganisationOf(t.Context(), org)).QuotaTotal)
	w.wantGauge(w.service.Daemon, quota, "organisation_total op-one", used)
	w.wantGauge(node, quota, "organisation_total main/op-one", used)
	w.wantGauge(node, quota, "cas_in_use main/op-one", 1.0/ledger.MaxCAs)
	w.wantGauge(node, quota, "cas_total main/op-one", 1.0/ledger.MaxCARecords)
	for _, allowance := range []string{"organisation_bytes main/op-one", "device_bytes main/op-one",
		"member_bytes main/ca-a", "leader_bytes main"} {
		if series := gauges(node, quota); !slices.Contains(slices.Collect(maps.Keys(series)), allowance) {
			t.Errorf("%s is not among %v", allowance, series)
		}
	}
	after(ledger.OpCallRight, ledger.CallRightChange{Key: key, Right: ledger.CallRight{Contract: "apps"}, Remove: true},
		"and the right to call apps")
	after(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: key[:], From: testkit.Must(w.Client.Head(t.Context())).Size,
	},
		`"service_key":"the service key is revoked`)
	w.wantGauge(w.service.Daemon, "quorate_ready", "service_key", 0)
	testkit.Must(body(http.Get(w.OpOne.Config.HTTP.URL + "/readyz/crl")))
}
