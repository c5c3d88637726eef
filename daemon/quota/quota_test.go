package quota

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
)

func TestOfCAs(t *testing.T) {
	now, namespaces, revoked := time.Unix(1000, 0), []ledger.OrgID{{1}}, ledger.Hash{1}
	keys := map[ledger.Hash]*ledger.RegisteredKey{
		revoked: {Role: ledger.KeyRoleCA, BulkRevocations: []ledger.BulkRevocationRecord{{}}},
		{2}:     {Role: ledger.KeyRoleAdmin, Decision: 10},
		{3}:     {Role: ledger.KeyRoleGovernance, Decision: 99},
	}
	for name, test := range map[string]struct {
		ca         ledger.CARecord
		inUse, all uint64
	}{
		"in use":              {ledger.CARecord{Namespaces: namespaces, NotAfter: 1000, LogIndex: 10}, 1, 1},
		"retired":             {ledger.CARecord{NotAfter: 1000, LogIndex: 10}, 0, 1},
		"expired":             {ledger.CARecord{Namespaces: namespaces, NotAfter: 999, LogIndex: 10}, 0, 1},
		"bulk-revoked":        {ledger.CARecord{Namespaces: namespaces, NotAfter: 1000, LogIndex: 10, Key: revoked}, 0, 1},
		"from earlier admins": {ledger.CARecord{Namespaces: namespaces, NotAfter: 1000, LogIndex: 9}, 0, 0},
	} {
		if got := OfCAs([]*ledger.CARecord{&test.ca}, keys, "acme", now); got[0].Used != test.inUse || got[1].Used != test.all {
			t.Errorf("%s: got %+v, want %d in use and %d in all", name, got, test.inUse, test.all)
		}
	}
}
