package login

import (
	"bytes"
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
	// OtherKeys are the person's other current keys. They tell an app which of its pinned keys the person has removed.
	OtherKeys []OtherKey `json:"other_keys,omitempty"`
}

// An OtherKey is a key whose digest is in Opening.Others. Its fields are as in Proof and Opening.
type OtherKey struct {
	Key             Key           `json:"key"`
	Salt            []byte        `json:"salt"`
	CoolingOffUntil int64         `json:"cooling_off_until,omitempty"`
	Endorsements    []Endorsement `json:"endorsements,omitempty"`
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
	Keys []string `json:"keys"` // the ids of the person's current keys that the app has accepted
	// Version is that of the person's record at the last login. Older endorsements have had their effect on Keys, and
	// count no more. The operator could otherwise replay the endorsement of a key that the person has removed.
	Version uint64 `json:"version"`
}

// advance returns the pin after a login: those of the person's current keys that the old pin accepts. It fails unless
// the proof's key is one of them. The caller has verified p.Opening against this version of the person's record.
func (pin Pin) advance(p *Proof, version uint64) (Pin, error) {
	if pin.DID != p.DID {
		return Pin{}, reason.New(reason.NotThePinnedPerson, "")
	}
	if !pin.accepts(p.Key, p.Endorsements) {
		return Pin{}, reason.New(reason.KeyChangeUnsigned, "no pinned key has endorsed key %.16s", p.Key.ID())
	}
	next := Pin{DID: pin.DID, Keys: []string{p.Key.ID()}, Version: max(pin.Version, version)}
	for _, other := range p.OtherKeys[:min(len(p.OtherKeys), MaxKeys-1)] {
		digest := (&Opening{Salt: other.Salt, CoolingOffUntil: other.CoolingOffUntil}).Digest(p.DID, other.Key)
		current := slices.ContainsFunc(p.Opening.Others, func(d []byte) bool { return bytes.Equal(d, digest) })
		// An endorsed key is pinned now, because its endorser may be gone when the person first uses it.
		if current && pin.accepts(other.Key, other.Endorsements) {
			next.Keys = append(next.Keys, other.Key.ID())
		}
	}
	return next, nil
}

// accepts reports whether a key is pinned, or whether its endorsements lead to it from a pinned key.
func (pin Pin) accepts(key Key, chain []Endorsement) bool {
	for _, e := range slices.Backward(chain[max(0, len(chain)-MaxEndorsements):]) {
		if slices.Contains(pin.Keys, key.ID()) || e.Version < pin.Version ||
			e.By.Verify(EndorsementMessage(pin.DID, e.Version, key), e.Signature) != nil {
			break
		}
		key = e.By
	}
	return slices.Contains(pin.Keys, key.ID())
}
