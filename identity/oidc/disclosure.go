package oidc

// This file implements the operators' side of lawful disclosure. It is the only code that finds a person by their sub.
// The ledger has each step, so the regulator can repeat a request after any failure.

import (
	"context"
	"crypto/subtle"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

const referredDisclosurePath = "/federation/disclosure"

// Types of the JWTs of a disclosure.
const (
	typeDisclosure = "quorate-disclosure+jwt"
	typeDisclosed  = "quorate-disclosed+jwt"
)

// disclosures answers the requests of regulators.
type disclosures struct {
	cfg    *Config
	writer *store.Writer
	peers  *peers
	audit  *releaseLog
}

// discloseSubject answers a regulator, as the app's operator.
func (d *disclosures) discloseSubject(ctx context.Context, o disclosure.Opening) (answer disclosure.Answer, err error) {
	r, err := disclosure.Lookup(ctx, d.cfg.Ledger, o.ID)
	if err != nil {
		return answer, err
	}
	if !r.Opens(o) || r.Operator != d.cfg.Ledger.Operator() {
		return answer, reason.New(reason.DisclosureMismatch, "")
	}
	// Before the approval, not even the existence of the sub may be revealed.
	if err := disclosure.Confirm(ctx, d.cfg.Ledger, r, d.cfg.Now()); err != nil {
		return answer, err
	}
	referral, home, err := d.referralOf(ctx, r, o.Subject)
	if err != nil {
		return answer, err
	}
	if err := disclosure.Refer(ctx, d.cfg.Ledger, r, home, referral); err != nil {
		return answer, err
	}
	if home == d.cfg.Ledger.Operator() {
		return d.disclosePerson(ctx, referral)
	}
	err = d.peers.askHome(ctx, home, question{referredDisclosurePath, typeDisclosure, typeDisclosed}, referral, &answer,
		reason.DisclosureNotApproved, reason.DisclosureExpired, reason.DisclosureMismatch, reason.UnknownSubject)
	return answer, err
}

// referralOf finds the person who has a sub at a request's app, and their home operator.
func (d *disclosures) referralOf(
	ctx context.Context, r *disclosure.Request, sub string,
) (f disclosure.Referral, home string, err error) {
	app, _, err := apps.Find(d.cfg.Ledger, r.App) // Removing an app does not hide its users.
	if err != nil {
		return f, "", err
	}
	did, secret, err := d.findSubject(ctx, app.Sector, sub)
	if err != nil {
		return f, "", err
	}
	entry, err := d.cfg.Persons.Entry(did)
	if err != nil {
		return f, "", err
	}
	if entry.Status == login.Erased {
		return f, "", reason.New(reason.UnknownSubject, "")
	}
	// A sector has no slash, so this salt cannot be the sub at any app.
	return disclosure.Referral{ID: r.ID, DID: did, Salt: keyedHash(secret, "disclosure/"+r.ID)}, entry.Operator, nil
}

// preview implements Provider.PreviewDisclosure.
func (d *disclosures) preview(ctx context.Context, o disclosure.Opening) (*disclosure.Result, error) {
	r, err := disclosure.Lookup(ctx, d.cfg.Ledger, o.ID)
	if err != nil {
		return nil, err
	}
	f := disclosure.Referral{ID: r.ID}
	self := d.cfg.Ledger.Operator()
	_, err = store.Found(d.cfg.DB.QueryRowContext(ctx, `SELECT did, salt FROM disclosure_referrals WHERE id = $1`,
		r.ID), &f.DID, &f.Salt)
	switch {
	case err != nil:
		return nil, store.Wrap("looking up the subject", err)
	case d.cfg.Now().Unix() >= r.Expires:
		return nil, reason.New(reason.DisclosureExpired, "")
	case r.Names(f):
		return d.resultOf(ctx, r, f.DID)
	case r.Operator != self || !r.Opens(o):
		return nil, reason.New(reason.DisclosureMismatch,
			"%s has been told neither the sub nor the person; the app's operator needs the request file", self)
	}
	f, home, err := d.referralOf(ctx, r, o.Subject)
	if err != nil {
		return nil, err
	}
	if home != self {
		return &disclosure.Result{Operator: home}, nil
	}
	return d.resultOf(ctx, r, f.DID)
}

// findSubject returns the person who has a sub in a sector, and their pairwise secret. The database has no index for
// this on purpose, so it tries the secret of every person who has signed in here.
func (d *disclosures) findSubject(ctx context.Context, sector, sub string) (did string, secret []byte, err error) {
	type row struct {
		did    string
		secret []byte
	}
	for after := ""; ; {
		rows, err := store.Collect(ctx, d.cfg.DB, func(r *row) []any { return []any{&r.did, &r.secret} },
			`SELECT did, secret FROM oidc_subjects WHERE did > $1 ORDER BY did LIMIT 1000`, after)
		if err != nil {
			return "", nil, err
		}
		if len(rows) == 0 {
			return "", nil, reason.New(reason.UnknownSubject, "")
		}
		for _, r := range rows {
			if r.secret, err = d.cfg.Secrets.Decrypt("oidc_subjects.secret", r.did, r.secret); err != nil {
				return "", nil, err
			}
			if subtle.ConstantTimeCompare([]byte(keyedHash(r.secret, sector)), []byte(sub)) == 1 {
				return r.did, r.secret, nil
			}
			after = r.did
		}
	}
}

// discloseToOperator answers the app's operator, as the home operator.
func (d *disclosures) discloseToOperator(ctx context.Context, in envelope) (out envelope, err error) {
	var referral disclosure.Referral
	from, err := d.peers.open(typeDisclosure, in.JWT, &referral)
	if err != nil {
		return out, err
	}
	if err := d.cfg.Ledger.Refresh(ctx); err != nil { // The other operator has just referred the request.
		return out, err
	}
	answer, err := d.disclosePerson(ctx, referral)
	if err != nil {
		return out, err
	}
	out.JWT, err = d.peers.seal(typeDisclosed, from.Name, answer)
	return out, err
}

// disclosePerson encrypts one of the operator's subscribers to the regulator, if the ledger allows it.
func (d *disclosures) disclosePerson(
	ctx context.Context, referral disclosure.Referral,
) (answer disclosure.Answer, err error) {
	r, err := disclosure.Lookup(ctx, d.cfg.Ledger, referral.ID)
	if err != nil {
		return answer, err
	}
	if !r.Names(referral) || r.Home != d.cfg.Ledger.Operator() {
		return answer, reason.New(reason.DisclosureMismatch, "")
	}
	_, err = d.writer.Exec(ctx, `INSERT INTO disclosure_referrals (id, did, salt, purge_at)
		SELECT $1, did, $3, CAST($4 AS BIGINT) FROM persons WHERE did = $2 ON CONFLICT DO NOTHING`,
		r.ID, referral.DID, referral.Salt, r.Expires*1000)
	if err != nil {
		return answer, err
	}
	if err := disclosure.Confirm(ctx, d.cfg.Ledger, r, d.cfg.Now()); err != nil {
		return answer, err
	}
	result, err := d.resultOf(ctx, r, referral.DID)
	if err != nil {
		return answer, err
	}
	err = d.audit.recordRelease(ctx, "regulator:"+r.Regulator, referral.DID, "via=disclosure request="+r.ID)
	if err != nil {
		return answer, err
	}
	return disclosure.Disclose(ctx, d.cfg.Ledger, r, *result)
}

func (d *disclosures) resultOf(ctx context.Context, r *disclosure.Request, did string) (*disclosure.Result, error) {
	who, err := d.cfg.Persons.Get(ctx, did)
	if is(err, reason.UnknownPerson) {
		err = reason.New(reason.UnknownSubject, "")
	}
	if err != nil {
		return nil, err
	}
	consented, err := d.cfg.Persons.EverConsented(ctx, who.DID, r.App)
	if err != nil {
		return nil, err
	}
	return &disclosure.Result{
		DID:       who.DID,
		Operator:  d.cfg.Ledger.Operator(),
		Status:    who.Status,
		Phone:     who.Phone,
		Claims:    who.Claims,
		Consented: consented,
	}, nil
}
