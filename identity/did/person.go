package did

import (
	"encoding/hex"

	"github.com/quorate-pki/quorate/verify/login"
)

// derivePerson derives a person's document from the persons contract. Its controller is the home operator. It never has
// keys: only that operator holds them, behind the commitment.
func derivePerson(r *resolution) (*state, error) {
	if !login.ValidID(r.Parts[0]) {
		return nil, r.notFound()
	}
	value, writes, err := r.value(login.PersonsContract, login.PersonPrefix+r.Parts[0])
	if err != nil {
		return nil, err
	}
	person, err := login.ParsePersonEntry(value)
	if err != nil {
		return nil, r.notFound()
	}
	s := &state{status: Retired, document: newDocument(r.DID), changes: writes}
	switch person.Status {
	case login.Active:
		s.status = Active
	case login.Suspended:
		s.status = Suspended
	}
	s.document.Controller = Organisation(r.Consortium, person.Operator).String()
	s.document.Commitment = hex.EncodeToString(person.Commitment)
	return s, nil
}
