//go:build e2e

package pages

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

const (
	hostileTitle = `<img src=x onerror="window.hacked=1">`
	// nextForm is the button of the form that a result has added.
	nextForm = `.job form.action:not([hidden]) p > button`

	notesContract = `"""Keeps notes."""

def write(key, text):
    """%s a note."""
    state.put(key, text)

command(write, key = str, text = str)
`
)

// A memberDesk is a browser beside a shell.
type memberDesk struct {
	*browser
	w *world
}

// prints waits until the output of a script matches a pattern. The script may ask a node that is behind.
func (d memberDesk) prints(script, pattern string) {
	d.t.Helper()
	testkit.Eventually(d.t, script+" to print "+pattern, func() bool {
		out, _ := d.w.command(script).CombinedOutput()
		return regexp.MustCompile(pattern).Match(out)
	})
}

func (d memberDesk) write(name, format string, args ...any) {
	testkit.Check(d.t, os.WriteFile(d.w.path(name), fmt.Appendf(nil, format, args...), 0o600))
}

// field returns a field of the JSON object that a command prints.
func (d memberDesk) field(name, format string, args ...any) string {
	d.t.Helper()
	var object map[string]any
	testkit.Check(d.t, json.Unmarshal([]byte(d.w.run(format+" --json", args...)), &object))
	return fmt.Sprint(object[name])
}

// apply writes the application NAME/application, and returns NAME=FINGERPRINT. members confirm the trust policy.
func (d memberDesk) apply(name, node string, members ...string) string {
	flags := fmt.Sprintf("--host localhost --port %d", testkit.Must(freeport.Range(installation.PortCount)))
	for _, member := range members {
		flags += fmt.Sprintf(" --confirmed %s=%s", member, d.field("fingerprint", "quorate gov member list"))
	}
	return name + "=" + d.field("application_fingerprint",
		"QUORATE_CONFIG=$PWD/applicant.json quorate join %[1]s --org %[1]s --node %s --legal-name '%s' --yes %s",
		name, node, hostileTitle, flags)
}

// vote votes on the proposal whose page is open.
func (d memberDesk) vote(verb string) {
	d.t.Helper()
	d.follow(fmt.Sprintf(`a[href*="/%s?digest="]`, verb))
	d.submit("asking")
	d.shows(".output", `proposal +log index \d+`, `operation `)
	d.shows(".job .folded pre", `gov `+verb+` .*ca-b/governance.key`)
	d.confirm("done")
}

// TestMemberAlone changes the organisation of a ledger's only member, and pages through the proposals.
func TestMemberAlone(t *testing.T) {
	testtier.Soak(t)
	w, _ := alone(t, "")
	d := memberDesk{w.pages(""), w}
	d.open("/proposals?lang=zh-Hans")
	d.follow(`main a[href="/organisations"]`)
	d.follow(`a[href$="/grants"]`)
	d.fill("add", "lab.example", "quota-day", "500")
	d.submit("failed")
	d.shows(`[data-name=add] .error`, `"lab.example" does not begin with dns:`)
	if got := d.eval(`$("[name=quota-day]").value`); got != "500" {
		t.Errorf("the form has lost its quota: %q", got)
	}
	d.fill("add", "dns:lab.example")
	d.submit("asking")
	d.shows(".output", `grant namespace dns:lab.example`, `certificates per day: 500`)
	d.inspect("laptop member question")
	d.confirm("done")
	d.inspect("laptop member change done")
	d.prints("quorate org namespaces; quorate org list", `(?s)dns:lab.example.* 500 `)

	w.run(`for n in $(seq 20); do quorate org update --quota-day $n --signer corp/offline/governance.key; done`)
	d.open("/proposals")
	d.follow(`main a[href*="after="]`)
	d.until(`$$("tbody tr").length == 1 && !$("main a[href*='after=']")`)
	d.follow(`tbody a`)
	d.shows("main", `dns:lab.example`, `500`)
	d.tour(d.eval(`location.pathname`), "/organisations", "/organisations/corp/grants")
}

// TestMemberWork has two members. The admin at the browser has the keys of the second.
func TestMemberWork(t *testing.T) {
	testtier.Soak(t)
	w := consortium(t, "--members 2 --no-services")
	w.run(`echo 'export QUORATE_NODE=${QUORATE_NODE%%%%,*}' >> q/env`) // The node that has answered a write has it.
	d := memberDesk{w.pages("--key-dir q/orgs/ca-b"), w}
	paths := append(d.voteOnRule(), d.voteOnContract(), d.admit())
	d.tour(append(paths, "/proposals", "/proposals/application", "/organisations")...)
	d.approveFromConsole(paths[0])
	d.replaceAdmin()
}

// TestApprovalInAdvance checks that the admins' pages and the console show a member's approval of its own new
// governance key. The ledger refuses that member's vote, so the pages must not ask for it.
func TestApprovalInAdvance(t *testing.T) {
	w := consortium(t, "--members 2 --no-services")
	w.run(`echo 'export QUORATE_NODE=${QUORATE_NODE%%%%,*}' >> q/env`) // The node that has answered a write has it.
	d := memberDesk{w.pages("--key-dir q/orgs/ca-b"), w}
	w.run("quorate key new next-governance")
	w.run("quorate gov member rotate --config q/members/ca-b/quorate.json --out members" +
		" --signer next-governance.key --signer q/orgs/ca-b/governance.key")
	path := "/proposals/" + d.field("proposal",
		"quorate gov propose --signer q/orgs/ca-a/governance.key --title 'New keys' members")

	d.open(path + "?lang=en")
	d.shows("main", `ca-a\s+not voted`, `ca-b\s+approved in advance`)
	if d.eval(`$$('a[href*="?digest="]').length`) != "0" {
		t.Error("the page offers a vote to the member that has approved in advance")
	}

	d.navigate(w.run("echo $QUORATE_NODE") + "/console/main" + path + "?lang=en")
	d.shows("main", `ca-a\s+not voted`, `ca-b\s+approved in advance`)
}

// voteOnRule gives each kind of vote on a rule that replaces another. It returns pages of a proposal that stays open.
func (d memberDesk) voteOnRule() []string {
	propose := func(serial, flags string) string {
		d.write("rule.star", "def admit(c):\n    return c.device_serial != %q or \"no\"\n", serial)
		d.write("rule.json", `{"operations": [{"admission-rule": {"file": "rule.star"}}]}`)
		return d.field("proposal",
			"quorate gov propose --signer q/orgs/ca-a/governance.key %s --title '%s' rule.json", flags, hostileTitle)
	}
	first := propose("FIRST", "--approve")
	d.open("/?lang=zh-Hans")
	d.until(`$("main a[href='/proposals/%s']")`, first) // The first page refreshes itself.
	d.follow(`main a[href^="/proposals/"]`)
	d.shows("h1", regexp.QuoteMeta(hostileTitle))
	d.vote("approve")
	d.inspect("laptop member vote done")
	d.prints("quorate gov rule show --text", "FIRST")

	second := propose("SECOND", "")
	d.open("/proposals/" + second)
	d.shows("pre .removed", "FIRST")
	d.shows("pre .added", "SECOND")
	d.open("/proposals/" + second + "/approve?digest=" + strings.Repeat("0", 64))
	d.submit("failed")
	d.shows(".job", "proposal-differs")
	d.open("/proposals/" + second)
	d.vote("approve")
	d.open("/proposals/" + second)
	d.vote("abstain")
	d.prints("quorate gov show "+second, `ca-b: abstain(?s:.*)state +open`)
	d.open("/proposals/" + second)
	d.vote("reject")
	d.prints("quorate gov show "+second, `state +rejected`)
	if d.eval(`window.hacked`) != "undefined" {
		d.t.Error("a proposal's title has run as a script")
	}
	third := "/proposals/" + propose("THIRD", "--approve")
	return []string{third, third + "/approve"}
}

// voteOnContract reads the upgrade of a contract, and withdraws a proposal. It returns the page of the upgrade.
func (d memberDesk) voteOnContract() string {
	const deploy = "quorate contract deploy notes.star --signer q/orgs/%s/governance.key"
	d.write("notes.star", notesContract, "Stores")
	d.w.run(deploy+" --signer q/orgs/ca-b/governance.key", "ca-a")
	d.write("notes.star", notesContract, "Saves")
	path := "/proposals/" + d.field("proposal", deploy, "ca-a")
	d.open(path)
	d.shows("pre .removed", "Stores a note")
	d.shows("pre .added", "Saves a note")

	d.open("/organisations/acme-cells/grants")
	d.fill("remove", "dns:acme-cells.example", "quota-day", "7")
	d.submit("asking")
	d.confirm("done")
	d.follow(`.job a[href^="/proposals/"]`)
	d.shows("main", `namespace dns acme-cells.example of acme-cells`, `1000000\s+7\b`)
	d.inspect("laptop member own proposal")
	d.follow(`a[href$="/withdraw"]`)
	d.submit("asking")
	d.confirm("done")
	d.prints("quorate gov list --all", `withdrawn .*Update organisation acme-cells`)
	return path
}

// admit proposes and approves a third member, whose node never starts. It returns the page of the proposal.
func (d memberDesk) admit() string {
	confirmed := d.apply("partner", "$QUORATE_NODE", "ca-a", "ca-b")
	d.open("/proposals/application")
	d.fill("file", d.w.path("rule.json"), "confirmed", confirmed)
	d.submit("failed")
	d.shows(`[data-name=file] .error`, "not one complete application")
	d.fill("file", d.w.path("partner/application"), "confirmed", "partner=00")
	d.submit("failed")
	d.shows(`[data-name=confirmed] .error`, "do not propose it")
	d.fill("confirmed", confirmed)
	d.submit("asking")
	d.shows(".output", "applicant "+confirmed, "any one of the 3 members can then stop all writes")
	d.inspect("laptop member application")
	d.confirm("done")
	d.follow(`.job a.primary[href^="/proposals/"]`)
	d.shows("main", confirmed, "any one of the 3 members", regexp.QuoteMeta(hostileTitle))
	d.until(`$(".alert.warn")`)
	d.shows("main", `partner 成为成员`, `1 名管理员中的 1 名`)
	d.inspect("laptop member applicant")
	path := d.eval(`location.pathname`)
	d.vote("approve")
	d.w.run("quorate gov approve --signer q/orgs/ca-a/governance.key %s", strings.TrimPrefix(path, "/proposals/"))
	d.open("/")
	d.until(`$("main a[href='%s']")?.innerText.includes("partner")`, path)
	return path
}

// approveFromConsole runs the command that the public console shows beside the open proposal at a path.
func (d memberDesk) approveFromConsole(path string) {
	d.navigate(d.w.run("echo $QUORATE_NODE") + "/console/main/proposals")
	d.inspect("laptop member console")
	command := d.text(fmt.Sprintf(`a[href$="%s"] + .command`, path))
	d.w.run("%s | grep '^voted'", strings.Replace(command, "KEY", "q/orgs/ca-b/governance.key", 1))
}

// replaceAdmin passes offers between the command line and an admin who has one of the two keys that are needed.
func (d memberDesk) replaceAdmin() {
	const keys = "q/orgs/acme-cells"
	d.w.run("mkdir own; cp %s/admin-1.key own; quorate key new ann; "+
		"quorate org agree --org acme-cells --out ann.admin ann.key", keys)
	d.enter(d.w.startPages("--key-dir own"))
	for _, path := range []string{"/proposals", "/organisations/acme-cells/grants", "/organisations/op-one"} {
		d.navigate(d.origin + path)
		d.until(`$("#problem") && !$("form.action")`)
	}
	d.tour("/sign", "/organisations/acme-cells/admins")
	d.open("/organisations/acme-cells/admins?lang=zh-Hans")
	d.fill("add", d.w.path("ann.admin"), "of", "4")
	d.submit("asking")
	d.shows(".output", `replace the admin keys of acme-cells`, `signs +admin key 1`, `missing +admin key 2`)
	d.confirm("done")
	d.inspect("laptop member offer written")
	d.w.run("quorate sign --yes --submit --signer %s/admin-2.key %s", keys, d.download(`a.download`, "admins.offer"))
	d.prints("quorate org list --org acme-cells", `2 of 4`)

	d.w.run("quorate org update --remove ann.pub --needed 2 --of 3 --signer %s/admin-2.key --offer back.offer", keys)
	d.open("/sign")
	d.fill("file", d.w.path("ann.admin"))
	d.submit("failed")
	d.shows(`[data-name=file] .error`, "malformed")
	d.fill("file", d.w.path("back.offer"))
	d.submit("done")
	d.inspect("laptop member offer review")
	d.step(nextForm, "asking")
	d.shows(".job .job .output", `removed key`, `signed +admin key 2`)
	d.inspect("laptop member offer question")
	removed := regexp.MustCompile(`removed key +(\w{64})`).FindStringSubmatch(d.text(".job .job .output"))[1]
	if n := strings.Count(d.text("main"), removed); n != 1 {
		d.t.Errorf("the page shows the removed key %d times:\n%s", n, d.text("main"))
	}
	d.confirm("done")
	d.inspect("laptop member offer signed")
	d.prints("quorate sign "+d.download(`a.download`, "back.offer"), `signed +admin key 1 .*\nsigned +admin key 2`)
	d.step(nextForm, "asking")
	d.confirm("done")
	d.inspect("laptop member offer submitted")
	d.prints("quorate org list --org acme-cells", `2 of 3`)

	d.w.run("quorate contract call notes write key=k text=t --submitter op-one --out note.call")
	d.open("/sign")
	d.fill("file", d.w.path("note.call"))
	d.submit("done")
	d.step(nextForm, "asking")
	d.confirm("done")
	d.prints("quorate sign "+d.download(`a.download`, "note.call"), `signature +key`)
}
