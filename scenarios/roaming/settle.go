package roaming

import (
	"bytes"
	"cmp"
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
	call.Arguments["month"], call.Arguments["sealed"] = s.Month, ref.Commitment[:]
	result, err = scenarios.Do(ctx, s.Ledger, call)
	return ref, result, err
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
			if records[i].Month = month; r.Month != "" && r.Month != month {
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
}

// call returns the call that makes or accepts the offer. The contract checks every field, so a node that lies in its
// answer to a query can only make the call fail.
func (o offer) call(s Side, command string) scenarios.Call {
	fields := scenarios.Args{"tariff": o.Tariff[:], "ours": o.Ours[:], "result": o.Result[:], "creditor": o.Creditor}
	if o.Theirs != nil {
		fields["theirs"] = o.Theirs[:]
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
	start, err := time.Parse("2006-01", s.Month)
	if err != nil {
		return m, invalid("%q is not a month such as 2030-01", s.Month)
	}
	err = cmp.Or(s.Ledger.Query(ctx, name, "settlement", s.arguments(scenarios.Args{"month": s.Month}), &m),
		s.Ledger.Query(ctx, name, "in_force", s.arguments(scenarios.Args{"time": start.Unix()}), &m.tariff))
	return m, err
}

// compute opens the documents that an offer names, and rates them for this side. theirs is nil if it is left out.
func (s Side) compute(ctx context.Context, proposer string, o *offer) (r Result, tariff, theirs *File, err error) {
	open := func(kind, sender string, commitment *sealedvalue.Digest) (f *File) {
		if err != nil || commitment == nil {
			return nil
		}
		var value *sealedvalue.Value
		if value, err = s.sealer().Open(ctx, sealedvalue.Ref{Sender: sender, Commitment: *commitment}); err == nil {
			f, err = s.extract(kind, value.Content)
		}
		if err != nil {
			err = fmt.Errorf("the %s of %s: %w", kind, sender, err)
		}
		return f
	}
	tariff, ours, theirs := open("tariff", proposer, &o.Tariff), open("report", s.Party, &o.Ours),
		open("report", s.Partner, o.Theirs)
	if err != nil {
		return r, nil, nil, err
	}
	r, err = Rate(tariff, ours, theirs, s.Party, s.Partner)
	if o.Creditor = s.Party; r.Net < 0 {
		o.Creditor = s.Partner
	}
	return r, tariff, theirs, err
}

// Settle rates the month, seals the result to the partner, and offers it. If alone is set, the side's own outbound
// usage stands in for the partner's report. The contract allows that 30 days after the side's first report.
func (s Side) Settle(ctx context.Context, alone bool) (Result, error) {
	m, err := s.month(ctx)
	if err != nil {
		return Result{}, err
	}
	if alone {
		delete(m.Reports, s.Partner)
	}
	if m.tariff.Sealed == nil || m.Reports[s.Party] == nil || m.Reports[s.Partner] == nil && !alone {
		return Result{}, invalid("%s needs an agreed tariff and both reports; see the query settlement", s.Month)
	}
	o := offer{Tariff: *m.tariff.Sealed, Ours: *m.Reports[s.Party], Theirs: m.Reports[s.Partner]}
	r, _, _, err := s.compute(ctx, m.tariff.Party, &o)
	if err != nil {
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

// Accept recomputes the partner's settlement, and accepts it if it is right. Unless tolerant is set, the partner
// may also charge at most 1% more than this side's own report shows. The result is from the partner's point of view.
func (s Side) Accept(ctx context.Context, tolerant bool) (Result, error) {
	m, err := s.month(ctx)
	if err != nil || m.Offer == nil {
		return Result{}, cmp.Or(err, invalid("%s is not settled", s.Month))
	}
	partner, o := s, *m.Offer
	partner.Party, partner.Partner = s.Partner, s.Party
	r, tariff, ours, err := partner.compute(ctx, m.tariff.Party, &o)
	if err != nil {
		return Result{}, err
	}
	offered, err := s.sealer().Open(ctx, sealedvalue.Ref{Sender: s.Partner, Commitment: o.Result})
	if err != nil {
		return Result{}, err
	}
	if !bytes.Equal(offered.Content, r.encode()) || o.Creditor != m.Offer.Creditor {
		return Result{}, fmt.Errorf("the recomputed result, whose net is %s, is not the partner's: %w",
			money(r.Net), ErrDisagree)
	}
	if !tolerant && ours == nil {
		return Result{}, fmt.Errorf("it has no report of yours (see --despite-differences): %w", ErrDisagree)
	} else if !tolerant {
		if own, err := Rate(tariff, ours, nil, s.Party, s.Partner); err != nil || 100*r.Inbound > 101*own.Outbound {
			return Result{}, fmt.Errorf("the partner charges %s, and your report shows %s (see "+
				"--despite-differences): %w",
				money(r.Inbound), money(own.Outbound), errors.Join(err, ErrDisagree))
		}
	}
	_, err = scenarios.Do(ctx, s.Ledger, o.call(s, "accept"))
	return r, err
}

// money formats cents.
func money(cents int64) string { return big.NewRat(cents, 100).FloatString(2) }
