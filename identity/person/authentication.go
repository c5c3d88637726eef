package person

import (
	"context"
	"fmt"

	"github.com/quorate-pki/quorate/verify/login"
)

// An Authentication is a login that a person's key has approved.
type Authentication struct {
	Person     *Person
	Key        *Key
	CoolingOff bool // see Key.CoolingOff
	Signed     login.SignedApproval
}

// Authenticate checks the signature and expiry of an approval, and that its key belongs to the active person with this
// DID according to both the database and the ledger. It sends no request to the ledger.
//
// The caller must check that the approval describes its own pending request, and accept each request only once.
func (s *Service) Authenticate(ctx context.Context, did string, signed login.SignedApproval) (*Authentication, error) {
	if err := signed.Verify(s.cfg.now()); err != nil {
		return nil, err
	}
	p, err := s.records.active(ctx, did)
	if err != nil {
		return nil, err
	}
	key, err := p.match(signed.Key)
	if err != nil {
		return nil, err
	}
	if err := p.CheckSignIn(key, s.cfg.now()); err != nil {
		return nil, err
	}
	return &Authentication{Person: p, Key: key, CoolingOff: key.CoolingOff(s.cfg.now()), Signed: signed}, nil
}

// Prove returns the value of the claim login_proof for a login. It fetches a fresh status proof from a node.
func (s *Service) Prove(ctx context.Context, a *Authentication) (*login.Proof, error) {
	evidence, err := s.cfg.Ledger.Prove(ctx, login.PersonsContract, login.PersonPrefix+idOf(a.Person.DID))
	if err != nil {
		return nil, fmt.Errorf("fetching the ledger's proof: %w", err)
	}
	proof := &login.Proof{DID: a.Person.DID, SignedApproval: a.Signed, Opening: a.Person.open(a.Key),
		Endorsements: a.Key.Endorsements, Evidence: *evidence}
	for _, k := range a.Person.Keys {
		if k.ID() != a.Key.ID() {
			proof.OtherKeys = append(proof.OtherKeys, login.OtherKey{Key: k.Key, Salt: a.Person.open(&k).Salt,
				CoolingOffUntil: k.CoolingOffUntil, Endorsements: k.Endorsements})
		}
	}
	return proof, nil
}
