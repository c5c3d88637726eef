//go:build e2e

// Package clocks searches for a breach of the promise that neither time nor a wrong clock locks an owner out.
//
// The search is a table. Each row is a machine with one kind of installation or daemon, and each column is something
// that happens to the machines' clocks. Afterwards each probe of each row must pass, at the latest once the test has
// run the repairs that the programs print. The set-ups and the probes are the shell functions in testdata.
package clocks

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const (
	day    = 24 * time.Hour
	month  = 730 * time.Hour
	months = 14
)

// A row describes a machine. The shell function setup_NAME installs it, and configure_NAME, if it exists, runs once
// its daemon is ready.
type row struct {
	name   string
	daemon string // the command that keeps running, if there is one
	probes string // the names of shell functions

	sole   bool // it has a ledger of its own, and is not on the founder's
	joins  bool // it becomes a further member of the founder's ledger
	quorum bool // it is one of the three members that keep the founder's ledger going while the others cannot
	// replaces names a machine that is lost at the very end. Only then is this one installed, from its old files.
	replaces string
}

const (
	serve   = "quorate serve --config org/quorate.json"
	gateway = "quorate gateway --config gateway.json"
	gate    = "quorate slice gate --config gate.json"

	asAdmin   = "context "
	asVendor  = "recall "
	asNode    = "node_ocsp console "
	asService = "admin_api acme cmp_ir est scep revocation root_crl imported login wallet audit_trail "
	asGateway = "forward_auth tls_proxy "
)

var rows = []row{
	{name: "ca", daemon: serve, probes: asAdmin + asService, sole: true},
	{name: "maker", daemon: serve, probes: asAdmin + asVendor + asNode, sole: true},
	{name: "founder", daemon: serve, probes: asAdmin + asVendor + asNode + asService, quorum: true},
	{name: "second", daemon: serve, probes: asAdmin + asNode, joins: true, quorum: true},
	{name: "third", daemon: serve, probes: asAdmin + asNode, joins: true, quorum: true},
	{name: "partner", daemon: serve, probes: asAdmin + asNode + asService, joins: true},
	{name: "vendor", probes: asAdmin + asVendor},
	{name: "operator", daemon: serve, probes: asAdmin + asService + "matching"},
	{name: "laptop", probes: asAdmin + "resolve snapshot"},
	{name: "replica", daemon: serve, probes: asNode},
	{name: "channel", daemon: serve, probes: asAdmin + "relay", sole: true},
	{name: "gateway", daemon: gateway, probes: asGateway + "crl_file"},
	{name: "light", daemon: gateway, probes: asGateway},
	{name: "station", daemon: "quorate batch station --config station.json", probes: "production"},
	{name: "homegate", daemon: gate, probes: "links"},
	{name: "visitedgate", daemon: gate, probes: "roaming"},
	{name: "slicesync", probes: "slice_files",
		daemon: "quorate slice sync $TRUST --plmn 001-02 --out partners --monitor $MONITOR"},
	{name: "auditor", probes: "audit_report",
		daemon: "quorate audit follow $TRUST --dir copy --interval 3s --samples 2 --report report.json --monitor $MONITOR"},
	{name: "adapter", probes: "radio",
		daemon: "quorate-scenarios spectrum serve $TRUST --listen 127.0.0.1:$PORT --tls-cert tls.pem --tls-key tls.key --monitor $MONITOR"},

	{name: "ca_backup", daemon: serve, probes: asAdmin + asService, sole: true, replaces: "ca"},
	{name: "last_backup", daemon: serve, probes: asAdmin + asVendor + asNode, sole: true, replaces: "maker"},
	{name: "member_backup", daemon: serve, probes: asAdmin + asNode + asService, joins: true, replaces: "partner"},
	{name: "new_instance", daemon: serve, probes: asAdmin + asService, replaces: "operator"},
	{name: "new_gateway", daemon: gateway, probes: asGateway + "crl_file", replaces: "gateway"},
	{name: "new_replica", daemon: serve, probes: asNode, replaces: "replica"},
}

// A column is something that happens to a whole deployment.
type column struct {
	name   string
	happen func(*world)
	// repairs has the commands that a person may have to run afterwards. Everything else must recover by itself.
	repairs []string
	alone   bool // no member joins the founder
}

var (
	afterAYear       = []string{"policy fetch", "serve admin recover", "authority root crl"}
	afterAWrongClock = []string{"node reset-clock"}
)

var columns = []column{
	{name: "unattended", happen: unattended, repairs: afterAYear},
	{name: "off", happen: off, repairs: afterAYear},
	{name: "members-changed", happen: offWhileMembersChange, repairs: afterAYear},
	{name: "suspended", happen: suspended},
	{name: "ahead", happen: aheadOfTheQuorum, repairs: afterAWrongClock},
	{name: "all-ahead", happen: aheadWithTheLedger, repairs: afterAWrongClock, alone: true},
}

// unattended lets all daemons run for 14 months, in which nobody runs a command.
func unattended(w *world) {
	w.runUntil(months*month, w.machines)
	w.nightlyBackup()
}

// off turns all machines off for 14 months.
func off(w *world) {
	w.stop(w.machines...)
	w.setClocks(months*month, w.machines)
	w.start(w.machines...)
}

// offWhileMembersChange is like off, but three members keep running. Two of them replace their keys in that time, so
// the keys that the other machines know no longer make a quorum.
func offWhileMembersChange(w *world) {
	quorum, others := w.split()
	w.stop(others...)
	w.runUntil(2*month, quorum)
	w.must(w.machine("second"), "replace_keys")
	w.must(w.machine("third"), "replace_keys")
	w.runUntil(months*month, quorum)
	w.setClocks(months*month, others)
	w.start(others...)
}

// suspended wakes all machines after two days, in which their timers have stood still.
func suspended(w *world) {
	w.setClocks(2*day, w.machines)
}

// aheadOfTheQuorum boots the machines with clocks that are 200 days ahead, apart from three members. Clients try to use
// them. NTP then corrects the clocks while the daemons run.
func aheadOfTheQuorum(w *world) {
	_, others := w.split()
	w.stop(others...)
	w.setClocks(200*day, others)
	w.start(others...)
	w.tryProbes(others)
	w.nightlyBackup()
	w.setClocks(0, others)
}

// aheadWithTheLedger gives all machines one time server, which is 200 days ahead for a while. Everything works in that
// time, so the wrong date gets into the log and into whatever the daemons keep.
func aheadWithTheLedger(w *world) {
	w.setClocks(200*day, w.machines)
	w.check("while the clocks are wrong", w.machines, nil)
	w.nightlyBackup()
	w.setClocks(0, w.machines)
}

func TestTable(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"bash", "faketime", "openssl", "curl", "jq", "certbot", "pki", "node"} {
		testtier.Peer(t, peer)
	}
	if _, err := os.Stat("../login/testdata/peer/node_modules/openid-client"); err != nil {
		testtier.Missing(t, "npm's openid-client")
	}
	programs := t.TempDir()
	for _, program := range []string{"quorate", "quorate-scenarios"} {
		testkit.Check(t, harness.BuildWithClock(program, filepath.Join(programs, program)))
	}
	for _, c := range columns {
		t.Run(c.name, func(t *testing.T) { checkColumn(t, c, programs) })
	}
}

// checkColumn checks all cells of a column on one deployment.
func checkColumn(t *testing.T, c column, programs string) {
	present := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return c.alone && r.joins })
	w := newWorld(t, programs)
	for _, r := range present {
		if r.replaces == "" {
			w.install(r)
		}
	}
	// A daemon reads the system's roots once, and the operators must trust each other's.
	w.stop(w.machines...)
	w.start(w.machines...)
	// This shows that the probes can pass, and fills the daemons' caches.
	w.check("on the first day", w.machines, nil)
	if t.Failed() {
		return
	}
	for _, m := range w.machines {
		w.must(m, "keep_files")
	}

	c.happen(w)
	passed := w.check("afterwards", w.machines, c.repairs)

	var successors []*machine
	for _, r := range present {
		if r.replaces != "" {
			successors = append(successors, w.replace(r))
		}
	}
	w.await("on a new machine", successors, c.repairs, func(m *machine) string { return "setup_" + m.name })
	w.start(successors...)
	passed = append(passed, w.check("on a new machine", successors, c.repairs)...)

	for _, r := range present {
		if !slices.Contains(passed, r.name) {
			t.Errorf("no probe of the row %s has passed", r.name)
		}
	}
}
