package state_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// TestLineKeyFollowsOwner checks that a line key without limits of its own gains and loses what its owner does, and
// that one with limits keeps them.
func TestLineKeyFollowsOwner(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme, other := organisation(t, x, "acme-cells"), organisation(t, x, "other-cells")
	const following, limited = "acme-cells/following", "acme-cells/line"
	key := lineOf(x, acme, following, x.namespaces("acme-cells")...)
	key.Coverage, key.Profiles, key.QuotaDay, key.QuotaTotal = ledger.AllNamespaces, nil, ledger.OwnerQuota,
		ledger.OwnerQuota
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, key), adminOne, adminTwo), reason.RegistrationForm)
	key.Namespaces = nil
	expect(t, x.one(ledger.EncodeBody(ledger.OpLineKey, key), adminOne, adminTwo), reason.Accepted)

	var nonce byte
	enact := func(bodies ...[]byte) (first ledger.OrgID) {
		t.Helper()
		nonce++
		p := x.proposal(nonce, bodies...)
		x.wantState(x.decide(p), ledger.ProposalInForce)
		return ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), 0)
	}
	publish := func(serial, name, line string, want reason.Code) {
		t.Helper()
		if got := publishNamed(x, serial, name, line); got != want {
			t.Fatalf("%s publishes %s as %s: %s, want %s", line, serial, name, got, want)
		}
	}
	publish("NEW-1", "a."+dns, following, reason.SerialNotOwned)
	publish("ACME-1", "a.other-cells.example", following, reason.NameNotOwned)
	serials := enact(newSerial(acme, "NEW-"), newDNS(acme, "new.example"))
	publish("NEW-1", "a.new.example", following, reason.Accepted)
	publish("NEW-2", "b."+dns, limited, reason.SerialNotOwned)
	publish("ACME-2", "b.new.example", limited, reason.NameNotOwned)

	quota := func(n uint64) []byte {
		return orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.QuotaDay = &n })
	}
	enact(quota(1))
	publish("NEW-3", "c.new.example", following, reason.QuotaDay)
	enact(quota(10))
	publish("NEW-3", "c.new.example", following, reason.Accepted)
	enact(transfer(serials, other))
	publish("NEW-4", "d.new.example", following, reason.SerialNotOwned)
	enact(orgChange(x, "acme-cells", func(c *ledger.OrganisationChange) { c.Profiles = &[]uint64{} }))
	publish("ACME-5", "e.new.example", following, reason.ProfileNotGranted)
}

func TestCoverageOfCA(t *testing.T) {
	x := start(t, 4, plenty, nil)
	orgs, namespaces := x.ids()
	der := x.caOf("acme-ca", 1, nil)
	for _, c := range []struct {
		coverage ledger.Coverage
		listed   []ledger.OrgID
		want     reason.Code
	}{
		{ledger.AllDomains, []ledger.OrgID{namespaces["ACME-"]}, reason.BadBody},
		{ledger.AllNamespaces + 1, nil, reason.BadBody},
		{ledger.AllDomains, nil, reason.Accepted},
		{ledger.AllDomains, nil, reason.CARegistered},
		{ledger.AllNamespaces, nil, reason.Accepted},
		{ledger.ListedNamespaces, nil, reason.Accepted},
	} {
		a := x.registration(orgs["acme-cells"], der, "acme-ca", c.listed...)
		a.Coverage = c.coverage
		expect(t, x.one(caBody(a), adminOne, adminTwo), c.want)
	}
}
