package person

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// LinkLifetime is how long a passkey link works.
const LinkLifetime = 24 * time.Hour

// A Link lets its holder add one passkey without an existing key. It is part of the committed record, so nobody can
// create or revive one by changing the database. The next change of keys removes it.
type Link struct {
	Hash    []byte    `json:"hash"` // SHA-256 of the token
	Expires time.Time `json:"expires"`
	// Suspended is set if the person was suspended when the link was made. No other link works during a suspension.
	Suspended bool `json:"suspended,omitempty"`
}

// NewLink replaces a person's link, and returns the secret token of the new one and its expiry.
func (s *Service) NewLink(ctx context.Context, did string) (token string, expires time.Time, err error) {
	p, err := s.Get(ctx, did)
	if err != nil {
		return "", expires, err
	}
	summary, err := s.Summary(ctx, did)
	if err != nil {
		return "", expires, err
	}
	if !summary.EraseAt.IsZero() {
		return "", expires, reason.New(reason.ErasurePending, "")
	}
	if len(p.Keys) == login.MaxKeys {
		return "", expires, reason.New(reason.PersonKeyLimit, "remove a key first")
	}
	token = idOf(did) + "-" + rand.Text()
	hash := sha256.Sum256([]byte(token))
	next := p.Record
	next.Link = &Link{Hash: hash[:], Expires: s.cfg.now().Add(LinkLifetime), Suspended: p.Status != login.Active}
	if _, err := s.keys.publish(ctx, p, next, "key.invite"); err != nil {
		return "", expires, err
	}
	return token, next.Link.Expires, nil
}

// ByLink is like Get, but finds the person by the token of their link. A token that is wrong, used or expired gives
// reason.UnknownPerson.
func (s *Service) ByLink(ctx context.Context, token string) (*Person, error) {
	refusal := reason.New(reason.UnknownPerson, "the link is wrong, used or expired")
	id, _, _ := strings.Cut(token, "-")
	if !login.ValidID(id) {
		return nil, refusal
	}
	p, err := s.Get(ctx, s.cfg.did(id))
	if err != nil && !is(err, reason.UnknownPerson) {
		return nil, err
	}
	hash := sha256.Sum256([]byte(token))
	if err != nil || p.Link == nil || subtle.ConstantTimeCompare(p.Link.Hash, hash[:]) != 1 ||
		!s.cfg.now().Before(p.Link.Expires) {
		return nil, refusal
	}
	if p.Status != login.Active && !p.Link.Suspended {
		return nil, reason.New(reason.PersonSuspended, "")
	}
	return p, nil
}

// UseLink adds a passkey, and ends the link. Of several concurrent calls, only one succeeds. A person's first key has
// no cooling-off period, because there is no earlier key whose owner could object.
func (s *Service) UseLink(ctx context.Context, token string, passkey *Passkey) (*Person, error) {
	p, err := s.ByLink(ctx, token)
	if err != nil {
		return nil, err
	}
	return s.keys.add(audittrail.WithActor(ctx, "passkey-link"), p, NewKey{Passkey: passkey, trusted: !p.everHadKey()})
}
