// Package person keeps an operator's subscribers: their attributes, login keys, pseudonyms and consent receipts.
//
// The operator's database holds the data, and the ledger holds a salted commitment to it. Every read checks one against
// the other, so a change to the database alone makes a person unusable instead of giving someone else access. For the
// same reason, the service never publishes a commitment that it found in the database. It stores a new record, commits
// to it within the same request, and afterwards reads whichever record the ledger names.
//
// Suspensions, erasures and withdrawals take effect in the database first, and are retried until the ledger has them.
//
// A Service has the operations, and builds them from parts. A recordReader checks records against the ledger, a
// withdrawalQueue retries withdrawals, a notifier announces changes, and a suspender ends logins. On top of these, a
// keyEditor publishes changes of keys, a changeApplier applies the operator's reports, and departures ends portings.
//
// When the operator moves to another ledger, moving.go derives each new record from the old one, after it has verified
// that against the old ledger.
package person

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/quorate-pki/quorate/daemon"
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
	DB     *store.DB // from servicedb.Open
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

// now returns the time as records store it.
func (c *Config) now() time.Time { return c.Now().UTC().Truncate(time.Second) }

// did returns the DID of the person with this id.
func (c *Config) did(id string) string { return "did:quorate:" + c.Consortium + ":person:" + id }

// A Service manages the subscribers of one operator. It is safe for concurrent use, and several instances may share a
// PostgreSQL database.
type Service struct {
	cfg   Config
	reads *store.Statements // for the queries of every login

	// Each part uses only the parts before it.
	records     *recordReader
	withdrawals *withdrawalQueue
	notifier    *notifier
	suspender   *suspender
	keys        *keyEditor
	changes     *changeApplier
	departures  *departures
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
	s := &Service{cfg: cfg, reads: store.NewStatements(cfg.DB)}
	s.records = &recordReader{cfg: &s.cfg, reads: s.reads}
	s.withdrawals = &withdrawalQueue{cfg: &s.cfg}
	s.notifier = &notifier{cfg: &s.cfg, reads: s.reads}
	s.suspender = &suspender{cfg: &s.cfg}
	s.keys = &keyEditor{cfg: &s.cfg, records: s.records, notifier: s.notifier, suspender: s.suspender}
	s.changes = &changeApplier{cfg: &s.cfg, reads: s.reads, records: s.records, withdrawals: s.withdrawals,
		notifier: s.notifier, suspender: s.suspender}
	s.departures = &departures{cfg: &s.cfg, records: s.records, withdrawals: s.withdrawals, notifier: s.notifier,
		suspender: s.suspender}
	return s, nil
}

// Entry returns what the ledger holds about any operator's subscriber, from the verified local copy. A DID that was
// never enrolled, or that names another consortium, gives reason.UnknownPerson.
func (s *Service) Entry(did string) (*login.PersonEntry, error) {
	return s.records.entry(did)
}

// Get returns one of the operator's subscribers, who may be suspended. It fails with reason.UnknownPerson,
// reason.RecordMismatch or reason.RegistryStale. It sends a request to the ledger only after a mismatch.
func (s *Service) Get(ctx context.Context, did string) (*Person, error) {
	return s.records.get(ctx, did)
}

// DID returns the DID that the database has for a phone number, without checking it against the ledger.
func (s *Service) DID(ctx context.Context, phone string) (did string, err error) {
	return s.records.didOf(ctx, phone)
}

// Groups returns the sorted groups of a subscriber. The list is empty, but not nil, if there are none.
//
// An account that began by text message has none. An admin cannot add one to it, but could do so at the very moment at
// which the account gets its first key.
func (s *Service) Groups(ctx context.Context, did string) ([]string, error) {
	groups, err := s.records.groups(ctx, did)
	if err != nil {
		return groups, err
	}
	if len(groups) == 0 {
		return groups, nil
	}
	p, err := s.Get(ctx, did)
	if err != nil {
		return []string{}, err
	}
	if p.beganByText() {
		return []string{}, nil
	}
	return groups, nil
}

// ByPhone is like Get, but finds the person by their number in E.164 form.
func (s *Service) ByPhone(ctx context.Context, phone string) (*Person, error) {
	did, err := s.DID(ctx, phone)
	if err != nil {
		return nil, err
	}
	p, err := s.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	if p.Phone != phone {
		return nil, reason.New(reason.RecordMismatch, "")
	}
	return p, nil
}

// ByKey is like Get, but finds the person by the id of one of their login keys.
func (s *Service) ByKey(ctx context.Context, keyID string) (*Person, error) {
	var did string
	err := s.reads.QueryRowContext(ctx, `SELECT did FROM person_keys WHERE id = $1 AND contract IS NULL`,
		keyID).Scan(&did)
	if err != nil {
		return nil, lookupError(err)
	}
	p, err := s.Get(ctx, did)
	if err != nil {
		return nil, err
	}
	if p.Key(keyID) == nil {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	return p, nil
}

// Run deletes the subscribers who have moved to another operator or whose erasure is due, and retries the withdrawals
// that have not reached the ledger, until ctx ends. It also removes the keys that are due.
func (s *Service) Run(ctx context.Context) {
	daemon.Every(ctx, s.cfg.Logger, "send withdrawals to the ledger", retryInterval, s.Maintain)
}

// Maintain does one round of Run's work. The jobs are independent, so each runs even if another fails.
func (s *Service) Maintain(ctx context.Context) error {
	return errors.Join(s.departures.settle(ctx), s.eraseDue(ctx), s.withdrawals.flush(ctx), s.RemoveDueKeys(ctx),
		store.FinishScrub(ctx, s.cfg.DB))
}

// idOf returns the id in a DID that is known to be well formed.
func idOf(did string) string {
	id, _ := login.PersonID(did)
	return id
}

func is(err error, code reason.Code) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == code
}

// personCall returns a call of a command of the persons contract that takes only an id.
func personCall(command, id string) registry.Call {
	return registry.Call{Contract: login.PersonsContract, Command: command, Arguments: map[string]any{"id": id}}
}
