package numbers

// This file has the lifecycle of a statement: the holder issues it, and the recipient renews it.

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// MaxRequests is the largest number of requests in one call of Issue.
const MaxRequests = 100

const (
	keyName  = "number-statements" // among the secrets
	pageSize = 1000
)

// A Request asks for the statement that a person has a number.
type Request struct {
	Number string `json:"number"`
	DID    string `json:"did"`
}

// A Grant is a statement with what its recipient needs to end the notices about the number's former owners.
type Grant struct {
	Statement
	Former []Owner `json:"former,omitempty"`
}

// left reports whether the holder's own records say that a number of its range has left with a person, whom an operator
// serves now. The number follows that person through further portings.
func (st *state) left(did, operator string) bool {
	return st.Subscriber == did || st.with == operator && (st.row.DID == did || st.row.DID == "")
}

// Issue signs statements for the operator to, which the caller has authenticated. It leaves out the requests that it
// refuses, without a reason, so that the operator learns nothing about other people's numbers. salt returns a secret
// that depends only on its arguments.
func (s *Service) Issue(
	ctx context.Context, to string, requests []Request, salt func(number, did string) string,
) (issued []Grant, err error) {
	if len(requests) > MaxRequests {
		return nil, reason.New(reason.TooLarge, "a request names at most %d numbers", MaxRequests)
	}
	if err := s.cfg.Ledger.Refresh(ctx); err != nil { // A person may have been ported a moment ago.
		return nil, err
	}
	var key ed25519.PrivateKey
	for _, r := range requests {
		st, err := s.read(ctx, r.Number)
		if err != nil {
			return nil, err
		}
		home, err := s.home(r.DID)
		if err != nil {
			return nil, err
		}
		if st.Holder != s.self || home != to || !st.left(r.DID, to) {
			continue
		}
		if key == nil {
			if key, err = s.publishedKey(ctx); err != nil {
				return nil, err
			}
		}
		// An exact expiry would match a notice to the log entry of the person's porting.
		t := Statement{Number: r.Number, DID: r.DID, Salt: salt(r.Number, r.DID), Holder: s.self, Recipient: to,
			Expires: s.cfg.Now().Add(Lifetime).Truncate(24 * time.Hour).Unix()}
		t.Signature = ed25519.Sign(key, t.notice().message())
		// The condition keeps concurrent requests from giving a number to two persons, or from reviving one that was
		// taken back.
		stored, err := store.Changed(s.cfg.DB.ExecContext(ctx,
			`UPDATE ported_numbers SET did = $2, holder = $3, recipient = $4,
			expires = $5, signature = $6, salt = $7 WHERE phone = $1 AND did IN ('', $2)`,
			t.Number, t.DID, t.Holder, to, t.Expires, t.Signature, t.Salt))
		if err != nil {
			return nil, err
		}
		if !stored {
			if st.Subscriber != r.DID {
				continue
			}
			if err := s.store(ctx, &t); err != nil {
				return nil, err
			}
		}
		former, err := s.FormerOwners(ctx, t.DID, t.Number)
		if err != nil {
			return nil, err
		}
		if err := s.storeOwners(ctx, t.Number, false, Owner{t.DID, t.Salt, t.Expires}); err != nil {
			return nil, err
		}
		issued = append(issued, Grant{t, former})
	}
	return issued, nil
}

// CheckArrival returns reason.NumberNotHeld if a person who is about to be ported here has a number of this operator's
// own ranges that never left with them. Otherwise another operator could have a false number verified by its holder.
func (s *Service) CheckArrival(ctx context.Context, r Request) error {
	st, err := s.read(ctx, r.Number)
	if err != nil {
		return err
	}
	home, err := s.home(r.DID)
	if err != nil {
		return err
	}
	if st.Holder != s.self || home != "" && st.left(r.DID, home) {
		return nil
	}
	return reason.New(reason.NumberNotHeld, "the number is in a range of %s, and was not ported away with this person",
		s.self)
}

// publishedKey returns the key for statements, once the ledger has it.
func (s *Service) publishedKey(ctx context.Context) (ed25519.PrivateKey, error) {
	seed, err := s.cfg.Secrets.Key(ctx, keyName)
	if err != nil {
		return nil, err
	}
	published, err := get[[]byte](s.cfg.Ledger, keyPrefix+s.self)
	if err != nil {
		return nil, err
	}
	key := ed25519.NewKeyFromSeed(seed)
	public := []byte(key.Public().(ed25519.PublicKey))
	if bytes.Equal(public, published) {
		return key, nil
	}
	return key, registry.One(s.cfg.Ledger.Call(ctx, registry.Call{
		Contract:  Contract,
		Command:   "set_key",
		Arguments: map[string]any{"key": public},
	}))
}

// ReplaceKey replaces the key for statements, here and on the ledger. The recipients notice, and renew their
// statements.
func (s *Service) ReplaceKey(ctx context.Context) error {
	if err := s.cfg.Secrets.DeleteKey(ctx, keyName); err != nil {
		return err
	}
	_, err := s.publishedKey(ctx)
	return err
}

// An Requester sends requests to the holder of a range, and returns the result of its Issue.
type Requester func(ctx context.Context, holder string, requests []Request) ([]Grant, error)

// A Renewal counts the subscribers with numbers of other operators' ranges whose statements were due.
type Renewal struct {
	Renewed int `json:"renewed"`
	Refused int `json:"refused"`
}

// Obtain asks for statements for some of the operator's subscribers, unless their statements are valid for more than
// half of Lifetime. A holder that fails does not hold up the others.
func (s *Service) Obtain(ctx context.Context, ask Requester, subscribers ...Request) (Renewal, error) {
	o := obtainer{Service: s, ask: ask, failures: map[string]error{}}
	err := o.obtain(ctx, subscribers)
	return o.Renewal, o.finish(err)
}

// Renew is Obtain for all subscribers. It also deletes the records that have become void.
func (s *Service) Renew(ctx context.Context, ask Requester) (Renewal, error) {
	o := obtainer{Service: s, ask: ask, failures: map[string]error{}}
	for after := ""; ; {
		page, err := store.Collect(ctx, s.cfg.DB, func(r *Request) []any { return []any{&r.Number, &r.DID} },
			`SELECT phone, did FROM persons WHERE phone > $1 ORDER BY phone LIMIT $2`, after, pageSize)
		if err != nil {
			return o.Renewal, err
		}
		if len(page) == 0 {
			return o.Renewal, o.finish(s.purge(ctx))
		}
		after = page[len(page)-1].Number
		if err := o.obtain(ctx, page); err != nil {
			return o.Renewal, err
		}
	}
}

// An obtainer is one run of Obtain or Renew.
type obtainer struct {
	*Service
	Renewal
	ask            Requester
	failures       map[string]error // by holder
	prefix, holder string           // the last range that was found; sorted numbers mostly share it
}

func (o *obtainer) finish(err error) error {
	for holder, failure := range o.failures {
		err = errors.Join(err, fmt.Errorf("asking %s for statements: %w", holder, failure))
	}
	return err
}

func (o *obtainer) obtain(ctx context.Context, subscribers []Request) (err error) {
	due := map[string][]Request{}
	for _, r := range subscribers {
		if prefix := r.Number[:min(len(r.Number)-2, 1+ledger.MaxRangeDigits)]; prefix != o.prefix {
			if o.holder, err = FindHolder(r.Number, o.holderOf); err != nil {
				return err
			}
			o.prefix = prefix
		}
		if o.holder == "" || o.holder == o.self {
			continue
		}
		t, err := o.CheckOwn(ctx, r.DID, r.Number)
		if err != nil && !Refused(err) {
			return err
		}
		if t == nil || time.Unix(t.Expires, 0).Sub(o.cfg.Now()) < Lifetime/2 {
			due[o.holder] = append(due[o.holder], r)
		}
	}
	for holder, list := range due {
		for batch := range slices.Chunk(list, MaxRequests) {
			if o.failures[holder] != nil {
				break
			}
			if err := o.fetch(ctx, holder, batch); err != nil {
				o.failures[holder] = err
			}
		}
	}
	return nil
}

// fetch asks one holder, and stores the statements that are valid and were requested.
func (o *obtainer) fetch(ctx context.Context, holder string, requests []Request) error {
	issued, err := o.ask(ctx, holder, requests)
	if err != nil {
		return err
	}
	if len(issued) > 0 { // The holder may have just published its key.
		if err := o.cfg.Ledger.Refresh(ctx); err != nil {
			return err
		}
	}
	for _, r := range requests {
		a := Assertion{Operator: o.self, DID: r.DID, Number: r.Number}
		if i := slices.IndexFunc(issued, func(g Grant) bool { return g.Number == r.Number }); i >= 0 {
			a.Statement = &issued[i].Statement
			if err := o.storeOwners(ctx, r.Number, true, issued[i].Former...); err != nil {
				return err
			}
		}
		switch err := o.Check(ctx, a); {
		case err == nil:
			o.Renewed++
		case Refused(err):
			o.Refused++
		default:
			return err
		}
	}
	return nil
}

// purge deletes the records of numbers that have returned to their holders, and the statements that have expired. It
// keeps those of the operator's subscribers, for Expiries.
func (s *Service) purge(ctx context.Context) error {
	for _, table := range []string{"number_notices", "number_owners"} {
		_, err := s.cfg.DB.ExecContext(ctx, `DELETE FROM `+table+` WHERE expires <= $1`, s.cfg.Now().Unix())
		if err != nil {
			return err
		}
	}
	for after := ""; ; {
		page, err := s.Ported(ctx, after, pageSize)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}
		for _, t := range page {
			st, err := s.read(ctx, t.Number)
			if err != nil {
				return err
			}
			if !st.Ported && (st.Subscriber != t.DID || st.Holder == s.self) {
				_, err = s.cfg.DB.ExecContext(ctx,
					`DELETE FROM ported_numbers WHERE phone = $1 AND did = $2 AND recipient = $3 AND expires = $4`,
					t.Number, st.row.DID, st.row.Recipient, st.row.Expires)
				if err != nil {
					return err
				}
			}
		}
		after = page[len(page)-1].Number
	}
}

// Expiries returns, for each holder, when the first statement for one of the operator's subscribers expires. It returns
// nil if the database fails.
func (s *Service) Expiries(ctx context.Context) []daemon.Expiry {
	list, _ := store.Collect(ctx, s.cfg.DB, func(e *daemon.Expiry) []any {
		e.Kind = "number_statement"
		e.Automatic = true
		return []any{&e.Name, store.Millis(&e.At)}
	}, `SELECT n.holder, min(n.expires) * 1000 FROM ported_numbers n JOIN persons p ON p.phone = n.phone
		AND p.did = n.did
		WHERE n.recipient = $1 GROUP BY n.holder`, s.self)
	return list
}
