package client

import (
	"context"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// AllowCalls lets a service key call a contract, or some of its commands, besides what it may call already. The
// admins are enough admin keys of the key's organisation.
func (cs Contracts) AllowCalls(
	ctx context.Context, key ledger.Hash, right ledger.CallRight, admins ...ledger.Signer,
) error {
	if err := right.Check(); err != nil {
		return reason.New(reason.BadBody, "%v", err)
	}
	if len(admins) == 0 {
		return errNoKey
	}
	_, err := cs.operateAll(ctx, [][]byte{
		ledger.EncodeBody(ledger.OpCallRight, ledger.CallRightChange{Key: key, Right: right}),
	}, admins...)
	return err
}

// CallRights lists what a service key may call now, ordered by contract. The result is unverified.
func (cs Contracts) CallRights(ctx context.Context, key ledger.Hash) ([]ledger.CallRight, error) {
	return withFailover(cs.c, func() (rights []ledger.CallRight, _ error) {
		for rec, err := range cs.c.Records(ctx, record.KindCallRight, key[:], nil) {
			if err != nil {
				return nil, err
			}
			var r record.CallRight
			if err := ledger.Decode(rec.Value, &r); err != nil || len(rec.Key) < len(key) {
				return nil, untrusted("a call right of key %x does not decode: %v", key, err)
			}
			right := ledger.CallRight{Contract: string(rec.Key[len(key):]), Commands: r.Commands}
			if err := right.Check(); err != nil {
				return nil, untrusted("a call right of key %x: %v", key, err)
			}
			if r.Granted {
				rights = append(rights, right)
			}
		}
		return rights, nil
	})
}

// Appointments lists the roles in a contract that have not been withdrawn, ordered by key. If key is not nil, it lists
// only that key's. The result is unverified.
func (cs Contracts) Appointments(ctx context.Context, name string, key *ledger.Hash) ([]ledger.Appoint, error) {
	prefix := record.ContractKey(name, nil)
	start := len(prefix)
	if key != nil {
		prefix = append(prefix, key[:]...)
	}
	return withFailover(cs.c, func() (all []ledger.Appoint, _ error) {
		for rec, err := range cs.c.Records(ctx, record.KindRoles, prefix, nil) {
			if err != nil {
				return nil, err
			}
			a := ledger.Appoint{Contract: name}
			var list []record.Appointment
			err := ledger.Decode(rec.Value, &list)
			if err != nil || len(rec.Key) != start+len(a.Key)+len(a.Organisation) {
				return nil, untrusted("a record of roles in contract %s does not decode: %v", name, err)
			}
			a.Key = ledger.Hash(rec.Key[start:])
			a.Organisation = ledger.OrgID(rec.Key[start+len(a.Key):])
			for _, r := range list {
				a.Role = r.Role
				a.Scope = r.Scope
				all = append(all, a)
			}
		}
		return all, nil
	})
}
