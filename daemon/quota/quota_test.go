package quota

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

func TestOfCAs(t *testing.T) {
	now, namespaces, revoked := time.Unix(1000, 0), []ledger.OrgID{{1}}, ledger.Hash{1}
	keys := map[ledger.Hash]*record.RegisteredKey{
		revoked: {Role: record.KeyRoleCA, BulkRevocations: []record.BulkRevocation{{}}},
		{2}:     {Role: record.KeyRoleAdmin, Decision: 10},
		{3}:     {Role: record.KeyRoleGovernance, Decision: 99},
	}
	for name, test := range map[string]struct {
		ca         record.CA
		inUse, all uint64
	}{
		"in use":              {record.CA{Namespaces: namespaces, NotAfter: 1000, LogIndex: 10}, 1, 1},
		"retired":             {record.CA{NotAfter: 1000, LogIndex: 10}, 0, 1},
		"expired":             {record.CA{Namespaces: namespaces, NotAfter: 999, LogIndex: 10}, 0, 1},
		"bulk-revoked":        {record.CA{Namespaces: namespaces, NotAfter: 1000, LogIndex: 10, Key: revoked}, 0, 1},
		"from earlier admins": {record.CA{Namespaces: namespaces, NotAfter: 1000, LogIndex: 9}, 0, 0},
	} {
		got := OfCAs(new(record.Org), []*record.CA{&test.ca}, keys, "acme", now)
		if got[0].Used != test.inUse || got[1].Used != test.all {
			t.Errorf("%s: got %+v, want %d in use and %d in all", name, got, test.inUse, test.all)
		}
	}
}
