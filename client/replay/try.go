package replay

import (
	"bytes"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
)

// attempt is a submission of a certificate on the log.
type attempt struct {
	blockInfo
	logIndex uint64 // log index of the publication, or of the transaction if it was refused
	code     reason.Code
	by       endorser
	rekey    bool            // the certificate came from a rekey
	body     *ledger.Publish // nil if it was refused and the user did not supply it
}

// Config describes a trial of a rule.
type Config struct {
	Rule          *policies.Program
	Scope         ledger.RuleScope // the rule replaces the current one of this scope
	Last          int              // number of recent submissions to test
	Refused       [][]byte         // DER of refused certificates, of which the log has only a digest
	PublishedOnly bool             // skip refused submissions
	Reach         uint64           // maximum number of log entries to search, or 0 for all
}

// Try runs a rule on the most recent submissions, which it verifies against the log.
func Try(ctx context.Context, c *client.Client, cfg Config) (*Result, error) {
	j, err := newReplayer(ctx, c)
	if err != nil {
		return nil, err
	}
	t := &trial{replayer: j, Config: cfg, given: map[ledger.Hash]ledger.Publish{}}
	if err := t.addCertificates(ctx); err != nil {
		return nil, err
	}
	return &t.out, t.run(ctx)
}

// trial is one run of Try.
type trial struct {
	*replayer
	Config
	given map[ledger.Hash]ledger.Publish // the refused certificates, by operation digest
	out   Result
	spent time.Duration
}

// Result says what a rule would have changed.
type Result struct {
	Profile      uint64         `json:"profile,omitempty"`
	Organisation string         `json:"organisation,omitempty"`
	AsOf         time.Time      `json:"as_of"`
	Size         uint64         `json:"size"` // number of log entries at AsOf
	Searched     uint64         `json:"-"`    // number of log entries searched
	Submissions  int            `json:"submissions"`
	Validated    int            `json:"validated"`
	Changes      []Change       `json:"changes"`
	NotValidated map[string]int `json:"not_validated"` // refusals whose certificate is unknown, by reason
	Passed       map[string]int `json:"passed"`        // submissions that fail a check before the rules, by reason
	MostWork     int            `json:"max_work"`      // units of work, of at most policies.MaxWork
	MostSize     int            `json:"max_size"`      // bytes, of at most policies.MaxSize
	Micros       float64        `json:"us_each"`       // mean local run time of the rule, in microseconds
}

// A Change is a submission for which the rule would have changed the result.
type Change struct {
	LogIndex    uint64    `json:"log_index"`
	Time        time.Time `json:"time"`
	Would       string    `json:"would"` // refuse, accept
	Was         string    `json:"was"`   // the reason on the log
	Profile     uint64    `json:"profile"`
	Owner       string    `json:"organisation"` // short name
	Device      string    `json:"device"`       // serial, or instance id
	Certificate string    `json:"certificate"`  // SHA-256 of the DER, hex
	Reason      string    `json:"reason,omitempty"`
	Sentence    string    `json:"sentence,omitempty"`
}

// addCertificates indexes certificates by the digest that their submission would have on the log. The profile and the
// CA are not known, so it adds an entry for each possible combination.
func (t *trial) addCertificates(ctx context.Context) error {
	for _, der := range t.Refused {
		issuers, err := t.issuers(ctx, der)
		if err != nil {
			return err
		}
		for _, p := range profile.All() {
			for _, ca := range issuers {
				body := ledger.Publish{Profile: uint64(p.ID), Certificate: der, CA: ca}
				t.given[ledger.Sum(ledger.EncodeBody(ledger.OpPublish, body))] = body
			}
		}
	}
	return nil
}

// issuers returns the CAs that may have issued a certificate. For a self-signed certificate it returns a single nil.
func (t *trial) issuers(ctx context.Context, der []byte) (out []*ledger.Hash, err error) {
	cert, err := profile.Read(der)
	if err != nil || !cert.Issued() {
		return []*ledger.Hash{nil}, nil // A malformed certificate was refused before any rule ran.
	}
	for rec, err := range t.client.Records(ctx, record.KindCA, nil, nil) {
		if err != nil {
			return nil, err
		}
		var ca record.CA
		if err := ledger.Decode(rec.Value, &ca); err != nil || len(rec.Key) != len(ledger.Hash{}) {
			return nil, reason.New(reason.Malformed, "the node returned a malformed CA record: %v", err)
		}
		if bytes.Equal(ca.Name, cert.Issuer) {
			id := ledger.Hash(rec.Key)
			out = append(out, &id)
		}
	}
	return out, nil
}

// run searches ever longer parts of the end of the log until it has enough submissions or reaches its limit. It then
// runs the rule on them.
func (t *trial) run(ctx context.Context) error {
	_, head, err := t.client.Checkpoint(ctx)
	if err != nil {
		return err
	}
	most := head.Size
	if t.Reach > 0 {
		most = min(most, t.Reach)
	}
	for window := uint64(4*t.Last + 64); ; window *= 4 {
		from := head.Size - min(most, window)
		all, err := t.collect(ctx, from)
		if err != nil {
			return err
		}
		if t.PublishedOnly {
			all = slices.DeleteFunc(all, func(a attempt) bool { return !a.code.OK() })
		}
		if len(all) < t.Last && window < most {
			continue
		}
		t.out.Searched = t.out.Size - from
		return t.evaluateAll(ctx, all[max(0, len(all)-t.Last):])
	}
}

// collect follows the log from an index and returns the submissions in the rule's scope.
func (t *trial) collect(ctx context.Context, from uint64) (out []attempt, err error) {
	var block []attempt // submissions in the current block
	err = follow.Read(ctx, t.client, from, func(got *follow.Batch) error {
		t.out.AsOf = got.AsOf
		t.out.Size = got.End.Size
		for _, e := range got.Events {
			found, err := t.attempts(ctx, e)
			if err != nil {
				return err
			}
			block = append(block, found...)
			if e.Epoch == nil {
				continue
			}
			var at blockInfo
			if err := at.readEpoch(e); err != nil {
				return err
			}
			for _, a := range block {
				a.blockInfo = at
				in, err := t.within(ctx, a)
				if err != nil {
					return err
				}
				if in {
					out = append(out, a)
				}
			}
			block = nil
		}
		return nil
	})
	return out, err
}

// attempts returns the submissions in a log entry. An operation entry has at most one, which was published. A
// transaction entry has those that were refused.
func (t *trial) attempts(ctx context.Context, e wire.Event) (out []attempt, err error) {
	entry, err := ledger.ParseEntry(e.Entry)
	if err != nil {
		return nil, err
	}
	switch {
	case entry.Op != nil:
		_, args, err := ledger.ParseBody(entry.Op.Body)
		if err != nil {
			return nil, nil // A body that does not parse publishes nothing.
		}
		if p := ledger.PublicationOf(args); p != nil && p.Profile != ledger.OperatorProfile {
			_, rekey := args.(*ledger.Rekey)
			out = append(out, attempt{
				logIndex: e.LogIndex,
				by:       endorserOf(p, &entry.Op.Effects),
				rekey:    rekey,
				body:     p,
			})
		}
	case entry.Tx != nil:
		env, err := ledger.ParseEnvelope(entry.Tx.Envelope, ledger.ForLedger)
		if err != nil {
			return nil, err
		}
		for i, code := range entry.Tx.Codes {
			if code.OK() || i >= len(env.Tx.Bodies) {
				continue
			}
			a, err := t.refused(ctx, env.Tx.Signers, env.Tx.Bodies[i], code)
			if err != nil {
				return nil, err
			}
			a.logIndex = e.LogIndex
			out = append(out, a)
		}
	}
	return out, nil
}

// endorserOf returns the endorser of a published certificate.
func endorserOf(p *ledger.Publish, e *ledger.Effects) endorser {
	switch {
	case p.CA != nil:
		attested := p.Attested && e.Possession == ledger.PossessionAttested
		return endorser{ca: *p.CA, noPossession: attested || e.Possession == ledger.PossessionNone}
	case e.Endorser != nil:
		return endorser{line: *e.Endorser}
	case e.Owner != nil:
		return endorser{admins: *e.Owner}
	}
	return endorser{}
}

// refused describes a refused operation. Its body is not on the log, so the endorser comes from a certificate that the
// user supplied, or from the signers. An unknown operation with several signers counts only if a rule refused it, as
// happens with a rekey.
func (t *trial) refused(
	ctx context.Context, signers []ledger.Hash, body ledger.Hash, code reason.Code,
) (attempt, error) {
	a := attempt{code: code}
	if p, ok := t.given[body]; ok {
		a.body = &p
		if p.CA != nil {
			by, err := t.findEndorser(ctx, signers, code)
			if err != nil {
				return a, err
			}
			a.by = endorser{ca: *p.CA, noPossession: by.line != ledger.Hash{}}
			return a, nil
		}
	}
	if len(signers) > 1 && !byRule(code) && a.body == nil {
		return a, nil
	}
	var err error
	a.by, err = t.findEndorser(ctx, signers, code)
	return a, err
}

// within reports whether a submission is in the rule's scope. If its certificate is unknown, only the organisation is
// compared.
func (t *trial) within(ctx context.Context, a attempt) (bool, error) {
	v, err := t.registration(ctx, a.by)
	switch {
	case err != nil:
		return false, err
	case v == nil && a.code.OK():
		return false, reason.New(reason.AnswerNotTrusted,
			"the node does not know the endorser of the certificate at log index %d", a.logIndex)
	case v == nil:
		return false, nil // Without an endorser, the operation was not a certificate submission.
	}
	if !t.Scope.Organisation.IsZero() && v.Line.Owner != t.Scope.Organisation {
		return false, nil
	}
	return t.Scope.Profile == 0 || a.body == nil || a.body.Profile == t.Scope.Profile, nil
}

func (t *trial) evaluateAll(ctx context.Context, all []attempt) error {
	t.out.Profile = t.Scope.Profile
	t.out.Submissions = len(all)
	t.out.Changes = []Change{}
	t.out.NotValidated = map[string]int{}
	t.out.Passed = map[string]int{}
	if !t.Scope.Organisation.IsZero() {
		t.out.Organisation = t.Scope.Organisation.String()
	}
	for _, a := range all {
		if err := t.evaluate(ctx, a); err != nil {
			return err
		}
	}
	if t.out.Validated > 0 {
		t.out.Micros = float64(t.spent.Nanoseconds()) / 1000 / float64(t.out.Validated)
	}
	return nil
}

// evaluate runs the rule on one submission. A submission that other checks refused stays refused, because rules run
// last.
func (t *trial) evaluate(ctx context.Context, a attempt) error {
	if a.body == nil {
		t.out.NotValidated[a.code.String()]++
		return nil
	}
	v, err := t.registration(ctx, a.by)
	if err != nil {
		return err
	}
	if v == nil {
		return nil
	}
	c, refusal := t.candidate(v, a.rekey, a.body.Profile, a.body.Certificate, a.blockInfo)
	if refusal == nil && !a.code.OK() && !byRule(a.code) {
		refusal = reason.New(a.code, "")
	}
	if refusal != nil {
		t.out.Passed[refusal.Code.String()]++
		return nil
	}
	begun := time.Now()
	verdict, cost := t.Rule.Measure(c)
	t.spent += time.Since(begun)
	t.out.Validated++
	t.out.MostWork = max(t.out.MostWork, cost.Work)
	t.out.MostSize = max(t.out.MostSize, cost.Size)
	if !a.code.OK() {
		// A rule refused the submission. Check whether all rules together would accept it now.
		_, verdict, err = t.refuses(c, a.body.Profile, v.Line.Owner, a.height,
			map[ledger.RuleScope]ledger.Rule{t.Scope: t.Rule})
		if err != nil {
			return err
		}
	}
	if verdict.Code.OK() == a.code.OK() {
		return nil
	}
	sum := ledger.Sum(a.body.Certificate)
	x := Change{
		LogIndex:    a.logIndex,
		Time:        a.time.Time(),
		Would:       "accept",
		Was:         a.code.String(),
		Profile:     a.body.Profile,
		Owner:       v.Organisation.Name,
		Device:      c.DeviceSerial + c.Instance,
		Certificate: hex.EncodeToString(sum[:]),
	}
	if !verdict.Code.OK() {
		x.Would = "refuse"
		x.Reason = verdict.Code.String()
		x.Sentence = verdict.Text
	}
	t.out.Changes = append(t.out.Changes, x)
	return nil
}

// Count returns the number of changes with the given value of Would.
func (r *Result) Count(would string) (n int) {
	for _, x := range r.Changes {
		if x.Would == would {
			n++
		}
	}
	return n
}
