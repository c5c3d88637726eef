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
		namespace(6, them, "corp.lab.internal", 0),
		namespace(7, them, "gone.internal", 9),
	}, us, &ledger.LineKey{Namespaces: []ledger.OrgID{{1}, {3}, {5}}})
	for name, want := range map[string]bool{"op.example": true, "a.op.example": true, "shop.example": false,
		"a.ended.example": false, "unregistered.example": false, "sold.example": false,
		"*.a.op.example": true, "*.op.example": true, "*.example": false,
		"nas": true, "db.internal": true, "lab.internal": true, "a.gone.internal": true, "*.home.arpa": true,
		"corp.lab.internal": false, "db.corp.lab.internal": false, "*.lab.internal": false} {
		if err := zones.check(name, true); (err == nil) != want {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if zones.check("db.internal", false) == nil {
		t.Error("a private name is accepted although no credential lists it")
	}
}
