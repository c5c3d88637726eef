package person

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// A recordReader reads subscribers from the database and the ledger.
type recordReader struct {
	cfg   *Config
	reads *store.Statements
}

// entry implements Service.Entry.
func (r *recordReader) entry(did string) (*login.PersonEntry, error) {
	id, err := login.PersonID(did)
	if err != nil {
		return nil, err
	}
	if did != r.cfg.did(id) {
		return nil, reason.New(reason.UnknownPerson, "the DID belongs to another consortium")
	}
	value, err := r.cfg.Ledger.Get(login.PersonsContract, login.PersonPrefix+id)
	if err != nil {
		return nil, err
	}
	return login.ParsePersonEntry(value)
}

// get implements Service.Get.
func (r *recordReader) get(ctx context.Context, did string) (*Person, error) {
	p, err := r.read(ctx, did)
	if !is(err, reason.RecordMismatch) {
		return p, err
	}
	// Another request or instance may have changed the person a moment ago.
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if r.cfg.Ledger.Refresh(ctx) == nil {
		p, err = r.read(ctx, did)
	}
	if is(err, reason.RecordMismatch) {
		r.cfg.Logger.Error("a person's record does not match the ledger", "did", did)
	}
	return p, err
}

func (r *recordReader) read(ctx context.Context, did string) (*Person, error) {
	entry, err := r.entry(did)
	if err != nil {
		return nil, err
	}
	if entry.Status == login.Erased || entry.Operator != r.cfg.Ledger.Operator() {
		return nil, reason.New(reason.UnknownPerson, "")
	}
	var suspended int64
	var encoded []byte
	err = r.reads.QueryRowContext(ctx, `SELECT p.suspended, r.body FROM persons p
		LEFT JOIN person_records r ON r.did = p.did AND r.commitment = $2 WHERE p.did = $1`,
		did, entry.Commitment).Scan(&suspended, &encoded)
	if err != nil {
		return nil, lookupError(err)
	}
	p, err := unseal(did, encoded, entry)
	if err != nil {
		return nil, err
	}
	if suspended != 0 {
		p.Status = login.Suspended
	}
	return p, nil
}

// active is get for a person who must not be suspended.
func (r *recordReader) active(ctx context.Context, did string) (*Person, error) {
	p, err := r.get(ctx, did)
	if err != nil {
		return nil, err
	}
	if p.Status != login.Active {
		return nil, reason.New(reason.PersonSuspended, "")
	}
	return p, nil
}

// phoneForm explains phonePattern.
const phoneForm = "a phone number is + and 7 to 15 digits, without spaces or brackets (E.164)"

// didOf implements Service.DID.
func (r *recordReader) didOf(ctx context.Context, phone string) (did string, err error) {
	if !phonePattern.MatchString(phone) {
		return "", reason.New(reason.UnknownPerson, phoneForm)
	}
	err = r.reads.QueryRowContext(ctx, `SELECT did FROM persons WHERE phone = $1`, phone).Scan(&did)
	return did, lookupError(err)
}

// groups implements Service.Groups.
func (r *recordReader) groups(ctx context.Context, did string) ([]string, error) {
	names, err := store.Collect(ctx, r.reads, store.Single[string], `SELECT name FROM person_groups WHERE did = $1`,
		did)
	if err != nil {
		return nil, store.Wrap("reading a person's groups", err)
	}
	slices.Sort(names)
	return append([]string{}, names...), nil
}

// lookupError turns a missing row into reason.UnknownPerson.
func lookupError(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return reason.New(reason.UnknownPerson, "")
	}
	return err
}
