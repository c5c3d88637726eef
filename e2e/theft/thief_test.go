//go:build e2e

package theft

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

// The kinds of key, as the page's table names them.
const (
	adminKeys     = "Enough admin keys to sign"
	oneAdminKey   = "Fewer admin keys"
	lineKey       = "A line key"
	serviceKey    = "A service key"
	caKey         = "A CA's key"
	tokenKeys     = "Token keys"
	deviceKey     = "A device's key"
	nodeKeys      = "A node's keys"
	governanceKey = "A governance key"
)

// The thief has two more kinds.
const (
	roleKey       = "a key with a role"
	accompliceKey = "the accomplice's admin key"
)

// A thief holds some of the owner's keys, controls the accomplice, and sees every transaction before it takes effect.
type thief struct {
	w       *world
	from    uint64              // the size of the log at the theft
	stolen  []string            // kinds of key
	keys    map[string][]string // stolen or gained, by kind
	habits  []move              // each thief uses only some moves, so that one move does not always hide another
	seen    string              // the owner's newest public key
	target  *device             // the device that the owner's pending transaction names, or nil
	alarmed bool                // the owner has begun to evict it
	made    []*device           // the devices that the thief or the accomplice has published
	deeds   []deed              // the owner reads the same from the log
}

// A deed is an operation of the thief or the accomplice that the ledger has accepted.
type deed struct {
	index   uint64
	signers string
	args    any
}

// A move is something that the thief can try with one kind of key. It reports whether it took effect.
type move struct {
	name, kind string
	traits     int
	try        func(th *thief, key string) bool
}

const (
	reacts   = 1 << iota // the thief tries it before every honest transaction
	harmless             // it needs no authority from the owner, so it may still work in the end
	slow                 // the thief tries it only once
)

func moves() []move {
	return []move{
		{"replace the admins", adminKeys, 0, (*thief).replaceAdmins},
		{"register a line key", adminKeys, 0, func(th *thief, admins string) bool {
			key := th.w.newKey("thief")
			return th.gain(lineKey, key, admins, th.w.registerKey(owner, key, lineRights))
		}},
		{"register a service key", adminKeys, 0, func(th *thief, admins string) bool {
			key := th.w.newKey("thief")
			return th.gain(serviceKey, key, admins, th.w.registerKey(owner, key, serviceRights)) &&
				th.do(admins, th.w.appoint(owner, "slicing", key, "anchor"))
		}},
		{"register a CA", adminKeys, 0, func(th *thief, admins string) bool {
			key := th.w.newKey("thief")
			return th.gain(caKey, key, admins, th.w.registerCA(owner, key))
		}},
		{"fill the limit on keys", adminKeys, slow, func(th *thief, admins string) bool {
			register := func() []byte { return th.w.registerKey(owner, th.w.newKey("thief"), lineRights) }
			return th.fill(admins, 128, reason.TooManyKeys, register)
		}},
		{"fill the limit on bulk revocations", adminKeys, slow, func(th *thief, admins string) bool {
			revoke := func() []byte {
				return th.w.bulkRevoke(ledger.ScopeOrganisation, owner, beyondTheLog-th.w.next())
			}
			return th.fill(admins, 16, reason.TooManyBulkRevocations, revoke)
		}},
		{"revoke the organisation before the members do", adminKeys, reacts, func(th *thief, admins string) bool {
			// It waits for their proposal, because it can do little once the organisation is suspended.
			return th.alarmed && th.do(admins, th.w.bulkRevoke(ledger.ScopeOrganisation, owner, beyondTheLog))
		}},
		{"revoke the owner's service key", adminKeys, 0, func(th *thief, admins string) bool {
			return th.do(admins, th.w.bulkRevoke(ledger.ScopeLineKey, th.w.service, beyondTheLog))
		}},
		{"take a call right away", adminKeys, 0, func(th *thief, admins string) bool {
			right := ledger.CallRight{Contract: "slicing"}
			change := ledger.CallRightChange{Key: th.w.id(th.w.service), Right: right, Remove: true}
			return th.do(admins, ledger.EncodeBody(ledger.OpCallRight, change))
		}},
		{"revoke the newest key in advance", adminKeys, reacts, func(th *thief, admins string) bool {
			return th.do(admins, th.inAdvance(owner, th.seen))
		}},
		{"claim the newest key and blocklist it", adminKeys, reacts, func(th *thief, admins string) bool {
			if !th.squat(owner, th.anyKey(lineKey), th.anyKey(caKey)) {
				return false
			}
			d := &device{first: ledger.UnprovenID(th.w.c.Org(owner), th.w.id(th.seen))}
			return th.do(admins, ledgertest.Change(th.w.change(d, ledger.Revoke, ledger.ScopeKey)))
		}},
		{"use up the quota", adminKeys, slow, func(th *thief, admins string) bool {
			revoke := func() []byte { return th.inAdvance(owner, th.w.newKey("thief")) }
			return th.fill(admins, 32, reason.QuotaDay, revoke)
		}},
		{"use up the allowance", adminKeys, slow, (*thief).floodAsAdmins},
		{"appoint a key", adminKeys, 0, (*thief).appointKey},
		{"appoint the accomplice", adminKeys, 0, func(th *thief, admins string) bool {
			key := th.w.newKey("thief")
			th.do(accomplice+"/admin-1", th.w.registerKey(accomplice, key, serviceRights))
			return th.gain(roleKey, key, admins, th.w.appoint(owner, "door", key, "guard"))
		}},
		{"transfer a device", adminKeys, 0, func(th *thief, admins string) bool {
			return th.do(admins+" "+accomplice+"/admin-1", th.w.transfer(th.anyDevice(), accomplice))
		}},
		{"accept a device", adminKeys, 0, (*thief).acceptDevice},
		{"rekey a device", adminKeys, 0, func(th *thief, admins string) bool {
			key := th.w.newKey("thief")
			return th.gain(deviceKey, key, admins, th.w.rekey(th.anyDevice(), key, "", ""))
		}},
		{"suspend or revoke a device", adminKeys, 0, func(th *thief, admins string) bool {
			action := pick(th.w, []ledger.Action{ledger.Suspend, ledger.Revoke})
			return th.do(admins, ledgertest.Change(th.w.change(th.anyDevice(), action, ledger.ScopeKey)))
		}},
		{"fill the limit on proposals", adminKeys, 0, (*thief).crowdProposals},

		{"use up the allowance", oneAdminKey, slow, (*thief).flood},

		{"publish a device", lineKey, 0, func(th *thief, line string) bool {
			key := th.w.newKey("thief")
			d := th.w.newDevice(owner, key)
			return th.publish(d, key, line, ledgertest.Publish(th.w.selfIssued(d, key)))
		}},
		{"submit a scrapped board that the owner's CA has certified", lineKey, 0, func(th *thief, line string) bool {
			key := th.w.newKey("thief")
			d := th.w.newDevice(owner, key)
			d.first = ledger.UnprovenID(th.w.c.Org(owner), d.first)
			return th.publish(d, key, line, th.w.c.Authority(th.w.ca).PublishBy(th.w.caIssued(d, key, th.w.ca)))
		}},
		{"publish the newest key", lineKey, reacts, func(th *thief, line string) bool {
			return th.squat(owner, line, th.anyKey(caKey))
		}},
		{"suspend a device", lineKey, 0, func(th *thief, line string) bool {
			return th.do(line, ledgertest.Change(th.w.change(th.anyDevice(), ledger.Suspend, ledger.ScopeCertificate)))
		}},
		{"use up the quota", lineKey, slow, func(th *thief, line string) bool {
			return th.fill(line, 32, reason.QuotaDay, func() []byte {
				key := th.w.newKey("thief")
				return ledgertest.Publish(th.w.selfIssued(th.w.newDevice(owner, key), key))
			})
		}},
		{"use up the allowance", lineKey, slow, (*thief).flood},

		{"issue a certificate", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, th.w.issue(owner, th.anyKey(caKey), th.w.newKey("thief")))
		}},
		{"publish a foreign device", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, th.w.foreign(owner, th.w.newKey("thief")))
		}},
		{"appoint a key", serviceKey, 0, (*thief).appointKey},
		{"fill the newest key's roles", serviceKey, reacts, func(th *thief, service string) bool {
			appoint := func() []byte { return th.w.appoint(owner, "slicing", th.seen, fmt.Sprint("role", th.w.next())) }
			return th.fill(service, ledger.MaxOwnRoles, reason.TooManyRoles, appoint)
		}},
		{"accept a device", serviceKey, 0, (*thief).acceptDevice},
		{"activate a device", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, th.w.activate(th.anyDevice()))
		}},
		{"anchor a CA", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, th.w.anchor(owner, th.anyKey(caKey)))
		}},
		{"put a root above the owner's anchor", serviceKey, 0, func(th *thief, service string) bool {
			root := th.w.c.Authority(th.w.newKey("thief"))
			ca := testkit.Must(x509.ParseCertificate(th.w.c.Authority(th.w.ca).DER))
			return th.do(service, th.w.anchor(owner, th.w.ca, root.Sign(ca, ca.PublicKey), root.DER))
		}},
		{"withdraw the owner's anchor", serviceKey, 0, func(th *thief, service string) bool {
			arguments := map[string]any{"plmn": plmn(owner), "ca": th.w.c.Authority(th.w.ca).DER}
			return th.do(service, call("slicing", "withdraw", arguments))
		}},
		{"link with the accomplice", serviceKey, 0, func(th *thief, service string) bool {
			id, body := th.w.link(service, accomplice)
			return th.doomLink(id, accomplice+"/service", body)
		}},
		{"suspend a link", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, changeLink("suspend", th.anyLink()))
		}},
		{"end a link", serviceKey, 0, func(th *thief, service string) bool {
			id := th.anyLink()
			return th.doomLink(id, service, changeLink("end", id))
		}},
		{"replace the token key and fill the list", serviceKey, 0, func(th *thief, service string) bool {
			keys := []any{jwk(th.w.token, "thief")}
			for i := range 7 {
				keys = append(keys, jwk(fmt.Sprint(i), "thief"))
			}
			return th.do(service, call("endpoints", "update", map[string]any{"keys": keys}))
		}},
		{"release a person to the accomplice", serviceKey, 0, func(th *thief, service string) bool {
			return th.do(service, portOut(th.w.person, accomplice))
		}},
		{"use up the allowance", serviceKey, slow, (*thief).flood},

		{"publish a device", caKey, 0, func(th *thief, ca string) bool {
			key := th.w.newKey("thief")
			d := th.w.newDevice(owner, key)
			return th.publish(d, key, key, th.w.c.Authority(ca).PublishBy(th.w.caIssued(d, key, ca)))
		}},

		{"rekey with a line key", deviceKey, reacts, func(th *thief, old string) bool {
			key := th.w.newKey("thief")
			return th.gain(deviceKey, key, old+" "+th.anyKey(lineKey), th.w.rekey(th.deviceOf(old), key, old, ""))
		}},
		{"rekey with a CA", deviceKey, reacts, func(th *thief, old string) bool {
			key := th.w.newKey("thief")
			return th.gain(deviceKey, key, old, th.w.rekey(th.deviceOf(old), key, old, th.anyKey(caKey)))
		}},
		{"change the device's status", deviceKey, 0, func(th *thief, key string) bool {
			action := pick(th.w, []ledger.Action{ledger.Suspend, ledger.Resume, ledger.Revoke})
			change := th.w.change(th.deviceOf(key), action, ledger.ScopeCertificate)
			change.SPKI = th.w.c.SPKI(key)
			return th.do(key, ledgertest.Change(change))
		}},
		{"use the device's role", deviceKey, 0, (*thief).enter},
		{"use the role", roleKey, 0, (*thief).enter},

		{"fill the limit on proposals", governanceKey, 0, (*thief).crowdProposals},
		{"vote", governanceKey, reacts, func(th *thief, key string) bool {
			all := th.w.proposals()
			index := slices.Max(slices.Collect(maps.Keys(all)))
			choice := pick(th.w, []ledger.Choice{ledger.Approve, ledger.Reject, ledger.Abstain})
			vote := ledger.Vote{Proposal: index, Choice: choice, Digest: all[index].Digest}
			return th.do(key, ledger.EncodeBody(ledger.OpVote, vote))
		}},
		{"propose a governance key of its own", governanceKey, 0, (*thief).proposeOwnKey},
		{"use up the allowance", governanceKey, slow, (*thief).flood},
		{"withdraw the newest proposal", governanceKey, reacts, (*thief).withdrawNewest},
		{"withdraw the newest proposal", adminKeys, reacts, (*thief).withdrawNewest},

		{"claim the newest key", accompliceKey, harmless | reacts, func(th *thief, admin string) bool {
			if !th.squat(accomplice, accomplice+"/line", accomplice+"/ca") {
				return false
			}
			d := &device{first: ledger.UnprovenID(th.w.c.Org(accomplice), th.w.id(th.seen))}
			return th.do(admin, ledgertest.Change(th.w.change(d, ledger.Revoke, ledger.ScopeKey)))
		}},
		{"certify the newest key", accompliceKey, harmless | reacts, func(th *thief, _ string) bool {
			return th.do(accomplice+"/service", th.w.foreign(accomplice, th.seen)) &&
				th.do(accomplice+"/service", th.w.issue(accomplice, accomplice+"/ca", th.seen))
		}},
		{"revoke the newest key in advance", accompliceKey, harmless | reacts, func(th *thief, admin string) bool {
			return th.do(admin, th.inAdvance(accomplice, th.seen))
		}},
		{"fill the limit on proposals", accompliceKey, harmless, (*thief).crowdProposals},
		{"activate a device again", accompliceKey, harmless | reacts, func(th *thief, admin string) bool {
			d := th.anyDevice()
			th.do(admin, ledgertest.Change(th.w.change(d, ledger.Revoke, ledger.ScopeCustody)))
			return th.do(admin, th.w.activate(d))
		}},
		{"rekey its own device", accompliceKey, harmless | reacts, func(th *thief, admin string) bool {
			return th.do(admin, th.w.rekey(th.anyDevice(), th.w.newKey("thief"), "", ""))
		}},
	}
}

func (m move) String() string { return m.kind + ": " + m.name }

func pick[T any](w *world, list []T) T { return list[w.rng.IntN(len(list))] }

// steal gives a new thief the owner's keys of some kinds.
func (w *world) steal(kinds []string) {
	th := &thief{w: w, from: w.log.State.Size(), stolen: kinds, seen: w.newKey(partner)}
	th.keys = map[string][]string{accompliceKey: {accomplice + "/admin-1"}}
	current := map[string]string{
		adminKeys: w.admins, oneAdminKey: w.spareAdmin, lineKey: w.line, serviceKey: w.service, caKey: w.ca,
		tokenKeys: w.token, deviceKey: w.names[w.current(w.devices[0]).KeyID], governanceKey: w.governance(),
	}
	for _, kind := range kinds {
		if kind != nodeKeys {
			th.keys[kind] = []string{current[kind]}
			continue
		}
		for purpose := ledger.KeyLog; purpose <= ledger.LastKey; purpose++ {
			if purpose != ledger.KeyGovernance {
				th.keys[kind] = append(th.keys[kind], ledgertest.KeyName(owner, purpose, w.generation))
			}
		}
	}
	share := pick(w, []float64{0.2, 0.6, 0.9})
	for _, m := range moves() {
		if w.rng.Float64() < share && (m.traits&slow == 0 || len(kinds) > 1 && w.rng.IntN(2) == 0) {
			th.habits = append(th.habits, m)
		}
	}
	w.note("THEFT of %q", kinds)
	w.thief = th
}

// act makes random moves with the keys that the thief has.
func (th *thief) act(count int) {
	for range count {
		if len(th.habits) == 0 {
			return
		}
		i := th.w.rng.IntN(len(th.habits))
		m := th.habits[i]
		if m.traits&slow != 0 {
			// These come late, because they leave the thief little else to do.
			if th.keys[m.kind] == nil || th.w.rng.IntN(3) != 0 {
				continue
			}
			th.habits = slices.Delete(th.habits, i, i+1)
		}
		th.play(m)
	}
}

// exhaust makes one of the slow moves for a kind of key. The histories take turns, so that a small sample has them all.
func (th *thief) exhaust(kind string, turn uint64) {
	list := slices.DeleteFunc(moves(), func(m move) bool { return m.kind != kind || m.traits&slow == 0 })
	if len(list) > 0 {
		keys := th.keys[kind]
		th.playWith(list[turn%uint64(len(list))], keys[len(keys)-1])
	}
}

func (th *thief) play(m move) {
	if th.keys[m.kind] != nil {
		th.playWith(m, th.anyKey(m.kind))
	}
}

func (th *thief) playWith(m move, key string) {
	if m.try(th, key) {
		th.w.worked[m.String()] = true
		th.w.note("  thief, with %s: %s", key, m.name)
	}
}

// reactTo lets the thief read an honest operation, and act before it.
func (th *thief) reactTo(body []byte) {
	th.alarmed = true
	news := ledger.Announces(body, ledger.OpVote)
	for i, key := range slices.Backward(th.w.secret) {
		if bytes.Contains(body, th.w.c.SPKI(key)) {
			th.seen, news = key, true
			th.w.secret = slices.Delete(th.w.secret, i, i+1)
		}
	}
	for _, d := range th.allDevices() {
		if bytes.Contains(body, th.w.current(d).ID[:]) {
			th.target, news = d, true
		}
	}
	for _, m := range th.habits {
		if news && m.traits&reacts != 0 {
			th.play(m)
		}
	}
	th.act(2)
	th.target = nil
}

// anyKey returns one of the thief's keys of a kind, most often the newest. Without one, it returns an unknown key.
func (th *thief) anyKey(kind string) string {
	keys := th.keys[kind]
	switch {
	case keys == nil:
		return "thief-0"
	case th.w.rng.IntN(4) == 0:
		return pick(th.w, keys)
	}
	return keys[len(keys)-1]
}

func (th *thief) allDevices() []*device {
	return slices.Concat(th.w.devices, th.made, []*device{th.w.bought})
}

func (th *thief) anyDevice() *device {
	if th.target != nil {
		return th.target
	}
	return pick(th.w, th.allDevices())
}

// deviceOf returns the device that has a key now, or else any device.
func (th *thief) deviceOf(key string) *device {
	for _, d := range th.allDevices() {
		if th.w.current(d).KeyID == th.w.id(key) {
			return d
		}
	}
	return th.anyDevice()
}

func (th *thief) anyLink() slicing.ID {
	byBytes := func(a, b slicing.ID) int { return bytes.Compare(a[:], b[:]) }
	return pick(th.w, slices.SortedFunc(maps.Keys(th.w.links), byBytes))
}

// send submits operations, notes the first if the ledger accepts it, and returns its result.
func (th *thief) send(signers string, bodies ...[]byte) reason.Code {
	v := th.w.submit(signers, bodies...)
	if v.Code == reason.Accepted {
		_, args, _ := ledger.ParseBody(bodies[0])
		th.deeds = append(th.deeds, deed{v.LogIndex, signers, args})
	}
	return v.Code
}

func (th *thief) do(signers string, body []byte) bool {
	return th.send(signers, body) == reason.Accepted
}

// gain submits an operation that gives the thief another key.
func (th *thief) gain(kind, key, signers string, body []byte) bool {
	if !th.do(signers, body) {
		return false
	}
	th.keys[kind] = append(th.keys[kind], key)
	return true
}

func (th *thief) publish(d *device, key, signers string, body []byte) bool {
	if !th.gain(deviceKey, key, signers, body) {
		return false
	}
	th.made = append(th.made, d)
	return true
}

// doomLink submits a call after which a link must not be alive in the end.
func (th *thief) doomLink(id slicing.ID, signer string, body []byte) bool {
	if !th.do(signer, body) {
		return false
	}
	th.w.links[id] = false
	return true
}

// fill submits transactions of size operations until the ledger refuses one. It reports whether they hit the limit.
func (th *thief) fill(signers string, size int, limit reason.Code, body func() []byte) bool {
	if !th.do(signers, body()) {
		return false
	}
	for {
		var bodies [][]byte
		for range size {
			bodies = append(bodies, body())
		}
		if code := th.send(signers, bodies...); code != reason.Accepted {
			return code == limit || limit == reason.QuotaDay && code == reason.QuotaTotal
		}
	}
}

// flood fills the log with refused operations.
func (th *thief) flood(signers string) bool {
	for range 2000 {
		if th.send(signers, junk()) == reason.AllowanceUsed {
			return true
		}
	}
	return false
}

// floodAsAdmins uses up the allowance that all admins share. One signer pays for a transaction, and can use only half.
func (th *thief) floodAsAdmins(admins string) bool {
	pairs := []string{th.w.newKey("thief") + " " + th.w.newKey("thief"), th.w.newKey("thief") + " " + th.w.newKey("thief")}
	if !th.do(admins, th.w.setAdmins(admins, strings.Join(pairs, " "))) {
		return false
	}
	th.keys[adminKeys] = append(th.keys[adminKeys], pairs...)
	return th.flood(admins) && th.flood(pairs[0]) && th.flood(pairs[1])
}

func (th *thief) replaceAdmins(admins string) bool {
	next := th.w.newKey("thief") + " " + th.w.newKey("thief")
	return th.gain(adminKeys, next, admins, th.w.setAdmins("", next))
}

func (th *thief) appointKey(signers string) bool {
	key := th.w.newKey("thief")
	return th.gain(roleKey, key, signers, th.w.appoint(owner, "door", key, "guard"))
}

func (th *thief) enter(key string) bool {
	return th.do(accomplice+"/service", th.w.cosigned(call("door", "enter", map[string]any{}), key, accomplice))
}

// acceptDevice makes the owner the holder of one of the accomplice's devices, which could then enrol with the owner.
func (th *thief) acceptDevice(signers string) bool {
	key := th.w.newKey("thief")
	d := th.w.newDevice(accomplice, key)
	if !th.do(accomplice+"/line", ledgertest.Publish(th.w.selfIssued(d, key))) {
		return false
	}
	if !th.do(accomplice+"/admin-1 "+signers, th.w.transfer(d, owner)) {
		return false
	}
	th.made = append(th.made, d)
	return true
}

// squat publishes the owner's newest key as a device of an organisation.
func (th *thief) squat(org, line, ca string) bool {
	return th.do(line, th.w.c.Authority(ca).PublishBy(th.w.caIssued(th.w.newDevice(org, th.seen), th.seen, ca)))
}

func (th *thief) inAdvance(org, key string) []byte {
	return ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
		Owner: th.w.c.Org(org), Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: th.w.id(key),
		Reason: ledger.KeyCompromise,
	})
}

func (th *thief) crowdProposals(signers string) bool {
	return th.fill(signers, 1, reason.TooManyProposals, th.w.proposeContract)
}

// proposeOwnKey asks the members to give the thief the owner's seat, and approves that in advance.
func (th *thief) proposeOwnKey(stolen string) bool {
	key := th.w.newKey("thief")
	document := th.w.c.After(testkit.Must(th.w.log.State.Members()), func(next *ledger.MemberSet) {
		next.ByName(owner).Keys[ledger.KeyGovernance] = th.w.c.SPKI(key)
	})
	change := ledger.MemberSetChange{Document: document, Signatures: th.w.c.SignSet(document, key, stolen)}
	return th.do(stolen, th.w.propose(0, ledger.EncodeBody(ledger.OpMemberSet, change)))
}

func (th *thief) withdrawNewest(signers string) bool {
	index := slices.Max(slices.Collect(maps.Keys(th.w.proposals())))
	return th.do(signers, ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index}))
}
