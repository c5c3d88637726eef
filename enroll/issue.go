package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"math/big"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// An outcome is the answer to one order of a batch.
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
	p, err := s.permitFor(ctx, req)
	if err != nil {
		return nil, err
	}
	if c := req.Client; c != nil && c.Certificate != nil && authority.IsChallengeOnly(c.Certificate) {
		p.signing.ChallengeOnly = true // A renewal proves no more than the certificate that it renews.
	}
	p.signing.PublicKey = req.PublicKey
	if err := shorten(&p.signing, req.NotAfter, s.cfg.Now()); err != nil {
		return nil, err
	}
	if err := s.defaultCA().CheckKey(p.signing); err != nil {
		return nil, err
	}
	draft, claim, err := s.checkRequest(ctx, p.signing)
	if err != nil {
		return nil, err
	}

	from := applicantOf(ctx, req.Client, req.Account)
	key, err := keyID(req.PublicKey)
	if err != nil {
		return nil, err
	}
	if err := s.checkKeyOwner(ctx, key, from.device); err != nil {
		return nil, err
	}
	return &order{
		request:      req,
		from:         from,
		permit:       p,
		change:       audittrail.ChangeOf(ctx),
		key:          key,
		draft:        draft,
		claim:        claim,
		templateLife: time.Duration(s.defaultCA().Effective(p.signing.Program).Validity) * time.Second,
	}, nil
}

// permitFor chooses a request's template and names. The rules depend on how its client has authenticated.
func (s *Service) permitFor(ctx context.Context, req Request) (permit, error) {
	switch c := req.Client; {
	case c == nil:
		signing, err := s.systemRequest(ctx, req.Template, req.Names)
		return permit{signing: signing, names: req.Names}, err
	case c.Device != nil:
		if c.Device.record == nil {
			return permit{}, errors.New("enroll: the device was not authenticated by this service")
		}
		return permit{signing: c.Device.request}, c.Device.refusal
	case c.Credential != "":
		return s.authorizeCredential(ctx, req)
	default:
		return s.authorizeRenewal(ctx, c.Certificate, c.own)
	}
}

// shorten makes a certificate end no later than notAfter, unless that is zero.
func shorten(req *authority.Request, notAfter, now time.Time) error {
	if notAfter.IsZero() {
		return nil
	}
	if !notAfter.After(now) {
		return reason.New(reason.RequestMalformed, "the requested notAfter %s is in the past",
			notAfter.UTC().Format(time.RFC3339))
	}
	if req.NotAfter.IsZero() || notAfter.Before(req.NotAfter) {
		req.NotAfter = notAfter
	}
	return nil
}

// checkKeyOwner refuses a key that is the identity of another device, or that the device has replaced. Its lookup also
// shows that the ledger is reachable, so that nothing is signed while it is down. The device is nil for a system.
func (s *Service) checkKeyOwner(ctx context.Context, key ledger.Hash, device *Device) error {
	if device != nil {
		if d := device.record; key == d.Key || d.Foreign && key == d.KeyID {
			return nil
		}
	}
	owner, err := read(ctx, s.devices, key)
	if err != nil {
		return err
	}
	if owner != nil {
		return reason.New(reason.KeyNotAccepted, "the key is published as another identity; generate a new key")
	}
	return nil
}

// A job is an order that the journal has accepted, with its result so far. The result's state changes only after the
// journal has committed the change.
type job struct {
	order  *order
	result result
}

// issueBatch journals, signs and publishes orders. The ledger transaction and each SQL commit cover all of them.
func (s *Service) issueBatch(ctx context.Context, orders []*order) ([]outcome, error) {
	refusals, err := s.journal.accept(ctx, orders, s.cfg.Limits.WithDefaults(), s.cfg.Now())
	if err != nil {
		return nil, err
	}
	out := make([]outcome, len(orders))
	var jobs []*job
	var positions []int // of the jobs in orders
	for i, o := range orders {
		if refusals[i] != nil {
			out[i].err = refusals[i]
			continue
		}
		jobs = append(jobs, &job{order: o, result: result{
			state:         stateAccepted,
			protocolState: o.request.State,
			evidence:      o.request.Evidence,
			account:       o.request.Account,
		}})
		positions = append(positions, i)
	}
	if len(jobs) == 0 {
		return out, nil
	}

	// After any failure from here on, maintain finishes the requests.
	if err := s.signAndPublish(ctx, jobs); err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("cannot publish certificates now; the journal keeps them", "error", err)
	}
	for i, j := range jobs {
		issued, err := s.outcomeOf(j.result)
		out[positions[i]] = outcome{issued, err}
	}
	return out, nil
}

// signAndPublish takes jobs as far as it can, and updates their results. A certificate reaches the ledger only after
// the journal has it.
func (s *Service) signAndPublish(ctx context.Context, jobs []*job) error {
	signed, err := s.signAll(ctx, jobs)
	if err != nil {
		return err
	}
	decisions, submitErr := s.submit(ctx, submissionsOf(signed))
	moved, err := s.journal.decideAll(ctx, decisions, stateSigned, s.cfg.Now())
	if err != nil {
		return errors.Join(submitErr, err)
	}

	byID := make(map[string]*job, len(signed))
	for _, j := range signed {
		byID[j.order.request.ID] = j
	}
	for i, d := range decisions {
		j := byID[d.id]
		if moved[i] {
			j.result.state = d.state
			j.result.refusal = d.refusal
			continue
		}
		if err := j.reload(ctx, s.journal); err != nil {
			return errors.Join(submitErr, err)
		}
	}
	return submitErr
}

// reload reads the result of a job that another instance has taken over.
func (j *job) reload(ctx context.Context, from journal) error {
	current, err := from.result(ctx, `id = $1`, j.order.request.ID)
	if err != nil {
		return err
	}
	j.result = current
	return nil
}

// signAll signs the certificates of jobs, and records each certificate or refusal. It returns the jobs whose
// certificates are now to be published.
func (s *Service) signAll(ctx context.Context, jobs []*job) (signed []*job, _ error) {
	for _, j := range jobs {
		ca := s.defaultCA()
		cert, err := s.sign(ctx, ca, j.order.draft, j.order.claim)
		if err != nil {
			s.cfg.Logger.Error("cannot sign a certificate", "request", j.order.request.ID, "error", err)
			code, refused := reason.CodeOf(err)
			if !refused { // The key's module or the database is away, so the client should try again.
				code = reason.RequestAbandoned
			}
			j.result.refusal = code
			continue
		}
		j.result.cert = cert
		j.result.issuer = ledger.Sum(ca.Chain()[0].Raw)
	}

	now := s.cfg.Now()
	moved := make([]bool, len(jobs))
	err := s.journal.write(ctx, func(t *store.Tx) {
		for i, j := range jobs {
			o := j.order
			if j.result.cert == nil {
				d := decision{id: o.request.ID, change: o.change, state: stateRefused, refusal: j.result.refusal}
				moved[i] = s.journal.decide(t, d, stateAccepted, now)
			} else {
				moved[i] = markSigned(t, o.request.ID, j.result.cert, j.result.issuer, o.from.isDevice(), now)
			}
		}
	})
	if err != nil {
		return nil, err
	}

	for i, j := range jobs {
		switch {
		case !moved[i]:
			if err := j.reload(ctx, s.journal); err != nil {
				return nil, err
			}
		case j.result.cert == nil:
			j.result.state = stateRefused
		default:
			j.result.state = stateSigned
			signed = append(signed, j)
		}
	}
	return signed, nil
}

// sign signs one certificate, unless another holder has asked for one of its names meanwhile.
func (s *Service) sign(
	ctx context.Context, ca *authority.Authority, draft *authority.Draft, claim catalog.Claim,
) (*x509.Certificate, error) {
	if err := s.catalog.CheckFree(ctx, claim); err != nil {
		return nil, err
	}
	cert, err := ca.SignDraft(draft)
	if err != nil {
		return nil, err
	}
	if err := checkSerialUnused(ctx, s.imported, ca.Chain()[0], cert); err != nil {
		return nil, err
	}
	return cert, nil
}

// A submission is a signed certificate on its way to the ledger.
type submission struct {
	id     string // of its request
	change string // as in order; the journal does not store it
	item   client.Issuance
}

// submissionsOf returns the submissions of signed jobs. Those of one device share the last record of it in the batch.
func submissionsOf(jobs []*job) []submission {
	seen := map[ledger.Hash]*client.Device{}
	for _, j := range jobs {
		if d := j.order.from.device; d != nil {
			seen[d.record.ID] = d.record
		}
	}
	all := make([]submission, len(jobs))
	for i, j := range jobs {
		item := client.Issuance{
			Certificate: j.result.cert.Raw,
			CA:          j.result.issuer,
			Evidence:    ledger.Sum(j.order.request.Evidence),
		}
		if d := j.order.from.device; d != nil {
			item.Device = d.record.Key
			item.Seen = seen[d.record.ID]
			item.Foreign = parsePublication(d.publication)
		}
		all[i] = submission{id: j.order.request.ID, change: j.order.change, item: item}
	}
	return all
}

// submit sends certificates to the ledger and returns its decisions. The error says why some are missing, and the
// caller must record the others all the same. It is safe to send a certificate again, so several instances may do this
// for the same request.
func (s *Service) submit(ctx context.Context, all []submission) (decisions []decision, undecided error) {
	if len(all) == 0 {
		return nil, nil
	}
	items := make([]client.Issuance, len(all))
	for i, sub := range all {
		items[i] = sub.item
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	outcomes, err := s.cfg.Publisher.Issue(ctx, items)
	if err != nil {
		return nil, err
	}

	for i, sub := range all {
		d := decision{id: sub.id, change: sub.change}
		switch o := outcomes[i]; {
		case o.Err != nil:
			undecided = o.Err
			continue
		case o.Code.OK() && o.Found.Effects.Advance != nil: // It is published, but a client must not get it.
			s.cfg.Logger.Warn("the admins have revoked or suspended a request's key in advance", "request", sub.id)
			d.state = stateRefused
			d.refusal = reason.KeyNotAccepted
		case o.Code.OK():
			d.state = statePublished
			d.logIndex = o.Found.LogIndex
			d.recheck = o.Code == reason.AlreadyPublished || vendorStatus(sub.item.Seen) != ledger.NoStatus
		default:
			s.cfg.Logger.Warn("the ledger refused a certificate", "request", sub.id, "reason", o.Code)
			d.state = stateRefused
			d.refusal = o.Code
		}
		decisions = append(decisions, d)
	}
	return decisions, undecided
}

// outcomeOf returns what a client may learn of a result. No other function hands out a certificate.
func (s *Service) outcomeOf(r result) (*Issued, error) {
	switch r.state {
	case stateAccepted, stateSigned:
		return &Issued{State: r.protocolState}, ErrPending
	case stateRefused:
		return &Issued{State: r.protocolState}, reason.New(r.refusal, "no certificate was issued")
	}
	cas := s.cfg.CAs()
	return &Issued{
		State:       r.protocolState,
		Certificate: r.cert,
		Chain:       cas.Chains[r.issuer],
		Cross:       cas.Cross[r.issuer],
		Evidence:    r.evidence,
		Account:     r.account,
		Imported:    r.offLedger,
		Unconfirmed: r.unconfirmed,
		Revoked:     r.revoked,
	}, nil
}

// Result implements [Issuer].
func (s *Service) Result(ctx context.Context, id string) (*Issued, error) {
	r, err := s.journal.result(ctx, `id = $1`, id)
	if err != nil {
		return nil, err
	}
	return s.outcomeOf(r)
}

// Certificate implements [Issuer].
func (s *Service) Certificate(ctx context.Context, serial *big.Int) (*Issued, error) {
	r, err := s.journal.result(ctx, hasSerial, serial.Text(16))
	if errors.Is(err, ErrNotFound) {
		r, err = s.importedResult(ctx, serial)
	}
	if err != nil {
		return nil, err
	}
	return s.outcomeOf(r)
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
