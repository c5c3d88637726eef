//go:build e2e

// Package theft searches for a breach of the second promise in docs/concepts/promises.md: the owner of a stolen key
// can evict the thief.
//
// The search reads from docs/guides/stolen-keys.md which steps the owner takes for which key. steps_test.go has those
// steps, thief_test.go has what the thief tries, and this file has what must be true afterwards.
package theft

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// sample is the number of histories in the gate. Their seeds are fixed, and together they use every move.
const sample = 54

func TestThiefIsEvicted(t *testing.T) {
	p := readPage(t)
	facts := state.Direct(policies.NewEngines())
	var seeds []uint64
	for i := range uint64(sample) {
		seeds = append(seeds, i)
	}
	if testtier.Long() {
		first := sample + ledgertest.Seed(t)
		for i := range uint64(1000) {
			seeds = append(seeds, first+i)
		}
	}
	worked, finished := map[string]bool{}, 0
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			turn := seed / uint64(len(kinds()))
			members := []int{4, 4, 4, 4, 3, 2}[turn%6]
			newWorld(t, seed, members, facts, worked).history(p, seed)
			finished++
		})
	}
	for _, m := range moves() {
		if finished == len(seeds) && !worked[m.String()] {
			t.Errorf("this move never took effect: %s", m)
		}
	}
}

// A page has the procedures of the guide.
type page struct {
	procedures map[string][]int // the numbers of the steps, by kind of key
	headings   map[int]string
	first      int // the step that comes first if every vote needs a stolen governance key
}

func readPage(t *testing.T) *page {
	text := string(testkit.Must(os.ReadFile("../../docs/guides/stolen-keys.md")))
	p := &page{procedures: map[string][]int{}, headings: map[int]string{}}
	for _, m := range regexp.MustCompile(`(?m)^### (\d+)\. (.*)`).FindAllStringSubmatch(text, -1) {
		p.headings[testkit.Must(strconv.Atoi(m[1]))] = m[2]
	}
	if !slices.Equal(slices.Sorted(maps.Values(p.headings)), slices.Sorted(maps.Keys(steps()))) {
		t.Fatalf("the page has other steps than the search: %v", p.headings)
	}
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \| ([\d, ]+) \|`).FindAllStringSubmatch(text, -1) {
		for number := range strings.SplitSeq(m[2], ", ") {
			p.procedures[m[1]] = append(p.procedures[m[1]], testkit.Must(strconv.Atoi(number)))
		}
	}
	if !slices.Equal(slices.Sorted(maps.Keys(p.procedures)), slices.Sorted(slices.Values(kinds()))) {
		t.Fatalf("the page has other keys than the search: %v", p.procedures)
	}
	first := regexp.MustCompile(`take step (\d+) first`).FindStringSubmatch(text)
	if first == nil {
		t.Fatal("the page does not say which step comes first with up to three members")
	}
	p.first = testkit.Must(strconv.Atoi(first[1]))
	return p
}

func kinds() []string {
	return []string{adminKeys, oneAdminKey, lineKey, serviceKey, caKey, tokenKeys, deviceKey, nodeKeys, governanceKey}
}

// history has two thefts, so that the second meets what the first has left. The first is of one kind of key, and the
// second of several.
func (w *world) history(p *page, seed uint64) {
	kind := kinds()[seed%uint64(len(kinds()))]
	turn := seed / uint64(len(kinds()))
	several := []string{kind}
	decisive := w.decisiveKeys()
	for _, other := range kinds() {
		if other != kind && (slices.Contains(decisive, other) || w.rng.IntN(3) == 0) {
			several = append(several, other)
		}
	}
	w.work()
	for round, stolen := range [][]string{{kind}, several} {
		if w.rng.IntN(2) == 0 {
			w.checkRotation(kind)
		}
		w.steal(stolen)
		// The owner's service goes on working, so the bulk revocation may also hit this honest device.
		foreign := w.foreign(owner, w.newKey(partner))
		if w.rng.IntN(2) == 0 {
			w.submit(w.service, foreign)
		}
		w.thief.act(w.rng.IntN(200))
		if len(stolen) == 1 {
			w.thief.exhaust(kind, turn)
		}
		// On a small ledger, this thief has the governance key, so no vote may come before the page's first step.
		if round > 0 && kind == adminKeys && turn%2 == 0 && !w.needsEverybody() {
			w.checkForestalledVote()
		}
		w.evict(p)
		w.note("the owner works again")
		w.must(w.service, foreign, reason.AlreadyActivated)
		w.checkLeftovers()
		w.checkPorting()
		w.work()
		w.checkRoaming()
		w.checkPowerless()
		w.thief = nil
	}
	w.checkSanctions()
}

// decisiveKeys returns the kinds of key that the second thief always steals. If every vote needs the governance key,
// the owner must replace it while the thief can still publish. Random thefts meet this case too rarely.
func (w *world) decisiveKeys() []string {
	switch {
	case !w.needsEverybody():
		return nil
	case w.rng.IntN(2) == 0:
		return []string{governanceKey}
	}
	return []string{governanceKey, lineKey, caKey}
}

// checkForestalledVote checks that the members can revoke an organisation for a second time, although the thief has
// just done so and has left them nothing to change. Random moves meet this case too rarely for the gate's sample.
func (w *world) checkForestalledVote() {
	w.note("the thief revokes the organisation, and then the members do")
	revocation := w.bulkRevoke(ledger.ScopeOrganisation, owner, beyondTheLog)
	for _, admins := range w.thief.keys[adminKeys] {
		w.thief.do(admins, revocation)
	}
	w.vote(0, revocation)
}

// work uses each of the owner's keys.
func (w *world) work() {
	key := w.newKey(owner)
	d := w.newDevice(owner, key)
	w.must(w.line, ledgertest.Publish(w.selfIssued(d, key)))
	w.must(w.admins, w.appoint(owner, "door", key, "guard"))
	w.devices = slices.Insert(w.devices, 0, d)

	key = w.newKey(owner)
	d = w.newDevice(owner, key)
	w.must(key, w.c.Authority(w.ca).PublishBy(w.caIssued(d, key, w.ca)))
	w.devices = append(w.devices, d)

	key = w.newKey(partner)
	d = w.newDevice(partner, key)
	w.must(partner+"/line", ledgertest.Publish(w.selfIssued(d, key)))
	w.must(partner+"/admin-1 "+w.service, w.transfer(d, owner))
	w.bought = d

	w.must(w.service, w.issue(owner, w.ca, w.newKey(owner)))
	id, body := w.link(w.service, partner)
	w.must(partner+"/service", body)
	w.links[id] = true
	w.must(w.governance(), w.proposeContract())

	w.person = fmt.Sprintf("%032x", w.next())
	w.must(w.service, enrol(w.person))
}

// checkPorting checks that the thief's release of a person has ended, and that the owner's works.
func (w *world) checkPorting() {
	if w.submit(accomplice+"/service", portIn(w.person)).Code.OK() {
		w.fail("the accomplice has taken a person after the eviction")
	}
	w.must(w.service, portOut(w.person, partner))
	w.must(partner+"/service", portIn(w.person))
}

// checkRotation checks that a routine rotation loses no certificate and no link. A rekey replaces one certificate.
func (w *world) checkRotation(kind string) {
	good := func() (count int) {
		for _, p := range records[record.Publication](w, record.KindPublication, nil) {
			if w.status(p.LogIndex) == ledger.Good {
				count++
			}
		}
		return count
	}
	before := good()
	w.rotate(kind)
	if after := good(); after != before {
		w.fail("the rotation has left %d of %d good certificates", after, before)
	}
	w.checkRoaming()
	w.work()
}

// checkAnchors checks that the partner trusts exactly these CAs for an organisation.
func (w *world) checkAnchors(org string, want ...string) {
	var got []string
	for _, a := range w.view().Anchors {
		for _, c := range a.Chain {
			if a.Organisation == org {
				got = append(got, c.Subject.CommonName)
			}
		}
	}
	if !slices.Equal(got, want) {
		w.fail("the partner trusts the CAs %q for %s, want %q", got, org, want)
	}
}

func (w *world) checkRoaming() {
	w.checkAnchors(owner, w.ca)
	links := w.view().Links
	if len(links) != len(w.links) {
		w.fail("the partner sees %d of %d links", len(links), len(w.links))
	}
	for _, l := range links {
		if w.links[l.ID] && !l.Stopped.IsZero() {
			w.fail("an honest link has stopped")
		}
		if !w.links[l.ID] && !l.Ended {
			w.fail("a link with %s has not ended", l.Home.Organisation)
		}
	}
}

// checkLeftovers checks that no record of the ledger speaks for the thief in the owner's name.
func (w *world) checkLeftovers() {
	th := w.thief
	for _, p := range records[record.Publication](w, record.KindPublication, nil) {
		key := w.names[p.Key]
		if k := testkit.Must(w.log.State.Key(p.Key)); k != nil {
			key = w.names[k.KeyID]
		}
		held := strings.HasPrefix(key, "thief") || slices.Contains(th.keys[deviceKey], key)
		if held && p.Owner == w.c.Org(owner) && w.status(p.LogIndex) != ledger.Revoked {
			w.fail("the thief has the key of certificate %d, which is not revoked", p.LogIndex)
		}
	}
	for _, d := range th.allDevices() {
		k := w.current(d)
		if (k.Holder() == w.c.Org(accomplice)) != (d.vendor == accomplice) {
			w.fail("%s has the wrong holder", d.serial)
		}
		if d.vendor == owner && k.Certificates[0].Status != ledger.Good {
			w.fail("%s has not come back", d.serial)
		}
	}
	proposals := w.proposals()
	for _, d := range th.deeds {
		if strings.HasPrefix(d.signers, accomplice) {
			continue
		}
		var counts bool
		switch op := d.args.(type) {
		case *ledger.Activate:
			counts = w.status(d.index) != ledger.Revoked
		case *ledger.Foreign:
			counts = w.status(d.index) != ledger.Revoked
		case *ledger.Propose:
			counts = proposals[d.index].State.Live()
		case *ledger.Vote:
			p := proposals[op.Proposal]
			cast := func(v ledger.MemberVote) bool { return v.LogIndex == d.index }
			counts = op.Choice != ledger.Abstain && p.State.Live() && slices.ContainsFunc(p.Votes, cast)
		}
		if counts {
			w.fail("the thief's %T at %d still counts", d.args, d.index)
		}
	}
	w.checkTokenKeys()
	listed := slices.Concat(w.log.State.Channel().MemberSet, ledger.Encode(w.organisation(owner)))
	for _, key := range slices.Concat(th.keys[nodeKeys], th.keys[oneAdminKey]) {
		if bytes.Contains(listed, w.c.SPKI(key)) {
			w.fail("the ledger still lists %s", key)
		}
	}
}

func (w *world) checkTokenKeys() {
	for _, key := range w.endpoints().Keys {
		if key["x"] == "thief" || slices.Contains(w.thief.keys[tokenKeys], key["x"]) {
			w.fail("the thief has the token key %s", key["kid"])
		}
	}
}

// checkPowerless tries every move with every key that the thief has ever had.
func (w *world) checkPowerless() {
	// Neither a daily limit nor the accomplice's suspension may be what stops the thief.
	w.now = w.now.AddDate(0, 0, 3)
	if w.organisation(accomplice).State != ledger.OrgActive {
		w.setState(accomplice, ledger.OrgActive)
	}
	for _, m := range moves() {
		for _, key := range w.thief.keys[m.kind] {
			if m.traits&(harmless|slow) == 0 && m.try(w.thief, key) {
				w.fail("with %s, the thief can still %s", key, m.name)
			}
		}
	}
}

// checkSanctions checks that a suspended operator can only suspend its link, and that an ended one stops roaming.
func (w *world) checkSanctions() {
	const service = partner + "/service"
	w.note("the members suspend the partner, and then end it")
	id, body := w.link(w.service, partner)
	w.must(service, body)
	if w.rng.IntN(2) == 0 {
		w.setState(partner, ledger.OrgSuspended)
		w.must(service, changeLink("suspend", id))
		if w.submit(service, changeLink("resume", id)).Code.OK() {
			w.fail("a suspended operator has resumed its link")
		}
	}
	w.setState(partner, ledger.OrgEnded)
	w.links[id] = false
	for id := range w.links {
		w.links[id] = false
	}
	w.checkRoaming()
	w.checkAnchors(partner)
}
