// Package match lets an operator check phone numbers against other operators' blocklists and subscribers, without
// revealing the numbers.
//
// Each operator holds a secret key for an oblivious pseudorandom function (RFC 9497, ristretto255-SHA512, base mode).
// It gives the others a list of tags, which are the function's outputs for its numbers. To check a number, an operator
// has the list's owner evaluate the blinded number, and then looks the result up in its own copy of the list. A daily
// quota on blinded elements keeps it from trying all numbers.
//
// Operators talk over mutual TLS. The ledger has their URLs, their TLS keys and the daily counts, but no tags.
//
// Each row caches its tags, so a rebuild of the list computes only the new ones, and resumes after a restart. The
// finished list and the quotas are in SQL, so all instances agree.
package match

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/reason"
)

// Contract is the name under which the contract is deployed.
const Contract = "match"

const (
	callWork      = 20_000          // the work limit of a call of the contract
	ledgerTimeout = 5 * time.Second // for a request to the nodes that the service can do without
	operatorsAge  = time.Minute     // how long the list of active operators is reused
)

// Config configures a Service.
type Config struct {
	DB      *store.DB       // from servicedb.Open; it must be the database of Persons
	Secrets *secrets.Store  // for DB
	Ledger  registry.Ledger // its local copy must include Contract
	Persons *person.Service
	// Operators returns the short names of the active operators.
	Operators func(context.Context) ([]string, error)
	// URL is the https base URL of the listener that serves Handler, and Root returns that listener's current root.
	URL  string
	Root func() *x509.Certificate
	// Outbound says where the other operators' URLs may lead.
	Outbound outbound.Policy
	// OnFailure, which may be nil, is called with the name of another operator after a request to it has failed.
	OnFailure func(operator string)
	// MaxEntries limits the list of each other operator, which stays in memory. The default is 4,000,000, or 96 MB.
	MaxEntries int64
	Logger     *slog.Logger     // may be nil
	Now        func() time.Time // the default is time.Now
}

// A Service is one operator's side of the exchange. It does nothing until Join is called. It is safe for concurrent
// use, and several instances may share a database.
type Service struct {
	cfg     Config
	numbers *numbers.Service
	wake    chan struct{}          // tells Run that a build was requested
	failure atomic.Pointer[string] // why this instance's last build failed

	operators struct {
		sync.Mutex
		names []string
		read  time.Time
	}
	served struct { // the list that this instance last sent
		sync.Mutex
		digest string
		list   tagList
	}
	peers struct {
		sync.Mutex
		byName map[string]*peer
	}
}

// New returns a service. The caller should also start Run.
func New(cfg Config) *Service {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.MaxEntries = cmp.Or(cfg.MaxEntries, 4_000_000)
	s := &Service{cfg: cfg, wake: make(chan struct{}, 1)}
	s.numbers = numbers.New(numbers.Config{DB: cfg.DB, Secrets: cfg.Secrets, Ledger: cfg.Ledger, Now: cfg.Now})
	s.peers.byName = map[string]*peer{}
	return s
}

// Join makes the operator take part. Run then builds its first list and announces it on the ledger.
func (s *Service) Join(ctx context.Context) error {
	err := s.storeNewClientKey(ctx,
		`INSERT INTO match_membership (id, client_key) VALUES (1, $1) ON CONFLICT DO NOTHING`)
	if err != nil {
		return err
	}
	return s.Publish(ctx)
}

// storeNewClientKey runs a statement whose argument is a new, encrypted seed.
func (s *Service) storeNewClientKey(ctx context.Context, statement string) error {
	seed, err := s.cfg.Secrets.Encrypt(ctx, s.cfg.DB, "match_membership.client_key", 1, newSeed())
	if err != nil {
		return err
	}
	_, err = s.cfg.DB.ExecContext(ctx, statement, seed)
	return err
}

// ReplaceKeys replaces the client key, here and on the ledger, and calls Rotate. It does nothing unless the operator
// has joined.
func (s *Service) ReplaceKeys(ctx context.Context) error {
	if err := s.storeNewClientKey(ctx, `UPDATE match_membership SET client_key = $1`); err != nil {
		return err
	}
	rotateErr := s.Rotate(ctx)
	if isCode(rotateErr, reason.NotMatching) {
		return nil
	}
	// The old client key may be stolen, so the ledger must get the new one even if the rotation has failed.
	announceErr := s.announce(ctx)
	if rotateErr != nil {
		return rotateErr
	}
	if !isCode(announceErr, reason.NotMatching) {
		return announceErr
	}
	return nil
}

// Leave deletes the operator's keys and tag list, and removes it from the contract. The blocklist and the quotas stay.
// After a failure, repeat the call.
func (s *Service) Leave(ctx context.Context) error {
	if err := s.reportUsage(ctx); err != nil {
		s.cfg.Logger.Warn("cannot report the last query counts to the ledger", "error", err)
	}
	for _, table := range []string{"match_membership", "match_subscribers"} {
		if _, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM `+table); err != nil {
			return fmt.Errorf("recording the departure: %w", err)
		}
	}
	return s.call(ctx, "leave", map[string]any{})
}

// Publish asks Run to build the list and report the counts now. Status tells when that is done.
func (s *Service) Publish(ctx context.Context) error {
	joined, err := store.Affected(s.cfg.DB.ExecContext(ctx, `UPDATE match_membership SET requested = requested + 1`))
	if err != nil {
		return fmt.Errorf("requesting a new tag list: %w", err)
	}
	if joined == 0 {
		return s.notJoined()
	}
	s.failure.Store(nil)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return nil
}

// AfterUniting makes the next Run announce the operator on its new ledger, if it has joined.
func AfterUniting(tx *store.Tx) { tx.Change(`UPDATE match_membership SET requested = requested + 1`) }

// Rotate generates a new OPRF key and calls Publish. The old key keeps answering until the new list is complete.
func (s *Service) Rotate(ctx context.Context) error {
	if _, err := s.membership(ctx); err != nil {
		return err
	}
	if _, err := s.currentKey(ctx, true); err != nil {
		return err
	}
	return s.Publish(ctx)
}

// A Status describes an operator's side of the exchange.
type Status struct {
	Joined     bool      `json:"joined"`
	Pending    bool      `json:"pending"`           // whether a requested build has yet to finish
	Failure    string    `json:"failure,omitempty"` // why the last build failed
	Entries    int64     `json:"entries"`           // in the tag list
	BuiltAt    time.Time `json:"built_at,omitzero"`
	KeyCreated time.Time `json:"key_created,omitzero"` // of the tag list
	Usage      []Usage   `json:"usage"`                // of today, for each other operator
}

// Status returns the current status.
func (s *Service) Status(ctx context.Context) (status Status, err error) {
	m, err := s.membership(ctx)
	if isCode(err, reason.NotMatching) {
		return status, nil
	}
	if err != nil {
		return status, err
	}
	status.Joined = true
	status.Pending = m.requested > m.completed
	if failure := s.failure.Load(); failure != nil {
		status.Failure = *failure
	}
	head, err := s.listHead(ctx)
	if err != nil {
		return status, err
	}
	if head.version > 0 {
		status.Entries = head.size
		status.KeyCreated = time.UnixMilli(head.epoch).UTC()
	}
	if m.builtAt > 0 {
		status.BuiltAt = time.UnixMilli(m.builtAt).UTC()
	}
	status.Usage, err = s.usage(ctx)
	return status, err
}

// A membership is the row of match_membership.
type membership struct {
	seed, encrypted               []byte
	requested, completed, builtAt int64
}

func (m membership) clientKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(m.seed) }

// membership returns reason.NotMatching unless the operator has joined.
func (s *Service) membership(ctx context.Context) (m membership, err error) {
	err = s.cfg.DB.QueryRowContext(ctx, `SELECT client_key, requested, completed, built_at FROM match_membership`).
		Scan(&m.encrypted, &m.requested, &m.completed, &m.builtAt)
	if errors.Is(err, sql.ErrNoRows) {
		return m, s.notJoined()
	}
	if err != nil {
		return m, err
	}
	m.seed, err = s.cfg.Secrets.Decrypt("match_membership.client_key", 1, m.encrypted)
	return m, err
}

func (s *Service) notJoined() error {
	return reason.New(reason.NotMatching, "%s has not joined", s.cfg.Ledger.Operator())
}

// A member is an operator's record in the contract.
type member struct {
	URL  string `json:"url"`
	Root []byte `json:"root"` // DER
	Key  []byte `json:"key"`  // Ed25519
}

func (m *member) equal(other *member) bool {
	return other != nil && m.URL == other.URL && bytes.Equal(m.Root, other.Root) && bytes.Equal(m.Key, other.Key)
}

// member returns an operator's record from the local copy of the ledger, or nil.
func (s *Service) member(name string) (*member, error) {
	value, err := s.cfg.Ledger.Get(Contract, "member/"+name)
	if err != nil {
		return nil, err
	}
	if len(value) == 0 {
		return nil, nil
	}
	var m *member
	if err := cbor.Unmarshal(value, &m); err != nil {
		return nil, fmt.Errorf("decoding the record of %s: %w", name, err)
	}
	return m, nil
}

// announce publishes the operator's record, unless the ledger has it already.
func (s *Service) announce(ctx context.Context) error {
	m, err := s.membership(ctx)
	if err != nil {
		return err
	}
	own := &member{URL: s.cfg.URL, Root: s.cfg.Root().Raw, Key: m.clientKey().Public().(ed25519.PublicKey)}
	old, err := s.member(s.cfg.Ledger.Operator())
	if err != nil {
		return err
	}
	if own.equal(old) {
		return nil
	}
	return s.call(ctx, "join", map[string]any{"url": own.URL, "root": own.Root, "key": own.Key})
}

func (s *Service) call(ctx context.Context, command string, arguments map[string]any) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return registry.One(s.cfg.Ledger.Call(ctx, registry.Call{
		Contract:  Contract,
		Command:   command,
		Arguments: arguments,
		Work:      callWork,
	}))
}

// refreshLedger tries to update the local copy, so that it has an operator that joined a moment ago.
func (s *Service) refreshLedger(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	_ = s.cfg.Ledger.Refresh(ctx) // The copy stays usable until Get reports that it is too old.
}

// otherOperators returns the other active operators. While no node answers, it returns the last known ones.
func (s *Service) otherOperators(ctx context.Context) ([]string, error) {
	cache := &s.operators
	cache.Lock()
	defer cache.Unlock()
	if now := s.cfg.Now(); now.Sub(cache.read) >= operatorsAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ledgerTimeout)
		defer cancel()
		names, err := s.cfg.Operators(ctx)
		if err == nil {
			cache.names = slices.DeleteFunc(names, func(name string) bool { return name == s.cfg.Ledger.Operator() })
		} else if cache.read.IsZero() {
			return nil, reason.New(reason.LedgerUnavailable, "cannot list the operators")
		}
		cache.read = now
	}
	return cache.names, nil
}

func newSeed() []byte {
	seed := make([]byte, 32)
	rand.Read(seed)
	return seed
}

func isCode(err error, code reason.Code) bool {
	c, ok := reason.CodeOf(err)
	return ok && c == code
}
