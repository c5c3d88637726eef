//go:build e2e

package theft

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// steps has a function for each numbered heading of the page. Each submits what the commands under it submit.
func steps() map[string]func(*world) {
	return map[string]func(*world){
		"Suspend the organisation":            (*world).suspendOrganisation,
		"Vote for new admin keys":             (*world).voteForAdmins,
		"Revoke the line or service key":      (*world).revokeKeys,
		"Revoke the CA":                       (*world).revokeCA,
		"Replace an admin key":                (*world).replaceAdmin,
		"Replace the member's keys":           (*world).replaceMemberKeys,
		"Restore the quotas":                  (*world).restoreQuotas,
		"Withdraw proposals and votes":        (*world).withdrawProposals,
		"Withdraw roles":                      (*world).withdrawRoles,
		"Return devices":                      (*world).returnDevices,
		"Revoke devices":                      (*world).revokeDevices,
		"Reactivate the organisation":         (*world).reactivate,
		"Register a line key":                 (*world).registerLineKey,
		"Register a service key":              (*world).registerServiceKey,
		"Repair token keys, apps and persons": (*world).replaceTokenKeys,
		"Register a CA":                       (*world).registerNextCA,
		"Repair anchors and links":            (*world).repairRoaming,
		"Bring devices back":                  (*world).bringDevicesBack,
	}
}

// indexes returns the indexes from which the owner revokes. It sometimes learns only later how old the theft is.
func (w *world) indexes() []uint64 {
	if w.rng.IntN(2) == 0 {
		return []uint64{beyondTheLog, w.thief.from}
	}
	return []uint64{w.thief.from}
}

func (w *world) suspendOrganisation() {
	for _, from := range w.indexes() {
		w.vote(0, w.bulkRevoke(ledger.ScopeOrganisation, owner, from))
		w.checkAnchors(owner)
	}
	if w.submit(w.thief.anyKey(adminKeys), w.registerKey(owner, w.newKey("thief"), serviceRights)).Code.OK() {
		w.fail("the thief has registered a key after the suspension")
	}
}

func (w *world) voteForAdmins() {
	admins := w.newKey(owner) + " " + w.newKey(owner)
	spare := w.newKey(owner)
	w.vote(w.delay, w.setAdmins("", admins+" "+spare))
	w.admins, w.spareAdmin = admins, spare
}

// revoke revokes the owner's key of a kind if it is stolen, unless the first step has done that.
func (w *world) revoke(kind string, scope ledger.Scope, key string) {
	if !slices.Contains(w.thief.stolen, kind) || slices.Contains(w.thief.stolen, adminKeys) {
		return
	}
	for _, from := range w.indexes() {
		w.must(w.admins, w.bulkRevoke(scope, key, from))
	}
}

func (w *world) revokeKeys() {
	w.revoke(lineKey, ledger.ScopeLineKey, w.line)
	w.revoke(serviceKey, ledger.ScopeLineKey, w.service)
}

func (w *world) revokeCA() {
	w.revoke(caKey, ledger.ScopeCA, w.ca)
	w.checkAnchors(owner)
}

func (w *world) replaceAdmin() {
	if w.organisation(owner).State != ledger.OrgActive {
		return // The vote has replaced them all.
	}
	w.spareAdmin = w.newKey(owner)
	w.must(w.admins, w.setAdmins(w.admins, w.spareAdmin))
}

func (w *world) replaceMemberKeys() {
	previous := w.governance()
	w.generation++
	var purposes []uint64
	for purpose := ledger.KeyLog; purpose <= ledger.LastKey; purpose++ {
		purposes = append(purposes, purpose)
	}
	w.names[w.id(w.governance())] = w.governance()
	w.secret = append(w.secret, w.governance())
	document := w.c.After(testkit.Must(w.log.State.Members()), w.c.Rotates(owner, w.generation, purposes...))
	signers := []string{w.governance()}
	if w.needsEverybody() {
		signers = append(signers, previous)
	}
	change := ledger.MemberSetChange{Document: document, Signatures: w.c.SignSet(document, signers...)}
	votes := w.c.SignSet(document, strings.Fields(w.otherKeys())...)
	w.voteBy(w.otherKeys(), 0, ledger.EncodeBody(ledger.OpMemberSet, change), votes)
}

func (w *world) restoreQuotas() {
	id := w.c.Org(owner)
	used := records[record.Usage](w, record.KindUsage, id[:])[string(id[:])]
	var bytes uint64
	for _, u := range records[record.Usage](w, record.KindUsage, append([]byte(state.AllowancePrefix), id[:]...)) {
		bytes = max(bytes, u.Bytes.Used)
	}
	before := w.organisation(owner)
	w.vote(w.delay, ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{
		Organisation: id,
		QuotaDay:     new(before.QuotaDay + used.Published),
		QuotaTotal:   new(before.QuotaTotal + used.Total),
		AllowanceMiB: new(before.AllowanceMiB + (bytes+1<<19)>>20),
	}))
	// A thief needs 50,000 blocks to use up the daily work, so the search only checks that its work no longer counts.
	used = records[record.Usage](w, record.KindUsage, id[:])[string(id[:])]
	if used.Day == ledger.MillisOf(w.now).Day() && used.Work > 0 {
		w.fail("%d units of work from before the vote still count", used.Work)
	}
}

func (w *world) withdrawProposals() {
	all := w.proposals()
	for _, d := range w.thief.deeds {
		switch op := d.args.(type) {
		case *ledger.Propose:
			signers := w.admins
			if all[d.index].Organisation == nil {
				signers = w.governance()
			}
			if all[d.index].State.Live() && d.signers != accomplice+"/admin-1" {
				w.must(signers, ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: d.index}))
			}
		case *ledger.Vote:
			vote := ledger.Vote{Proposal: op.Proposal, Choice: ledger.Abstain, Digest: op.Digest}
			w.must(w.governance(), ledger.EncodeBody(ledger.OpVote, vote), reason.ProposalDecided, reason.VoteUnchanged)
		}
	}
}

func (w *world) withdrawRoles() {
	for _, d := range w.thief.deeds {
		if a, ok := d.args.(*ledger.Appoint); ok {
			withdrawal := ledger.Appoint{Contract: a.Contract, Organisation: a.Organisation, Key: a.Key, Withdraw: true}
			w.must(w.admins, ledger.EncodeBody(ledger.OpAppoint, withdrawal), reason.NotAppointed)
		}
	}
}

func (w *world) returnDevices() {
	for _, d := range w.thief.allDevices() {
		switch k := w.current(d); {
		case k.HolderID == w.c.Org(accomplice):
			w.giveBack(d, w.quorum())
		case k.HolderID == w.c.Org(owner) && d.vendor == accomplice:
			w.giveBack(d, w.admins)
		case k.Holder() == w.c.Org(owner) && k.Activation != nil && k.Activation.LogIndex >= w.thief.from:
			w.must(w.admins, ledgertest.Change(w.change(d, ledger.Revoke, ledger.ScopeCustody)), reason.AlreadyRevoked)
		}
	}
}

// giveBack returns a device to its vendor. The members suspend an organisation that obstructs that.
func (w *world) giveBack(d *device, signers string) {
	body := func() []byte {
		k := w.current(d)
		return ledger.EncodeBody(ledger.OpReturn, ledger.Return{Target: k.ID, Previous: k.LastEvent()})
	}
	if w.must(signers, body(), reason.LifecycleChanged, reason.KeySuperseded).Code == reason.Accepted {
		return
	}
	w.note("the members suspend the accomplice")
	w.setState(accomplice, ledger.OrgSuspended)
	w.must(signers, body())
}

func (w *world) revokeDevices() {
	var devices []*device
	if slices.Contains(w.thief.stolen, deviceKey) {
		devices = append(devices, w.devices[0])
	}
	for _, d := range w.thief.made {
		if testkit.Must(w.log.State.Key(d.first)).Unproven() { // A line key has submitted it for a CA.
			devices = append(devices, d)
		}
	}
	for _, d := range devices {
		w.must(w.admins, ledgertest.Change(w.change(d, ledger.Revoke, ledger.ScopeKey)), reason.AlreadyRevoked)
	}
}

// reactivate makes the others trust the owner's records again, so the thief must have no key in them by now.
func (w *world) reactivate() {
	if w.submit(w.service, w.foreign(owner, w.newKey(partner))).Code.OK() {
		w.fail("a suspended operator has published a device")
	}
	w.setState(owner, ledger.OrgActive)
	w.checkTokenKeys()
}

func (w *world) registerLineKey() {
	w.line = w.newKey(owner)
	w.must(w.admins, w.registerKey(owner, w.line, lineRights))
}

func (w *world) registerServiceKey() {
	w.service = w.newKey(owner)
	w.must(w.admins, w.registerKey(owner, w.service, serviceRights))
	w.must(w.admins, w.appoint(owner, "slicing", w.service, "anchor"))
}

func (w *world) replaceTokenKeys() {
	var remove []any
	for _, key := range w.endpoints().Keys {
		remove = append(remove, key["kid"])
	}
	w.token = w.newKey(owner)
	w.must(w.service, call("endpoints", "update", map[string]any{"keys": []any{jwk(w.token, w.token)}, "remove": remove}))
}

func (w *world) registerNextCA() {
	// A registration that succeeds must give the owner a CA that works.
	if w.thief != nil && w.submit(w.admins, w.c.Register(w.c.Authority(w.ca), w.ca, w.c.Org(owner))).Code.OK() {
		w.fail("a disabled CA can be registered again")
	}
	w.ca = w.newKey(owner)
	w.must(w.admins, w.registerCA(owner, w.ca))
}

func (w *world) repairRoaming() {
	w.must(w.service, w.anchor(owner, w.ca))
	for _, l := range w.view().Links {
		if !l.Ended && slices.Contains(l.SuspendedBy, owner) {
			w.must(w.service, changeLink("resume", l.ID))
		}
	}
}

// bringDevicesBack also takes over the serials that the thief has used.
func (w *world) bringDevicesBack() {
	for _, d := range w.thief.allDevices() {
		if d.vendor != owner {
			continue
		}
		switch w.current(d).Certificates[0].Status {
		case ledger.Suspended:
			w.must(w.admins, ledgertest.Change(w.change(d, ledger.Resume, ledger.ScopeKey)))
		case ledger.Revoked:
			w.must(w.admins, w.rekey(d, w.newKey(owner), "", ""))
		}
	}
}

// rotate replaces a key that nobody has stolen, as the page's section on routine rotations says.
func (w *world) rotate(kind string) {
	w.note("ROTATION of %q", kind)
	line, service, ca := w.line, w.service, w.ca
	switch kind {
	case adminKeys:
		next := w.newKey(owner) + " " + w.newKey(owner)
		w.must(w.admins, w.setAdmins(w.spareAdmin, next))
		w.admins = next
	case oneAdminKey:
		w.replaceAdmin()
	case lineKey:
		w.registerLineKey()
		w.must(w.admins, w.bulkRevoke(ledger.ScopeLineKey, line, beyondTheLog))
	case serviceKey:
		w.registerServiceKey()
		w.must(w.admins, w.bulkRevoke(ledger.ScopeLineKey, service, beyondTheLog))
	case caKey:
		w.registerNextCA()
		w.repairRoaming()
		w.must(w.admins, w.c.Register(w.c.Authority(ca), ca, w.c.Org(owner))) // A CA without names is retired.
	case tokenKeys:
		w.replaceTokenKeys()
	case deviceKey:
		old := w.names[w.current(w.devices[0]).KeyID]
		w.must(old+" "+w.line, w.rekey(w.devices[0], w.newKey(owner), old, ""))
	case nodeKeys, governanceKey:
		w.replaceMemberKeys()
	}
}

// evict takes the steps that the page lists for the stolen keys, in the page's order.
func (w *world) evict(p *page) {
	numbers := map[int]bool{}
	for _, kind := range w.thief.stolen {
		for _, n := range p.procedures[kind] {
			numbers[n] = true
		}
	}
	order := slices.Sorted(maps.Keys(numbers))
	if w.needsEverybody() && slices.Contains(w.thief.stolen, governanceKey) {
		order = slices.DeleteFunc(order, func(n int) bool { return n == p.first })
		order = slices.Insert(order, 0, p.first)
	}
	for _, n := range order {
		w.thief.act(5)
		w.note("step %d: %s", n, p.headings[n])
		steps()[p.headings[n]](w)
	}
}
