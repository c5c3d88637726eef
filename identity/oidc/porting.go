package oidc

// This file carries the messages of number porting, which package person implements.

import (
	"context"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/reason"
)

const portingPath = "/federation/porting"

// Types of the JWTs of a porting.
const (
	typePorting  = "quorate-porting+jwt"
	typeHandover = "quorate-handover+jwt"
)

// A handover is the old operator's answer to a porting request.
type handover struct {
	Record []byte `json:"record"`
}

// porting moves a subscriber to or from another operator.
type porting struct {
	cfg            *Config
	writer         *store.Writer
	pages          *pages.Renderer
	numbers        *numbers.Service
	sessions       *sessions
	approvalLimits *approvalLimits
	hasher         *hasher
	keys           *tokenKeys
	peers          *peers
	passkeys       *relyingParty
	cookies        *cookies
	responder      *responder
	audit          *releaseLog
	verifier       *numberVerifier
	prompter       *prompter
	accounts       *accountPages
}

// checkDestination returns reason.NumberNotHeld unless people can port to an operator.
func (p *porting) checkDestination(operator string) error {
	holds, err := p.numbers.HoldsRange(operator)
	if err != nil {
		return err
	}
	if holds {
		return nil
	}
	return reason.New(reason.NumberNotHeld, "%s holds no number range, so nobody can port to it", operator)
}

// portIn implements Provider.PortIn.
func (p *porting) portIn(ctx context.Context, r *person.Porting) (*person.Person, error) {
	if err := p.keys.refresh(ctx); err != nil {
		return nil, err
	}
	if err := p.checkDestination(p.cfg.Ledger.Operator()); err != nil {
		return nil, err
	}
	arrival := numbers.Request{Number: r.Phone, DID: r.DID}
	who, err := p.cfg.Persons.PortIn(ctx, r, p.cfg.TrustEmailFrom, func(operator string) ([]byte, error) {
		var answer handover
		err := p.peers.askHome(ctx, operator, question{portingPath, typePorting, typeHandover}, r, &answer,
			reason.PortingNotSigned, reason.PortingOutdated, reason.UnknownPerson, reason.PersonSuspended,
			reason.KeyCoolingOff, reason.BadPersonSignature, reason.BadPersonData, reason.RecordMismatch,
			reason.NumberNotHeld)
		if err != nil {
			return nil, err
		}
		if err := p.numbers.CheckArrival(ctx, arrival); err != nil {
			return nil, err
		}
		return answer.Record, nil
	})
	if err != nil {
		return nil, err
	}
	if result, err := p.numbers.Obtain(ctx, p.verifier.askForStatements, arrival); err != nil || result.Refused > 0 {
		p.cfg.Logger.Warn("a ported number is unverified until its range's holder issues a statement", "did",
			who.DID, "error", err)
	}
	return who, nil
}

// portOut answers the new operator's porting request.
func (p *porting) portOut(ctx context.Context, in envelope) (out envelope, err error) {
	var r person.Porting
	from, err := p.peers.open(typePorting, in.JWT, &r)
	if err != nil {
		return out, err
	}
	if r.To != from.Name {
		return out, reason.New(reason.PortingElsewhere, "")
	}
	if err := p.checkDestination(from.Name); err != nil {
		return out, err
	}
	if r.NewPasskey != nil && !matches(digest(p.permit(&r)), r.Permit) {
		return out, reason.New(reason.PortingNotSigned, "the person has not confirmed this number, operator and key")
	}
	record, err := p.cfg.Persons.PortOut(ctx, &r)
	if err != nil {
		return out, err
	}
	if err := p.audit.recordRelease(ctx, "operator:"+from.Name, r.DID, "via=porting"); err != nil {
		return out, err
	}
	out.JWT, err = p.peers.seal(typeHandover, from.Name, handover{record})
	return out, err
}
