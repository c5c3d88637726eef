package roaming

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// A File is a calculation file of the GSMA's BWRP. Its discounts are a tariff, and its usage is a report. The currency
// of a file or a discount, and the exchange rates, are extensions.
type File struct {
	Currency string `json:"currency,omitempty"` // in which the parties settle
	// the value in it of one unit of another currency
	ExchangeRates map[string]*number  `json:"exchangeRates,omitempty"`
	Discounts     map[string]discount `json:"discounts,omitempty"` // by the operator that is paid
	Usage         map[string][]record `json:"usage,omitempty"`     // by direction
}

// The directions of usage. Inbound usage is by the partner's subscribers in the reporting operator's networks.
const inbound, outbound = "inbound", "outbound"

var opposite = map[string]string{inbound: outbound, outbound: inbound}

type discount struct {
	Currency  string `json:"currency,omitempty"`
	Condition struct {
		Kind       string `json:"kind"`
		Commitment struct {
			Value          *number `json:"value,omitempty"`
			Currency       string  `json:"currency,omitempty"`
			IncludingTaxes bool    `json:"includingTaxes,omitempty"`
		} `json:"commitment,omitzero"`
	} `json:"condition"`
	ServiceGroups []struct {
		HomeTadigs    []string `json:"homeTadigs"`
		VisitorTadigs []string `json:"visitorTadigs"`
		Services      []struct {
			Service              string   `json:"service"`
			IncludedInCommitment bool     `json:"includedInCommitment"`
			UsagePricing         *pricing `json:"usagePricing,omitempty"`
			AccessPricing        *pricing `json:"accessPricing,omitempty"`
		} `json:"services"`
	} `json:"serviceGroups"`
}

type pricing struct {
	Unit       string `json:"unit,omitempty"`
	RatingPlan struct {
		Kind           string `json:"kind,omitempty"`
		Rate           *rate  `json:"rate,omitempty"`
		BalancedRate   *rate  `json:"balancedRate,omitempty"`
		UnbalancedRate *rate  `json:"unbalancedRate,omitempty"`
	} `json:"ratingPlan"`
}

type rate struct {
	tier
	Thresholds []tier `json:"thresholds,omitempty"`
}

type tier struct {
	Start       *number `json:"start,omitempty"`
	FixedPrice  *number `json:"fixedPrice,omitempty"`
	LinearPrice *number `json:"linearPrice,omitempty"`
}

// A Traffic says what a record counts.
type Traffic struct {
	Month   json.Number `json:"yearMonth,omitempty"` // such as 203001
	Home    string      `json:"homeTadig"`
	Visitor string      `json:"visitorTadig"`
	Service string      `json:"service"`
}

type record struct {
	Traffic
	Direction string  `json:"direction,omitempty"`
	Units     string  `json:"units,omitempty"`
	Currency  string  `json:"currency,omitempty"`
	Usage     *number `json:"usage"`
	Charges   *number `json:"charges,omitempty"`
	Taxes     *number `json:"taxes,omitempty"`
}

// A number is exact. A nil *number is an absent field, and counts as 0.
type number = scenarios.Decimal

var (
	bitForm   = regexp.MustCompile(`^[KMGT]i?b$`) // Mb could mean megabits, so it is never converted.
	monthForm = regexp.MustCompile(`^(\d{4}(0[1-9]|1[0-2]))?$`)
)

func invalid(format string, args ...any) error {
	return reason.New(reason.BadArguments, format, args...)
}

// Parse reads a file, and adds up the records that differ only in their numbers. It refuses unknown fields, because
// they might change an amount or hold personal data.
func Parse(data []byte) (*File, error) {
	data = bytes.TrimPrefix(data, []byte("\ufeff")) // PowerShell and .NET write a byte order mark.
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(data, new(struct{}))); ok {
		return nil, invalid("line %d: %v", 1+bytes.Count(data[:syntax.Offset], []byte("\n")), syntax)
	}
	f := new(File)
	if err := input.StrictJSON(data, f); err != nil {
		return nil, invalid("%v", err)
	}
	type group struct {
		Traffic
		units, currency string
		charged         bool
	}
	for direction, records := range f.Usage {
		if opposite[direction] == "" {
			return nil, invalid("usage has the direction %.50q, which is neither inbound nor outbound", direction)
		}
		sums := []record{}
		index := map[group]int{}
		for i, r := range records {
			if err := r.check(direction); err != nil {
				return nil, invalid("usage.%s[%d]: %v", direction, i, err)
			}
			key := group{r.Traffic, r.Units, r.Currency, r.Charges != nil}
			j, ok := index[key]
			if !ok {
				index[key] = len(sums)
				sums = append(sums, r)
				continue
			}
			sums[j].Usage = sums[j].Usage.Add(r.Usage)
			sums[j].Taxes = sums[j].Taxes.Add(r.Taxes)
			if r.Charges != nil {
				sums[j].Charges = sums[j].Charges.Add(r.Charges)
			}
		}
		f.Usage[direction] = sums
	}
	return f, nil
}

// Sizes of the units that can be converted, by their names in lower case.
var (
	dataUnits = map[string]int64{"b": 1, "byte": 1, "bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40}
	timeUnits = map[string]int64{"s": 1, "sec": 1, "seconds": 1, "min": 60, "minutes": 60, "h": 3600, "hours": 3600}
)

// in returns a record's usage in a unit. A record without a unit is taken to have that one.
func (r *record) in(unit string) (*number, error) {
	if r.Units == "" || r.Units == unit {
		return r.Usage, nil
	}
	from := strings.ToLower(r.Units)
	to := strings.ToLower(unit)
	for _, sizes := range []map[string]int64{dataUnits, timeUnits, {from: 1}} {
		if sizes[from] != 0 && sizes[to] != 0 && !bitForm.MatchString(r.Units) && !bitForm.MatchString(unit) {
			return r.Usage.Mul(scenarios.Ratio(sizes[from], sizes[to])), nil
		}
	}
	return nil, invalid("the usage of %q cannot be converted from %q to %q", r.Service, r.Units, unit)
}
