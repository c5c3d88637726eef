package person

// This file implements number porting. The new operator presents the person's signed request to the old operator, which
// releases the person on the ledger and hands over their record. The new operator checks the record against the ledger
// and the signature against the record, and then takes over. The DID does not change.

import (
	"bytes"
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// PortingLifetime is how long a porting request stays valid.
const PortingLifetime = 24 * time.Hour

// portingWork is the work limit of the commands port_out and port_in, which write two keys at most.
const portingWork = 10_000

// A Porting is a person's signed request to move to another operator. Only the two operators see it.
type Porting struct {
	DID     string `json:"did"`
	Version uint64 `json:"version"` // of the person's record, so that the request works only once
	Phone   string `json:"phone"`
	To      string `json:"to"`      // the short name of the new operator
	Expires int64  `json:"expires"` // Unix seconds
	// NewCard replaces the card that signs. If it is nil, the person keeps that card.
	NewCard *Possession `json:"new_card,omitempty"`
	// NewPasskey is set instead if the person signs with a passkey. The request then has no Signature. It has the
	// passkey's Endorsement, and a Permit with which the old operator recognises the other fields.
	NewPasskey *login.Key `json:"new_passkey,omitempty"`
	Permit     string     `json:"permit,omitempty"`
	Registered *Passkey   `json:"-"` // NewPasskey, from the new operator's own registration ceremony

	Key       login.Key       `json:"key"`
	Signature login.Signature `json:"signature"`
	// Endorsement is the key's signature over login.EndorsementMessage for NewCard. Apps that pin keys need it.
	Endorsement login.Signature `json:"endorsement,omitzero"`
}

// Message returns the bytes that a card signs.
func (r *Porting) Message() []byte {
	newKey := []byte{}
	if r.NewCard != nil {
		newKey = append(newKey, r.NewCard.SPKI...)
	} else if r.NewPasskey != nil {
		newKey = append(newKey, r.NewPasskey.SPKI...)
	}
	return append([]byte("quorate/person/porting/1\n"),
		ledger.Encode([]any{r.DID, r.Version, r.Phone, r.To, r.Expires, newKey})...)
}

// Sign sets Key, Signature and Endorsement with one of the person's current cards.
func (r *Porting) Sign(card crypto.Signer) (err error) {
	if r.Key, err = login.CardKey(card); err != nil {
		return err
	}
	r.Signature, err = login.Sign(card, r.Message())
	if err != nil {
		return err
	}
	if r.NewCard == nil {
		return nil
	}
	r.Endorsement, err = login.Sign(card, login.EndorsementMessage(r.DID, r.Version, r.NewCard.Key()))
	return err
}

// checkPorting checks a request against the person's current record, and returns the only key that they will have at
// the new operator. The signature comes first, so that a forged request reveals nothing about a subscriber.
func (s *Service) checkPorting(p *Person, r *Porting) (Key, error) {
	if p.Phone == "" {
		return Key{}, reason.New(reason.NumberNotHeld, "a person without a number cannot port")
	}
	kind := login.Card
	message := r.Message()
	signature := r.Signature
	if r.NewPasskey != nil {
		kind = login.Passkey
		message = login.EndorsementMessage(r.DID, r.Version, *r.NewPasskey)
		signature = r.Endorsement
	}
	by, err := p.match(r.Key)
	switch {
	case err != nil || by.Kind != kind || by.Verify(message, signature) != nil:
		return Key{}, reason.New(reason.PortingNotSigned, "")
	case r.Version != p.Version || r.Phone != p.Phone || s.cfg.now().Unix() >= r.Expires:
		return Key{}, reason.New(reason.PortingOutdated, "")
	case p.Status != login.Active:
		return Key{}, reason.New(reason.PersonSuspended, "")
	case by.CoolingOff(s.cfg.now()):
		return Key{}, reason.New(reason.KeyCoolingOff, "the key can sign a porting request from %s",
			time.Unix(by.CoolingOffUntil, 0).UTC().Format(time.RFC3339))
	case kind == login.Card &&
		slices.ContainsFunc(p.Keys, func(k Key) bool { return k.Kind == login.Passkey && !k.CoolingOff(s.cfg.now()) }):
		// Porting ends all other keys, and a card cannot remove such a passkey at once.
		return Key{}, reason.New(reason.PortingNotSigned,
			"the person has a passkey, so they must port with a porting link or remove it first")
	case r.NewCard == nil && r.NewPasskey == nil:
		return *by, nil
	}
	key := Key{AddedAt: s.cfg.now(), BeganByText: p.beganByText()}
	if r.NewPasskey != nil {
		key.Key = *r.NewPasskey
	} else {
		key.Key, err = (&NewKey{Card: r.NewCard}).key(p.Phone)
		if err != nil {
			return Key{}, err
		}
	}
	key.Endorsements, err = s.keys.endorse(p, key.Key, login.Endorsement{
		By:        r.Key,
		Version:   r.Version,
		Signature: r.Endorsement,
	})
	return key, err
}

// PortOut releases a subscriber to the operator r.To, and returns their stored record for that operator's PortIn. The
// caller must have authenticated r.To. The person stays a subscriber until the other operator takes over, and Run then
// deletes their data. Repeating the call is safe.
func (s *Service) PortOut(ctx context.Context, r *Porting) (record []byte, err error) {
	p, err := s.Get(ctx, r.DID)
	if err != nil {
		return nil, err
	}
	if _, err := s.checkPorting(p, r); err != nil {
		return nil, err
	}
	_, err = s.cfg.DB.ExecContext(ctx, `INSERT INTO person_departures (did, version) VALUES ($1, $2)
		ON CONFLICT (did) DO UPDATE SET version = excluded.version WHERE excluded.version > person_departures.version`,
		p.DID, int64(p.Version))
	if err != nil {
		return nil, fmt.Errorf("storing the departure: %w", err)
	}
	call := personCall("port_out", idOf(p.DID))
	call.Work = portingWork
	call.Arguments["version"] = p.Version
	call.Arguments["to"] = r.To
	call.Arguments["expires"] = r.Expires
	if err := registry.One(s.cfg.Ledger.Call(ctx, call)); err != nil {
		return nil, portingError(err)
	}
	return p.encoded, nil
}

func portingError(err error) error {
	if registry.Refused(err, refusedChanged) || registry.Refused(err, refusedNotReleased) {
		return reason.New(reason.PortingOutdated, "")
	}
	return fmt.Errorf("publishing the porting: %w", err)
}

// A Fetch returns the result of PortOut at the operator with this name.
type Fetch func(operator string) ([]byte, error)

// PortIn makes another operator's subscriber one of this operator's, and returns them. Repeating the call is safe.
//
// The person keeps their DID and number, and the claims that WithoutAccountNames leaves. They keep all claims if their
// operator is among the trusted ones. They have one key afterwards, and no groups, pseudonyms or consents.
func (s *Service) PortIn(ctx context.Context, r *Porting, trusted []string, fetch Fetch) (*Person, error) {
	if r.To != s.cfg.Ledger.Operator() {
		return nil, reason.New(reason.PortingElsewhere, "it is for %.64q, and this is %s",
			r.To, s.cfg.Ledger.Operator())
	}
	if r.NewPasskey != nil && r.Registered == nil {
		return nil, reason.New(reason.BadPersonData,
			"this operator has not registered the new passkey; send the person a porting link")
	}
	if err := s.cfg.Ledger.Refresh(ctx); err != nil {
		return nil, err
	}
	if err := s.departures.settle(ctx); err != nil { // The person may have left this operator a moment ago.
		return nil, err
	}
	entry, err := s.Entry(r.DID)
	if err != nil {
		return nil, err
	}
	if entry.Operator != r.To {
		if err := s.takeOver(ctx, r, entry, slices.Contains(trusted, entry.Operator), fetch); err != nil {
			return nil, err
		}
	}
	p, err := s.Get(ctx, r.DID)
	if err != nil {
		return nil, err
	}
	if p.Porting == nil || !bytes.Equal(p.Porting.Message(), r.Message()) {
		return nil, reason.New(reason.PortingOutdated, "the person is a subscriber of %s already", r.To)
	}
	// If the person has used this operator's apps as a visitor, erasure must now cover their pairwise secret.
	_, err = s.cfg.DB.ExecContext(ctx, `UPDATE oidc_subjects SET person = did WHERE did = $1`, r.DID)
	return p, store.Wrap("storing the ported person", err)
}

// takeOver fetches and checks a person's record, stores its successor, and publishes that.
func (s *Service) takeOver(ctx context.Context, r *Porting, entry *login.PersonEntry, trusted bool, fetch Fetch) error {
	if holder, err := s.DID(ctx, r.Phone); err == nil && holder != r.DID {
		return reason.New(reason.PhoneTaken, "")
	}
	encoded, err := fetch(entry.Operator)
	if err != nil {
		return err
	}
	p, err := unseal(r.DID, encoded, entry)
	if err != nil {
		return err
	}
	key, err := s.checkPorting(p, r)
	if err != nil {
		return err
	}
	if !trusted {
		p.Claims = WithoutAccountNames(p.Claims)
	}
	next := Record{Version: p.Version + 1, Phone: p.Phone, Claims: p.Claims, Keys: []Key{key},
		KeyChangedAt: s.cfg.now(), SIMChangedAt: s.cfg.now(), Porting: r}
	ctx = audittrail.InChange(ctx)
	commitment, err := s.stageArrival(ctx, r.DID, next)
	if err != nil {
		return fmt.Errorf("storing the record: %w", err)
	}
	call := personCall("port_in", idOf(r.DID))
	call.Work = portingWork
	call.Arguments["version"] = next.Version
	call.Arguments["commitment"] = commitment
	refusals, err := s.cfg.Ledger.Call(ctx, call)
	if err != nil { // The call may still succeed, so the record stays.
		return portingError(err)
	}
	if refusals[0] != nil {
		err = errors.Join(portingError(refusals[0]), s.unstageArrival(ctx, r.DID, commitment))
	}
	change := keyChange(r.DID, "key.port-in", next.Version)
	change.Result = audittrail.ResultOf(err)
	trailErr := s.cfg.Trail.Write(ctx, change) // The trail records a refusal too.
	if err != nil {
		return err
	}
	return trailErr
}

// stageArrival stores the first record of a ported person, and returns its commitment.
func (s *Service) stageArrival(ctx context.Context, did string, r Record) (commitment []byte, err error) {
	err = store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO persons (did, phone) VALUES ($1, $2) ON CONFLICT (did) DO NOTHING`,
			did, r.Phone)
		if err != nil {
			return err
		}
		if err := indexKey(ctx, tx, did, r.Keys[0].ID(), r.Porting.Registered); err != nil {
			return err
		}
		s.cfg.Trail.Record(tx, keyChange(did, "key.port-in", r.Version))
		indexNames(tx, did, r.Claims)
		commitment, err = storeRecord(ctx, tx, did, r)
		return err
	})
	return commitment, err
}

// unstageArrival deletes a record that the ledger has refused. The person stays if a concurrent request has stored
// another record.
func (s *Service) unstageArrival(ctx context.Context, did string, commitment []byte) error {
	return store.Transact(ctx, s.cfg.DB, func(tx *store.Tx) error {
		_, err := tx.ExecContext(ctx, `DELETE FROM person_records WHERE did = $1 AND commitment = $2`, did, commitment)
		if err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx,
			`DELETE FROM persons WHERE did = $1 AND did NOT IN (SELECT did FROM person_records WHERE did = $1)`,
			did)
		return err
	})
}
