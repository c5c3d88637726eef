package roaming

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
)

// A Side is one operator in its dealings with another about one month.
type Side struct {
	Party, Partner string
	Month          string // such as "2030-01"
	Ledger         scenarios.Ledger
	Keys           sealedvalue.Keyring // for Settle and Accept
	Signatories    []crypto.Signer     // cosign its calls
	// Limit, if set, is a net amount in cents that the side agrees to owe even if its own report shows less.
	Limit *int64
}

func (s Side) arguments(more scenarios.Args) scenarios.Args {
	arguments := scenarios.Args{"party": s.Party, "partner": s.Partner}
	maps.Copy(arguments, more)
	return arguments
}

func (s Side) call(command string, arguments scenarios.Args) scenarios.Call {
	return scenarios.Call{Contract: name, Command: command, Arguments: s.arguments(arguments), Cosigners: s.Signatories}
}

func (s Side) sealer() *sealedvalue.Client {
	return &sealedvalue.Client{Ledger: s.Ledger.SealedValues(), Keys: s.Keys}
}

// context returns the context that the contract requires of a sealed value.
func (s Side) context(kind string) string {
	return strings.Join([]string{name, min(s.Party, s.Partner), max(s.Party, s.Partner), kind, s.Month}, "/")
}

// Send seals a document of a kind to the partner, and calls a command with its commitment as the argument sealed. Of a
// BWRP file, it sends only the tariff or only the added-up usage. It returns the value and the command's result.
func (s Side) Send(
	ctx context.Context, command, kind string, document []byte, arguments scenarios.Args,
) (ref sealedvalue.Ref, result any, err error) {
	if _, err := s.start(); err != nil {
		return ref, nil, err
	}
	if kind == "tariff" || kind == "report" {
		f, err := s.extract(kind, document)
		if err != nil {
			return ref, nil, err
		}
		if document, err = json.Marshal(f); err != nil {
			return ref, nil, err
		}
	}
	if ref, err = s.sealer().Seal(ctx, s.context(kind), document, s.Partner); err != nil {
		return ref, nil, err
	}
	call := s.call(command, arguments)
	call.Arguments["month"] = s.Month
	call.Arguments["sealed"] = ref.Commitment[:]
	result, err = scenarios.Do(ctx, s.Ledger, call)
	return ref, result, err
}

// Sign opens a proposed tariff, and signs it if it can be rated and begins in the side's month. terms has the other
// arguments of the contract's command. It returns whether the tariff is now agreed.
func (s Side) Sign(ctx context.Context, ref sealedvalue.Ref, terms scenarios.Args) (bool, error) {
	if _, err := s.start(); err != nil {
		return false, err
	}
	if _, err := s.open(ctx, "tariff", ref.Sender, &ref.Commitment); err != nil {
		return false, err
	}
	call := s.call("sign", terms)
	call.Arguments["month"] = s.Month
	call.Arguments["sealed"] = ref.Commitment[:]
	agreed, err := scenarios.Do(ctx, s.Ledger, call)
	return agreed == true, err
}

// start returns the time at which the side's month begins.
func (s Side) start() (time.Time, error) {
	start, err := time.Parse("2006-01", s.Month)
	if err != nil {
		return start, invalid("%q is not a month such as 2030-01", s.Month)
	}
	return start, nil
}

// extract checks and returns the "tariff" or the "report" in a BWRP file.
func (s Side) extract(kind string, data []byte) (*File, error) {
	f, err := Parse(data)
	if err != nil {
		return nil, err
	}
	if kind == "tariff" {
		f.Usage = nil
		_, err = Rate(f, f, nil, s.Party, s.Partner)
		return f, err
	}
	if f.Usage == nil {
		return nil, invalid("the file has no usage")
	}
	month := json.Number(strings.ReplaceAll(s.Month, "-", ""))
	for direction, records := range f.Usage {
		for i, r := range records {
			records[i].Month = month
			if r.Month != "" && r.Month != month {
				return nil, invalid("usage.%s has a record for %s, and the month is %s", direction, r.Month, s.Month)
			}
		}
	}
	return &File{Usage: f.Usage}, nil
}

// An offer is a settlement as the contract has it. Its fields are commitments, from the settling side's point of view.
type offer struct {
	Tariff, Ours, Result sealedvalue.Digest
	Theirs               *sealedvalue.Digest // nil if the partner's report is left out
	Creditor             string
	Year                 *year // nil unless the tariff has a year
}

// call returns the call that makes or accepts the offer. The contract checks every field, so a node that lies in its
// answer to a query can only make the call fail.
func (o offer) call(s Side, command string) scenarios.Call {
	fields := scenarios.Args{"tariff": o.Tariff[:], "ours": o.Ours[:], "result": o.Result[:], "creditor": o.Creditor}
	if o.Theirs != nil {
		fields["theirs"] = o.Theirs[:]
	}
	if o.Year != nil {
		fields["year"] = o.Year.arguments()
	}
	return s.call(command, scenarios.Args{"month": s.Month, "offer": fields})
}

// A month is the part of the contract's records that the adapter reads.
type month struct {
	Reports map[string]*sealedvalue.Digest
	Offer   *offer
	tariff  struct {
		Party  string
		Sealed *sealedvalue.Digest
	}
}

func (s Side) month(ctx context.Context) (m month, _ error) {
	start, err := s.start()
	if err != nil {
		return m, err
	}
	if err := s.Ledger.Query(ctx, name, "settlement", s.arguments(scenarios.Args{"month": s.Month}), &m); err != nil {
		return m, err
	}
	err = s.Ledger.Query(ctx, name, "in_force", s.arguments(scenarios.Args{"time": start.Unix()}), &m.tariff)
	return m, err
}

// unseal returns the content of a sealed value of a kind, which must be for the side's month. A tariff's context has
// its first month instead, and the contract checks every call that relies on one.
func (s Side) unseal(ctx context.Context, kind, sender string, commitment sealedvalue.Digest) ([]byte, error) {
	value, err := s.sealer().Open(ctx, sealedvalue.Ref{Sender: sender, Commitment: commitment})
	if err != nil {
		return nil, err
	}
	if kind != "tariff" && value.Context != s.context(kind) {
		return nil, invalid("the value is sealed for %q, not for %q", value.Context, s.context(kind))
	}
	return value.Content, nil
}

// open opens and checks a "tariff" or a "report". It returns nil for a nil commitment.
func (s Side) open(ctx context.Context, kind, sender string, commitment *sealedvalue.Digest) (f *File, _ error) {
	if commitment == nil {
		return nil, nil
	}
	content, err := s.unseal(ctx, kind, sender, *commitment)
	if err != nil {
		return nil, fmt.Errorf("the %s of %s for %s: %w", kind, sender, s.Month, err)
	}
	if f, err = s.extract(kind, content); err != nil {
		return nil, fmt.Errorf("the %s of %s for %s: %w", kind, sender, s.Month, err)
	}
	return f, nil
}

// The inputs of a month's price, for the settling side.
type inputs struct {
	period
	tariff, ours, theirs *File // theirs is nil if it is left out
}

// compute opens the documents that an offer names, rates them for this side, and sets the offer's creditor.
func (s Side) compute(ctx context.Context, proposer string, o *offer) (r Result, in inputs, err error) {
	if in.tariff, err = s.open(ctx, "tariff", proposer, &o.Tariff); err != nil {
		return r, in, err
	}
	if in.ours, err = s.open(ctx, "report", s.Party, &o.Ours); err != nil {
		return r, in, err
	}
	if in.theirs, err = s.open(ctx, "report", s.Partner, o.Theirs); err != nil {
		return r, in, err
	}
	if in.period, err = s.period(ctx, o.Year); err != nil {
		return r, in, err
	}
	r, err = in.rate(in.tariff, visited(in.ours, in.theirs), s.Party, s.Partner)
	if err != nil {
		return r, in, err
	}
	o.Creditor = s.Party
	if r.Net < 0 {
		o.Creditor = s.Partner
	}
	return r, in, nil
}

// Settle rates the month, seals the result to the partner, and offers it. If alone is set, the side's own outbound
// usage stands in for the partner's report. The contract allows that 30 days after the side's first report. An offer
// binds the side, so Settle first checks the amount as Accept does.
func (s Side) Settle(ctx context.Context, alone bool) (Result, error) {
	m, err := s.month(ctx)
	if err != nil {
		return Result{}, err
	}
	if alone {
		delete(m.Reports, s.Partner)
	}
	switch {
	case m.tariff.Sealed == nil:
		return Result{}, invalid("no agreed tariff applies to %s", s.Month)
	case m.Reports[s.Party] == nil:
		return Result{}, invalid("%s has not reported %s", s.Party, s.Month)
	case m.Reports[s.Partner] == nil && !alone:
		return Result{}, invalid("%s has not reported %s; wait, or see --alone", s.Partner, s.Month)
	}
	o := offer{Tariff: *m.tariff.Sealed, Ours: *m.Reports[s.Party], Theirs: m.Reports[s.Partner]}
	if err := s.Ledger.Query(ctx, name, "year", s.arguments(scenarios.Args{"month": s.Month}), &o.Year); err != nil {
		return Result{}, err
	}
	r, in, err := s.compute(ctx, m.tariff.Party, &o)
	if err != nil {
		return Result{}, err
	}
	if err := s.checkDebt(-r.Net, in.period, in.tariff, in.ours); err != nil {
		return Result{}, err
	}
	ref, err := s.sealer().Seal(ctx, s.context("result"), r.encode(), s.Partner)
	if err != nil {
		return Result{}, err
	}
	o.Result = ref.Commitment
	_, err = scenarios.Do(ctx, s.Ledger, o.call(s, "settle"))
	return r, err
}

func (r Result) encode() []byte {
	data, _ := json.Marshal(r) // It has only strings and integers.
	return data
}

// ErrDisagree reports a settlement that the side should dispute.
var ErrDisagree = errors.New("the settlement is not accepted; dispute it within 30 days, or it becomes final")

// Accept recomputes the partner's settlement, and accepts it if it is right. Above the side's limit, the partner may
// also charge at most 1% more than this side's own report shows. The result is from the partner's point of view.
func (s Side) Accept(ctx context.Context) (Result, error) {
	m, err := s.month(ctx)
	if err != nil {
		return Result{}, err
	}
	if m.Offer == nil {
		return Result{}, invalid("%s is not settled", s.Month)
	}
	o := *m.Offer
	partner := s
	partner.Party, partner.Partner = s.Partner, s.Party
	r, in, err := partner.compute(ctx, m.tariff.Party, &o)
	if err != nil {
		return Result{}, err
	}
	offered, err := s.unseal(ctx, "result", s.Partner, o.Result)
	if err != nil {
		return Result{}, err
	}
	if !bytes.Equal(offered, r.encode()) {
		return Result{}, fmt.Errorf("the recomputed result, whose net is %s, is not the partner's: %w",
			money(r.Net), ErrDisagree)
	}
	if o.Creditor != m.Offer.Creditor {
		return Result{}, fmt.Errorf("the offer names %s as the creditor, but that is %s: %w",
			m.Offer.Creditor, o.Creditor, ErrDisagree)
	}
	in.billed = in.billed.reversed()
	if err := s.checkDebt(r.Net, in.period, in.tariff, in.theirs); err != nil {
		return Result{}, fmt.Errorf("%w: %w", err, ErrDisagree)
	}
	_, err = scenarios.Do(ctx, s.Ledger, o.call(s, "accept"))
	return r, err
}

// checkDebt checks a net amount that the side would owe. It must be within the side's limit, or exceed what the side's
// own report shows by at most 1% of the partner's charge. It compares net amounts, because with balanced rates the
// partner's report also changes what the side earns. report is nil if the offer leaves it out.
func (s Side) checkDebt(cents int64, p period, tariff, report *File) error {
	if s.Limit != nil && cents <= *s.Limit {
		return nil
	}
	refuse := func(cause string) error {
		return invalid("you would owe %s net, but %s (to agree, add --despite-differences=%[1]s)", money(cents), cause)
	}
	if report == nil {
		return refuse("the offer leaves out your report")
	}
	own, err := p.rate(tariff, report.Usage, s.Party, s.Partner)
	if err != nil {
		return refuse(fmt.Sprintf("your report cannot be rated: %v", err))
	}
	if 100*(cents+own.Net) > max(own.Outbound, -own.Outbound) {
		return refuse("your report shows " + money(-own.Net))
	}
	return nil
}

// money formats cents.
func money(cents int64) string { return big.NewRat(cents, 100).FloatString(2) }
