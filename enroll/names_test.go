package enroll

import (
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

func TestZones(t *testing.T) {
	us, them := ledger.OrgID{1}, ledger.OrgID{2}
	namespace := func(id byte, owner ledger.OrgID, domain string, ended uint64) client.Namespace {
		return client.Namespace{ID: ledger.OrgID{id}, GrantedNamespace: record.GrantedNamespace{Ended: ended,
			Namespace: ledger.Namespace{Owner: owner, Type: ledger.NamespaceDNS, Value: domain}}}
	}
	zones := zonesOf([]client.Namespace{
		namespace(1, us, "op.example", 0),
		namespace(3, us, "ended.example", 9),
		namespace(4, us, "unregistered.example", 0),
		namespace(5, them, "sold.example", 0),
	}, us, &ledger.LineKey{Namespaces: []ledger.OrgID{{1}, {3}, {5}}})
	for name, want := range map[string]bool{"op.example": true, "a.op.example": true, "shop.example": false,
		"a.ended.example": false, "unregistered.example": false, "sold.example": false,
		"*.a.op.example": true, "*.op.example": true, "*.example": false} {
		if owns(zones, name) != want {
			t.Errorf("owns(%s) = %v", name, !want)
		}
	}
}
