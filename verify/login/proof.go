package login

import (
	"encoding/json"
	"slices"

	"github.com/quorate-pki/quorate/reason"
)

// Limits of a proof.
const (
	MaxProof        = 256 << 10 // bytes of JSON
	MaxEndorsements = 16
)

// Evidence proves the current value of a contract's key.
type Evidence struct {
	Receipt string `json:"receipt"` // of the log entry that wrote the value
	Status  string `json:"status"`  // the status proof of that entry
}

// A Proof shows that a person's own key approved a login. Its JSON is the value of the claim login_proof.
type Proof struct {
	DID string `json:"did"`
	SignedApproval
	Opening Opening `json:"opening"`
	// Endorsements lead to the key, oldest first. Each one endorses the key that made the next.
	Endorsements []Endorsement `json:"endorsements,omitempty"`
	Evidence     Evidence      `json:"evidence"` // of the person's entry on the ledger
}

// ParseProof decodes the JSON of a proof without checking it. The error has the code reason.BadLoginProof.
func ParseProof(data []byte) (*Proof, error) {
	if len(data) > MaxProof {
		return nil, reason.New(reason.BadLoginProof, "it is larger than %d bytes", MaxProof)
	}
	p := new(Proof)
	if err := json.Unmarshal(data, p); err != nil {
		return nil, reason.New(reason.BadLoginProof, "%v", err)
	}
	return p, nil
}

// A Pin is what an app remembers about a person between logins.
type Pin struct {
	DID  string   `json:"did"`
	Keys []string `json:"keys"` // the ids of the keys that the app has accepted, oldest first
}

// advance returns the pin with the proof's key. It fails unless that key is pinned or endorsed by a pinned key.
func (pin Pin) advance(p *Proof) (Pin, error) {
	if pin.DID != p.DID {
		return Pin{}, reason.New(reason.NotThePinnedPerson, "")
	}
	key := p.Key
	if slices.Contains(pin.Keys, key.ID()) {
		return pin, nil
	}
	for _, e := range slices.Backward(p.Endorsements[max(0, len(p.Endorsements)-MaxEndorsements):]) {
		if e.By.Verify(EndorsementMessage(p.DID, e.Version, key), e.Signature) != nil {
			break
		}
		if slices.Contains(pin.Keys, e.By.ID()) {
			return Pin{DID: pin.DID, Keys: append(slices.Clone(pin.Keys), p.Key.ID())}, nil
		}
		key = e.By
	}
	return Pin{}, reason.New(reason.KeyChangeUnsigned, "no pinned key has endorsed key %.16s", p.Key.ID())
}
