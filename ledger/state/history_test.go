package state_test

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

// actors are the sets of keys that sign in random histories, with or without authority.
var actors = [][]string{
	{"acme-cells/line"},
	{"acme-cells/line"},
	{"acme-cells/line"},
	{"acme-cells/line-2"},
	{"other-cells/line"},
	{"acme-cells/line", "acme-cells/admin-1", "acme-cells/admin-2"},
	{"acme-cells/line", "acme-cells/admin-1", "acme-cells/admin-2"},
	{"acme-cells/line-2", "acme-cells/admin-3", "acme-cells/admin-2"},
	{"other-cells/line", "other-cells/admin-1"},
	{"acme-cells/admin-1", "acme-cells/admin-2"},
	{"acme-cells/admin-2", "acme-cells/admin-3"},
	{"acme-cells/admin-1"},
	{"other-cells/admin-1"},
	{"ca-a/governance", "ca-b/governance", "ca-d/governance"},
	{"ca-c/governance"},
	{"op-one/admin-1"},
	{"self"},
	{"nobody"},
}

// A history generates random transactions. It uses few devices, so that the transactions conflict.
type history struct {
	*chain
	rng  *rand.Rand
	past [][]byte
	ders map[string][]byte
	keys []crypto.Signer // keys of network functions
	key  string          // the device key of the last body
	orgs map[string]ledger.OrgID

	proposals []ledger.Vote // a vote for each proposal on the log

	operators *operatorChain        // has the operators' CAs
	main      *ledgertest.Chronicle // the channel from which this one imports devices
	others    [][]byte              // the transactions from sign, which do not age the history as those in past do
	skip      time.Duration         // how far the clock jumps before the next block
}

// young reports whether the history still leaves the organisations, the rules and the members alone.
func (h *history) young() bool { return len(h.past) < 500 }

func (h *history) device() (serial, suffix string) {
	if h.rng.IntN(6) == 0 {
		return fmt.Sprintf("OTHER-%d", h.rng.IntN(4)), "other-cells.example"
	}
	// Keep adding devices, because the old ones all end up blocklisted.
	return fmt.Sprintf("ACME-%d", len(h.past)/25+h.rng.IntN(12)), dns
}

func (h *history) body(who []string) []byte {
	serial, suffix := h.device()
	key := "device/" + serial
	if h.rng.IntN(20) == 0 {
		key = "device/ACME-3"
	}
	h.key = key
	if who[0] == "acme-cells/line" || who[0] == "acme-cells/line-2" || who[0] == "other-cells/line" {
		if h.rng.IntN(6) == 0 {
			return h.function(who[0])
		}
		if h.rng.IntN(4) > 0 {
			variant := h.rng.IntN(3)
			name := fmt.Sprint(serial, key, variant)
			if h.ders[name] == nil {
				h.ders[name] = h.c.DeviceKey(serial, suffix, key, variant)
			}
			return ledgertest.Publish(h.ders[name])
		}
	}
	c := ledger.StatusChange{
		Action: ledger.Action(1 + h.rng.IntN(3)),
		Scope:  ledger.Scope(1 + h.rng.IntN(2)),
		Target: ledger.Sum(h.c.SPKI(key)),
	}
	switch c.Action {
	case ledger.Revoke:
		c.Reason = []uint64{0, 1, 3, 4, 5, 9, 2}[h.rng.IntN(7)]
	case ledger.Suspend:
		c.Reason = 6
	case ledger.Resume:
		c.Reason = 8
	}
	if h.rng.IntN(30) == 0 {
		c.Reason, c.Scope = uint64(h.rng.IntN(11)), ledger.Scope(1+h.rng.IntN(6))
	}
	if c.Scope == ledger.ScopeCertificate {
		index := uint64(h.rng.IntN(200))
		if k, err := h.head.Key(c.Target); err == nil && k != nil && h.rng.IntN(10) > 0 {
			info := k.Certificates[h.rng.IntN(len(k.Certificates))]
			index = info.LogIndex
			if h.rng.IntN(4) == 0 {
				c.Previous = &info.Cause
			}
		}
		c.LogIndex = &index
	}
	c.SPKI = h.c.SPKI(key)
	return ledgertest.Change(c)
}

// function publishes a network function. It uses few instance ids, keys and names, so that they collide.
func (h *history) function(signer string) []byte {
	suffix := dns
	if signer == "other-cells/line" {
		suffix = other
	}
	n := len(h.past)/40 + h.rng.IntN(3)
	for len(h.keys) <= n {
		h.keys = append(h.keys, newKey(h.t))
	}
	id := fmt.Sprintf("00000000-0000-4000-8000-%012d", len(h.past)/80+h.rng.IntN(4))
	name := fmt.Sprintf("%c.%s", 'a'+h.rng.IntN(2), suffix)
	at := fmt.Sprint(n, id, name)
	if h.ders[at] == nil {
		h.ders[at] = h.chain.function(h.keys[n], suffix, id, name)
	}
	return publishAs("nf", h.ders[at])
}

// registryChange returns a change of an organisation or a namespace, a new namespace or a bulk revocation. Either the
// members vote on it, or the owner's admins sign it.
func (h *history) registryChange() (body []byte, voted bool, signers []string) {
	acme, other := []string{adminOne, adminTwo}, []string{"other-cells/admin-1"}
	from := uint64(h.rng.IntN(len(h.all) + 5))
	n := h.rng.IntN(9)
	if len(h.past) < 1100 { // publish many devices first, and bulk-revoke only later
		n = 4 + h.rng.IntN(5)
	}
	switch n {
	case 0:
		return revokeLineKey(h.chain, fmt.Sprintf("acme-cells/line%s", []string{"", "-2"}[h.rng.IntN(2)]), from,
			[]uint64{0, 3, 4, 5, 9, 1}[h.rng.IntN(6)]), true, acme
	case 1:
		return revokeLineKey(h.chain, "other-cells/line", from, ledger.Superseded), true, other
	case 2:
		return revokeOrganisation(h.chain, "other-cells", from, ledger.Cessation), true, other
	case 3:
		name := []string{"acme-cells", "other-cells"}[h.rng.IntN(2)]
		state := []ledger.OrgState{
			ledger.OrgActive, ledger.OrgActive, ledger.OrgActive, ledger.OrgSuspended,
		}[h.rng.IntN(4)]
		return orgChange(h.chain, name, func(c *ledger.OrganisationChange) { c.State = &state }), true, acme
	case 4:
		quota := uint64(40 + h.rng.IntN(100))
		return orgChange(h.chain, "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaDay = &quota }), true, acme
	case 5:
		op, key := organisation(h.t, h.chain, "op-one"), fmt.Sprintf("op-one/admin-%d", 2+h.rng.IntN(3))
		return orgChange(h.chain, "op-one", func(c *ledger.OrganisationChange) {
			c.Admins, c.AdminM = []ledger.Admin{h.existingAdmin("op-one/admin-1"), h.admin(op, key)}, 1
		}), false, []string{"op-one/admin-1"}
	case 6:
		return newDNS(organisation(h.t, h.chain, "op-one"), fmt.Sprintf("%c.example", 'b'+h.rng.IntN(5))), true, acme
	}
	ids := append(h.namespaces("op-one"), ledger.OrgID{1})
	id := ids[h.rng.IntN(len(ids))]
	if h.rng.IntN(4) == 0 {
		return transfer(id,
			organisation(h.t, h.chain, []string{"acme-cells", "other-cells"}[h.rng.IntN(2)])), true, acme
	}
	return end(id), true, acme
}

// governance proposes, votes, withdraws, registers a line key or changes a registration. It uses few organisations and
// names, so that they collide.
func (h *history) governance() ([]byte, []string) {
	governors := []string{govA, govB, govC, govD}
	if h.rng.IntN(4) == 0 {
		body, _, signers := h.registryChange()
		return body, signers
	}
	who := governors[h.rng.IntN(4):][:1]
	name := fmt.Sprintf("org-%d", h.rng.IntN(12))
	if h.rng.IntN(8) == 0 {
		name = "op-two"
	}
	switch n := h.rng.IntN(10); {
	case n < 2:
		p := h.proposal(byte(h.rng.IntN(40)))
		p.Bodies = [][]byte{h.newOrg(name, []uint64{ledger.RoleVendor, ledger.RoleRegulator}[h.rng.IntN(2)])}
		id := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
		if h.rng.IntN(2) == 0 {
			p.Bodies = append(p.Bodies, newDNS(id, fmt.Sprintf("n%d.example", h.rng.IntN(9))), newSerial(id, "N"))
		}
		if h.rng.IntN(3) == 0 {
			if body, voted, _ := h.registryChange(); voted {
				p.Bodies = [][]byte{body}
			}
		}
		if h.rng.IntN(8) == 0 {
			p.Bodies = append(p.Bodies, rulesBody(ledger.NewestProtocolVersion, ledger.Millis(h.rng.IntN(3))*day/4))
		}
		p.Expires = ledger.MillisOf(h.now) + ledger.Millis(1+h.rng.IntN(40))*day/24
		p.Delay = ledger.Millis(h.rng.IntN(3)) * day / 4
		return ledger.EncodeBody(ledger.OpPropose, p), who
	case n < 3:
		p := h.proposal(byte(40+h.rng.IntN(40)), h.rule())
		return ledger.EncodeBody(ledger.OpPropose, p), who
	case n < 9 && len(h.proposals) > 0:
		v := h.proposals[max(0, len(h.proposals)-1-h.rng.IntN(4))]
		if h.rng.IntN(12) == 0 {
			return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: v.Proposal}), who
		}
		v.Choice = []ledger.Choice{
			ledger.Approve, ledger.Approve, ledger.Approve, ledger.Reject, ledger.Abstain,
		}[h.rng.IntN(5)]
		if h.rng.IntN(3) == 0 {
			who = governors[h.rng.IntN(2):][:2+h.rng.IntN(2)]
		}
		return ledger.EncodeBody(ledger.OpVote, v), who
	}
	if h.rng.IntN(8) == 0 {
		return h.authority()
	}
	owner := ledger.RecordID(ledger.ProposalSeed([16]byte{byte(h.rng.IntN(40))}, 1), 0)
	return ledger.EncodeBody(ledger.OpLineKey, lineOf(h.chain, owner, name+"/line", owner)), []string{name + "/admin-1"}
}

func ruleTexts() []string {
	return []string{
		admit(`return "odd" if c.device_serial.endswith(("1", "3", "5", "7", "9")) else True`),
		admit(`return "two names" if len(c.dns_names) > 1 else True`),
		admit(`return {"ACME-1": True}[c.device_serial] if c.device_serial == "ACME-2" else True`),
		admit(`return True`),
	}
}

// rule proposes to add or replace an admission rule, out of a few texts and scopes.
func (h *history) rule() []byte {
	texts := ruleTexts()
	var org *ledger.OrgID
	if id := organisation(h.t, h.chain, "acme-cells"); h.rng.IntN(2) == 0 {
		org = &id
	}
	replaces := append([]string{"", "", "", ""}, texts...)[h.rng.IntN(len(texts)+4)]
	text := append(texts, "")[h.rng.IntN(len(texts)+1)]
	return ruleBody(uint64(h.rng.IntN(2)), org, text, replaces)
}

// authority registers a CA. It uses few keys and two organisations, so that they collide.
func (h *history) authority() ([]byte, []string) {
	orgs, namespaces := h.ids()
	key := fmt.Sprintf("ca-%d", h.rng.IntN(6))
	a := h.registration(orgs["op-one"], h.caOf(key, int64(1+h.rng.IntN(3)), nil), key)
	if h.rng.IntN(2) == 0 {
		return caBody(a), []string{"op-one/admin-1"}
	}
	a = h.registration(orgs["other-cells"], a.Certificate, key, namespaces["OTHER-"])
	return caBody(a), []string{"other-cells/admin-1"}
}

// byChain publishes a certificate that a CA issued, usually signed by the certificate's key. Sometimes it changes the
// CA's namespaces instead, or bulk-revokes the CA late in the history.
func (h *history) byChain() []byte {
	orgs, namespaces := h.ids()
	admins := []string{adminOne, adminTwo}
	n := h.rng.IntN(3) + len(h.past)/1300 // add a CA once the others may have been bulk-revoked
	key, number := fmt.Sprintf("acme-ca-%d", n), int64(1+h.rng.IntN(2))
	ca := h.caOf(key, number, nil)
	body, who := []byte(nil), admins
	switch k := h.rng.IntN(30); {
	case h.head.CA(ledger.Sum(ca)) == nil || k == 0:
		in := []ledger.OrgID{namespaces["ACME-"], namespaces[dns]}
		body = caBody(h.registration(orgs["acme-cells"], ca, key, in[:2-h.rng.IntN(5)/4]...))
	case k < 4 && len(h.past) > 900:
		body = revokeCA(h.chain, key, uint64(h.rng.IntN(len(h.all)+5)))
	default:
		serial := fmt.Sprintf("ACME-%d", len(h.past)/25+h.rng.IntN(12))
		variant := int64(h.rng.IntN(3))
		name := fmt.Sprint(serial, key, number, variant)
		if h.ders[name] == nil {
			h.ders[name] = h.issueBy(ca, key, serial, dns, func(c *x509.Certificate) {
				c.SerialNumber.SetInt64(c.SerialNumber.Int64()%5 + 5*variant + 1)
			})
		}
		body, who = byCA(h.ders[name], ca), []string{"device/" + serial}
		if h.rng.IntN(6) == 0 {
			who = append(who, admins...)
		}
	}
	raw := h.c.Tx(h.now, ledgertest.TxOptions{Nonce: h.rng.Uint64(), Mode: ledger.Mode(h.rng.IntN(2))},
		[][]byte{body}, who...)
	h.past = append(h.past, raw)
	return raw
}

// unproven has either vendor publish one of the devices' keys without proof of possession, or blocklists such a record.
func (h *history) unproven() []byte {
	v := []caVendor{victim(), rival()}[h.rng.IntN(2)]
	ca := h.c.Authority(v.name + "/ca")
	number := len(h.past)/25 + 10 + h.rng.IntN(4) // mostly keys that nobody has proved yet
	key := fmt.Sprintf("ACME-%d", number)
	body, who := blocklist(h.unprovenID(v, key), h.c.SPKI("device/"+key)), v.admins
	switch n := h.rng.IntN(8); {
	case h.head.CA(ledger.Sum(ca.DER)) == nil:
		_, namespaces := h.ids()
		body = h.c.Register(ca, v.name+"/ca", h.orgs[v.name], namespaces[v.prefix], namespaces[v.name+".example"])
	case n == 0:
		who = "device/" + key
	case n > 1:
		body, who = ca.PublishBy(h.c.Issue(ca, int64(len(h.past)), fmt.Sprint(v.prefix, number), v.name+".example",
			"device/"+key)), v.name+"/line"
	}
	raw := h.c.Tx(h.now, ledgertest.TxOptions{Nonce: h.rng.Uint64()}, [][]byte{body}, strings.Fields(who)...)
	h.past = append(h.past, raw)
	return raw
}

// inAdvance has an organisation revoke or suspend a device's key or certificate, mostly before anybody publishes it.
func (h *history) inAdvance() []byte {
	serial := fmt.Sprintf("ACME-%d", len(h.past)/25+8+h.rng.IntN(6))
	org := []string{"acme-cells", "acme-cells", "other-cells", "op-one"}[h.rng.IntN(4)]
	why := []uint64{onHold, onHold, ledger.Superseded, ledger.KeyCompromise}[h.rng.IntN(4)]
	body := inAdvance(h.orgs[org], ledger.ScopeCertificate, tbsOf(h.c.Device(serial, dns, h.rng.IntN(3))), why)
	if h.rng.IntN(6) == 0 {
		body = inAdvance(h.orgs[org], ledger.ScopeKey, ledger.Sum(h.c.SPKI("device/"+serial)), why)
	}
	return h.c.Tx(h.now, ledgertest.TxOptions{Nonce: h.rng.Uint64()}, [][]byte{body}, holders[org]...)
}

// note remembers the proposals in a block.
func (h *history) note(entries [][]byte) {
	h.t.Helper()
	for i, raw := range entries {
		e, err := ledger.ParseEntry(raw)
		if err != nil {
			h.t.Fatal(err)
		}
		if e.Op == nil {
			continue
		}
		if _, args, err := ledger.ParseBody(e.Op.Body); err == nil {
			if _, ok := args.(*ledger.Propose); ok {
				h.proposals = append(h.proposals, ledger.Vote{
					Proposal: uint64(len(h.all) + i), Digest: ledger.Sum(e.Op.Body),
				})
			}
		}
	}
}

func (h *history) tx() []byte {
	if len(h.past) > 0 && h.rng.IntN(10) == 0 {
		return h.past[h.rng.IntN(len(h.past))]
	}
	// Devices go through their lifecycle before the members start to bulk-revoke vendors.
	young := h.young()
	if !young && h.rng.IntN(3) == 0 {
		body, who := h.governance()
		raw := h.c.Tx(h.now, ledgertest.TxOptions{Nonce: h.rng.Uint64(), Mode: ledger.Mode(h.rng.IntN(2))},
			[][]byte{body}, who...)
		h.past = append(h.past, raw)
		return raw
	}
	if h.rng.IntN(3) == 0 || young && h.rng.IntN(3) == 0 {
		return h.lifecycleStep()
	}
	if h.rng.IntN(6) == 0 {
		return h.byChain()
	}
	if h.rng.IntN(10) == 0 {
		return h.unproven()
	}
	who := actors[h.rng.IntN(len(actors))]
	n := 1
	if h.rng.IntN(4) == 0 {
		n += h.rng.IntN(6)
	}
	var bodies [][]byte
	for range n {
		bodies = append(bodies, h.body(who))
	}
	if who[0] == "self" {
		who = []string{h.key} // at least the last operation carries its SPKI
	}
	o := ledgertest.TxOptions{Nonce: h.rng.Uint64(), Mode: ledger.Mode(h.rng.IntN(2))}
	switch h.rng.IntN(40) {
	case 0:
		o.Expires = h.now
	case 1:
		o.Channel = &ledger.Hash{9}
	case 2:
		o.Purpose = ledger.ForDryRun
	case 3:
		o.Expires = h.now.Add(26 * time.Hour)
	}
	raw := h.c.Tx(h.now, o, bodies, who...)
	h.past = append(h.past, raw)
	return raw
}

// holders maps the organisations that may hold a device to their signers.
var holders = map[string][]string{
	"acme-cells":  strings.Fields(acme),
	"other-cells": {reseller},
	"op-one":      {one},
	"op-two":      {two},
}

// lifecycleStep returns a lifecycle step that is usually valid: it names the device's current key and last event, and
// has the required signers.
func (h *history) lifecycleStep() []byte {
	serial := fmt.Sprintf("ACME-%d", len(h.past)/25+h.rng.IntN(4))
	key, next := serial, serial+".1"
	for n := 2; ; n++ {
		if k := h.keyRecord(next); k == nil {
			break
		}
		key, next = next, fmt.Sprintf("%s.%d", serial, n)
	}
	if h.rng.IntN(12) == 0 {
		key = serial // this key may be superseded
	}
	h.key = "device/" + key
	holder := "acme-cells"
	k := h.keyRecord(key)
	for name := range holders {
		if k != nil && k.Holder() == h.orgs[name] {
			holder = name
		}
	}
	var step ledger.LifecycleStep
	who := slices.Clone(holders[holder])
	spki, previous := h.c.SPKI(h.key), h.last(key)
	if h.rng.IntN(12) == 0 {
		previous -= min(previous, 3)
	}
	target := ledger.Sum(spki)
	evidence := &ledger.Hash{byte(h.rng.IntN(4))}
	pick := h.rng.IntN(11)
	if (holder == "op-one" || holder == "op-two") && h.rng.IntN(2) == 0 {
		pick = 3
	}
	switch pick {
	case 0, 1, 2:
		to := []string{"acme-cells", "other-cells", "op-one", "op-one", "op-two"}[h.rng.IntN(5)]
		step = &ledger.Transfer{Target: target, Previous: previous, To: h.orgs[to]}
		who = append(who, holders[to]...)
	case 3, 4:
		c := &ledger.Activate{Target: target, Previous: previous, SPKI: spki, Independent: previous%2 == 0}
		c.Alg, c.Proof = h.c.Prove(c, key, h.orgs[holder])
		step = c
	case 5, 9, 10:
		step = &ledger.Return{Target: target, Previous: previous, Evidence: evidence}
	case 6:
		if step = (&ledger.Retire{Target: target, Previous: previous}); h.rng.IntN(2) > 0 {
			step = &ledger.Transfer{Target: target, Previous: previous, To: h.orgs["op-one"], Evidence: evidence}
			who = append(who, one)
		}
		who = append(who, strings.Fields(acme)...)
	default:
		r := &ledger.Rekey{
			Profile: 1, Target: target, Previous: previous, Certificate: h.c.DeviceKey(serial, dns, "device/"+next, 0),
		}
		if h.rng.IntN(2) == 0 {
			r.SPKI, who = spki, []string{h.key, "acme-cells/line"}
		} else {
			r.Evidence, who = evidence, strings.Fields(acme)
		}
		r.Alg, r.Proof = h.c.Prove(r, next, h.orgs["acme-cells"])
		step = r
	}
	if h.rng.IntN(12) == 0 {
		who = who[:1]
	}
	if h.rng.IntN(8) == 0 {
		who = append(who, strings.Fields(quorum)...)
	}
	slices.Sort(who)
	body := ledger.EncodeBody(step.Op(), step)
	if h.rng.IntN(5) == 0 {
		c := ledger.StatusChange{Action: ledger.Action(1 + h.rng.IntN(3)), Scope: ledger.ScopeCustody, Target: target}
		c.Reason = map[ledger.Action]uint64{ledger.Revoke: 5, ledger.Suspend: 6, ledger.Resume: 8}[c.Action]
		body, who = ledgertest.Change(c), slices.Clone(holders[holder])
	}
	raw := h.c.Tx(h.now, ledgertest.TxOptions{Nonce: h.rng.Uint64(), Mode: ledger.Mode(h.rng.IntN(2))}, [][]byte{body},
		slices.Compact(who)...)
	h.past = append(h.past, raw)
	return raw
}
