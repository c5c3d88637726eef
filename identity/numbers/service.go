package numbers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Contract is the name of the standard contract. Its key RangePrefix+PREFIX has the short name of that range's holder.
const (
	Contract    = "numbers"
	RangePrefix = "range/"
	keyPrefix   = "key/"
	countPrefix = "count/"
)

// Config configures a Service. All fields are required.
type Config struct {
	DB      *store.DB       // from servicedb.Open, with the operator's subscribers
	Secrets *secrets.Store  // for DB
	Ledger  registry.Ledger // its local copy must include Contract and login.PersonsContract
	Now     func() time.Time
}

// A Service is one operator's knowledge of numbers. All its state is in the database and on the ledger, so any number
// of them can work side by side.
type Service struct {
	cfg   Config
	self  string
	reads *store.Statements
}

// New returns a service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, self: cfg.Ledger.Operator(), reads: store.NewStatements(cfg.DB)}
}

// Refused reports whether err is one of the two refusals of Decide, as opposed to a failure to decide.
func Refused(err error) bool {
	code, _ := reason.CodeOf(err)
	return code == reason.NumberNotHeld || code == reason.BadNumberStatement
}

// get decodes a value of the contract. An absent value is zero.
func get[T any](l registry.Ledger, key string) (v T, err error) {
	value, err := l.Get(Contract, key)
	if err != nil {
		return v, err
	}
	if value == nil {
		return v, nil
	}
	err = cbor.Unmarshal(value, &v)
	return v, err
}

func (s *Service) holderOf(prefix string) (string, error) {
	return get[string](s.cfg.Ledger, RangePrefix+prefix)
}

// HoldsRange reports whether the members have granted an operator any range. It sends no request.
func (s *Service) HoldsRange(operator string) (bool, error) {
	count, err := get[int64](s.cfg.Ledger, countPrefix+operator)
	return count > 0, err
}

// RecordRanges brings the contract's copy of the ranges up to date. The list comes from a node and is only a hint,
// because the contract checks every change.
func (s *Service) RecordRanges(
	ctx context.Context, namespaces []client.Namespace, organisations []client.Organisation,
) error {
	names := map[ledger.OrgID]string{}
	holders := map[string]string{}
	for _, o := range organisations {
		names[o.ID] = o.Name
	}
	for _, n := range namespaces {
		if n.Type == ledger.NamespaceE164 && holders[n.Value] == "" {
			holders[n.Value] = ""
			if n.Ended == 0 {
				holders[n.Value] = names[n.Owner]
			}
		}
	}
	var calls []registry.Call
	for prefix, holder := range holders {
		if recorded, err := s.holderOf(prefix); err != nil {
			return err
		} else if recorded != holder {
			calls = append(calls, registry.Call{Contract: Contract, Command: "record", Work: 4 * registry.DefaultWork,
				Arguments: map[string]any{"prefix": prefix, "holder": holder}})
		}
	}
	if len(calls) == 0 {
		return nil
	}
	refusals, err := s.cfg.Ledger.Call(ctx, calls...)
	if err != nil {
		return err
	}
	return errors.Join(refusals...)
}

// home returns the operator that serves a person, or "" if the person is unknown or erased.
func (s *Service) home(did string) (string, error) {
	id, err := login.PersonID(did)
	if err != nil {
		return "", nil
	}
	value, err := s.cfg.Ledger.Get(login.PersonsContract, login.PersonPrefix+id)
	if err != nil {
		return "", err
	}
	if value == nil {
		return "", nil
	}
	entry, err := login.ParsePersonEntry(value)
	if err != nil {
		return "", err
	}
	if entry.Status == login.Erased {
		return "", nil
	}
	return entry.Operator, nil
}

// A state is everything that the operator knows about one number.
type state struct {
	Facts
	row Statement // from ported_numbers; its Number is empty if there is none
	// the operator that serves the row's person now, or else the row's recipient; empty if the row is void
	with string
}

const columns = `n.phone, n.did, n.salt, n.holder, n.recipient, n.expires, n.signature`

func (s *Statement) fields() []any {
	return []any{&s.Number, &s.DID, &s.Salt, &s.Holder, &s.Recipient, &s.Expires, &s.Signature}
}

func (s *Service) read(ctx context.Context, number string) (st state, err error) {
	if st.Holder, err = FindHolder(number, s.holderOf); err != nil {
		return st, err
	}
	if err = s.readOwners(ctx, number, &st.Facts); err != nil {
		return st, err
	}
	found, err := store.Found(s.reads.QueryRowContext(ctx, `SELECT `+columns+` FROM ported_numbers n WHERE phone = $1`,
		number), st.row.fields()...)
	if err != nil {
		return st, err
	}
	// The holder's own record never expires. Another holder's statement counts until it expires or the range moves.
	if found && (st.Holder == s.self || st.row.Holder == st.Holder && s.cfg.Now().Unix() < st.row.Expires) {
		st.with = st.row.Recipient
		if st.row.DID != "" {
			st.with, err = s.home(st.row.DID)
			if err != nil {
				return st, err
			}
		}
	}
	st.Ported = st.with != "" && st.with != st.Holder
	if st.Ported {
		st.PortedWith = st.row.DID
	}
	if st.Holder == "" {
		return st, nil
	}
	st.HolderKey, err = get[[]byte](s.cfg.Ledger, keyPrefix+st.Holder)
	return st, err
}

// readOwners sets Subscriber and Noticed with one statement. The holder and the subscriber's operator go by their own
// records, so no notice counts for them.
func (s *Service) readOwners(ctx context.Context, number string, f *Facts) error {
	query := `SELECT did, CAST(NULL AS BYTEA), '' FROM persons WHERE phone = $1`
	args := []any{number}
	if f.Holder != s.self {
		query += ` UNION ALL SELECT '', person, recipient FROM number_notices WHERE phone = $1 AND holder = $2
			AND expires > $3`
		args = append(args, f.Holder, s.cfg.Now().Unix())
	}
	type row struct {
		did string
		Notice
	}
	rows, err := store.Collect(ctx, s.reads, func(r *row) []any { return []any{&r.did, &r.Person, &r.Recipient} },
		query, args...)
	if err != nil {
		return err
	}
	for _, r := range rows {
		if r.did != "" {
			f.Subscriber = r.did
			f.Noticed = nil
			break
		}
		f.Noticed = append(f.Noticed, r.Notice)
	}
	return nil
}

// shown returns the stored statement, or nil.
func (st *state) shown() *Statement {
	if st.row.Signature == nil {
		return nil
	}
	return &st.row
}

// decide is Decide, once it has added the fact about the asserting operator.
func (s *Service) decide(a Assertion, f Facts) error {
	if a.Operator != f.Holder {
		holds, err := s.HoldsRange(a.Operator)
		if err != nil {
			return err
		}
		f.Rangeless = !holds
	}
	return Decide(a, f, s.cfg.Now())
}

// CheckOwn decides whether this operator may assert a number for one of its subscribers. If that rests on a statement,
// it returns the statement.
func (s *Service) CheckOwn(ctx context.Context, did, number string) (*Statement, error) {
	st, err := s.read(ctx, number)
	if err != nil {
		return nil, err
	}
	err = s.decide(Assertion{Operator: s.self, DID: did, Number: number, Statement: st.shown()}, st.Facts)
	if err != nil {
		return nil, err
	}
	if st.Holder == s.self {
		return nil, nil
	}
	return st.shown(), nil
}

// Check decides another operator's assertion, and remembers a statement that it accepts.
func (s *Service) Check(ctx context.Context, a Assertion) error {
	st, err := s.read(ctx, a.Number)
	if err != nil {
		return err
	}
	if err := s.dropEnded(a, &st.Facts); err != nil {
		return err
	}
	if st.Holder == s.self && st.row.DID != a.DID {
		a.Statement = nil // The holder has taken the number back, so its own statement is void.
	}
	if err := s.decide(a, st.Facts); err != nil {
		return err
	}
	if st.Holder == a.Operator || st.Holder == s.self {
		return nil
	}
	if bytes.Equal(st.row.Signature, a.Statement.Signature) ||
		st.Ported && st.row.Recipient == a.Operator && st.row.Expires > a.Statement.Expires {
		return nil
	}
	return s.store(ctx, a.Statement)
}

// CheckUnshown decides an operator's assertion that comes without a person and a statement, as in a fraud warning. A
// ported number passes only if this operator has seen its statement.
func (s *Service) CheckUnshown(ctx context.Context, operator, number string) error {
	st, err := s.read(ctx, number)
	if err != nil {
		return err
	}
	a := Assertion{Operator: operator, Number: number}
	if st.with == operator {
		a.DID = st.row.DID
		a.Statement = st.shown()
	}
	// An operator asks about a number when a customer claims it, so its own record may be the false one.
	st.Subscriber = ""
	return s.decide(a, st.Facts)
}

func (s *Service) store(ctx context.Context, t *Statement) error {
	_, err := s.cfg.DB.ExecContext(ctx,
		`INSERT INTO ported_numbers (phone, did, holder, recipient, expires, signature, salt, received)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT (phone)
		DO UPDATE SET did = $2, holder = $3, recipient = $4, expires = $5, signature = $6, salt = $7, received = $8`,
		t.Number, t.DID, t.Holder, t.Recipient, t.Expires, t.Signature, t.Salt, s.cfg.Now().UnixMilli())
	if err != nil {
		return fmt.Errorf("storing a statement: %w", err)
	}
	return nil
}

// Ported returns at most limit of the ported numbers that the operator knows, in order, starting after a number. One
// without a signature has no statement yet.
func (s *Service) Ported(ctx context.Context, after string, limit int) ([]Statement, error) {
	list, err := store.Collect(ctx, s.cfg.DB, (*Statement).fields,
		`SELECT `+columns+` FROM ported_numbers n WHERE phone > $1 ORDER BY phone LIMIT $2`, after, limit)
	return list, store.Wrap("listing the ported numbers", err)
}
