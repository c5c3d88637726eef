package state_test

import (
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// startWithGroup returns a chain on which acme-cells owns group.example and has a line key for it.
func startWithGroup(t *testing.T) (x *chain, group ledger.OrgID) {
	x = start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	p := x.proposal(1, ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{
		Owner: acme,
		Type:  ledger.NamespaceDNS,
		Value: "group.example",
		Evidence: &ledger.Evidence{
			Method: ledger.MethodDNS, Document: ledger.Hash{1}, Checked: ledger.MillisOf(ledgertest.Start),
		},
	}))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	group = ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	key := ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x, acme, "acme-cells/line-9", append(x.namespaces("acme-cells"), group)...))
	expect(t, x.one(key, adminOne, adminTwo), reason.Accepted)
	return x, group
}

func end(id ledger.OrgID) []byte {
	return ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{
		Namespace: id, Action: ledger.EndNamespace,
	})
}

func transfer(id, to ledger.OrgID) []byte {
	return ledger.EncodeBody(ledger.OpNamespaceChange, ledger.NamespaceChange{
		Namespace: id, Action: ledger.TransferNamespace, Owner: &to,
	})
}

// publishNamed publishes ACME-<n> or OTHER-<n> under a DNS name.
func publishNamed(x *chain, serial, name, line string) reason.Code {
	x.t.Helper()
	x.nonce++
	return x.one(ledgertest.Publish(x.c.DeviceKey(serial, name, fmt.Sprint("device/", x.nonce), 0)), line).Code
}

func TestNamespaceRefusals(t *testing.T) {
	x, group := startWithGroup(t)
	other := organisation(t, x, "other-cells")
	for _, body := range [][]byte{newDNS(other, "x.example"), end(group), transfer(group, other)} {
		expect(t, x.one(body, adminOne, adminTwo), reason.NotGenesis) // Only a vote changes namespaces.
	}
	unknownMethod := func(n *ledger.Namespace) { n.Evidence = &ledger.Evidence{Method: 9} }
	for want, body := range map[reason.Code][]byte{
		reason.UnknownOrganisation: newDNS(ledger.OrgID{1}, "x.example"),
		reason.NamespaceOverlap:    newDNS(other, "x.group.example"),
		reason.NamespaceReserved:   newDNS(other, "5gc.mnc015.mcc234.3gppnetwork.org"),
		reason.RegistrationForm:    newDNS(other, "*.x.example"),
		reason.BadBody:             newDNS(other, "x.example", unknownMethod),
		reason.Accepted:            newDNS(other, "xgroup.example"),
	} {
		expect(t, x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(7, body)), govA), want)
	}
}

// TestNamespacesPerCertificate checks that a certificate's names, including its serial, may be in at most eight
// namespaces.
func TestNamespacesPerCertificate(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	in, names := x.namespaces("acme-cells"), []string(nil)
	for i := range ledger.MaxNamespaces {
		name := fmt.Sprintf("n%d.example", i)
		p := x.proposal(byte(i+1), newDNS(acme, name))
		x.wantState(x.decide(p), ledger.ProposalInForce)
		in, names = append(in, ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)), append(names, "a."+name)
	}
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-10", in...)), adminOne,
		adminTwo), reason.Accepted)
	for serial, c := range map[string]struct {
		names []string
		want  reason.Code
	}{"ACME-1": {names[1:], reason.Accepted}, "ACME-2": {names, reason.NameNotOwned}} {
		der := x.issued("small-cell", newKey(t), ca.SelfIssueConfig{Serial: serial, DNSNames: c.names})
		expect(t, x.one(ledgertest.Publish(der), "acme-cells/line-10"), c.want)
	}
}

func TestTransferAndEndNamespaceByVote(t *testing.T) {
	x, group := startWithGroup(t)
	acme, other := organisation(t, x, "acme-cells"), organisation(t, x, "other-cells")
	for _, c := range []struct {
		name string
		body []byte
		want reason.Code
	}{
		{"no namespace", end(ledger.OrgID{1}), reason.UnknownNamespace},
		{"to an unknown organisation", transfer(group, ledger.OrgID{1}), reason.UnknownOrganisation},
		{"to its owner", transfer(group, acme), reason.NothingChanges},
		{"an end with a new owner", ledger.EncodeBody(ledger.OpNamespaceChange,
			ledger.NamespaceChange{Namespace: group, Action: 1, Owner: &other}), reason.BadBody},
		{"a transfer without a new owner", ledger.EncodeBody(ledger.OpNamespaceChange,
			ledger.NamespaceChange{Namespace: group, Action: 2}), reason.BadBody},
		{"another action", ledger.EncodeBody(ledger.OpNamespaceChange,
			ledger.NamespaceChange{Namespace: group, Action: 3}), reason.BadBody},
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
	again := x.one(ledgertest.Publish(old), "acme-cells/line-9")
	if again.Code != reason.AlreadyPublished || again.LogIndex != v.LogIndex {
		t.Errorf("published before: %+v", again)
	}
	k, err := x.head.Key(ledger.Sum(x.c.SPKI("device/old")))
	if err != nil || k.Certificates[0].Status != ledger.Good ||
		k.Certificates[0].Endorser != ledger.Sum(x.c.SPKI("acme-cells/line-9")) {
		t.Errorf("the old entry is %+v (%v)", k, err)
	}
	if got := publishNamed(x, "ACME-2", "b.group.example", "acme-cells/line-9"); got != reason.NameNotOwned {
		t.Errorf("the old owner: %s", got)
	}
	key := ledger.EncodeBody(ledger.OpLineKey,
		lineOf(x, other, "other-cells/line-9", append(x.namespaces("other-cells"), group)...))
	expect(t, x.one(key, "other-cells/admin-1"), reason.Accepted)
	if got := publishNamed(x, "OTHER-2", "b.group.example", "other-cells/line-9"); got != reason.Accepted {
		t.Errorf("the new owner: %s", got)
	}
	// Ending a namespace frees the name, so the same proposal can grant it to another owner.
	anew := x.proposal(11, end(group), newDNS(acme, "group.example"))
	x.wantState(x.decide(anew), ledger.ProposalInForce)
	x.reload()
	if got := publishNamed(x, "OTHER-3", "c.group.example", "other-cells/line-9"); got != reason.NameNotOwned {
		t.Errorf("after its end: %s", got)
	}
	gone := x.proposal(12, orgChange(x, "op-one", func(c *ledger.OrganisationChange) {
		c.State = ptr(ledger.OrgEnded)
	}))
	x.wantState(x.decide(gone), ledger.ProposalInForce)
	expect(t,
		x.one(ledger.EncodeBody(ledger.OpPropose, x.proposal(13,
			transfer(x.namespaces("other-cells")[0], organisation(t, x, "op-one")))), govA), reason.OrganisationEnded)
}

// TestPublicNamesOfAPLMN checks that an operator owns its names below pub.3gppnetwork.org, where phones look up its
// ePDG. It owns neither other operators' names nor the parent domain.
func TestPublicNamesOfAPLMN(t *testing.T) {
	const epdg = "epdg.epc.mnc015.mcc234.pub.3gppnetwork.org"
	x := start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	p := x.proposal(1, ledger.EncodeBody(ledger.OpNamespace, ledger.Namespace{
		Owner: acme, Type: ledger.NamespacePLMN, Value: "234015",
	}))
	x.wantState(x.decide(p), ledger.ProposalInForce)
	plmn := ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	expect(t,
		x.one(ledger.EncodeBody(ledger.OpLineKey, lineOf(x, acme, "acme-cells/line-9",
			append(x.namespaces("acme-cells"), plmn)...)), adminOne, adminTwo), reason.Accepted)
	for i, c := range []struct {
		name string
		want reason.Code
	}{
		{epdg, reason.Accepted},
		{"epdg.epc.mnc016.mcc234.pub.3gppnetwork.org", reason.NameNotOwned},
		{"mcc234.pub.3gppnetwork.org", reason.NameNotOwned},
		{"amf1.5gc.mnc015.mcc234.3gppnetwork.org", reason.Accepted},
	} {
		if got := publishNamed(x, fmt.Sprintf("ACME-%d", i), c.name, "acme-cells/line-9"); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
