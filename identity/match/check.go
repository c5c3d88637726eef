package match

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/reason"
)

// MaxQueries is the largest number of queries in one Request.
const MaxQueries = 1000

const (
	checkTimeout     = 45 * time.Second // for one source, including the download of its list
	conflictLifetime = 24 * time.Hour   // of a warning of the kind IdentityConflict
	maxIdentity      = 400              // bytes of a name and an ID number together
)

// Kinds of warnings.
const (
	Blocklisted      = "blocklisted"       // the number is on the source's blocklist
	IdentityConflict = "identity-conflict" // the source has the number under another name or ID number
)

// A Query asks about one number. It costs one blinded element at each source, or two with a name and an ID number.
type Query struct {
	Phone    string `json:"phone"` // E.164
	Name     string `json:"name,omitempty"`
	IDNumber string `json:"id_number,omitempty"`
}

// Check returns reason.BadMatchRequest unless the query is well formed. The error quotes nothing from it.
func (q Query) Check() error {
	switch {
	case len(q.Name)+len(q.IDNumber) > maxIdentity:
		return reason.New(reason.BadMatchRequest, "the name and the ID number have more than %d bytes", maxIdentity)
	case q.Name+q.IDNumber != "" && identityInput(q.Phone, q.Name, q.IDNumber) == nil:
		return reason.New(reason.BadMatchRequest, "give both the name and the ID number, or neither")
	}
	return CheckNumber(q.Phone)
}

// A Request is a batch of queries.
type Request struct {
	Queries []Query  `json:"queries"`
	Sources []string `json:"sources,omitempty"` // the operators to ask; the default is all that have joined
}

// A Warning is a reason for a person to review a case. It is never a reason to block a number automatically.
type Warning struct {
	Source  string    `json:"source"` // the operator
	Kind    string    `json:"kind"`
	Reason  string    `json:"reason,omitempty"` // of a blocklist entry; one of Reasons
	Expires time.Time `json:"expires"`          // after which the warning must not be used
	// Unverified is set unless the source may assert the number. Any operator can list any number.
	Unverified bool `json:"unverified,omitempty"`
}

// A Result answers one query.
type Result struct {
	Phone string `json:"phone"`
	// the sources that have the number as a subscriber, and may assert it
	SubscriberOf []string  `json:"subscriber_of,omitempty"`
	ClaimedBy    []string  `json:"claimed_by,omitempty"` // the other sources that say that they have it
	Warnings     []Warning `json:"warnings,omitempty"`
}

// A Failure names a source that did not answer. The results say nothing about that source.
type Failure struct {
	Source string      `json:"source"`
	Code   reason.Code `json:"code,omitempty"` // 0 if the source was unreachable
	Detail string      `json:"detail"`
}

// A Report has a result for each query of a request, in order.
type Report struct {
	Results  []Result  `json:"results"`
	Answered []string  `json:"answered"` // the sources that answered
	Failures []Failure `json:"failures,omitempty"`
}

// Check asks other operators about 1 to MaxQueries numbers, without revealing them. A source that refuses or is
// unreachable appears among the report's failures.
func (s *Service) Check(ctx context.Context, r Request) (*Report, error) {
	inputs, err := inputsOf(r.Queries)
	if err != nil {
		return nil, err
	}
	own, err := s.membership(ctx)
	if err != nil {
		return nil, err
	}
	sources, err := s.sources(ctx, r.Sources)
	if err != nil {
		return nil, err
	}
	answers := make([]answer, len(sources))
	var wg sync.WaitGroup
	for i, name := range sources {
		wg.Go(func() { answers[i] = s.ask(ctx, own, name, inputs) })
	}
	wg.Wait()
	report := newReport(r.Queries, answers, s.cfg.Now())
	for i := range report.Results {
		if err := s.checkOwners(ctx, &report.Results[i]); err != nil {
			return nil, err
		}
	}
	return report, nil
}

// checkOwners marks what the sources that may not assert a number have said about it.
func (s *Service) checkOwners(ctx context.Context, r *Result) error {
	for i, w := range r.Warnings {
		err := s.numbers.CheckUnshown(ctx, w.Source, r.Phone)
		if err != nil && !numbers.Refused(err) {
			return err
		}
		r.Warnings[i].Unverified = err != nil
	}
	claims := r.SubscriberOf
	r.SubscriberOf = nil
	for _, source := range claims {
		err := s.numbers.CheckUnshown(ctx, source, r.Phone)
		switch {
		case err == nil:
			r.SubscriberOf = append(r.SubscriberOf, source)
		case numbers.Refused(err):
			r.ClaimedBy = append(r.ClaimedBy, source)
		default:
			return err
		}
	}
	return nil
}

// inputsOf returns the OPRF input of each query's number, followed by that of its identity if it has one.
func inputsOf(queries []Query) (inputs [][]byte, err error) {
	if len(queries) < 1 || len(queries) > MaxQueries {
		return nil, reason.New(reason.BadMatchRequest, "a request has 1 to %d queries, not %d",
			MaxQueries, len(queries))
	}
	for i, q := range queries {
		if refusal, ok := errors.AsType[*reason.Error](q.Check()); ok {
			return nil, reason.New(refusal.Code, "query %d: %s", i+1, refusal.Detail)
		}
		inputs = append(inputs, numberInput(q.Phone))
		if q.Name != "" {
			inputs = append(inputs, identityInput(q.Phone, q.Name, q.IDNumber))
		}
	}
	return inputs, nil
}

// sources returns the other active operators that have joined, or checks that the wanted ones are among them.
func (s *Service) sources(ctx context.Context, wanted []string) (joined []string, err error) {
	others, err := s.otherOperators(ctx)
	if err != nil {
		return nil, err
	}
	s.refreshLedger(ctx)
	for _, name := range others {
		m, err := s.member(name)
		if err != nil {
			return nil, err
		}
		if m != nil && (len(wanted) == 0 || slices.Contains(wanted, name)) {
			joined = append(joined, name)
		}
	}
	for _, name := range wanted {
		if !slices.Contains(joined, name) {
			return nil, reason.New(reason.NotMatching, "%.64q is not another active operator that has joined", name)
		}
	}
	if len(joined) == 0 {
		return nil, reason.New(reason.NotMatching, "no other operator has joined")
	}
	return joined, nil
}

// An answer is a source's tag list with its OPRF outputs for all inputs, or an error.
type answer struct {
	source  string
	list    tagList
	outputs [][]byte
	err     error
}

func (s *Service) ask(ctx context.Context, own membership, source string, inputs [][]byte) answer {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	a := answer{source: source}
	if a.list, a.outputs, a.err = s.exchange(ctx, own, source, inputs); isCode(a.err, reason.MatchKeyRotated) {
		a.list, a.outputs, a.err = s.exchange(ctx, own, source, inputs)
	}
	if a.err != nil && !errors.Is(a.err, context.Canceled) && s.cfg.OnFailure != nil {
		s.cfg.OnFailure(source)
	}
	return a
}

func (s *Service) exchange(
	ctx context.Context, own membership, source string, inputs [][]byte,
) (tagList, [][]byte, error) {
	record, err := s.member(source)
	if err != nil {
		return nil, nil, err
	}
	if record == nil {
		return nil, nil, reason.New(reason.NotMatching, "%s has left", source)
	}
	p, err := s.peer(source, record, own.clientKey())
	if err != nil {
		return nil, nil, err
	}
	current, err := p.list(ctx)
	if err != nil {
		return nil, nil, err
	}
	outputs, err := p.evaluate(ctx, current.epoch, inputs)
	if err != nil {
		return nil, nil, err
	}
	return current.list, outputs, s.countSent(ctx, source, len(inputs))
}

func newReport(queries []Query, answers []answer, now time.Time) *Report {
	report := &Report{Results: make([]Result, len(queries)), Answered: []string{}}
	for i, q := range queries {
		report.Results[i].Phone = q.Phone
	}
	for _, a := range answers {
		if a.err != nil {
			code, _ := reason.CodeOf(a.err)
			report.Failures = append(report.Failures, Failure{a.source, code, a.err.Error()})
			continue
		}
		report.Answered = append(report.Answered, a.source)
		outputs := a.outputs
		for i, q := range queries {
			var number, identity []byte
			number = outputs[0]
			outputs = outputs[1:]
			if q.Name != "" {
				identity = outputs[0]
				outputs = outputs[1:]
			}
			report.Results[i].add(a.source, a.list, number, identity, now)
		}
	}
	return report
}

// add adds what a source's list says about the OPRF outputs of a number and of an identity, which may be nil.
func (r *Result) add(source string, list tagList, number, identity []byte, now time.Time) {
	if value, blocked := list.find(blockedEntry, number); blocked {
		reasons := Reasons()
		index := int(value >> reasonShift)
		if index >= len(reasons) {
			index = 0
		}
		// The limit keeps a dishonest source from sending a time that JSON cannot hold.
		expires := min(int64(value&(1<<reasonShift-1)), now.AddDate(0, 0, MaxBlockDays+1).Unix())
		if now.Unix() < expires {
			r.Warnings = append(r.Warnings, Warning{
				Source:  source,
				Kind:    Blocklisted,
				Reason:  reasons[index],
				Expires: time.Unix(expires, 0).UTC(),
			})
		}
	}
	hasIdentity, subscriber := list.find(subscriberEntry, number)
	if !subscriber {
		return
	}
	r.SubscriberOf = append(r.SubscriberOf, source)
	if _, same := list.find(identityEntry, identity); identity != nil && hasIdentity == 1 && !same {
		r.Warnings = append(r.Warnings, Warning{
			Source:  source,
			Kind:    IdentityConflict,
			Expires: now.Add(conflictLifetime).UTC().Truncate(time.Second),
		})
	}
}
