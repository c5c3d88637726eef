package oidc

// This file decides whether a login's phone number is verified, and carries the statements about ported numbers.

import (
	"context"

	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/reason"
)

const statementsPath = "/federation/statements"

// Types of the JWTs that ask for statements and deliver them.
const (
	typeStatementRequest = "quorate-statement-request+jwt"
	typeStatements       = "quorate-statements+jwt"
)

// statements is both of those messages.
type statements struct {
	Requests []numbers.Request   `json:"requests,omitempty"`
	Issued   []numbers.Statement `json:"issued,omitempty"`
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
		r.Line.Phone, r.Line.BySIM, err = "", false, nil
	}
	return err
}

// verifyOwnNumber is verifyNumber for a subscriber. It adds the statement if the person has released a ported number.
func (p *Provider) verifyOwnNumber(ctx context.Context, r *release) error {
	r.Home = p.cfg.Ledger.Operator()
	return r.verifyNumber(func(number string) (err error) {
		r.Statement, err = p.numbers.CheckOwn(ctx, r.DID, number)
		return err
	})
}

// verifyVisitorNumber is verifyNumber for a release from the operator that the ledger names as the person's home.
func (p *Provider) verifyVisitorNumber(ctx context.Context, r *release, home string) error {
	r.Home = home
	return r.verifyNumber(func(number string) error {
		a := numbers.Assertion{Operator: home, DID: r.DID, Number: number, Statement: r.Statement}
		err := p.numbers.Check(ctx, a)
		if is(err, reason.BadNumberStatement) && p.cfg.Ledger.Refresh(ctx) == nil { // The holder may have just published its key.
			err = p.numbers.Check(ctx, a)
		}
		return err
	})
}

// RenewStatements obtains the statements that are missing or due. Run calls it regularly.
func (p *Provider) RenewStatements(ctx context.Context) (numbers.Renewal, error) {
	if _, err := p.keyChecks.Do(ctx, struct{}{}); err != nil {
		return numbers.Renewal{}, err
	}
	return p.numbers.Renew(ctx, p.askForStatements)
}

// askForStatements is a numbers.Asker.
func (p *Provider) askForStatements(ctx context.Context, holder string, requests []numbers.Request) ([]numbers.Statement, error) {
	var answer statements
	err := p.askHome(ctx, holder, question{statementsPath, typeStatementRequest, typeStatements}, statements{Requests: requests}, &answer)
	return answer.Issued, err
}

// issueStatements answers another operator's askForStatements.
func (p *Provider) issueStatements(ctx context.Context, in envelope) (out envelope, err error) {
	var asked, answer statements
	from, err := p.open(typeStatementRequest, in.JWT, &asked)
	if err != nil {
		return out, err
	}
	if answer.Issued, err = p.numbers.Issue(ctx, from.Name, asked.Requests); err != nil {
		return out, err
	}
	out.JWT, err = p.seal(typeStatements, from.Name, answer)
	return out, err
}
