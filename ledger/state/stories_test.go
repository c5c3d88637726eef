package state_test

import (
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A story adds one transaction to each block of a random history. It reaches what needs several steps in the right
// order, such as a new member, which independent random transactions would reach only by luck.
type story struct {
	*history
	next  func() ([]byte, bool) // runs the story up to its next transaction, which may be nil
	yield func([]byte) bool
	ended bool

	round   int            // how often the story has been told
	strict  bool           // a refusal fails the test
	crashes bool           // the members must refuse the next transaction, as if it had crashed them
	verdict ledger.Verdict // on the last operation of the last transaction
}

// tell starts a story, which repeats until the test ends.
func (h *history) tell(plot func(*story)) *story {
	s := &story{history: h}
	var stop func()
	s.next, stop = iter.Pull(func(yield func([]byte) bool) {
		for s.yield = yield; !s.ended; s.round++ {
			plot(s)
		}
	})
	h.t.Cleanup(stop)
	return s
}

// send puts a transaction into the next block, and returns when that block has run.
func (s *story) send(tx []byte) ledger.Verdict {
	s.verdict = ledger.Verdict{Code: reason.NotApplied}
	if !s.ended {
		s.ended = !s.yield(tx)
	}
	return s.verdict
}

func (s *story) pause(blocks int) {
	for range blocks {
		s.send(nil)
	}
}

// do sends operations. signers has the names of keys, separated by spaces.
func (s *story) do(signers string, bodies ...[]byte) ledger.Verdict {
	s.t.Helper()
	v := s.send(s.sign(signers, bodies...))
	if s.strict && !s.ended && v.Code != reason.Accepted {
		s.t.Fatalf("the first tour's step has the result %s; adapt it to the rules", v.Code)
	}
	return v
}

// enact lets all members approve a proposal, and waits for its activation delay. It returns the proposal's log index.
// build gets the id of the record that the first operation registers.
func (s *story) enact(build func(first ledger.OrgID) [][]byte) uint64 {
	s.t.Helper()
	s.nonce++
	p := s.proposal(0)
	copy(p.Nonce[1:], fmt.Sprint(s.nonce))
	p.Bodies = build(ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0))
	v := s.do(govA, ledger.EncodeBody(ledger.OpPropose, p))
	if v.Code == reason.DelayTooShort {
		p.Delay = s.head.Channel().Delay
		v = s.do(govA, ledger.EncodeBody(ledger.OpPropose, p))
	}
	if v.Code != reason.Accepted {
		return 0
	}
	voters := gov(s.members().Names()...)
	approval := ledger.Vote{
		Proposal: v.LogIndex, Digest: ledger.Sum(ledger.EncodeBody(ledger.OpPropose, p)), Choice: ledger.Approve,
	}
	_, last, _ := ledger.ParseBody(p.Bodies[len(p.Bodies)-1])
	if change, ok := last.(*ledger.MemberSetChange); ok {
		approval.Signatures = s.c.SignSet(change.Document, voters...)
	}
	s.do(strings.Join(voters, " "), ledger.EncodeBody(ledger.OpVote, approval))
	if p.Delay > 0 {
		s.skip = max(s.skip, time.Duration(p.Delay)*time.Millisecond)
		s.pause(2)
	}
	return v.LogIndex
}

// pass is enact for operations that need no id.
func (s *story) pass(bodies ...[]byte) {
	s.t.Helper()
	s.enact(func(ledger.OrgID) [][]byte { return bodies })
}

// tour uses every operation, in each way that the table of handlers allows. The first tour has a vendor of its own, and
// ends while the history is young, so nothing can get in its way. Later tours meet whatever the history does.
func tour(s *story) {
	s.strict = s.round == 0
	if !s.strict {
		s.pause(s.rng.IntN(150)) // Let the random proposals have their turn.
	}
	name := fmt.Sprintf("tour-%d", s.round)
	admin, line := name+"/admin-1", name+"/line"
	var vendor ledger.OrgID
	s.enact(func(id ledger.OrgID) [][]byte {
		vendor = id
		return [][]byte{s.newOrg(name, ledger.RoleVendor, 1), newSerial(id, name+"-"), newDNS(id, name+".example")}
	})
	_, namespaces := s.ids()
	key := lineOf(s.chain, vendor, line, namespaces[name+"-"], namespaces[name+".example"])
	s.do(admin, ledger.EncodeBody(ledger.OpLineKey, key))
	s.do(admin, s.c.Register(s.c.Authority(name+"/ca"), name+"/ca", vendor, key.Namespaces...))
	tourOfADevice(s, name, vendor)
	tourOfAContract(s)
	tourOfTheMembers(s)

	s.do(admin, ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{
		Organisation: vendor, AdminM: 1,
		Admins: []ledger.Admin{s.existingAdmin(admin), s.admin(vendor, name+"/admin-2")},
	}))
	s.crashes = true
	s.send(s.sign(line, ledgertest.Publish(s.c.Device(name+"-6", name+".example", 0))))
	s.pass(ledger.EncodeBody(ledger.OpRelease, ledger.Release{Organisation: vendor}))
	s.do(admin, revokeLineKey(s.chain, line, 0, ledger.Superseded))
	s.pass(
		ruleBody(0, &vendor, admit("return False"), ""),
		ledger.EncodeBody(ledger.OpOrganisationChange,
			ledger.OrganisationChange{Organisation: vendor, QuotaDay: new(uint64(1))}),
		end(namespaces[name+"-"]),
		ledger.EncodeBody(ledger.OpBulkRevocation,
			ledger.BulkRevocation{Scope: ledger.ScopeOrganisation, Target: vendor[:], Reason: ledger.Cessation}),
	)
}

// tourOfADevice takes a vendor's device from its batch to its retirement. The first admission rule wants even serials.
func tourOfADevice(s *story, name string, vendor ledger.OrgID) {
	admin, line, serial, domain := name+"/admin-1", name+"/line", name+"-2", name+".example"
	id := func(key string) ledger.Hash { return ledger.Sum(s.c.SPKI("device/" + key)) }
	s.do(admin, inAdvance(vendor, ledger.ScopeKey, id(name+"-4"), onHold))
	s.do(line, signedBatch(s.history, line, 0,
		ledgertest.Publish(s.c.Device(name+"-4", domain, 0)), ledgertest.Publish(s.c.Device(serial, domain, 0)))...)
	s.do(admin+" "+one,
		encodeStep(&ledger.Transfer{Target: id(serial), Previous: s.last(serial), To: s.orgs["op-one"]}))
	s.do(serviceOne, encodeStep(s.attested(serial)))
	s.do(serviceOne, s.operators.forDevice("op-one", serial, id(serial), serial))
	s.do(serviceOne, ledger.EncodeBody(ledger.OpForeign, s.operators.foreign("op-one", name, name)))
	s.do(admin, s.change(serial, onKey(ledger.Suspend, onHold)))
	s.do(admin, s.change(serial, onKey(ledger.Resume, offHold)))
	s.do(admin, s.change(serial, onKey(ledger.Revoke, ledger.Cessation)))
	s.do(admin, ledger.EncodeBody(ledger.OpKeepStopped, ledger.KeepStopped{Target: id(serial)}))
	k, next := s.keyRecord(serial), serial+".1"
	if k == nil {
		return
	}
	approval, rekey := reworkSteps(s.history, line, k, s.c.DeviceKey(serial, domain, "device/"+next, 0))
	s.do(admin, approval)
	s.do(line, rekey)
	s.do(one, encodeStep(&ledger.Return{Target: id(next), Previous: s.last(next), Evidence: &ledger.Hash{1}}))
	s.do(admin, encodeStep(&ledger.Retire{Target: id(next), Previous: s.last(next)}))
}

// tourOfAContract upgrades the contract, and calls it about a device of the main channel.
func tourOfAContract(s *story) {
	parts, hashes := ledger.SplitSource(fmt.Appendf(nil, "%s# %d\n", witnessSource, s.round))
	s.do(govA, parts...)
	deployed := testkit.Must(record.ReadContract(s.get, "witness"))
	s.pass(ledger.EncodeBody(ledger.OpDeploy, ledger.Deploy{
		Name: "witness", Version: deployed.Version + 1, Parts: hashes,
		Parameters: testkit.Must(contract.EncodeValue(map[string]any{})),
	}))
	serial := fmt.Sprintf("ACME-TOUR-%d", s.round)
	key := ledger.Sum(s.c.SPKI("device/" + serial))
	s.do(one, importOf(s.history, "op-one", serial))
	s.do("ca-a/block", newestRelay(s.history))
	s.do(one, witnessRight(s.history, "op-one", false))
	s.do(one, sensorRole(s.history, "op-one", key, false))
	s.do(serviceOne, look(key, nil))
}

// tourOfTheMembers withdraws two proposals, and lets a member join and leave.
func tourOfTheMembers(s *story) {
	parameters := rulesBody(ledger.NewestProtocolVersion, 0)
	withdrawal := func(nonce byte) []byte {
		p := s.proposal(nonce, parameters)
		p.Nonce[1], p.Delay = byte(s.round), day
		index := s.do(govB, ledger.EncodeBody(ledger.OpPropose, p)).LogIndex
		return ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index})
	}
	s.do(govB, withdrawal(201))
	s.pass(withdrawal(202))
	s.pass(parameters)

	name, before := fmt.Sprintf("ca-new-%d", s.round), s.members()
	var change ledger.MemberSetChange
	proposal := s.enact(func(id ledger.OrgID) [][]byte {
		newcomer := s.c.Member(uint64(10+s.round), name, 1)
		newcomer.Org = id
		change.Document = s.c.After(before, func(m *ledger.MemberSet) { m.Members = append(m.Members, newcomer) })
		change.Signatures = s.c.SignSet(change.Document, gov(name)...)
		bodies := [][]byte{s.newOrg(name, ledger.RoleMember)}
		testkit.Check(s.t, change.SignTerms(bodies, s.c.Signer(name+"/governance")))
		return append(bodies, ledger.EncodeBody(ledger.OpMemberSet, change))
	})
	s.do(name+"/block", s.c.Ready(before, change.Document, s.now, proposal, before.Names()...).Body())
	for _, name := range s.members().Names()[4:] {
		s.pass(ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{
			Document: s.c.After(s.members(), ledgertest.Leaves(name)), Signatures: []ledger.MemberSignature{},
		}))
	}
}

// accident lets a random transaction crash the members, who end the quarantines some blocks later.
func accident(s *story) {
	s.pause(20 + s.rng.IntN(60))
	if s.young() {
		return
	}
	s.crashes = true
	s.send(pick(s.rng, s.history.tx, s.serviceTx)())
	s.pause(s.rng.IntN(6))
	for rec := range s.store.Clone().Records(record.KindQuarantine, nil) {
		var q record.Quarantine
		testkit.Check(s.t, ledger.Decode(rec.Value, &q))
		if q.Released == 0 && len(rec.Key) == len(ledger.OrgID{}) {
			s.pass(ledger.EncodeBody(ledger.OpRelease, ledger.Release{Organisation: ledger.OrgID(rec.Key)}))
		}
	}
}

// delivery takes one of the history's devices to an operator, and then does random things to it.
func delivery(s *story) {
	serial := fmt.Sprintf("ACME-%d", (len(s.past)/25+s.rng.IntN(20))&^1)
	operator, id := pick(s.rng, "op-one", "op-two"), ledger.Sum(s.c.SPKI("device/"+serial))
	service := operator + "/service"
	s.do(batchLine+" "+acme,
		signedBatch(s.history, batchLine, currentLot(s.history), ledgertest.Publish(s.c.Device(serial, dns, 0)))...)
	s.do(acme+" "+service, encodeStep(&ledger.Transfer{Target: id, Previous: s.last(serial), To: s.orgs[operator]}))
	activation := s.attested(serial)
	activation.Independent = s.rng.IntN(3) == 0
	s.do(service, encodeStep(activation))
	for range 1 + s.rng.IntN(3) {
		key := pick(s.rng, serial, serial+"/operator")
		issued := s.do(service, s.operators.forDevice(operator, serial, id, key))
		if issued.Code != reason.Accepted {
			return
		}
		change := randomChange(s.history)
		switch s.rng.IntN(4) {
		case 0:
			change.Scope, change.LogIndex = ledger.ScopeCertificate, &issued.LogIndex
			s.do(pick(s.rng, service, operator+"/admin-1"), s.change(key, change))
		case 1:
			change.Scope = ledger.ScopeCustody
			s.do(operator+"/admin-1", s.change(serial, change))
		case 2:
			s.do(pick(s.rng, acme, quorum), s.change(serial, change))
		case 3:
			reflashed := s.c.DeviceKey(serial, dns, "device/"+serial+".1", 0)
			approval, rekey := reworkSteps(s.history, batchLine, s.keyRecord(serial), reflashed)
			s.do(acme, approval)
			s.do(batchLine, rekey)
		}
		s.do(service, look(id, s.c.Device(serial, dns, 0)))
	}
}
