//go:build e2e

package pages

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/catalog"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/equipment"
)

// here returns the path and the query of the current page.
func (b *browser) here() string { return b.eval(`location.pathname + location.search`) }

// lastCommand returns the last command that the page shows.
func (b *browser) lastCommand() string { return b.eval(`$$(".copy pre").at(-1).textContent`) }

// showsEntries follows a link, and checks that it leads to so many entries of a call.
func (b *browser) showsEntries(selector, call string, want int) (path string) {
	b.t.Helper()
	from := b.here()
	b.follow(selector)
	if got := strings.Count(b.text("tbody"), call); got != want {
		b.t.Errorf("%s has %d entries of %s, want %d:\n%s", b.here(), got, call, want, b.text("main"))
	}
	path = b.here()
	b.open(from)
	return path
}

// TestScenarioDemo follows the guide, and runs the commands that the pages show.
func TestScenarioDemo(t *testing.T) {
	w, b := newWorld(t), newBrowser(t)
	guide := harness.Section(t, "../../docs/guides/app/scenarios/README.md", "## Look at the data")
	b.enter(w.startProgram(harness.Lines(harness.Blocks(guide, "sh")...)[0]))
	printsToo := func(pattern string) {
		t.Helper()
		if out := w.run("%s", b.lastCommand()); !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("%s does not print %q:\n%s", b.lastCommand(), pattern, out)
		}
	}

	b.open("/equipment?lang=zh-Hans")
	b.shows(".figures", `\b164\b`, `\b24\b`)
	b.shows("tbody", `^\s*Acme SC200 A23\s+12 / 20\s+\S+\s+< 0\.0001\s*$`)
	printsToo(`"Acme SC200 A23", 12 of 20 .*\nBatches compared: 5. Alerts: 1.`)
	faults := b.showsEntries(".bars .bad a", "equipment.fault", 12)
	b.showsEntries(`.figures a[href$=service]`, "equipment.move", 50)
	b.showsEntries(`.figures a[href$=assets]`, "equipment.asset", 50)
	b.showsEntries(`a[href*="fault=1"]`, "equipment.fault", 1)
	b.open(faults)
	printsToo(`"A23-0"`)

	b.open("/roaming")
	printsToo(`paid`)
	b.follow("tbody a")
	month := b.here()
	// 132% and 63% of the volumes, which cost 31,020.00.
	b.shows(".figures", `40,946\.40`, `19,542\.60`, `op-one\s+21,403\.80`)
	b.shows("main", `Data.*op-one 统计为 12,408,000 MB，op-two 统计为 11,986,128 MB\s+3\.40%`)
	printsToo(`(?s)net 21403\.80 EUR.*340 bp.*more than 100 bp: 2`)
	b.showsEntries(".bars .warn a", "roaming.", 2)
	b.showsEntries(".figures a", "roaming.sign", 2)
	withoutKeys := regexp.MustCompile(`--node .*`).FindString(b.lastCommand())

	b.open("/circulation")
	b.shows("tbody", `Days of smog\s+op-one\s+在售\s+310\s+124`)
	printsToo(`Days of smog`)
	b.follow(`a[href$="id=air-daily"]`)
	dataset := b.here()
	b.shows(".timeline", `(?s)readings.*corrected.*Daily air.*Days of smog`)
	printsToo(`research`)
	deliveries := b.showsEntries(`.figures a[href$=releases]`, "circulation.provide", 4)
	b.showsEntries(`.bars a[href$=op-two]`, "circulation.provide", 2)
	b.showsEntries(`tbody a`, "circulation.provide", 1)
	b.showsEntries(`.figures a`, "circulation.publish", 1)
	b.tour("/", "/equipment", faults, "/roaming", month, "/circulation", dataset, deliveries)

	b.enter(w.startProgram("quorate-scenarios ui " + withoutKeys))
	b.open(month + "&lang=zh-Hans")
	if b.shows("main", `--keys`); strings.Contains(b.text("main"), "21,403") {
		t.Error("the page shows an amount without the keys")
	}
	b.inspect("laptop sealed month")
}

// TestScenariosOnPrivateChannel reads a channel that has only one of the contracts, and a hostile name.
func TestScenariosOnPrivateChannel(t *testing.T) {
	const genesis = `{"channel": "north", "private": true, "organisations": [{"name": "op-one", "legal_name": "North",
		"roles": ["member", "operator"], "admins": 1, "admins_needed": 1, "service_key": true}]}`
	const hostile = "<img src=x>&name=\u202e../"
	w, b := newWorld(t), newBrowser(t)
	testkit.Check(t, catalog.Play(t.Context(), t.Output(), func(s *scenarios.Stage) {
		channel, err := s.World.(*scenarios.Consortium).NewChannel(s.Ctx, "north", []byte(genesis))
		s.Check(err)
		s.World = channel
		equipment.Scenario().Sample(s)
		s.Call("op-one", equipment.Contract, "asset", scenarios.Args{"id": "X-0", "site": "Site 1",
			"type": "Small cell", "vendor": hostile, "model": "X"})
		for _, to := range []string{"stocked", "racked"} {
			s.Call("op-one", equipment.Contract, "move", scenarios.Args{"asset": "X-0", "to": to})
		}
		s.Call("op-one", equipment.Contract, "fault", scenarios.Args{"asset": "X-0"})

		line := fmt.Sprintf("quorate-scenarios ui --node %s --policy %s", channel.Nodes[0],
			filepath.Join(channel.Dir, "policy"))
		b.enter(w.startProgram(line + " --reader " + filepath.Join(channel.Dir, "orgs/op-one/service.key")))
		b.open("/equipment?lang=zh-Hans")
		b.shows("main", `<img src=x>&name=\x{FFFD}\.\./`)
		b.showsEntries(`a[href*="by=vendor&name=%3Cimg"]`, "equipment.fault", 1)
		w.run("%s", b.lastCommand())
		b.open("/roaming")
		b.shows("main", `未部署`, `quorate contract deploy roaming.star`)
		b.tour("/", "/circulation")

		b.enter(w.startProgram(line))
		b.shows("#problem", `pass --reader KEY`)
	}))
}
