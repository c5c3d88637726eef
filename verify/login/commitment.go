package login

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/reason"
)

// Names of the standard contracts, and the prefixes of their keys. An id follows the prefix.
const (
	PersonsContract = "persons"
	PersonPrefix    = "person/"
	ConsentContract = "consent"
	ConsentPrefix   = "receipt/"
)

// Statuses of a person.
const (
	Active    = "active"
	Suspended = "suspended"
	Erased    = "erased"
)

// A PersonEntry is all that the ledger holds about a person.
type PersonEntry struct {
	Operator   string `json:"operator"` // the short name of the home operator
	Status     string `json:"status"`
	Version    uint64 `json:"version"`              // 1 at enrolment, and one more with each new commitment
	Commitment []byte `json:"commitment,omitempty"` // empty after erasure
}

// ParsePersonEntry decodes a value of the persons contract. An empty value gives reason.UnknownPerson.
func ParsePersonEntry(value []byte) (*PersonEntry, error) {
	e := new(PersonEntry)
	if cbor.Unmarshal(value, e) != nil {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	return e, nil
}

// CheckActive returns reason.PersonSuspended or reason.UnknownPerson unless the person may log in.
func (e *PersonEntry) CheckActive() error {
	switch e.Status {
	case Active:
		return nil
	case Suspended:
		return reason.New(reason.PersonSuspended, "")
	}
	return reason.New(reason.UnknownPerson, "the person has been erased")
}

// PersonID returns the id in did:quorate:<consortium>:person:<id>. The error has the code reason.BadPersonData.
func PersonID(did string) (string, error) {
	parts := strings.Split(did, ":")
	if len(parts) != 5 || parts[0] != "did" || parts[1] != "quorate" || parts[3] != "person" || !ValidID(parts[4]) {
		return "", reason.New(reason.BadPersonData,
			"a person's DID has the form did:quorate:<consortium>:person:<32 hexadecimal digits>")
	}
	return parts[4], nil
}

// MaxKeys is the number of keys that a person can have at one time.
const MaxKeys = 8

// Commit returns a person's commitment to MaxKeys+1 salted digests: one for each key, random ones in place of missing
// keys, and one for everything else. It sorts them, so that an opening does not show how many keys there are.
func Commit(digests [][]byte) []byte {
	return Challenge(message("quorate/person/commitment/1\n", slices.SortedFunc(slices.Values(digests), bytes.Compare)))
}

// An Opening shows that one key is part of a commitment. It reveals nothing else about the person.
type Opening struct {
	Salt []byte `json:"salt"`
	// CoolingOffUntil is set if the operator added the key without an endorsement by an existing key.
	CoolingOffUntil int64    `json:"cooling_off_until,omitempty"`
	Others          [][]byte `json:"others"` // the other MaxKeys digests
}

// Digest returns the salted digest of a person's key. It does not use o.Others.
func (o *Opening) Digest(did string, k Key) []byte {
	return Challenge(message("quorate/person/key/1\n", o.Salt, did, k.Kind, k.SPKI, k.RPID, o.CoolingOffUntil))
}

// Verify checks that the key is part of the commitment. The error has the code reason.KeyNotCommitted.
func (o *Opening) Verify(did string, k Key, commitment []byte) error {
	if len(o.Others) != MaxKeys || !bytes.Equal(Commit(append(slices.Clone(o.Others), o.Digest(did, k))), commitment) {
		return reason.New(reason.KeyNotCommitted, "")
	}
	return nil
}

// CheckEntry checks the consent against its value in the consent contract, which the caller has verified. The error has
// the code reason.ConsentNotCurrent.
func (c *Consent) CheckEntry(value []byte, now time.Time) error {
	var entry struct {
		Commitment []byte `json:"commitment"`
		Withdrawn  bool   `json:"withdrawn"`
	}
	switch {
	case cbor.Unmarshal(value, &entry) != nil || !bytes.Equal(entry.Commitment, c.Commitment()):
		return reason.New(reason.ConsentNotCurrent, "the ledger does not hold this consent")
	case entry.Withdrawn:
		return reason.New(reason.ConsentNotCurrent, "the consent was withdrawn")
	case now.Unix() >= c.Expires:
		return reason.New(reason.ConsentNotCurrent, "the consent has expired")
	}
	return nil
}
