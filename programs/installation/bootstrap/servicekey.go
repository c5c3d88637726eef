package bootstrap

import (
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/ledger"
)

// serviceKey generates service.key if the genesis file asks for it, and adds its registration to f.
func (o *genesisOrg) serviceKey(f *ledger.GenesisConfig, dir string, roles uint64) error {
	if !o.ServiceKey {
		return nil
	}
	spki, key, err := generateKey(dir, "service.key", profile.P256)
	if err != nil {
		return err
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
