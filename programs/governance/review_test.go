package governance

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
)

func TestOperationKeys(t *testing.T) {
	c := ledgertest.Bootstrap(3, 4)
	spki := c.Set.Members[0].Keys[ledger.KeyGovernance]
	for _, x := range []struct {
		body []byte
		want int
	}{
		{ledger.EncodeBody(ledger.OpOrganisationChange, ledger.OrganisationChange{AdminM: 1, Admins: []ledger.Admin{{SPKI: spki, Possession: []byte{}}}}), 1},
		{ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{Document: c.After(c.Set, ledgertest.Leaves("ca-d")), Signatures: []ledger.MemberSignature{}}), 3 * 7},
	} {
		keys, err := OperationKeys(x.body, func(id string) string { return id })
		found := slices.ContainsFunc(keys, func(k Key) bool { return k.ID == fmt.Sprintf("%x", ledger.Sum(spki)) })
		if err != nil || len(keys) != x.want || !found {
			t.Errorf("got %v, %v; want %d keys, including ca-a's governance key", keys, err, x.want)
		}
	}
}
