package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// Registry reads a channel's registered organisations, namespaces, keys and CAs.
type Registry struct{ c *Client }

// Registry returns the calls for organisations, namespaces, keys and CAs.
func (c *Client) Registry() Registry { return Registry{c} }

// A Registration is an organisation as it was registered, without later changes.
type Registration struct {
	ID ledger.OrgID
	ledger.Organisation
}

// Organisation returns the verified registration of the organisation with a short name, without later changes. It
// returns [ledger.ErrNotFound], unverified, if there is none.
func (reg Registry) Organisation(ctx context.Context, name string) (*Registration, error) {
	return withFailover(reg.c, func() (*Registration, error) { return reg.organisation(ctx, name) })
}

func (reg Registry) organisation(ctx context.Context, name string) (*Registration, error) {
	ctx = WithAnnounced(ctx) // The records only say where to look.
	for rec, err := range reg.c.Records(ctx, record.KindOrg, nil, nil) {
		if err != nil {
			return nil, err
		}
		var org record.Org
		if err := ledger.Decode(rec.Value, &org); err != nil || len(rec.Key) != len(ledger.OrgID{}) {
			return nil, untrusted("an organisation: %v", err)
		}
		if org.Name == name {
			return reg.proveOrganisation(ctx, ledger.OrgID(rec.Key), name, org.LogIndex, org.Decision)
		}
	}
	return nil, fmt.Errorf("organisation %q: %w", name, ledger.ErrNotFound)
}

func (reg Registry) proveOrganisation(ctx context.Context, id ledger.OrgID, name string,
	index, decision uint64) (*Registration, error) {
	registered, err := reg.granted(ctx, index, decision)
	if errors.Is(err, ledger.ErrNotFound) {
		err = untrusted("entry %d, the reported registration of organisation %q, does not exist", index, name)
	}
	if err != nil {
		return nil, err
	}
	for _, r := range registered {
		if o := wire.ArgsOf[ledger.Organisation](r); o != nil && r.ID == id.String() && o.Name == name {
			return &Registration{id, *o}, nil
		}
	}
	return nil, untrusted("entry %d registers no organisation %q", index, name)
}

// granted verifies and returns the operations in the entry at index. If that entry is a proposal, the vote at the
// log index decision must have approved it.
func (reg Registry) granted(ctx context.Context, index, decision uint64) ([]wire.Operation, error) {
	event, err := fetchEvent(ctx, reg.c, index)
	if err != nil {
		return nil, err
	}
	if event.Proposal == nil {
		return event.Operations(), nil
	}
	v, err := fetchEvent(ctx, reg.c, decision)
	if err != nil {
		return nil, err
	}
	if !approves(&v, &event) {
		return nil, untrusted("entry %d does not approve the proposal of entry %d", decision, index)
	}
	return event.Operations(), nil
}

// OrganisationOf is like [Registry.Organisation], but finds the organisation by its id.
func (reg Registry) OrganisationOf(ctx context.Context, id ledger.OrgID) (*Registration, error) {
	ctx = WithAnnounced(ctx) // The records only say where to look.
	return withFailover(reg.c, func() (*Registration, error) {
		for rec, err := range reg.c.Records(ctx, record.KindOrg, id[:], nil) {
			if err != nil {
				return nil, err
			}
			var reported record.Org
			if err := ledger.Decode(rec.Value, &reported); err != nil {
				return nil, untrusted("an organisation: %v", err)
			}
			return reg.proveOrganisation(ctx, id, reported.Name, reported.LogIndex, reported.Decision)
		}
		return nil, ledger.ErrNotFound
	})
}

// Key returns the record of the key with the given id, and checks that the public key matches the id. It
// verifies the owner of an admin, line or CA key against the registration, and the owner of a governance key against
// the current member set. It also verifies a line key's terms. For other keys, the role and owner are reported by a
// configured node. It returns [ledger.ErrNotFound] if the nodes do not know the key.
func (reg Registry) Key(ctx context.Context, id ledger.Hash) (*record.RegisteredKey, error) {
	return withFailover(reg.c, func() (*record.RegisteredKey, error) {
		k, err := reg.key(WithAnnounced(ctx), id)
		if err != nil {
			return nil, err
		}
		switch k.Role {
		case record.KeyRoleAdmin, record.KeyRoleLine, record.KeyRoleCA, record.KeyRoleGovernance:
			return k, nil
		}
		k, err = reg.key(ctx, id)
		if errors.Is(err, errNotConfigured) { // The next announced node may have a proof.
			return nil, untrusted("the owner of key %x: %v", id, err)
		}
		return k, err
	})
}

func (reg Registry) key(ctx context.Context, id ledger.Hash) (*record.RegisteredKey, error) {
	for rec, err := range reg.c.Records(ctx, record.KindRegistry, id[:], nil) {
		if err != nil {
			return nil, err
		}
		var k record.RegisteredKey
		if err := ledger.Decode(rec.Value, &k); err != nil || ledger.Sum(k.SPKI) != id {
			return nil, untrusted("the reported key does not have the id %x", id)
		}
		return &k, reg.proveOwner(ctx, id, &k)
	}
	return nil, ledger.ErrNotFound
}

func (reg Registry) proveOwner(ctx context.Context, id ledger.Hash, k *record.RegisteredKey) error {
	key := hex.EncodeToString(id[:])
	owner := k.Owner.String()
	switch k.Role {
	case record.KeyRoleAdmin, record.KeyRoleLine:
		registered, err := reg.granted(ctx, k.LogIndex, k.Decision)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(registered, func(o wire.Operation) bool { return registersKey(o, k) }) {
			return untrusted("entry %d does not register key %s of organisation %s", k.LogIndex, key, owner)
		}
	case record.KeyRoleCA:
		event, err := reg.c.Event(ctx, k.LogIndex)
		if err != nil {
			return err
		}
		registration, ok := ledger.OperationIn(event.Entry).(*ledger.CA)
		if !ok || registration.Owner != k.Owner {
			return untrusted("entry %d does not register a CA of organisation %s", k.LogIndex, owner)
		}
		authority, err := profile.ParseAuthority(registration.Certificate)
		if err != nil || authority.Key.ID() != id {
			return untrusted("entry %d does not register the CA key %s", k.LogIndex, key)
		}
	case record.KeyRoleGovernance:
		members, _, err := reg.c.Members().Latest(ctx)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(members.Members, func(m ledger.Member) bool {
			return m.Org == k.Owner && ledger.Sum(m.Keys[ledger.KeyGovernance]) == id
		}) {
			return untrusted("key %s is not a governance key of organisation %s", key, owner)
		}
	}
	return nil
}

// registersKey reports whether an operation registers an admin key or a line key for the owner that k names.
func registersKey(o wire.Operation, k *record.RegisteredKey) bool {
	isKey := func(spki []byte) bool { return bytes.Equal(spki, k.SPKI) }
	switch a := o.Args().(type) {
	case *ledger.LineKey:
		return k.Role == record.KeyRoleLine && a.Owner == k.Owner && isKey(a.SPKI) && k.Line != nil &&
			bytes.Equal(ledger.Encode(a), ledger.Encode(k.Line))
	case *ledger.Organisation:
		return k.Role == record.KeyRoleAdmin && o.ID == k.Owner.String() && slices.ContainsFunc(a.AdminKeys, isKey)
	case *ledger.OrganisationChange:
		return k.Role == record.KeyRoleAdmin && a.Organisation == k.Owner &&
			slices.ContainsFunc(a.Admins, func(admin ledger.Admin) bool { return isKey(admin.SPKI) })
	}
	return false
}
