package person

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// repair publishes a new record for a person whose commitment the thief of a service key has overwritten.
//
// The new record has no keys and no link. The ledger cannot tell the thief's writes from the service's, so somebody who
// can write to the database could otherwise bring back a key that the person has removed during the theft.
func (ke *keyEditor) repair(ctx context.Context, did string) error {
	entry, err := ke.records.entry(did)
	if err != nil {
		return err
	}
	p, err := ke.records.overwritten(ctx, did)
	if err != nil {
		return err
	}
	err = store.Transact(ctx, ke.cfg.DB, func(tx *store.Tx) error {
		tx.Change(`DELETE FROM person_keys WHERE did = $1 AND contract IS NULL`, did)
		ke.suspender.signOut(tx, Ending{DID: did})
		return nil
	})
	if err != nil {
		return fmt.Errorf("ending the person's logins: %w", err)
	}
	p.Version = entry.Version
	p.HadKey = true // A later record may have had a key, so no text message may open the account.
	_, err = ke.replace(ctx, p, nil, "key.reset")
	return err
}

// overwritten returns the newest stored record whose commitment the ledger had until it was overwritten during a theft.
func (r *recordReader) overwritten(ctx context.Context, did string) (*Person, error) {
	values, err := r.cfg.Ledger.Overwritten(ctx, login.PersonsContract, login.PersonPrefix+idOf(did))
	if err != nil {
		return nil, err
	}
	for _, value := range values {
		var old struct{ Operator, Commitment string }
		if err := json.Unmarshal(value, &old); err != nil {
			return nil, fmt.Errorf("decoding an earlier entry: %w", err)
		}
		if old.Operator != r.cfg.Ledger.Operator() {
			continue
		}
		commitment, err := hex.DecodeString(old.Commitment)
		if err != nil {
			return nil, fmt.Errorf("decoding an earlier commitment: %w", err)
		}
		bodies, err := store.Collect(ctx, r.reads, store.Single[[]byte],
			`SELECT body FROM person_records WHERE did = $1 AND commitment = $2`, did, commitment)
		if err != nil {
			return nil, fmt.Errorf("reading an earlier record: %w", err)
		}
		if len(bodies) > 0 {
			return unseal(did, bodies[0], &login.PersonEntry{Commitment: commitment})
		}
	}
	return nil, reason.New(reason.RecordMismatch,
		"if a stolen service key has changed the commitment, first revoke that key from an index before the change")
}
