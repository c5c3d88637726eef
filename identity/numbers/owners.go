package numbers

// This file has the evidence that a notice has ended. Its recipient may never withdraw it, so the number's next
// operator shows whom the notice is about, and the ledger says whether the recipient still serves that person. See
// decision 21.

import (
	"bytes"
	"context"
	"slices"

	"github.com/quorate-pki/quorate/daemon/store"
)

// These limit what a holder can make a recipient store for one number.
const (
	maxOwners    = 16
	maxOwnerSize = 256 // bytes of the DID and the salt
)

// An Owner is a person whom a statement about a number has named. It opens the commitment in that statement's notice.
type Owner struct {
	DID     string `json:"did"`
	Salt    string `json:"salt"`
	Expires int64  `json:"expires"` // of the person's last statement, in Unix seconds
}

// FormerOwners returns the other persons whom the unexpired statements about a subscriber's number name.
func (s *Service) FormerOwners(ctx context.Context, did, number string) ([]Owner, error) {
	list, err := store.Collect(ctx, s.reads, func(o *Owner) []any { return []any{&o.DID, &o.Salt, &o.Expires} },
		`SELECT did, salt, expires FROM number_owners WHERE phone = $1 AND did <> $2 AND expires > $3
			ORDER BY expires DESC LIMIT $4`,
		number, did, s.cfg.Now().Unix(), maxOwners)
	return list, store.Wrap("reading a number's former owners", err)
}

// storeOwners adds owners of a number. With replace, it first deletes the others.
func (s *Service) storeOwners(ctx context.Context, number string, replace bool, owners ...Owner) error {
	if len(owners) == 0 {
		return nil
	}
	return store.Wrap("storing a number's owners", store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		if replace {
			tx.Change(`DELETE FROM number_owners WHERE phone = $1`, number)
		}
		for _, o := range owners[:min(len(owners), maxOwners)] {
			if len(o.DID)+len(o.Salt) <= maxOwnerSize {
				tx.Change(`INSERT INTO number_owners (phone, did, salt, expires) VALUES ($1, $2, $3, $4)
					ON CONFLICT (phone, did)
					DO UPDATE SET salt = $3, expires = $4`,
					number, o.DID, o.Salt, min(o.Expires, s.cfg.Now().Add(Lifetime).Unix()))
			}
		}
		return tx.Err()
	}))
}

// dropEnded removes from the facts each notice about a former owner whom its recipient no longer serves.
func (s *Service) dropEnded(a Assertion, f *Facts) error {
	for _, o := range a.Former[:min(len(a.Former), maxOwners)] {
		home, err := s.home(o.DID)
		if err != nil {
			return err
		}
		person := commitment(a.Number, o.DID, o.Salt)
		f.Noticed = slices.DeleteFunc(f.Noticed, func(n Notice) bool {
			return bytes.Equal(n.Person, person) && n.Recipient != home
		})
	}
	return nil
}
