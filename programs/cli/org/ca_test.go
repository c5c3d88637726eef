package org

import (
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// TestNamespacesOfCA checks that a CA can be registered only for the active namespaces of its own organisation.
func TestNamespacesOfCA(t *testing.T) {
	t.Parallel()
	acme, other := ledger.OrgID{1}, ledger.OrgID{2}
	namespace := func(id byte, owner ledger.OrgID, kind uint64, value string, ended uint64) client.Namespace {
		return client.Namespace{ID: ledger.OrgID{id}, GrantedNamespace: record.GrantedNamespace{
			Namespace: ledger.Namespace{Owner: owner, Type: kind, Value: value}, Ended: ended}}
	}
	all := []client.Namespace{
		namespace(1, acme, ledger.NamespaceDNS, "acme.example", 7), // ended, and given again as 3
		namespace(2, other, ledger.NamespaceSerial, "460001", 0),
		namespace(3, acme, ledger.NamespaceDNS, "acme.example", 0),
		namespace(4, acme, ledger.NamespaceSerial, "460001", 0),
		namespace(5, acme, ledger.NamespacePLMN, "460001", 0),
	}
	for _, x := range []struct {
		names []string
		want  []byte // ids; none: refused
	}{
		{[]string{"acme.example"}, []byte{3}},
		{[]string{"plmn:460001", "dns:acme.example"}, []byte{3, 5}},
		{[]string{"serial:460001"}, []byte{4}},
		{[]string{ledger.OrgID{5}.String()}, []byte{5}},
		{[]string{"460001"}, nil},                 // two of them
		{[]string{ledger.OrgID{1}.String()}, nil}, // ended
		{[]string{ledger.OrgID{2}.String()}, nil}, // another's
		{[]string{"acme.example", "b.example"}, nil},
	} {
		got, err := namespacesOf(all, acme, x.names)
		var ids []byte
		for _, id := range got {
			ids = append(ids, id[0])
		}
		if !slices.Equal(ids, x.want) || (err == nil) != (x.want != nil) {
			t.Errorf("%v: %v, %v; want %v", x.names, ids, err, x.want)
		}
	}
}
