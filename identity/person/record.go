package person

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"regexp"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A Person is a subscriber whose record matched the ledger's commitment when it was read.
type Person struct {
	DID        string `json:"did"`
	Status     string `json:"status"` // login.Active or login.Suspended
	Commitment []byte `json:"commitment"`
	Record

	encoded []byte // the stored body
	salt    []byte
	digests [][]byte
}

// Seed returns a secret that belongs to this version of the person's record. Nobody can compute it after erasure.
func (p *Person) Seed() string { return hex.EncodeToString(deriver(p.salt)(255, nil)) }

// A Record is the part of a person that the commitment covers.
type Record struct {
	Version      uint64         `json:"version"`
	Phone        string         `json:"phone,omitempty"`         // E.164; empty for a person with an id
	Claims       map[string]any `json:"claims,omitempty"`        // OpenID Connect claims, such as name and birthdate
	Keys         []Key          `json:"keys"`                    // oldest first
	KeyChangedAt time.Time      `json:"key_changed_at"`          // when a key was last added or removed
	SIMChangedAt time.Time      `json:"sim_changed_at,omitzero"` // when the number last got a SIM; zero if unknown
	HadKey       bool           `json:"had_key,omitempty"`       // set by every change while the person has a key
	Link         *Link          `json:"link,omitempty"`
	Porting      *Porting       `json:"porting,omitempty"` // the request that brought the person here
}

// A Key is one of a person's login keys.
type Key struct {
	login.Key
	Name    string    `json:"name,omitempty"` // for display
	AddedAt time.Time `json:"added_at"`
	Removal Removal   `json:"removal,omitzero"`
	// CoolingOffUntil is set, in Unix seconds, if the key was added without an endorsement, or by a card beside a
	// passkey.
	CoolingOffUntil int64               `json:"cooling_off_until,omitempty"`
	Endorsements    []login.Endorsement `json:"endorsements,omitempty"` // as in login.Proof
	// BeganByText marks the key from an onboarding link, and every key that is added while a marked key exists, because
	// the holder of that key may have added it. So the mark lasts until all of the person's keys have been removed.
	BeganByText bool `json:"began_by_text,omitempty"`
}

// CoolingOff reports whether the key is still in its cooling-off period. Such a key must not be allowed to
// change the person's keys. It logs in at a lower level of assurance, if Record.CheckSignIn allows that at all.
func (k *Key) CoolingOff(now time.Time) bool { return now.Unix() < k.CoolingOffUntil }

// Key returns the key with this id, or nil.
func (r *Record) Key(id string) *Key {
	if i := slices.IndexFunc(r.Keys, func(k Key) bool { return k.ID() == id }); i >= 0 {
		return &r.Keys[i]
	}
	return nil
}

// HasCard reports whether one of the keys is on a card.
func (r *Record) HasCard() bool {
	return slices.ContainsFunc(r.Keys, func(k Key) bool { return k.Kind == login.Card })
}

// match returns the person's key that equals k, or reason.UnknownPersonKey.
func (r *Record) match(k login.Key) (*Key, error) {
	own := r.Key(k.ID())
	if own == nil || own.Kind != k.Kind || own.RPID != k.RPID {
		return nil, reason.New(reason.UnknownPersonKey, "")
	}
	return own, nil
}

// A body is a record as it is stored. Each version has a new salt, from which the salts of its digests are derived.
type body struct {
	Salt []byte `json:"salt"`
	Record
}

// deriver returns a function that derives the salt of a slot from a body's salt, or with data the digest of that data.
func deriver(salt []byte) func(slot int, data []byte) []byte {
	mac := hmac.New(sha256.New, salt)
	return func(slot int, data []byte) []byte {
		mac.Reset()
		mac.Write([]byte{byte(slot)})
		mac.Write(data)
		return mac.Sum(nil)
	}
}

// digests returns what login.Commit takes. The last digest covers the whole encoded body.
func (b *body) digests(did string, encoded []byte) [][]byte {
	digests := make([][]byte, 0, login.MaxKeys+1)
	derive := deriver(b.Salt)
	for slot := range login.MaxKeys {
		digest := derive(slot, nil)
		if slot < len(b.Keys) {
			opening := login.Opening{Salt: digest, CoolingOffUntil: b.Keys[slot].CoolingOffUntil}
			digest = opening.Digest(did, b.Keys[slot].Key)
		}
		digests = append(digests, digest)
	}
	return append(digests, derive(login.MaxKeys, encoded))
}

// seal encodes a record with a new salt, and returns the encoding and its commitment.
func seal(did string, r Record) (encoded, commitment []byte, err error) {
	return (&body{Salt: login.NewSalt(), Record: r}).seal(did)
}

func (b *body) seal(did string) (encoded, commitment []byte, err error) {
	if encoded, err = json.Marshal(b); err != nil {
		return nil, nil, err
	}
	return encoded, login.Commit(b.digests(did, encoded)), nil
}

// unseal decodes a stored body and checks it against the ledger's entry.
func unseal(did string, encoded []byte, entry *login.PersonEntry) (*Person, error) {
	var b body
	if json.Unmarshal(encoded, &b) != nil {
		return nil, reason.New(reason.RecordMismatch, "")
	}
	digests := b.digests(did, encoded)
	if !bytes.Equal(login.Commit(digests), entry.Commitment) {
		return nil, reason.New(reason.RecordMismatch, "")
	}
	return &Person{DID: did, Status: entry.Status, Commitment: entry.Commitment, Record: b.Record,
		encoded: encoded, salt: b.Salt, digests: digests}, nil
}

// open returns the opening of one of the person's keys.
func (p *Person) open(k *Key) login.Opening {
	slot := slices.IndexFunc(p.Keys, func(other Key) bool { return other.ID() == k.ID() })
	others := slices.Delete(slices.Clone(p.digests), slot, slot+1)
	slices.SortFunc(others, bytes.Compare)
	return login.Opening{Salt: deriver(p.salt)(slot, nil), CoolingOffUntil: k.CoolingOffUntil, Others: others}
}

var (
	phonePattern = regexp.MustCompile(`^\+[1-9][0-9]{6,14}$`)
	claimPattern = regexp.MustCompile(`^[a-z][a-z0-9_]{0,63}$`)
)

// maxClaims is the size limit of a person's claims as JSON, in bytes.
const maxClaims = 4 << 10

// CheckAttributes validates the phone number or the id, the claims and the groups. Its errors quote no personal data,
// because errors may be logged.
func (e *Enrolment) CheckAttributes() error {
	if err := e.checkHandle(); err != nil {
		return err
	}
	if err := checkClaims(e.Claims); err != nil {
		return err
	}
	return CheckGroups(e.Groups...)
}

func checkClaims(claims map[string]any) error {
	for name, value := range claims {
		if name == GroupsClaim {
			return reason.New(reason.BadGroup, "groups are not a claim of the record; add the person to each group")
		}
		if !claimPattern.MatchString(name) || value == nil {
			return reason.New(reason.BadPersonData,
				"a claim needs a value, and a name of lower-case letters, digits and underscores")
		}
	}
	if encoded, err := json.Marshal(claims); err != nil || len(encoded) > maxClaims {
		return reason.New(reason.BadPersonData, "the claims must be JSON of at most %d bytes", maxClaims)
	}
	return nil
}
