package person

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// MaxEnrolments is the number of persons that one call of Enrol takes.
const MaxEnrolments = 2000

// An Enrolment is a request to register a subscriber with their first key.
type Enrolment struct {
	Phone string `json:"phone,omitempty"` // E.164
	// ID replaces Phone for a person without a number. It is the organisation's own id for them, such as a customer
	// number, and it implies NoCard.
	ID     string         `json:"id,omitempty"`
	Claims map[string]any `json:"claims,omitempty"`
	Groups []string       `json:"groups,omitempty"`
	// Date is when the person got the number. It is optional, and only serves to refuse a former owner.
	Date time.Time `json:"date,omitzero"`
	// SIMChangedAt is when the number last got a SIM. It is zero if that is unknown. Enrolling is not a SIM change.
	SIMChangedAt time.Time `json:"sim_changed_at,omitzero"`
	// NoCard enrols the person without a key, and Possession must then be empty. They add a passkey through a Link.
	NoCard bool `json:"no_card,omitempty"`
	Possession
}

// checkKey verifies the proof of possession, if the request needs one.
func (e *Enrolment) checkKey() error {
	if !e.keyless() {
		return e.verify(e.Phone)
	}
	if len(e.SPKI)+len(e.Proof) > 0 {
		return reason.New(reason.BadPersonData, "a person with no_card or an id is enrolled without a key")
	}
	return nil
}

// A Possession is a card key or a pseudonym with the proof that its holder takes part in the request.
type Possession struct {
	SPKI  []byte `json:"public_key"` // DER SubjectPublicKeyInfo of a P-256 key
	Proof []byte `json:"proof"`      // its DER signature over login.PossessionMessage
}

// ProvePossession signs the proof that registers a key for a phone number.
func ProvePossession(signer crypto.Signer, phone string) (Possession, error) {
	key, err := login.CardKey(signer)
	if err != nil {
		return Possession{}, err
	}
	signature, err := login.Sign(signer, login.PossessionMessage(phone, key.SPKI))
	return Possession{SPKI: key.SPKI, Proof: signature.Value}, err
}

// Key returns the public key as a card key.
func (p Possession) Key() login.Key { return login.Key{Kind: login.Card, SPKI: p.SPKI} }

func (p Possession) verify(phone string) error {
	return p.Key().Verify(login.PossessionMessage(phone, p.SPKI), login.Signature{Value: p.Proof})
}

// Enrolled is the result of one Enrolment or Change.
type Enrolled struct {
	DID string // may also be set after a refusal, which it then concerns
	// Fields has the sorted names of what has changed: claims, "phone", "id", "groups", "keys" and "sim_changed_at".
	Fields   []string
	Existing bool  // an earlier request enrolled the same number, key and claims
	Err      error // why the person was not enrolled
	// Duplicates warns about the claims of the request that another subscriber has too.
	Duplicates []Duplicate
}

// fieldNames returns the sorted names of some claims, and of the other fields that are true.
func fieldNames(claims map[string]any, others map[string]bool) []string {
	maps.DeleteFunc(others, func(_ string, changed bool) bool { return !changed })
	names := slices.AppendSeq(slices.Collect(maps.Keys(claims)), maps.Keys(others))
	slices.Sort(names)
	return names
}

// Changed returns the detail of an audit record that names a person's changed fields. The trail outlives an erasure, so
// it never has their values.
func Changed(fields []string) string { return "changed=" + strings.Join(fields, ",") }

// intent returns the audit event that precedes an enrolment or a Change. The admin API records the result.
func intent(did, action string, fields []string) audittrail.Event {
	return audittrail.Event{Action: action, Target: "person:" + did, Result: audittrail.Started,
		Detail: Changed(fields)}
}

// Enrol registers up to MaxEnrolments persons and returns a result for each. They share ledger transactions. If Enrol
// itself fails, some of them may be enrolled. Repeating a request is safe.
func (s *Service) Enrol(ctx context.Context, requests ...Enrolment) ([]Enrolled, error) {
	if len(requests) > MaxEnrolments {
		return nil, reason.New(reason.TooLarge, "a request can enrol at most %d persons", MaxEnrolments)
	}
	results := make([]Enrolled, len(requests))
	for i, r := range requests {
		results[i].Err = r.check(s.cfg.now())
	}
	calls, callers, err := s.stage(ctx, requests, results)
	if err != nil {
		return nil, fmt.Errorf("storing the enrolments: %w", err)
	}
	if len(calls) > 0 {
		refusals, err := s.cfg.Ledger.Call(ctx, calls...)
		if err != nil {
			return nil, fmt.Errorf("publishing the commitments: %w", err)
		}
		for j, i := range callers {
			results[i].Existing = registry.Refused(refusals[j], refusedIDTaken)
			if !results[i].Existing {
				results[i].Err = refusals[j]
			}
		}
	}
	for i, r := range results {
		if r.Existing {
			r.Err = s.compare(ctx, r.DID, requests[i])
		}
		if r.Err != nil {
			results[i] = Enrolled{DID: r.DID, Err: r.Err}
			continue
		}
		results[i].Duplicates, err = s.records.duplicates(ctx, r.DID, requests[i].Claims)
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// check validates a request without reading the database.
func (e *Enrolment) check(now time.Time) error {
	if err := e.CheckAttributes(); err != nil {
		return err
	}
	if err := checkDate(e.SIMChangedAt, now); err != nil {
		return err
	}
	return e.checkKey()
}

// stage stores the valid requests and fills in their results. It returns the calls that publish them, and the index of
// each call's request.
func (s *Service) stage(
	ctx context.Context, requests []Enrolment, results []Enrolled,
) (calls []registry.Call, callers []int, err error) {
	err = store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		seen := map[string]bool{}
		for i, r := range requests {
			if results[i].Err != nil {
				continue
			}
			if seen[r.Handle()] {
				results[i].Err = reason.New(reason.PhoneTaken, "the number or id occurs twice in the request")
				continue
			}
			seen[r.Handle()] = true
			commitment, err := s.stageOne(ctx, tx, r, &results[i])
			if err != nil {
				return err
			}
			if commitment != nil {
				call := personCall("enrol", idOf(results[i].DID))
				call.Arguments["commitment"] = commitment
				calls = append(calls, call)
				callers = append(callers, i)
			}
		}
		return nil
	})
	return calls, callers, err
}

// stageOne stores one request and returns its commitment, or nil if there is nothing to publish. A number whose earlier
// enrolment did not reach the ledger keeps its DID and gets a new record.
func (s *Service) stageOne(ctx context.Context, tx *store.Tx, r Enrolment, result *Enrolled) ([]byte, error) {
	if date := cmp.Or(r.SIMChangedAt, r.Date); !date.IsZero() { // An old export must not bring a former owner back.
		released, err := releasedAt(ctx, tx, r.Phone)
		if err != nil {
			return nil, err
		}
		if date.Unix() < released/1000 {
			result.Err = outdated(released)
			return nil, nil
		}
	}
	var eraseAt int64
	fresh := s.cfg.did(login.NewID())
	unique := "phone"
	if r.ID != "" {
		unique = "local_id"
	}
	err := tx.QueryRowContext(ctx, `INSERT INTO persons (did, `+unique+`, phone_since) VALUES ($1, $2, $3)
		ON CONFLICT (`+unique+`) DO UPDATE SET phone = excluded.phone RETURNING did, erase_at`,
		fresh, cmp.Or(r.ID, r.Phone), max(r.Date.UnixMilli(), 0)).Scan(&result.DID, &eraseAt)
	if err != nil {
		return nil, err
	}
	if eraseAt != 0 {
		result.Err = reason.New(reason.ErasurePending, "for another person, %s", r.remedy())
		return nil, nil
	}
	if result.DID != fresh {
		if _, err := s.Entry(result.DID); !is(err, reason.UnknownPerson) {
			result.Existing = true
			return nil, err
		}
	}
	record := Record{
		Version:      1,
		Phone:        r.Phone,
		Claims:       r.Claims,
		KeyChangedAt: s.cfg.now(),
		SIMChangedAt: r.SIMChangedAt.UTC(),
		Keys:         []Key{},
	}
	if !r.keyless() {
		record.Keys = []Key{{Key: r.Key(), AddedAt: s.cfg.now()}}
		err = indexKey(ctx, tx, result.DID, r.Key().ID(), nil)
	}
	if is(err, reason.PersonKeyTaken) {
		result.Err = err
		if result.DID == fresh {
			result.DID = ""
		}
		_, err = tx.ExecContext(ctx, `DELETE FROM persons WHERE did = $1`, fresh)
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	result.Fields = fieldNames(r.Claims, map[string]bool{
		"phone": r.Phone != "", "id": r.ID != "", GroupsClaim: len(r.Groups) > 0, "keys": !r.keyless(),
	})
	s.cfg.Trail.Record(tx, intent(result.DID, "person.enrol", result.Fields))
	indexNames(tx, result.DID, r.Claims)
	if result.DID != fresh { // The earlier enrolment may have been another person's.
		tx.Change(`DELETE FROM person_groups WHERE did = $1`, result.DID)
	}
	changeGroups(tx, result.DID, r.Groups, nil)
	return storeRecord(ctx, tx, result.DID, record)
}

// remedy says how to enrol a person whose ID or number another one has.
func (r Enrolment) remedy() string {
	if r.ID != "" {
		return "choose another ID"
	}
	return "report the number as recycled"
}

// compare checks that an enrolled person is the one that a request describes.
func (s *Service) compare(ctx context.Context, did string, r Enrolment) error {
	p, err := s.Get(ctx, did)
	if err != nil {
		return err
	}
	have, _ := json.Marshal(p.Claims)
	want, _ := json.Marshal(r.Claims)
	sameCard := p.Key(r.Key().ID()) != nil || r.keyless() && !p.HasCard()
	if !sameCard || len(p.Claims)+len(r.Claims) > 0 && !bytes.Equal(have, want) {
		return reason.New(reason.PhoneTaken, "for the same person, send an update; for another, %s", r.remedy())
	}
	if len(r.Groups) == 0 {
		return nil
	}
	groups, err := s.Groups(ctx, did) // An old export must not bring a membership back.
	if err != nil {
		return err
	}
	if missing := slices.DeleteFunc(slices.Clone(r.Groups), in(groups)); len(missing) > 0 {
		return reason.New(reason.PhoneTaken, "the person is enrolled, but not in %s; send an update", missing[0])
	}
	return nil
}

// storeRecord stores a version of a person's record and returns its commitment.
func storeRecord(ctx context.Context, tx *store.Tx, did string, r Record) ([]byte, error) {
	encoded, commitment, err := seal(did, r)
	if err != nil {
		return nil, err
	}
	_, err = tx.ExecContext(ctx, `INSERT INTO person_records (did, commitment, version, body) VALUES ($1, $2, $3, $4)`,
		did, commitment, int64(r.Version), string(encoded))
	return commitment, err
}

// indexKey reserves a login key for a person, or fails with reason.PersonKeyTaken. passkey is nil for a card key.
func indexKey(ctx context.Context, tx *store.Tx, did, keyID string, passkey *Passkey) error {
	var credentialID, credential any
	if passkey != nil {
		credentialID = passkey.CredentialID
		credential = passkey.Credential
	}
	inserted, err := store.Changed(tx.ExecContext(ctx, `INSERT INTO person_keys (id, did, credential_id, credential)
		VALUES ($1, $2, $3, $4)
		ON CONFLICT DO NOTHING`, keyID, did, credentialID, credential))
	if err != nil {
		return err
	}
	if inserted {
		return nil
	}
	// An earlier attempt may have reserved the key for the same person.
	err = tx.QueryRowContext(ctx, `SELECT id FROM person_keys WHERE id = $1 AND did = $2 AND contract IS NULL`,
		keyID, did).Scan(&keyID)
	if errors.Is(err, sql.ErrNoRows) {
		return reason.New(reason.PersonKeyTaken, "")
	}
	return err
}
