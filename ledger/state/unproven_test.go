package state_test

import (
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A caVendor publishes devices through its own CA.
type caVendor struct {
	name, prefix, admins string
}

func victim() caVendor { return caVendor{"acme-cells", "ACME-", acme} }
func rival() caVendor  { return caVendor{"other-cells", "OTHER-", reseller} }

// startRivals is like startOperators, and also registers a CA for each vendor. The victim deals with op-one, and the
// rival with op-two.
func startRivals(t *testing.T, contracts ...ledger.GenesisContract) *operatorChain {
	x := startOperators(t, nil, contracts...)
	_, namespaces := x.ids()
	for _, v := range []caVendor{victim(), rival()} {
		x.cas[v.name] = x.c.Authority(v.name + "/ca")
		x.wantAccepted(x.c.Register(x.cas[v.name], v.name+"/ca", x.org(v.name), namespaces[v.prefix],
			namespaces[v.name+".example"]), v.admins)
	}
	return x
}

// certified returns the publication of a certificate for device/KEY by a vendor's CA. The serial ends in the key's
// name.
func (x *operatorChain) certified(v caVendor, key string) []byte {
	x.serial++
	return x.cas[v.name].PublishBy(x.c.Issue(x.cas[v.name], x.serial, v.prefix+key, v.name+".example", "device/"+key))
}

// unproven publishes device/KEY with a vendor's line key, and returns the log index.
func (x *operatorChain) unproven(v caVendor, key string) uint64 {
	x.t.Helper()
	return x.wantAccepted(x.certified(v, key), v.name+"/line")
}

func (x *chain) unprovenID(v caVendor, key string) ledger.Hash {
	return ledger.UnprovenID(x.org(v.name), ledger.Sum(x.c.SPKI("device/"+key)))
}

// recordOf returns the record that a vendor has for device/KEY, proven or not, or nil.
func (x *chain) recordOf(v caVendor, key string) *record.Key {
	x.t.Helper()
	k, err := x.head.Key(x.unprovenID(v, key))
	if err != nil {
		x.t.Fatal(err)
	}
	if proven := x.keyRecord(key); k == nil && proven != nil && proven.Owner == x.org(v.name) {
		return proven
	}
	return k
}

func encodeStep(step ledger.LifecycleStep) []byte { return ledger.EncodeBody(step.Op(), step) }

// deploy transfers a vendor's device to an operator, which activates it and certifies its key. It returns the log
// indexes of the activation and of the operator certificate.
func (x *operatorChain) deploy(v caVendor, key, operator string) []uint64 {
	x.t.Helper()
	k := x.recordOf(v, key)
	previous := x.wantAccepted(encodeStep(&ledger.Transfer{Target: k.ID, Previous: k.LastEvent(), To: x.org(operator)}),
		v.admins+" "+operator+"/service")
	activation := x.wantAccepted(encodeStep(&ledger.Activate{
		Target: k.ID, Previous: previous, Attested: &ledger.Hash{1},
	}), operator+"/service")
	return []uint64{activation, x.wantAccepted(x.forDevice(operator, v.prefix+key, k.ID, key), operator+"/service")}
}

// forDevice returns the publication of an operator certificate for device/KEY, for the device with a serial and a
// record.
func (x *operatorChain) forDevice(operator, serial string, record ledger.Hash, key string) []byte {
	_, args, _ := ledger.ParseBody(x.request(operator, "any", key, withSerial(serial)))
	args.(*ledger.Issue).Device = &record
	return ledger.EncodeBody(ledger.OpIssue, args)
}

func blocklist(target ledger.Hash, spki []byte) []byte {
	return ledgertest.Change(ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: target, Reason: ledger.KeyCompromise, SPKI: spki,
	})
}

func (x *chain) wantStatus(want ledger.Status, indexes ...uint64) {
	x.t.Helper()
	for _, index := range indexes {
		if got := x.status(index); got != want {
			x.t.Errorf("entry %d is %s, want %s", index, got, want)
		}
	}
}

// admitWithKey admits an organisation whose only admin key is the named key.
func admitWithKey(x *chain, name, key string) {
	x.t.Helper()
	o := ledger.Organisation{
		Name: name, LegalName: name, Roles: ledger.RoleVendor, AdminM: 1, AdminKeys: [][]byte{x.c.SPKI(key)},
		Profiles: []uint64{},
	}
	x.wantState(x.decide(x.proposal(1, ledger.EncodeBody(ledger.OpOrganisation, o))), ledger.ProposalInForce)
}

// TestRivalCannotBlockKey lets a rival do all that it can with the public half of a key. The owner must still be able
// to use the key in every way.
func TestRivalCannotBlockKey(t *testing.T) {
	testtier.Slow(t)
	const key, name = "7", "device/7"
	attacks := map[string]func(x *operatorChain){
		"publishes it": func(x *operatorChain) { x.unproven(rival(), key) },
		"blocklists it": func(x *operatorChain) {
			x.unproven(rival(), key)
			x.wantAccepted(blocklist(x.unprovenID(rival(), key), nil), reseller)
		},
		"retires it": func(x *operatorChain) {
			x.wantAccepted(encodeStep(&ledger.Retire{
				Target:   x.unprovenID(rival(), key),
				Previous: x.unproven(rival(), key),
			}), reseller)
		},
		"activates it": func(x *operatorChain) { x.unproven(rival(), key); x.deploy(rival(), key, "op-two") },
		"attests and revokes it": func(x *operatorChain) {
			index := x.wantAccepted(x.request("op-two", "", key, nil), serviceTwo)
			x.wantAccepted(x.change(key, on(index, ledger.Revoke, ledger.KeyCompromise)), two)
		},
		"names it as an admin key": func(x *operatorChain) { admitWithKey(x.chain, "new-cells", name) },
	}
	uses := map[string]func(x *operatorChain){
		"self-signed": func(x *operatorChain) {
			x.publish(x.c.DeviceKey("ACME-"+key, dns, name, 0))
			x.deploy(victim(), key, "op-one")
		},
		"signed request": func(x *operatorChain) { x.wantAccepted(x.certified(victim(), key), name) },
		"unproven":       func(x *operatorChain) { x.unproven(victim(), key); x.deploy(victim(), key, "op-one") },
		"rekey": func(x *operatorChain) {
			x.mustStep(x.rekey("ACME-1", key), "ACME-1", "device/ACME-1", "acme-cells/line")
		},
		"operator key": func(x *operatorChain) { x.mustIssue("ACME-1", key) },
		"line key": func(x *operatorChain) {
			line := lineOf(x.chain, x.org("acme-cells"), name, x.namespaces("acme-cells")...)
			x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey, line), acme)
			x.wantAccepted(ledgertest.Publish(x.c.Device("ACME-2", dns, 0)), name)
		},
		"CA key": func(x *operatorChain) {
			ca := x.c.Authority(name)
			x.wantAccepted(x.c.Register(ca, name, x.org("acme-cells"), x.namespaces("acme-cells")...), acme)
			x.wantAccepted(ca.PublishBy(x.c.Issue(ca, 1, "ACME-2", dns, "device/ACME-2")), "acme-cells/line")
			x.wantAccepted(revokeCA(x.chain, name, 0), acme)
		},
		"admin key": func(x *operatorChain) {
			x.wantAccepted(orgChange(x.chain, "op-one", func(c *ledger.OrganisationChange) {
				c.Admins, c.AdminM = []ledger.Admin{x.admin(x.org("op-one"), name)}, 1
			}), one)
			x.wantAccepted(x.onActivation("ACME-1", ledger.Suspend, onHold), name)
		},
	}
	for attack, do := range attacks {
		for use, then := range uses {
			t.Run(attack+"/"+use, func(t *testing.T) {
				x := startRivals(t)
				do(x)
				x.reload()
				then(x)
			})
		}
	}
}

func TestLostAdminKeyStaysWithItsOwner(t *testing.T) {
	x := startRivals(t)
	admitWithKey(x.chain, "new-cells", "acme-cells/line-3")
	x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x.chain, x.org("acme-cells"), "acme-cells/line-3", x.namespaces("acme-cells")...)), acme)
	replace := orgChange(x.chain, "new-cells", func(c *ledger.OrganisationChange) {
		c.Admins, c.AdminM = []ledger.Admin{x.admin(x.org("new-cells"), "new-cells/admin-1")}, 1
	})
	x.wantState(x.decide(x.proposal(2, replace)), ledger.ProposalInForce)
	x.wantAccepted(ledgertest.Publish(x.c.Device("ACME-2", dns, 0)), "acme-cells/line-3")
}

func TestMemberCannotBlockKey(t *testing.T) {
	x := startGoverned(t)
	now, err := x.head.Members()
	if err != nil {
		t.Fatal(err)
	}
	document := x.c.After(now, func(next *ledger.MemberSet) {
		next.Members[1].Keys[ledger.KeyTLS] = x.c.SPKI("device/ACME-7")
	})
	if code := x.setMembers(document, []string{govB}, govA, govB, govC); code != reason.Accepted {
		t.Fatalf("changing the member's key: %s", code)
	}
	x.publish(x.c.Device("ACME-7", dns, 0))
}

func TestUnprovenRecordBindsItsOwner(t *testing.T) {
	x := startRivals(t)
	first, id := x.unproven(victim(), "7"), x.unprovenID(victim(), "7")
	x.wantResult(reason.DeviceHasAnotherKey, ledgertest.Publish(x.c.Device("ACME-7", dns, 0)), "acme-cells/line")
	x.wantResult(reason.KeyOfAnotherDevice, ledgertest.Publish(x.c.DeviceKey("ACME-8", dns, "device/7", 0)),
		"acme-cells/line")
	x.wantResult(reason.KeyTaken, ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x.chain, x.org("acme-cells"), "device/7", x.namespaces("acme-cells")...)), acme)
	x.wantResult(reason.KeyOfAnotherDevice, x.request("op-one", "ACME-1", "7", nil), serviceOne)
	v := x.step(x.rekey("ACME-1", "7"), "ACME-1", "device/ACME-1", "acme-cells/line")
	if v.Code != reason.KeyPublishedBefore {
		t.Errorf("a rekey to the owner's unproven key: %s", v.Code)
	}

	// A later proof of possession adds to the same record.
	second := x.wantAccepted(x.certified(victim(), "7"), "device/7")
	if k := x.recordOf(victim(), "7"); k.ID != id || len(k.Certificates) != 2 || x.keyRecord("7") != nil {
		t.Fatalf("the record is %+v", k)
	}
	x.wantAccepted(blocklist(id, nil), acme)
	x.wantStatus(ledger.Revoked, first, second)
	x.wantResult(reason.KeyBlocklisted, x.certified(victim(), "7"), "acme-cells/line")

	// A proven key is reserved.
	x.wantResult(reason.KeyOfAnotherOwner, x.certified(rival(), "ACME-1"), "other-cells/line")
}

func TestUnprovenKeySignsForItsDevice(t *testing.T) {
	x := startRivals(t)
	copied := x.unproven(rival(), "7")
	identity, id, spki := x.unproven(victim(), "7"), x.unprovenID(victim(), "7"), x.c.SPKI("device/7")
	previous := x.wantAccepted(encodeStep(&ledger.Transfer{Target: id, Previous: identity, To: x.org("op-one")}),
		acme+" "+one)

	activation := &ledger.Activate{Target: id, Previous: previous, SPKI: x.c.SPKI("device/8")}
	activation.Alg, activation.Proof = x.c.Prove(activation, "8", x.org("op-one"))
	x.wantResult(reason.BadBody, encodeStep(activation), one)
	activation.SPKI = spki
	activation.Alg, activation.Proof = x.c.Prove(activation, "7", x.org("op-one"))
	previous = x.wantAccepted(encodeStep(activation), one)
	issued := x.wantAccepted(x.forDevice("op-one", "ACME-7", id, "7"), serviceOne)

	rekey := &ledger.Rekey{
		Profile: 1, Target: id, Previous: previous, SPKI: x.c.SPKI("device/ACME-1"),
		Certificate: x.c.DeviceKey("ACME-7", dns, "device/next", 0),
	}
	rekey.Alg, rekey.Proof = x.c.Prove(rekey, "next", x.org("acme-cells"))
	x.wantResult(reason.BadBody, encodeStep(rekey), "device/ACME-1 acme-cells/line")
	rekey.SPKI = spki
	next := x.wantAccepted(encodeStep(rekey), "device/7 acme-cells/line")
	x.wantStatus(ledger.Revoked, identity, issued)
	x.wantStatus(ledger.Good, next, previous, copied)
	if k := x.keyRecord("next"); k == nil || k.Unproven() {
		t.Errorf("the new key's record is %+v", k)
	}
}

// TestCompromiseReachesEveryRecord publishes one key in every way. Whichever record the key's own report names, it must
// revoke them all.
func TestCompromiseReachesEveryRecord(t *testing.T) {
	for _, proven := range []bool{false, true} {
		for _, names := range []string{
			"the key", "the owner's record", "the rival's record", "a blocklisted record", "an operator certificate",
		} {
			t.Run(fmt.Sprintf("%s, proven %t", names, proven), func(t *testing.T) {
				x := startRivals(t)
				spki := x.c.SPKI("device/7")
				copies := append([]uint64{x.unproven(rival(), "7")}, x.deploy(rival(), "7", "op-two")...)
				attested := x.wantAccepted(x.request("op-two", "", "7", nil), serviceTwo)
				signer := map[bool]string{false: "acme-cells/line", true: "device/7"}[proven]
				own := append([]uint64{x.wantAccepted(x.certified(victim(), "7"), signer)},
					x.deploy(victim(), "7", "op-one")...)

				report := blocklist(ledger.Sum(spki), spki)
				switch names {
				case "the owner's record":
					report = blocklist(x.recordOf(victim(), "7").ID, spki)
				case "the rival's record":
					report = blocklist(x.unprovenID(rival(), "7"), spki)
				case "a blocklisted record":
					report = blocklist(x.recordOf(victim(), "7").ID, spki)
					x.wantAccepted(report, acme)
					x.wantStatus(ledger.Good, append(copies, attested)...)
				case "an operator certificate":
					report = x.compromise("7", on(attested, ledger.Revoke, ledger.KeyCompromise))
				}
				x.wantAccepted(report, "device/7")
				x.wantStatus(ledger.Revoked, slices.Concat(copies, own, []uint64{attested})...)
				checkStatusBits(t, x.store, x.head)
				expect(t, x.try(report, "device/7"), reason.AlreadyRevoked)
				x.wantResult(reason.KeyBlocklisted, x.certified(victim(), "7"), "acme-cells/line")
				x.wantResult(reason.KeyBlocklisted, x.request("op-one", "", "7", nil), serviceOne)
			})
		}
	}
}

// TestFloodDoesNotShieldCertificates buries the owner's certificates under more than one report may visit.
func TestFloodDoesNotShieldCertificates(t *testing.T) {
	x := startRivals(t)
	spki := x.c.SPKI("device/7")
	for range record.MaxCertificatesPerKey {
		x.unproven(rival(), "7")
	}
	own := []uint64{x.wantAccepted(x.request("op-one", "", "7", nil), serviceOne), x.unproven(victim(), "7")}
	var bodies [][]byte
	for range 600 {
		bodies = append(bodies, x.request("op-two", "", "7", nil))
	}
	var flood []uint64
	for _, v := range x.block(x.tx(bodies, serviceTwo)).Results[0].Verdicts {
		flood = append(flood, v.LogIndex)
	}
	report := blocklist(ledger.Sum(spki), spki)
	x.wantAccepted(report, "device/7")
	x.wantStatus(ledger.Revoked, own...)
	x.wantStatus(ledger.Good, flood[0]) // the report's cost is bounded
	x.wantAccepted(report, "device/7")
	x.wantStatus(ledger.Revoked, flood...)
	if ordered(x.chain, x.tx([][]byte{report}, "device/7"))[0] {
		t.Error("the report is not finished")
	}
}

// TestRivalCannotTakeCertID checks that a copy of a CA's name and serial numbers collides with nothing, because a
// CertID includes the hash of the issuer's key.
func TestRivalCannotTakeCertID(t *testing.T) {
	x := startRivals(t)
	genuine := x.caOf("genuine", 1, nil)
	copied := x.caOf("copied", 1, withName("genuine"))
	x.wantAccepted(caBody(x.registration(x.org("other-cells"), copied, "copied", x.namespaces("other-cells")...)),
		reseller)
	x.wantAccepted(byCA(x.issueBy(copied, "copied", "OTHER-7", "other-cells.example", withNumber(5)), copied),
		"other-cells/line")
	x.wantResult(reason.CAPossession, caBody(x.registration(x.org("other-cells"), genuine, "copied")), reseller)
	x.wantAccepted(caBody(x.registration(x.org("acme-cells"), genuine, "genuine", x.namespaces("acme-cells")...)), acme)
	x.wantAccepted(byCA(x.issueBy(genuine, "genuine", "ACME-7", dns, withNumber(5)), genuine), "acme-cells/line")
}

func TestFoldChecksUnprovenRecords(t *testing.T) {
	x := startRivals(t)
	spki := x.c.SPKI("device/7")
	x.unproven(rival(), "7")
	x.unproven(victim(), "7")
	for name, c := range map[string]struct {
		tx     []byte
		mutate func(*ledger.Effects)
	}{
		"an unproven key passes as proven": {x.tx([][]byte{x.certified(rival(), "8")}, "other-cells/line"),
			func(e *ledger.Effects) { e.Unproven = false }},
		"a report omits another record": {x.tx([][]byte{blocklist(x.unprovenID(victim(), "7"), spki)}, "device/7"),
			func(e *ledger.Effects) { e.Runs = e.Runs[:1] }},
		"a finished report passes as unfinished": {
			x.tx([][]byte{blocklist(x.unprovenID(victim(), "7"), spki)}, "device/7"),
			func(e *ledger.Effects) { e.Unfinished = true },
		},
	} {
		e, err := state.Execute(x.head, x.next(c.tx), facts)
		if err != nil {
			t.Fatal(err)
		}
		entry, _ := ledger.ParseEntry(e.Entries[1])
		c.mutate(&entry.Op.Effects)
		e.Entries[1] = entry.Op.Encode()
		if _, err := state.Fold(x.head, e.Entries); !errors.Is(err, state.ErrBadEntries) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRivalHistories runs each random history twice: once alone, and once with a rival that acts on the same keys
// between the steps. The owner must get the same results and statuses in both.
func TestRivalHistories(t *testing.T) {
	testtier.Slow(t)
	results := map[reason.Code]int{}
	for seed := range uint64(5) {
		single, contested := startRivals(t), startRivals(t)
		var entries [2][]uint64
		rivals := rand.New(rand.NewPCG(seed, 0))
		for i := range 100 {
			keys := []string{fmt.Sprint(10 + i/12), fmt.Sprint(11 + i/12)}
			for range 2 {
				contested.act(rivals, rival(), "op-two", keys, false)
			}
			var codes [2]reason.Code
			for n, x := range []*operatorChain{single, contested} {
				v := x.act(rand.New(rand.NewPCG(seed, uint64(i+1))), victim(), "op-one", keys, true)
				if codes[n] = v.Code; v.Code == reason.Accepted {
					entries[n] = append(entries[n], v.LogIndex)
				}
			}
			if results[codes[0]]++; codes[0] != codes[1] {
				t.Fatalf("seed %d, step %d: %s alone, and %s with a rival", seed, i, codes[0], codes[1])
			}
			for n := range entries[0] {
				if a, b := single.status(entries[0][n]), contested.status(entries[1][n]); a != b {
					t.Fatalf("seed %d, step %d: an entry is %s alone, and %s with a rival", seed, i, a, b)
				}
			}
		}
		checkStatusBits(t, contested.store, contested.head)
	}
	for _, code := range []reason.Code{reason.Accepted, reason.KeyBlocklisted, reason.NotTheHolder} {
		if results[code] == 0 {
			t.Errorf("no step had the result %s: %v", code, results)
		}
	}
}

// act tries one random operation of a vendor or its operator on one of the keys. If holds is set, the key may sign.
func (x *operatorChain) act(rng *rand.Rand, v caVendor, operator string, keys []string, holds bool) ledger.Verdict {
	key := keys[rng.IntN(len(keys))]
	k, n := x.recordOf(v, key), rng.IntN(16)
	try := func(body []byte, signers string) ledger.Verdict {
		e := x.block(x.tx([][]byte{body}, strings.Fields(signers)...))
		if len(e.Refused) > 0 { // A revoked device's transaction gets no log entry.
			return ledger.Verdict{Code: e.Refused[0].Why.Code}
		}
		return e.Results[0].Verdicts[0]
	}
	switch {
	case n == 0:
		return try(x.request(operator, "", key, nil), operator+"/service")
	case (k == nil && n < 6 || n == 1) && holds:
		return try(x.certified(v, key), "device/"+key)
	case k == nil || n < 4:
		return try(x.certified(v, key), v.name+"/line")
	case n < 7:
		return try(encodeStep(&ledger.Transfer{Target: k.ID, Previous: k.LastEvent(), To: x.org(operator)}),
			v.admins+" "+operator+"/service")
	case n < 10:
		return try(encodeStep(&ledger.Activate{Target: k.ID, Previous: k.LastEvent(), Attested: &ledger.Hash{1}}),
			operator+"/service")
	case n < 13:
		return try(x.forDevice(operator, v.prefix+key, k.ID, keys[rng.IntN(len(keys))]), operator+"/service")
	case n == 13:
		change := []ledger.StatusChange{onKey(ledger.Suspend, onHold), onKey(ledger.Resume, offHold)}[rng.IntN(2)]
		change.Target = k.ID
		return try(ledgertest.Change(change), v.admins)
	case n == 14 && holds:
		// The report is not redundant while a rival has a copy, so only its effect is compared.
		try(blocklist(k.ID, x.c.SPKI("device/"+key)), "device/"+key)
		return ledger.Verdict{Code: reason.AlreadyRevoked}
	}
	return try(blocklist(k.ID, nil), v.admins)
}

func withSerial(serial string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.Subject.SerialNumber = serial }
}

func withName(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.Subject.CommonName = name }
}

func withNumber(n int64) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.SerialNumber = big.NewInt(n) }
}

func TestAdminKeyInUseCannotBeTaken(t *testing.T) {
	const admin = "new-cells/admin-1"
	x := startRivals(t)
	admitWithKey(x.chain, "new-cells", admin)
	line := lineOf(x.chain, organisation(t, x.chain, "new-cells"), "new-cells/line")
	line.Coverage = ledger.AllNamespaces
	line.Profiles = nil
	x.wantAccepted(ledger.EncodeBody(ledger.OpLineKey, line), admin)
	stolen := lineOf(x.chain, x.org("acme-cells"), admin, x.namespaces("acme-cells")...)
	x.wantResult(reason.KeyTaken, ledger.EncodeBody(ledger.OpLineKey, stolen), acme)
	x.checkReplay()
}
