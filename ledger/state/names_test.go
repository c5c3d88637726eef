package state

import (
	"fmt"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// TestOwns checks the results of pki.owns, and that other namespaces do not add to its cost.
func TestOwns(t *testing.T) {
	r, one, two := newRegistry(), ledger.OrgID{1}, ledger.OrgID{2}
	r.orgs[one] = &record.Org{Organisation: ledger.Organisation{Name: "one"}}
	r.orgs[two] = &record.Org{Organisation: ledger.Organisation{Name: "two"}}
	add := func(id, owner ledger.OrgID, kind uint64, value string, ended uint64) {
		r.add(id, &record.GrantedNamespace{
			Namespace: ledger.Namespace{Owner: owner, Type: kind, Value: value},
			Ended:     ended,
		})
	}
	group, plmn := ledger.OrgID{1}, ledger.OrgID{2}
	add(group, one, ledger.NamespaceDNS, "group.example", 0)
	add(plmn, one, ledger.NamespacePLMN, "001001", 0)
	add(ledger.OrgID{3}, two, ledger.NamespaceDNS, "sub.example", 0)
	add(ledger.OrgID{4}, two, ledger.NamespaceDNS, "old.example", 0)
	add(ledger.OrgID{4}, two, ledger.NamespaceDNS, "old.example", 9)
	add(ledger.OrgID{6}, one, ledger.NamespaceSerial, "AB", 0)
	add(ledger.OrgID{7}, two, ledger.NamespaceSerial, "ABC", 0)
	for i := range 255 {
		add(ledger.OrgID{8, byte(i)}, one, ledger.NamespaceDNS,
			fmt.Sprintf("a-long-name-of-a-subsidiary-%d.example", i), 0)
	}
	h := &host{st: &State{registry: r}, limit: 1 << 40}
	for _, test := range []struct {
		kind, name string
		one, two   bool
	}{
		{"dns", "group.example", true, false},
		{"dns", "a.b.group.example", true, false},
		{"dns", "a.sub.example", false, true},
		{"dns", "a.old.example", false, false},
		{"dns", "xgroup.example", false, false},
		{"dns", "example", false, false},
		{"dns", "", false, false},
		{"dns", "amf.mnc001.mcc001.pub.3gppnetwork.org", true, false},
		{"plmn", "001-01", true, false},
		{"plmn", "001-02", false, false},
		{"serial", "ABC", true, true},
		{"serial", "ABD-1", true, false},
		{"serial", "A", false, false},
	} {
		a, b := h.Owns("one", test.kind, test.name), h.Owns("two", test.kind, test.name)
		if a != test.one || b != test.two {
			t.Errorf("%s %q: got %v and %v, want %v and %v", test.kind, test.name, a, b, test.one, test.two)
		}
	}
	// Comparing a name with a long namespace allocates, so a search through all of them would show here.
	if n := testing.AllocsPerRun(10, func() { h.Owns("one", "dns", "a.sub.example") }); n > 0 {
		t.Errorf("one search made %v allocations", n)
	}
}
