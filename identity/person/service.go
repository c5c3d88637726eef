// Package person keeps an operator's subscribers: their attributes, login keys, pseudonyms and consent receipts.
//
// The operator's database holds the data, and the ledger holds a salted commitment to it. Every read checks one against
// the other, so a change to the database alone makes a person unusable instead of giving someone else access. For the
// same reason, the service never publishes a commitment that it found in the database. It stores a new record, commits
// to it within the same request, and afterwards reads whichever record the ledger names.
//
// Suspensions, erasures and withdrawals take effect in the database first, and are retried until the ledger has them.
package person

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Refusal codes of the persons contract.
const (
	refusedIDTaken       = 3
	refusedUnknownPerson = 4
	refusedOtherOperator = 5
	refusedChanged       = 6
	refusedNotReleased   = 7
)

// DefaultCoolingOff is the default of Config.CoolingOff.
const DefaultCoolingOff = 72 * time.Hour

// Config configures a Service.
type Config struct {
	DB     *sql.DB // from servicedb.Open
	Ledger registry.Ledger
	// Consortium is the consortium's part of a DID: did:quorate:<Consortium>:person:<id>.
	Consortium string
	// CoolingOff is how long a key that no existing key endorsed is less trusted. The default is DefaultCoolingOff.
	CoolingOff time.Duration
	Trail      *audittrail.Trail // records every change of a person's keys; may be nil
	Webhook    *callout.Webhook  // announces every change of a person's keys; may be nil
	Logger     *slog.Logger      // may be nil
	Now        func() time.Time  // the default is time.Now
}

// A Service manages the subscribers of one operator. It is safe for concurrent use, and several instances may share a
// PostgreSQL database.
type Service struct {
	cfg      Config
	reads    *store.Statements // for the queries of every login
	flushing sync.Mutex        // held while withdrawals are sent

	onSignOut atomic.Pointer[SignOut]
}

// New returns a service. The caller should also start Run.
func New(cfg Config) (*Service, error) {
	if cfg.DB == nil || cfg.Ledger == nil || cfg.Consortium == "" {
		return nil, errors.New("the person service needs a database, a ledger and the consortium's name")
	}
	cfg.CoolingOff = cmp.Or(cfg.CoolingOff, DefaultCoolingOff)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Service{cfg: cfg, reads: store.NewStatements(cfg.DB)}, nil
}

func (s *Service) now() time.Time { return s.cfg.Now().UTC().Truncate(time.Second) }

// Entry returns what the ledger holds about any operator's subscriber, from the verified local copy. A DID that was
// never enrolled, or that names another consortium, gives reason.UnknownPerson.
func (s *Service) Entry(did string) (*login.PersonEntry, error) {
	id, err := login.PersonID(did)
	if err != nil {
		return nil, err
	}
	if did != s.did(id) {
		return nil, reason.New(reason.UnknownPerson, "the DID belongs to another consortium")
	}
	value, err := s.cfg.Ledger.Get(login.PersonsContract, login.PersonPrefix+id)
	if err != nil {
		return nil, err
	}
	return login.ParsePersonEntry(value)
}

func (s *Service) did(id string) string { return "did:quorate:" + s.cfg.Consortium + ":person:" + id }

// idOf returns the id in a DID that is known to be well formed.
func idOf(did string) string {
	id, _ := login.PersonID(did)
	return id
}

// Get returns one of the operator's subscribers, who may be suspended. It fails with reason.UnknownPerson,
// reason.RecordMismatch or reason.RegistryStale. It sends a request to the ledger only after a mismatch.
func (s *Service) Get(ctx context.Context, did string) (*Person, error) {
	p, err := s.read(ctx, did)
	if !is(err, reason.RecordMismatch) {
		return p, err
	}
	// Another request or instance may have changed the person a moment ago.
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if s.cfg.Ledger.Refresh(ctx) == nil {
		p, err = s.read(ctx, did)
	}
	if is(err, reason.RecordMismatch) {
		s.cfg.Logger.Error("a person's record does not match the ledger", "did", did)
	}
	return p, err
}

func (s *Service) read(ctx context.Context, did string) (*Person, error) {
	entry, err := s.Entry(did)
	if err != nil {
		return nil, err
	}
	if entry.Status == login.Erased || entry.Operator != s.cfg.Ledger.Operator() {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	var suspended int64
	var encoded []byte
	err = s.reads.QueryRowContext(ctx, `SELECT p.suspended, r.body FROM persons p
		LEFT JOIN person_records r ON r.did = p.did AND r.commitment = $2 WHERE p.did = $1`, did, entry.Commitment).Scan(&suspended, &encoded)
	if err != nil {
		return nil, lookupError(err)
	}
	p, err := unseal(did, encoded, entry)
	if err == nil && suspended != 0 {
		p.Status = login.Suspended
	}
	return p, err
}

// active is Get for a person who must not be suspended.
func (s *Service) active(ctx context.Context, did string) (*Person, error) {
	p, err := s.Get(ctx, did)
	if err == nil && p.Status != login.Active {
		return nil, reason.New(reason.PersonSuspended, "")
	}
	return p, err
}

// ByPhone is like Get, but finds the person by their number in E.164 form.
func (s *Service) ByPhone(ctx context.Context, phone string) (*Person, error) {
	did, err := s.DID(ctx, phone)
	if err != nil {
		return nil, err
	}
	p, err := s.Get(ctx, did)
	if err == nil && p.Phone != phone {
		return nil, reason.New(reason.RecordMismatch, "")
	}
	return p, err
}

// DID returns the DID that the database has for a phone number, without checking it against the ledger.
func (s *Service) DID(ctx context.Context, phone string) (did string, err error) {
	if !phonePattern.MatchString(phone) {
		return "", reason.New(reason.UnknownPerson, "a phone number is + and 7 to 15 digits (E.164)")
	}
	err = s.reads.QueryRowContext(ctx, `SELECT did FROM persons WHERE phone = $1`, phone).Scan(&did)
	return did, lookupError(err)
}

// ByKey is like Get, but finds the person by the id of one of their login keys.
func (s *Service) ByKey(ctx context.Context, keyID string) (*Person, error) {
	var did string
	err := s.reads.QueryRowContext(ctx, `SELECT did FROM person_keys WHERE id = $1 AND contract IS NULL`, keyID).Scan(&did)
	if err != nil {
		return nil, lookupError(err)
	}
	p, err := s.Get(ctx, did)
	if err == nil && p.Key(keyID) == nil {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	return p, err
}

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
	if err := signed.Verify(s.now()); err != nil {
		return nil, err
	}
	p, err := s.active(ctx, did)
	if err != nil {
		return nil, err
	}
	key, err := p.match(signed.Key)
	if err == nil {
		err = p.CheckSignIn(key, s.now())
	}
	if err != nil {
		return nil, err
	}
	return &Authentication{Person: p, Key: key, CoolingOff: key.CoolingOff(s.now()), Signed: signed}, nil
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

func is(err error, code reason.Code) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == code
}

// lookupError turns a missing row into reason.UnknownPerson.
func lookupError(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return reason.New(reason.UnknownPerson, "")
	}
	return err
}

// personCall returns a call of a command of the persons contract that takes only an id.
func personCall(command, id string) registry.Call {
	return registry.Call{Contract: login.PersonsContract, Command: command, Arguments: map[string]any{"id": id}}
}
