package bootstrap

import (
	"cmp"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
)

// serviceKey generates service.key if the genesis file asks for it, and adds its registration to f. The key gets the
// organisation's quotas, or those that "quorate org key register --kind service" gives if the organisation has none.
func (o *genesisOrg) serviceKey(f *ledger.GenesisConfig, k *keyMaker, roles uint64) error {
	if !o.ServiceKey {
		return nil
	}
	spki, key := k.make("service.key", profile.P256)
	if k.err != nil {
		return k.err
	}
	s, err := ledger.NewSigner(key, spki)
	if err != nil {
		return err
	}
	rights := ledger.ServiceRights(roles)
	if f.Private {
		rights |= ledger.RightRead
	}
	calls, initialRoles := access.Standard(roles)
	f.LineKeys = append(f.LineKeys, ledger.GenesisLineKey{Owner: o.Name, Signer: s, LineKey: ledger.LineKey{SPKI: spki,
		Calls: calls, Roles: initialRoles,
		Rights: rights, QuotaDay: cmp.Or(o.QuotaDay, 1_000_000), QuotaTotal: cmp.Or(o.QuotaTotal, 100_000_000)}})
	return nil
}
