package state

import (
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// KeyKind names the keys of an organisation that share an [Account]. Its value is part of a record's key.
type KeyKind string

const (
	LineKeys       KeyKind = "line and service keys"
	AdminKeys      KeyKind = "admin keys"
	GovernanceKeys KeyKind = "governance keys"
	BlockKeys      KeyKind = "block keys"
	DeviceKeys     KeyKind = "devices"
	// WeakKeys are too few admin keys to act for their organisation, and keys that have lost their rights.
	WeakKeys KeyKind = "lone admin keys and keys without rights"
)

// An Account is a party whose use of a node is limited. An organisation has one for each kind of key, so that a stolen
// key cannot lock out the keys that would replace it.
type Account struct {
	Org  ledger.OrgID // for a device, its holder; zero if unknown
	Keys KeyKind
	// Vendor is the owner of a device. It may have kept the device's key, and must not lock out the holder's other
	// devices.
	Vendor ledger.OrgID
}

// Sender returns the account of a transaction's first signer at the time now. The transaction must have been
// authenticated. An error means that the store failed.
func (s *State) Sender(tx *ledger.Parsed, now ledger.Millis, facts Facts) (Account, error) {
	id := tx.Tx.Signers[0]
	registered := s.registry.signer(id)
	if registered != nil && !registered.Unproven {
		return s.registeredAccount(registered, tx.Tx.Signers), nil
	}
	k, err := s.Key(id)
	if err != nil {
		return Account{}, err
	}
	if k != nil {
		return Account{Org: k.Holder(), Keys: DeviceKeys, Vendor: k.Owner}, nil
	}
	// A new device may publish the certificate that a registered CA issued to it. Anybody can name another's CA, and be
	// authenticated in another way, so the CA's signature must be checked.
	for i, body := range tx.Bodies[:min(len(tx.Bodies), maxSelfSigned)] {
		x := facts.Operation(tx.Tx.Bodies[i], body)
		if p, ok := x.Args.(*ledger.Publish); ok && p.CA != nil && x.Certificate != nil && x.SPKI == id {
			if authenticateNewKey(s.registry, p, x, tx.Tx.Signers, now, facts) != nil {
				break
			}
			owner := s.registry.cas[*p.CA].Owner
			return Account{Org: owner, Keys: DeviceKeys, Vendor: owner}, nil
		}
	}
	// Unproven claims come last, so that a rival cannot draw another's transactions into its own account.
	if registered != nil {
		return s.registeredAccount(registered, tx.Tx.Signers), nil
	}
	if m, _ := s.registry.newestSet().ByBlockKey(id); m != nil {
		return Account{Org: m.Org, Keys: BlockKeys}, nil
	}
	org, err := s.ResponsibleFor(id)
	if err != nil {
		return Account{}, err
	}
	return Account{Org: org, Keys: DeviceKeys, Vendor: org}, nil
}

// OrganisationName returns the name of an account's organisation, for messages. It returns "(none)" for the account of
// the keys for which no single organisation is responsible.
func (s *State) OrganisationName(id ledger.OrgID) string {
	if org := s.registry.orgs[id]; org != nil {
		return org.Name
	}
	return "(none)"
}

// registeredAccount returns the account of the key k, which is the first of the signers.
func (s *State) registeredAccount(k *record.RegisteredKey, signers []ledger.Hash) Account {
	keys := [...]KeyKind{
		record.KeyRoleLine:       LineKeys,
		record.KeyRoleAdmin:      AdminKeys,
		record.KeyRoleGovernance: GovernanceKeys,
	}[k.Role]
	if keys == LineKeys && !s.Entitled(signers[0]) || keys == AdminKeys && !s.registry.enoughAdmins(k.Owner, signers) {
		keys = WeakKeys
	}
	return Account{Org: k.Owner, Keys: keys}
}
