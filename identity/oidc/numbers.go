package oidc

// This file decides whether a login's phone number is verified, and carries the statements about ported numbers.

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/reason"
)

const (
	statementsPath = "/federation/statements"
	noticesPath    = "/federation/notices"
)

// Types of the JWTs that ask for statements or notices, and deliver them.
const (
	typeStatementRequest = "quorate-statement-request+jwt"
	typeStatements       = "quorate-statements+jwt"
	typeNoticeRequest    = "quorate-notice-request+jwt"
	typeNotices          = "quorate-notices+jwt"
)

// statements is both messages about statements.
type statements struct {
	Requests []numbers.Request `json:"requests,omitempty"`
	Issued   []numbers.Grant   `json:"issued,omitempty"`
}

// verifyNumber sets phone_number_verified in a release, whatever the home operator said, and removes a number that is
// not verified from the line. check decides about one number.
func (r *release) verifyNumber(check func(number string) error) error {
	delete(r.Attributes, "phone_number_verified")
	if value, released := r.Attributes["phone_number"]; released {
		number, _ := value.(string)
		err := check(number)
		if err != nil && !numbers.Refused(err) {
			return err
		}
		r.Attributes["phone_number_verified"] = err == nil
	}
	if r.Line == nil || r.Line.Phone == "" && !r.Line.BySIM {
		return nil
	}
	err := check(r.Line.Phone)
	if numbers.Refused(err) {
		r.Line.Phone = ""
		r.Line.BySIM = false
		return nil
	}
	return err
}

// A numberVerifier decides whether a number belongs to a person, and exchanges the evidence with other operators.
type numberVerifier struct {
	cfg     *Config
	numbers *numbers.Service
	hasher  *hasher
	keys    *tokenKeys
	peers   *peers

	quotas     atomic.Pointer[[]daemon.Quota] // see copyNotices
	maintained chan struct{}                  // closed once Provider.Run has first tried Maintain

	refreshing sync.Mutex
	refreshed  time.Time // when refreshSince last began to query the ledger
}

// verifyOwnNumber is verifyNumber for a subscriber. If the person has released their number, it adds the evidence for
// it.
func (v *numberVerifier) verifyOwnNumber(ctx context.Context, r *release) error {
	r.Home = v.cfg.Ledger.Operator()
	return r.verifyNumber(func(number string) (err error) {
		r.Statement, err = v.numbers.CheckOwn(ctx, r.DID, number)
		if err != nil {
			return err
		}
		if r.Statement == nil {
			r.NumberSalt = v.hasher.numberSalt(number, r.DID)
		}
		r.FormerOwners, err = v.numbers.FormerOwners(ctx, r.DID, number)
		return err
	})
}

// verifyVisitorNumber is verifyNumber for a release from the operator that the ledger names as the person's home. It
// removes a number that is not verified.
func (v *numberVerifier) verifyVisitorNumber(ctx context.Context, r *release, home string) error {
	r.Home = home
	err := r.verifyNumber(func(number string) error {
		a := numbers.Assertion{
			Operator:  home,
			DID:       r.DID,
			Number:    number,
			Statement: r.Statement,
			Salt:      r.NumberSalt,
			Former:    r.FormerOwners,
		}
		err := v.numbers.Check(ctx, a)
		// The holder may have just published its key.
		if is(err, reason.BadNumberStatement) && v.cfg.Ledger.Refresh(ctx) == nil {
			err = v.numbers.Check(ctx, a)
		}
		return err
	})
	if err != nil {
		return err
	}
	if r.Attributes["phone_number_verified"] == false { // Many apps ignore the flag.
		delete(r.Attributes, "phone_number")
		delete(r.Attributes, "phone_number_verified")
	}
	return nil
}

// renewStatements implements Provider.RenewStatements.
func (v *numberVerifier) renewStatements(ctx context.Context) (numbers.Renewal, error) {
	if err := v.keys.refresh(ctx); err != nil {
		return numbers.Renewal{}, err
	}
	return v.numbers.Renew(ctx, v.askForStatements)
}

// askForStatements is a numbers.Requester.
func (v *numberVerifier) askForStatements(
	ctx context.Context, holder string, requests []numbers.Request,
) ([]numbers.Grant, error) {
	var answer statements
	err := v.peers.askHome(ctx, holder, question{statementsPath, typeStatementRequest, typeStatements},
		statements{Requests: requests}, &answer)
	return answer.Issued, err
}

// issueStatements answers another operator's askForStatements.
func (v *numberVerifier) issueStatements(ctx context.Context, in envelope) (out envelope, err error) {
	var asked, answer statements
	from, err := v.peers.open(typeStatementRequest, in.JWT, &asked)
	if err != nil {
		return out, err
	}
	if answer.Issued, err = v.numbers.Issue(ctx, from.Name, asked.Requests, v.hasher.numberSalt); err != nil {
		return out, err
	}
	out.JWT, err = v.peers.seal(typeStatements, from.Name, answer)
	return out, err
}

// listNotices answers another operator's copyNotices.
func (v *numberVerifier) listNotices(ctx context.Context, in envelope) (out envelope, err error) {
	if _, _, err := parseSealed(typeNoticeRequest, in.JWT); err != nil {
		return out, err
	}
	var after numbers.Cursor
	from, err := v.peers.open(typeNoticeRequest, in.JWT, &after)
	if is(err, reason.RegistryStale) {
		// If two operators start together, one asks while the other is still reading the list of operators.
		select {
		case <-v.maintained:
		case <-time.After(5 * time.Second):
		case <-ctx.Done():
		}
		from, err = v.peers.open(typeNoticeRequest, in.JWT, &after)
	}
	if is(err, reason.UntrustedOperator) {
		// A new operator sends this request as soon as it has published its keys, which the mirror may still lack.
		v.refreshSince(ctx, time.Now())
		from, err = v.peers.open(typeNoticeRequest, in.JWT, &after)
	}
	if err != nil {
		return out, err
	}
	page, err := v.numbers.Notices(ctx, after)
	if err != nil {
		return out, err
	}
	out.JWT, err = v.peers.seal(typeNotices, from.Name, page)
	return out, err
}

// refreshSince refreshes the mirror, unless a refresh has begun since a request arrived. Anybody can send a request, so
// refreshes are a second apart, and all requests that wait share the next one.
func (v *numberVerifier) refreshSince(ctx context.Context, arrived time.Time) {
	v.refreshing.Lock()
	defer v.refreshing.Unlock()
	if v.refreshed.After(arrived) {
		return
	}
	if !daemon.Sleep(ctx, time.Until(v.refreshed.Add(time.Second))) {
		return
	}
	v.refreshed = time.Now()
	// A client that hangs up must not cancel the refresh for the others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = v.cfg.Ledger.Refresh(ctx) // After a failure, the request gets the same refusal as before.
}

// copyNotices fetches the new notices of all other operators at once, for at most a minute. The map keeps its progress.
// Another operator's outage is no failure, because it harms only that operator's own subscribers.
func (v *numberVerifier) copyNotices(ctx context.Context, copiers map[string]*numbers.Copier) error {
	others, err := v.peers.others()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	errs := make([]error, len(others))
	quotas := make([]daemon.Quota, len(others))
	var copying sync.WaitGroup
	for i, o := range others {
		if copiers[o.Name] == nil {
			copiers[o.Name] = &numbers.Copier{
				Recipient: o.Name,
				Fetch: func(ctx context.Context, after numbers.Cursor) (page numbers.Page, err error) {
					err = v.peers.askHome(ctx, o.Name, question{noticesPath, typeNoticeRequest, typeNotices}, after,
						&page)
					return page, err
				},
			}
		}
		c := copiers[o.Name]
		copying.Go(func() {
			err := v.numbers.Copy(ctx, c)
			if ctx.Err() == nil && !is(err, reason.HomeUnavailable, reason.UntrustedOperator) {
				errs[i] = err
			}
			quotas[i] = c.Quota()
		})
	}
	copying.Wait()
	v.quotas.Store(&quotas)
	return errors.Join(errs...)
}
