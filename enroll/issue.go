package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An order is an authorised request on its way through a batch.
type order struct {
	*entry
	request authority.Request
	draft   *authority.Draft
	seen    *client.Device // nil for the operator's own systems
}

type outcome struct {
	issued *Issued
	err    error
}

// Issue implements [Issuer].
func (s *Service) Issue(ctx context.Context, req Request) (*Issued, error) {
	if req.ID == "" || len(req.State) > maxState {
		return nil, errors.New("enroll: the request has no ID or too much state")
	}
	if s.cfg.Destination != nil {
		return nil, errFrozen
	}
	o, err := s.authorize(ctx, req)
	if err != nil {
		return nil, err
	}
	o.actor = actorOf(ctx, req.Client)
	o.change = audittrail.ChangeOf(ctx)
	out, err := s.requests.Do(ctx, o)
	if errors.Is(err, store.ErrInProgress) {
		return nil, ErrPending
	}
	if err != nil {
		return nil, unavailable(err)
	}
	if out.err != nil {
		return nil, out.err
	}
	return out.issued, nil
}

// authorize decides which certificate a request gets, and makes every check that is possible before signing.
func (s *Service) authorize(ctx context.Context, req Request) (*order, error) {
	o := &order{entry: &entry{id: req.ID, state: stateAccepted, protocolState: req.State, evidence: req.Evidence,
		confirmWithin: req.ConfirmWithin, names: req.Names, template: req.Template, account: req.Account}}
	var err error
	switch c := req.Client; {
	case c == nil:
		o.request, err = s.systemRequest(ctx, o.template, o.names)
	case c.Device != nil:
		o.requester = c.KeyID
		err = s.authorizeDevice(o, c.Device)
	case c.Credential != "":
		o.requester = c.KeyID
		err = s.authorizeCredential(ctx, o, req)
	default:
		o.requester = c.KeyID
		err = s.authorizeRenewal(ctx, o, c)
	}
	if err != nil {
		return nil, err
	}
	if c := req.Client; c != nil && c.Certificate != nil && authority.IsChallengeOnly(c.Certificate) {
		o.request.ChallengeOnly = true // A renewal proves no more than the certificate that it renews.
	}
	o.template = o.request.Program.Name
	o.request.PublicKey = req.PublicKey
	o.templateLife = time.Duration(s.defaultCA().Effective(o.request.Program).Validity) * time.Second
	if err := o.shorten(req.NotAfter, s.cfg.Now()); err != nil {
		return nil, err
	}
	if err := s.defaultCA().CheckKey(o.request); err != nil {
		return nil, err
	}
	if o.draft, o.claim, err = s.checkRequest(ctx, o.request); err != nil {
		return nil, err
	}
	o.attribute(req)
	return o, s.checkKeyOwner(ctx, o)
}

// shorten makes the certificate end no later than notAfter, unless that is zero.
func (o *order) shorten(notAfter, now time.Time) error {
	switch limit := &o.request.NotAfter; {
	case notAfter.IsZero():
	case !notAfter.After(now):
		return reason.New(reason.RequestMalformed, "the requested notAfter %s is in the past",
			notAfter.UTC().Format(time.RFC3339))
	case limit.IsZero() || notAfter.Before(*limit):
		*limit = notAfter
	}
	return nil
}

// These start the party of a device's requests, and of those that go back to an ACME account.
const (
	devicePrefix  = "device:"
	accountPrefix = "account:"
)

// attribute records whose limits an authorised request counts towards, and which certificate it renews.
func (e *entry) attribute(req Request) {
	switch c := req.Client; {
	case c != nil && c.own != nil:
		e.party, e.parent, e.family = c.own.party, c.own.id, cmp.Or(c.own.family, c.own.id)
	case e.isDevice():
		e.party = devicePrefix + hashText(e.device)
	case req.Account != "":
		e.party = accountPrefix + req.Account
	case c != nil:
		e.party = "credential:" + c.Credential
	}
}

func (s *Service) authorizeDevice(o *order, device *Device) error {
	d := device.record
	if d == nil {
		return errors.New("enroll: the device was not authenticated by this service")
	}
	o.request = device.request
	o.names = Names{}
	o.device = d.ID
	o.deviceKey = d.Key
	o.identity = d.KeyID
	o.seen = d
	o.foreign = device.foreign
	o.publication = device.publication
	return device.refusal
}

// checkKeyOwner refuses a key that is the identity of another device, or that the device has replaced. Its lookup also
// shows that the ledger is reachable, so that nothing is signed while it is down.
func (s *Service) checkKeyOwner(ctx context.Context, o *order) error {
	key, err := keyID(o.request.PublicKey)
	o.key = key
	if err != nil || key == o.deviceKey || o.seen != nil && o.seen.Foreign && key == o.identity {
		return err
	}
	owner, err := read(ctx, s.devices, key)
	if err == nil && owner != nil {
		return reason.New(reason.KeyNotAccepted, "the key is published as another identity; generate a new key")
	}
	return err
}

// issueBatch journals, signs and publishes orders. The ledger transaction and each SQL commit cover all of them.
func (s *Service) issueBatch(ctx context.Context, orders []*order) ([]outcome, error) {
	all := make([]*entry, len(orders))
	for i, o := range orders {
		all[i] = o.entry
	}
	refusals, err := s.journal.accept(ctx, all, s.cfg.Limits.WithDefaults(), s.cfg.Now())
	if err != nil {
		return nil, err
	}
	var accepted []*entry
	seen := map[ledger.Hash]*client.Device{}
	for i, o := range orders {
		if refusals[i] == nil {
			s.sign(ctx, o)
			accepted = append(accepted, o.entry)
			seen[o.device] = o.seen
		}
	}
	// A certificate reaches the ledger only after the journal has it. After any failure from here on, maintain finishes
	// the request.
	if err = s.journal.advance(ctx, accepted, stateAccepted, s.cfg.Now()); err == nil {
		err = s.publish(ctx, accepted, seen)
	}
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("cannot publish certificates now; the journal keeps them", "error", err)
	}
	out := make([]outcome, len(orders))
	for i, o := range orders {
		if out[i].err = refusals[i]; out[i].err == nil {
			out[i].issued, out[i].err = s.outcomeOf(o.entry)
		}
	}
	return out, nil
}

// sign signs an order's certificate and sets the state that the journal is to record.
func (s *Service) sign(ctx context.Context, o *order) {
	ca := s.defaultCA()
	var cert *x509.Certificate
	err := s.catalog.CheckFree(ctx, o.claim) // Another holder may have asked for the same name meanwhile.
	if err == nil {
		cert, err = ca.SignDraft(o.draft)
	}
	if err == nil {
		err = checkSerialUnused(ctx, s.imported, ca.Chain()[0], cert)
	}
	if err != nil {
		s.cfg.Logger.Error("cannot sign a certificate", "request", o.id, "error", err)
		code, refused := reason.CodeOf(err)
		if !refused {
			code = reason.RequestAbandoned // The key's module or the database is away, so the client should try again.
		}
		o.next = stateRefused
		o.refusal = code
		return
	}
	o.next, o.cert, o.der, o.issuer = stateSigned, cert, cert.Raw, ledger.Sum(ca.Chain()[0].Raw)
}

// publish sends the signed certificates among the entries to the ledger and records the results. It is safe to send a
// certificate again, so several instances may do this for the same entry.
func (s *Service) publish(ctx context.Context, entries []*entry, seen map[ledger.Hash]*client.Device) error {
	entries = slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool { return e.state != stateSigned })
	if len(entries) == 0 {
		return nil
	}
	items := make([]client.Issuance, len(entries))
	for i, e := range entries {
		items[i] = client.Issuance{
			Certificate: e.der,
			CA:          e.issuer,
			Evidence:    ledger.Sum(e.evidence),
			Device:      e.deviceKey,
			Seen:        seen[e.device],
		}
		if len(e.publication) > 0 {
			_, args, _ := ledger.ParseBody(e.publication) // The service wrote it.
			items[i].Foreign, _ = args.(*ledger.Foreign)
		}
	}
	attempt, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	outcomes, err := s.cfg.Publisher.Issue(attempt, items)
	if err != nil {
		return err
	}
	var decided []*entry
	var unknown error
	for i, e := range entries {
		switch o := outcomes[i]; {
		case o.Err != nil:
			unknown = o.Err
			continue
		case o.Code.OK() && o.Found.Effects.Advance != nil: // It is published, but a client must not get it.
			s.cfg.Logger.Warn("the admins have revoked or suspended a request's key in advance", "request", e.id)
			e.next = stateRefused
			e.refusal = reason.KeyNotAccepted
		case o.Code.OK():
			e.next = statePublished
			e.logIndex = o.Found.LogIndex
			e.recheck = o.Code == reason.AlreadyPublished
			e.recheck = e.recheck || vendorStatus(seen[e.device]) != ledger.NoStatus
		default:
			s.cfg.Logger.Warn("the ledger refused a certificate", "request", e.id, "reason", o.Code)
			e.next = stateRefused
			e.refusal = o.Code
		}
		decided = append(decided, e)
	}
	return errors.Join(unknown, s.journal.advance(ctx, decided, stateSigned, s.cfg.Now()))
}

// outcomeOf returns what a client may learn about an entry. No other function hands out a certificate.
func (s *Service) outcomeOf(e *entry) (*Issued, error) {
	out := &Issued{State: e.protocolState}
	switch e.state {
	case stateAccepted, stateSigned:
		return out, ErrPending
	case stateRefused:
		return out, reason.New(e.refusal, "no certificate was issued")
	}
	out.Certificate = e.cert
	if e.cert == nil {
		var err error
		if out.Certificate, err = x509.ParseCertificate(e.der); err != nil {
			return nil, fmt.Errorf("reading the certificate of request %s: %w", e.id, err)
		}
	}
	out.Evidence, out.Unconfirmed, out.Account, out.Imported = e.evidence, e.unconfirmed, e.account, e.offLedger()
	cas := s.cfg.CAs()
	out.Chain = cas.Chains[e.issuer]
	out.Cross = cas.Cross[e.issuer]
	out.Revoked = e.revoked || e.revokeFor != 0
	return out, nil
}

// Result implements [Issuer].
func (s *Service) Result(ctx context.Context, id string) (*Issued, error) {
	e, err := s.journal.byID(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.outcomeOf(e)
}

// Certificate implements [Issuer].
func (s *Service) Certificate(ctx context.Context, serial *big.Int) (*Issued, error) {
	e, err := s.bySerial(ctx, serial)
	if err != nil {
		return nil, err
	}
	return s.outcomeOf(e)
}

// Confirm implements [Issuer]. It refuses a confirmation that comes after the service has decided to revoke.
func (s *Service) Confirm(ctx context.Context, id string) error {
	confirmed, err := s.confirmations.Do(ctx, id)
	if err != nil {
		return unavailable(err)
	}
	if confirmed {
		return nil
	}
	if _, err := s.Result(ctx, id); err != nil {
		return err
	}
	return reason.New(reason.CertificateAlreadyRevoked, "the certificate was revoked before it was confirmed")
}
