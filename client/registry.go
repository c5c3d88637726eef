package client

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// OrganisationOf is like [Client.Organisation], but finds the organisation by its id.
func (c *Client) OrganisationOf(ctx context.Context, id ledger.OrgID) (*wire.Organisation, error) {
	return withFailover(c, func() (*wire.Organisation, error) {
		for rec, err := range c.Records(ctx, record.KindOrg, id[:], nil) {
			if err != nil {
				return nil, err
			}
			var reported record.Org
			if err := ledger.Decode(rec.Value, &reported); err != nil {
				return nil, untrusted("an organisation: %v", err)
			}
			return c.proveOrganisation(ctx, id.String(), reported.Name, reported.LogIndex, reported.Decision)
		}
		return nil, ledger.ErrNotFound
	})
}

// RegisteredKey returns the record of the key with the given id, and checks that the public key matches the id. It
// verifies the owner of an admin key or line key against the registration, and the owner of a governance key against
// the current member set. For other keys, the role and owner are unverified. It returns [ledger.ErrNotFound] if the
// nodes do not know the key.
func (c *Client) RegisteredKey(ctx context.Context, id ledger.Hash) (*record.RegisteredKey, error) {
	return withFailover(c, func() (*record.RegisteredKey, error) { return c.registeredKey(ctx, id) })
}

func (c *Client) registeredKey(ctx context.Context, id ledger.Hash) (*record.RegisteredKey, error) {
	for rec, err := range c.Records(ctx, record.KindRegistry, id[:], nil) {
		if err != nil {
			return nil, err
		}
		var k record.RegisteredKey
		if err := ledger.Decode(rec.Value, &k); err != nil || ledger.Sum(k.SPKI) != id {
			return nil, untrusted("the reported key does not have the id %x", id)
		}
		return &k, c.proveOwner(ctx, id, &k)
	}
	return nil, ledger.ErrNotFound
}

func (c *Client) proveOwner(ctx context.Context, id ledger.Hash, k *record.RegisteredKey) error {
	key, owner := hex.EncodeToString(id[:]), k.Owner.String()
	switch k.Role {
	case record.KeyRoleAdmin, record.KeyRoleLine:
		registered, err := c.granted(ctx, k.LogIndex, k.Decision)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(registered, func(r wire.Registered) bool {
			switch line, o, change := r.LineKey, r.Organisation, r.OrganisationChange; {
			case k.Role == record.KeyRoleLine:
				return line != nil && line.ID == key && line.Owner == owner
			case o != nil:
				return o.ID == owner && slices.Contains(o.Admins, key)
			default:
				return change != nil && change.Organisation == owner && slices.Contains(change.Admins, key)
			}
		}) {
			return untrusted("entry %d does not register key %s of organisation %s", k.LogIndex, key, owner)
		}
	case record.KeyRoleGovernance:
		members, _, err := c.Members(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(members.Members, func(m ledger.Member) bool { return m.Org == k.Owner && ledger.Sum(m.Keys[ledger.KeyGovernance]) == id }) {
			return untrusted("key %s is not a governance key of organisation %s", key, owner)
		}
	}
	return nil
}
