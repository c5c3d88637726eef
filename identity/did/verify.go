package did

import (
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Verify checks a node's answer for u, which is a resolution result in JSON. It verifies the proofs in the metadata
// against trust, derives the document and metadata from the proved entries, and requires the answer to say exactly the
// same. Status proofs may be at most maxAge older than now. Verify works offline and ignores u's fragment.
//
// A result without an error may still be of a suspended or deactivated subject: see [Metadata.Status]. Errors have a
// reason code. docs/reference/did-method.md says what a node can withhold without being noticed.
func Verify(trust tlog.NoteVerifier, u URL, answer []byte, now time.Time, maxAge time.Duration) (*Result, error) {
	var claimed Result
	if err := json.Unmarshal(answer, &claimed); err != nil {
		return nil, unproved("the answer is not a resolution result: %v", err)
	}
	asOf := claimed.Metadata.AsOf
	if len(claimed.Metadata.Proof) == 0 {
		return nil, unproved("the answer has no proof")
	}
	if err := (&verify.VerifiedStatus{AsOf: asOf}).Fresh(now, maxAge); err != nil {
		return nil, err
	}
	c := &checker{
		trust:      tlog.CachingVerifier(trust),
		consortium: u.Consortium,
		proofs:     claimed.Metadata.Proof,
		now:        now,
		maxAge:     maxAge,
	}
	result, err := (&resolution{URL: u, evidence: c, asOf: asOf}).run()
	if code, _ := reason.CodeOf(err); code == reason.DIDNotFound {
		return nil, unproved("the proofs are not of %s%s", u.DID, u.query())
	}
	if err != nil {
		return nil, err
	}
	result.Metadata.Proof = proofsOf(c.used)
	derived, err := json.Marshal(result)
	if err != nil {
		return nil, err
	}
	var got, want any
	if json.Unmarshal(answer, &got) != nil || json.Unmarshal(derived, &want) != nil || !reflect.DeepEqual(got, want) {
		return nil, unproved("the document or its metadata differs from what the proofs show")
	}
	return result, nil
}

// consortiumOf returns the consortium's name in the origin line of a checkpoint.
func consortiumOf(origin string) string {
	name, _, _ := strings.Cut(origin, "/")
	return name
}

// A checker implements evidence in a verifier. It verifies the proofs that a node has sent.
type checker struct {
	trust      tlog.NoteVerifier
	consortium string
	proofs     []Proof
	now        time.Time
	maxAge     time.Duration
	used       []*entry
}

func (c *checker) entries(role string, _ func(*index) ([]uint64, error)) (entries []*entry, err error) {
	for i := range c.proofs {
		p := &c.proofs[i]
		if p.Role != role || p.Type != proofType {
			continue
		}
		proof, checkpoint, raw, err := verify.Entry(c.trust, []byte(p.Receipt), p.Certificate)
		if err != nil {
			return nil, err
		}
		if consortiumOf(checkpoint.Origin) != c.consortium {
			return nil, unproved("the proofs are from the log %s, not from the consortium %s",
				checkpoint.Origin, c.consortium)
		}
		if n := len(entries); n > 0 && proof.Index <= entries[n-1].index {
			return nil, unproved("entry %d is out of order", proof.Index)
		}
		e, err := parseEntry(proof.Index, raw)
		if err != nil {
			return nil, err
		}
		e.proof = p
		entries = append(entries, e)
	}
	c.used = append(c.used, entries...)
	return entries, nil
}

// lastChange returns the entry that last changed the status of e, or nil if none has.
func (c *checker) lastChange(e *entry) (*entry, error) {
	if e.proof.StatusProof == "" {
		return nil, unproved("entry %d has no status proof", e.index)
	}
	s, err := verify.StatusOf(c.trust, []byte(e.proof.StatusProof), []byte(e.proof.Receipt), e.proof.Certificate)
	if err != nil {
		return nil, err
	}
	if err := s.Fresh(c.now, c.maxAge); err != nil {
		return nil, err
	}
	if s.Cause == nil {
		return nil, nil
	}
	if e.Op != nil {
		if err := s.CheckCause(&e.Op.Effects); err != nil {
			return nil, err
		}
	}
	return parseEntry(s.Cause.Index, s.Cause.Entry)
}
