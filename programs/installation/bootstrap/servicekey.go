package bootstrap

import (
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
)

// serviceKey generates service.key if the genesis file asks for it, and adds its registration to f.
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
		Rights: rights, QuotaDay: ledger.OwnerQuota, QuotaTotal: ledger.OwnerQuota}})
	return nil
}
