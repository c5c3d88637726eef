package state

import "github.com/quorate-pki/quorate/ledger"

// Sender returns the organisation whose share of the pool a transaction uses, or zero if there is none. That is the owner
// of the first signer if the key is registered, and the holder if it is a device's. admin reports that the key is an admin
// or governance key. The transaction must have been authenticated. An error means that the store failed.
func (s *State) Sender(tx *ledger.Parsed) (org ledger.OrgID, admin bool, err error) {
	id := tx.Tx.Signers[0]
	registered := s.registry.signer(id)
	if registered != nil && !registered.Unproven {
		return registered.Owner, registered.Role != ledger.KeyRoleLine, nil
	}
	k, err := s.KeyRecord(id)
	if err != nil {
		return org, false, err
	}
	if k != nil {
		return k.Holder(), false, nil
	}
	// A new device may publish the certificate that a registered CA issued to it.
	for _, body := range tx.Bodies[:min(len(tx.Bodies), maxSelfSigned)] {
		_, args, _ := ledger.ParseBody(body)
		if p, ok := args.(*ledger.Publish); ok && p.CA != nil && s.registry.cas[*p.CA] != nil && Examine(body).SPKI == id {
			return s.registry.cas[*p.CA].Owner, false, nil
		}
	}
	// Unproven claims come last, so that a rival cannot draw another's transactions into its own share.
	if registered != nil {
		return registered.Owner, true, nil
	}
	org, err = s.ResponsibleFor(id)
	return org, false, err
}
