package state_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// startWithDelegableNamespace returns a chain on which acme-cells owns group.example, may delegate it, and has a line key for it.
func startWithDelegableNamespace(t *testing.T) (x *chain, group ledger.OrgID) {
	x = start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	p := x.proposal(1, ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Owner: acme, Type: ledger.NamespaceDNS, Value: "group.example", Delegable: true,
		Evidence: &ledger.Evidence{Method: ledger.MethodDNS, Document: ledger.Hash{1}, Checked: ledger.MillisOf(ledgertest.Start)}}))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	group = ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	key := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9", append(x.namespaces("acme-cells"), group)...))
	expect(t, x.one(key, adminOne, adminTwo), reason.Accepted)
	return x, group
}

func within(parent, owner ledger.OrgID, value string, change ...func(*ledger.Namespace)) []byte {
	n := ledger.Namespace{Owner: owner, Type: ledger.NamespaceDNS, Value: value, Parent: &parent}
	for _, c := range change {
		c(&n)
	}
	return ledger.EncodeBody(ledger.OpNamespace, n)
}

func end(id ledger.OrgID) []byte {
	return ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: id, Action: ledger.EndNamespace})
}

func transfer(id, to ledger.OrgID) []byte {
	return ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: id, Action: ledger.TransferNamespace, Owner: &to})
}

// delegate registers a namespace with the admin keys of acme-cells and returns its id.
func (x *chain) delegate(body []byte) ledger.OrgID {
	x.t.Helper()
	v := x.one(body, adminOne, adminTwo)
	expect(x.t, v, reason.Accepted)
	e, err := ledger.ParseEntry(x.all[v.LogIndex])
	if err != nil {
		x.t.Fatal(err)
	}
	return e.Op.Effects.Namespaces[0]
}

// publishNamed publishes ACME-<n> or OTHER-<n> under a DNS name.
func (x *chain) publishNamed(serial, name, line string) reason.Code {
	x.t.Helper()
	x.nonce++
	return x.one(ledgertest.Publish(x.c.DeviceKey(serial, name, fmt.Sprint("device/", x.nonce), 0)), line).Code
}

// TestMostSpecificNamespaceDecides checks that a delegated namespace takes precedence over its parent until the
// delegation ends.
func TestMostSpecificNamespaceDecides(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	other := organisation(t, x, "other-cells")
	want := func(got, want reason.Code) {
		t.Helper()
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	want(x.publishNamed("ACME-1", "a.sub.group.example", "acme-cells/line-9"), reason.Accepted)
	sub := x.delegate(within(group, other, "sub.group.example", func(n *ledger.Namespace) { n.Delegable = true }))
	key := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, other, "other-cells/line-9", append(x.namespaces("other-cells"), sub)...))
	expect(t, x.one(key, "other-cells/admin-1"), reason.Accepted)
	x.reload()
	want(x.publishNamed("ACME-2", "a.sub.group.example", "acme-cells/line-9"), reason.NameNotOwned)
	want(x.publishNamed("ACME-2", "sub.group.example", "acme-cells/line-9"), reason.NameNotOwned)
	want(x.publishNamed("ACME-2", "asub.group.example", "acme-cells/line-9"), reason.Accepted)
	want(x.publishNamed("ACME-3", "group.example", "acme-cells/line-9"), reason.Accepted)
	want(x.publishNamed("OTHER-1", "b.sub.group.example", "other-cells/line-9"), reason.Accepted)
	want(x.publishNamed("OTHER-2", "b.group.example", "other-cells/line-9"), reason.NameNotOwned)

	// The subsidiary delegates a part of its own namespace.
	deep := within(sub, organisation(t, x, "op-one"), "deep.sub.group.example")
	expect(t, x.one(deep, adminOne, adminTwo), reason.NotAuthorised)
	v := x.one(deep, "other-cells/admin-1")
	expect(t, v, reason.Accepted)
	want(x.publishNamed("OTHER-3", "x.deep.sub.group.example", "other-cells/line-9"), reason.NameNotOwned)

	// Ending a delegation also ends the delegations below it.
	expect(t, x.one(end(sub), "other-cells/admin-1"), reason.NotAuthorised)
	expect(t, x.one(end(sub), adminOne), reason.NotAuthorised)
	expect(t, x.one(end(group), adminOne, adminTwo), reason.ByVoteOnly)
	expect(t, x.one(transfer(sub, organisation(t, x, "acme-cells")), adminOne, adminTwo), reason.ByVoteOnly)
	expect(t, x.one(end(sub), adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(end(sub), adminOne, adminTwo), reason.UnknownNamespace)
	for range 2 {
		want(x.publishNamed("OTHER-4", "c.sub.group.example", "other-cells/line-9"), reason.NameNotOwned)
		x.reload()
	}
	want(x.publishNamed("ACME-4", "x.deep.sub.group.example", "acme-cells/line-9"), reason.Accepted)
	expect(t, x.one(within(sub, other, "d.sub.group.example"), "other-cells/admin-1"), reason.UnknownNamespace)
	x.delegate(within(group, other, "sub.group.example")) // the name is free again
	checkStatusBits(t, x.store, x.head)
}

func TestDelegationRefusals(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	other, op := organisation(t, x, "other-cells"), organisation(t, x, "op-one")
	own := slices.DeleteFunc(x.namespaces("acme-cells"), func(id ledger.OrgID) bool { return id == group })
	x.delegate(within(group, other, "sub.group.example"))
	for _, c := range []struct {
		name   string
		body   []byte
		parent bool
		want   reason.Code
	}{
		{"no parent", newDNS(other, "x.group.example"), false, reason.NotGenesis},
		{"an unknown parent", within(ledger.OrgID{1}, other, "x.group.example"), true, reason.UnknownNamespace},
		{"to an unknown organisation", within(group, ledger.OrgID{1}, "x.group.example"), true, reason.UnknownOrganisation},
		{"the whole parent", within(group, other, "group.example"), true, reason.NotWithinParent},
		{"outside", within(group, other, "x.example"), true, reason.NotWithinParent},
		{"no label boundary", within(group, other, "xgroup.example"), true, reason.NotWithinParent},
		{"another type", within(group, other, "1.2.3", func(n *ledger.Namespace) { n.Type = ledger.NamespaceHardware }), true, reason.NotWithinParent},
		{"a prefix of serials", within(group, other, "X", func(n *ledger.Namespace) { n.Type = ledger.NamespaceSerial }), true, reason.NotDelegable},
		{"another owner's namespace", within(group, op, "sub.group.example"), true, reason.NamespaceOverlap},
		{"inside another owner's namespace", within(group, op, "x.sub.group.example"), true, reason.NamespaceOverlap},
		{"an invalid name", within(group, op, "*.group.example"), true, reason.RegistrationForm},
		{"by an unknown method", within(group, op, "y.group.example", func(n *ledger.Namespace) { n.Evidence = &ledger.Evidence{Method: 9} }), true, reason.BadBody},
		{"valid", within(group, op, "x.group.example"), true, reason.Accepted},
		{"next to another owner's namespace", within(group, op, "b.group.example"), true, reason.Accepted},
	} {
		t.Run(c.name, func(t *testing.T) { expect(t, x.one(c.body, adminOne, adminTwo), c.want) })
	}
	for _, id := range own { // serial prefixes, and names that are not delegable
		expect(t, x.one(within(id, other, "x.acme-cells.example"), adminOne, adminTwo), reason.NotDelegable)
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(7, within(group, other, "z.group.example"))), govA), reason.RegistrationForm)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(7, newDNS(other, "y.group.example"))), govA), reason.NamespaceOverlap)
	serials := ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Owner: other, Type: ledger.NamespaceSerial, Value: "X", Delegable: true})
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(7, serials)), govA), reason.RegistrationForm)
	// The number of delegations is limited.
	for i := range ledger.MaxDelegations - 3 {
		x.delegate(within(group, other, fmt.Sprintf("n%d.group.example", i)))
	}
	expect(t, x.one(within(group, other, "more.group.example"), adminOne, adminTwo), reason.TooManyDelegations)
	x.wantState(x.decide(x.proposal(8, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgSuspended) }))), ledger.ProposalInForce)
	expect(t, x.one(within(group, other, "more.group.example"), adminOne, adminTwo), reason.OrganisationState)
}

// TestNamespacesPerCertificate checks that a certificate's names, including its serial, may be in at most eight
// namespaces.
func TestNamespacesPerCertificate(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	acme := organisation(t, x, "acme-cells")
	in, names := x.namespaces("acme-cells"), []string(nil)
	for i := range ledger.MaxNamespaces {
		name := fmt.Sprintf("n%d.group.example", i)
		in, names = append(in, x.delegate(within(group, acme, name))), append(names, "a."+name)
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-10", in...)), adminOne, adminTwo), reason.Accepted)
	for serial, c := range map[string]struct {
		names []string
		want  reason.Code
	}{"ACME-1": {names[1:], reason.Accepted}, "ACME-2": {names, reason.NameNotOwned}} {
		der := x.issued("small-cell", newKey(t), ca.SelfIssueConfig{Serial: serial, DNSNames: c.names})
		expect(t, x.one(ledgertest.Publish(der), "acme-cells/line-10"), c.want)
	}
}

func TestTransferAndEndNamespaceByVote(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	acme, other := organisation(t, x, "acme-cells"), organisation(t, x, "other-cells")
	for _, c := range []struct {
		name string
		body []byte
		want reason.Code
	}{
		{"no namespace", end(ledger.OrgID{1}), reason.UnknownNamespace},
		{"to an unknown organisation", transfer(group, ledger.OrgID{1}), reason.UnknownOrganisation},
		{"to its owner", transfer(group, acme), reason.NothingChanges},
		{"an end with a new owner", ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: group, Action: 1, Owner: &other}), reason.BadBody},
		{"a transfer without a new owner", ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: group, Action: 2}), reason.BadBody},
		{"another action", ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{Namespace: group, Action: 3}), reason.BadBody},
	} {
		t.Run(c.name, func(t *testing.T) {
			expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(9, c.body)), govA), c.want)
		})
	}
	old := x.c.DeviceKey("ACME-1", "a.group.example", "device/old", 0)
	v := x.one(ledgertest.Publish(old), "acme-cells/line-9")
	expect(t, v, reason.Accepted)
	x.wantState(x.decide(x.proposal(10, transfer(group, other))), ledger.ProposalInForce)
	x.reload()
	// Published certificates keep their endorser. The old owner cannot publish new ones.
	if again := x.one(ledgertest.Publish(old), "acme-cells/line-9"); again.Code != reason.AlreadyPublished || again.LogIndex != v.LogIndex {
		t.Errorf("published before: %+v", again)
	}
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/old")))
	if err != nil || k.Certificates[0].Status != ledger.Good || k.Certificates[0].Endorser != ledger.Sum(x.c.SPKI("acme-cells/line-9")) {
		t.Errorf("the old entry is %+v (%v)", k, err)
	}
	if got := x.publishNamed("ACME-2", "b.group.example", "acme-cells/line-9"); got != reason.NameNotOwned {
		t.Errorf("the old owner: %s", got)
	}
	key := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, other, "other-cells/line-9", append(x.namespaces("other-cells"), group)...))
	expect(t, x.one(key, "other-cells/admin-1"), reason.Accepted)
	if got := x.publishNamed("OTHER-2", "b.group.example", "other-cells/line-9"); got != reason.Accepted {
		t.Errorf("the new owner: %s", got)
	}
	// Ending a namespace frees the name, so the same proposal can grant it to another owner.
	anew := x.proposal(11, end(group), newDNS(acme, "group.example"))
	x.wantState(x.decide(anew), ledger.ProposalInForce)
	x.reload()
	if got := x.publishNamed("OTHER-3", "c.group.example", "other-cells/line-9"); got != reason.NameNotOwned {
		t.Errorf("after its end: %s", got)
	}
	gone := x.proposal(12, orgChange(x, "op-one", func(c *ledger.OrganisationChange) { c.State = ptr(ledger.OrgEnded) }))
	x.wantState(x.decide(gone), ledger.ProposalInForce)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(13, transfer(x.namespaces("other-cells")[0], organisation(t, x, "op-one")))), govA), reason.OrganisationEnded)
}

// TestTotalDelegationsAreLimited checks that ended delegations and delegations to oneself count towards an
// organisation's limit, at any depth. Every member must remember them all.
func TestTotalDelegationsAreLimited(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	acme := organisation(t, x, "acme-cells")
	taken := 0
	for deep := 0; deep < 10; deep++ {
		under := x.delegate(within(group, acme, fmt.Sprintf("d%d.group.example", deep), func(n *ledger.Namespace) { n.Delegable = true }))
		taken++
		for batch := range 2 {
			var bodies [][]byte
			for i := range 64 {
				bodies = append(bodies, within(under, acme, fmt.Sprintf("n%d.d%d.group.example", 64*batch+i, deep)))
			}
			for _, v := range x.block(x.tx(bodies, adminOne, adminTwo)).Results[0].Verdicts {
				if v.Code == reason.TooManyDelegations {
					if taken != ledger.MaxDelegated {
						t.Errorf("refused after %d", taken)
					}
					expect(t, x.one(end(group), adminOne), reason.ByVoteOnly)
					expect(t, x.one(end(under), adminOne, adminTwo), reason.Accepted)
					expect(t, x.one(within(group, acme, "again.group.example"), adminOne, adminTwo), reason.TooManyDelegations)
					// A thief may have used up the limit, so it starts again when the members replace the admin keys.
					x.wantState(x.decide(x.proposal(7, orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) {
						c.Admins, c.AdminM = []ledger.Admin{x.admin(acme, "acme-cells/admin-9")}, 1
					}))), ledger.ProposalInForce)
					x.reload()
					expect(t, x.one(within(group, acme, "again.group.example"), "acme-cells/admin-9"), reason.Accepted)
					return
				}
				expect(t, v, reason.Accepted)
				taken++
			}
		}
	}
	t.Fatalf("%d namespaces were delegated", taken)
}

// TestDelegationCountIsNotTransferred checks that the new owner of a namespace is not charged for the old owner's ended
// delegations.
func TestDelegationCountIsNotTransferred(t *testing.T) {
	x, group := startWithDelegableNamespace(t)
	acme, other := organisation(t, x, "acme-cells"), organisation(t, x, "other-cells")
	p := x.proposal(2, newDNS(acme, "own.example", func(n *ledger.Namespace) { n.Delegable = true }))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	own := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	for left := ledger.MaxDelegated; left > 0; {
		n := min(left, 128)
		var bodies, ends [][]byte
		for i := range n {
			bodies = append(bodies, within(group, other, fmt.Sprintf("n%d.group.example", i)))
		}
		v := x.block(x.tx(bodies, adminOne, adminTwo)).Results[0].Verdicts
		for _, v := range v {
			expect(t, v, reason.Accepted)
			e, err := ledger.ParseEntry(x.all[v.LogIndex])
			if err != nil {
				t.Fatal(err)
			}
			ends = append(ends, end(e.Op.Effects.Namespaces[0]))
		}
		for _, v := range x.block(x.tx(ends, adminOne, adminTwo)).Results[0].Verdicts {
			expect(t, v, reason.Accepted)
		}
		left -= n
	}
	expect(t, x.one(within(own, other, "a.own.example"), adminOne, adminTwo), reason.TooManyDelegations)
	x.wantState(x.decide(x.proposal(21, transfer(group, other))), ledger.ProposalInForce)
	x.reload()
	expect(t, x.one(within(group, acme, "b.group.example"), "other-cells/admin-1"), reason.Accepted)
	expect(t, x.one(within(own, other, "b.own.example"), adminOne, adminTwo), reason.TooManyDelegations)
	checkStatusBits(t, x.store, x.head)
}

// TestDelegationWithinPLMN checks that names below an operator's domain belong to a subsidiary only while they are
// delegated.
func TestDelegationWithinPLMN(t *testing.T) {
	const core = "5gc.mnc015.mcc234.3gppnetwork.org"
	x := start(t, 4, plenty, nil)
	acme, other := organisation(t, x, "acme-cells"), organisation(t, x, "other-cells")
	p := x.proposal(3, ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Owner: acme, Type: ledger.NamespacePLMN, Value: "234015", Delegable: true}))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	plmn := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	key := ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9", append(x.namespaces("acme-cells"), plmn)...))
	expect(t, x.one(key, adminOne, adminTwo), reason.Accepted)
	want := func(serial, name, line string, want reason.Code) {
		t.Helper()
		if got := x.publishNamed(serial, name, line); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	want("ACME-1", "amf1."+core, "acme-cells/line-9", reason.Accepted)

	for value, code := range map[string]reason.Code{
		"mnc015.mcc234.3gppnetwork.org":     reason.NotWithinParent, // the whole parent
		"5gc.mnc016.mcc234.3gppnetwork.org": reason.NotWithinParent,
		"3gppnetwork.org":                   reason.NotWithinParent,
		"x.acme-cells.example":              reason.NotWithinParent,
	} {
		expect(t, x.one(within(plmn, other, value), adminOne, adminTwo), code)
	}
	expect(t, x.one(within(plmn, other, "234015", func(n *ledger.Namespace) { n.Type = ledger.NamespacePLMN }), adminOne, adminTwo), reason.NotDelegable)
	expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(4, newDNS(other, core))), govA), reason.NamespaceReserved)

	sub := x.delegate(within(plmn, other, core))
	key = ledger.EncodeBody(ledger.OpLineKey, lineOf(x, other, "other-cells/line-9", append(x.namespaces("other-cells"), sub)...))
	expect(t, x.one(key, "other-cells/admin-1"), reason.Accepted)
	x.reload()
	expect(t, x.one(within(plmn, acme, "a."+core), adminOne, adminTwo), reason.NamespaceOverlap)
	want("OTHER-1", "amf2."+core, "other-cells/line-9", reason.Accepted)
	want("OTHER-2", "ims.mnc015.mcc234.3gppnetwork.org", "other-cells/line-9", reason.NameNotOwned)
	want("ACME-2", "amf3."+core, "acme-cells/line-9", reason.NameNotOwned)
	want("ACME-3", "ims.mnc015.mcc234.3gppnetwork.org", "acme-cells/line-9", reason.Accepted)

	expect(t, x.one(end(sub), adminOne, adminTwo), reason.Accepted)
	want("OTHER-3", "amf4."+core, "other-cells/line-9", reason.NameNotOwned)
	want("ACME-4", "amf4."+core, "acme-cells/line-9", reason.Accepted)
	checkStatusBits(t, x.store, x.head)
}

// TestPublicNamesOfAPLMN checks that an operator owns its names below pub.3gppnetwork.org, where phones look up its
// ePDG. It owns neither other operators' names nor the parent domain.
func TestPublicNamesOfAPLMN(t *testing.T) {
	const epdg = "epdg.epc.mnc015.mcc234.pub.3gppnetwork.org"
	x := start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	p := x.proposal(1, ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{Owner: acme, Type: ledger.NamespacePLMN, Value: "234015", Delegable: true}))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	plmn := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9", append(x.namespaces("acme-cells"), plmn)...)), adminOne, adminTwo), reason.Accepted)
	for i, c := range []struct {
		name string
		want reason.Code
	}{{epdg, reason.Accepted}, {"epdg.epc.mnc016.mcc234.pub.3gppnetwork.org", reason.NameNotOwned}, {"mcc234.pub.3gppnetwork.org", reason.NameNotOwned}, {"amf1.5gc.mnc015.mcc234.3gppnetwork.org", reason.Accepted}} {
		if got := x.publishNamed(fmt.Sprintf("ACME-%d", i), c.name, "acme-cells/line-9"); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
	other := organisation(t, x, "other-cells")
	expect(t, x.one(within(plmn, other, "epc.mnc015.mcc234.pub.3gppnetwork.org"), adminOne, adminTwo), reason.Accepted)
	expect(t, x.one(within(plmn, other, "mnc015.mcc234.pub.3gppnetwork.org"), adminOne, adminTwo), reason.NotWithinParent) // the whole parent
}
