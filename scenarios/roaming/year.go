package roaming

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/scenarios"
)

// traffic is the usage that is billed, by its direction for one side.
type traffic map[string][]record

// visited returns the inbound usage of two reports. If theirs is nil, the outbound usage in ours stands in for it.
func visited(ours, theirs *File) traffic {
	if theirs == nil {
		return ours.Usage
	}
	return traffic{inbound: ours.Usage[inbound], outbound: theirs.Usage[inbound]}
}

func (t traffic) plus(u traffic) traffic {
	return traffic{inbound: slices.Concat(t[inbound], u[inbound]), outbound: slices.Concat(t[outbound], u[outbound])}
}

// reversed returns the traffic as the other side sees it.
func (t traffic) reversed() traffic { return traffic{inbound: t[outbound], outbound: t[inbound]} }

// A period is the time over which thresholds and commitments run, which is a month or a year.
type period struct {
	billed traffic // in the period's months that are final
	closed bool    // whether the commitments fell due with one of those months
	closes bool    // whether they are due now
}

// rate returns what more usage adds to the price of the period. Each line is the difference between two rounded totals,
// so the period as a whole is rounded once. A line is negative if a total falls, as it can with backToFirst.
func (p period) rate(tariff *File, usage traffic, party, partner string) (Result, error) {
	if err := checkTariff(tariff, party, partner); err != nil {
		return Result{}, err
	}
	before := rateAll(tariff, p.billed, p.closed, party, partner)
	after := rateAll(tariff, p.billed.plus(usage), p.closes, party, partner)
	// The earlier months may have had a tariff with other services, so only the new usage must have a price.
	for _, direction := range []string{inbound, outbound} {
		for i := len(p.billed[direction]); i < len(after.usage[direction]); i++ {
			if r := &after.usage[direction][i]; after.prices[r] == 0 {
				after.check("usage."+direction, invalid("%q from %q in %q has no price", r.Service, r.Home, r.Visitor))
			}
		}
	}
	after.check("the earlier months", before.err)
	if after.err != nil {
		return Result{}, after.err
	}
	return total(after.currency, subtract(after.items, before.items))
}

// subtract takes the volume and the price of each item in before from the same item in after.
func subtract(after, before []item) []item {
	for _, old := range before {
		i := slices.IndexFunc(after, func(it item) bool { return it.place == old.place })
		if i < 0 { // a shortfall that the new usage has made up
			i = len(after)
			after = append(after, item{Line: old.Line})
			after[i].Cents = 0
		}
		after[i].Cents -= old.Cents
		if old.volume != nil {
			after[i].volume = after[i].volume.Sub(old.volume)
		}
	}
	return after
}

func total(currency string, items []item) (Result, error) {
	r := Result{Currency: currency}
	for _, it := range items {
		if it.volume != nil {
			it.Volume = it.volume.String()
		}
		sum := &r.Inbound
		if it.Direction == outbound {
			sum = &r.Outbound
		}
		*sum += it.Cents
		if max(*sum, -*sum) >= 1<<53 {
			return Result{}, invalid("the %s sum of %s is too large", it.Direction, money(*sum))
		}
		r.Lines = append(r.Lines, it.Line)
	}
	r.Net = r.Inbound - r.Outbound
	return r, nil
}

// A year is the result of the contract's query of that name.
type year struct {
	Usage []struct {
		Month  string
		Party  string // whose report Ours is
		Sender string // of Ours: that party, or the arbiter
		Ours   sealedvalue.Digest
		Theirs scenarios.Hex // empty if the other side's report does not count
	}
	Closes, Closed bool
}

func (y *year) arguments() scenarios.Args {
	usage := []any{}
	for _, u := range y.Usage {
		usage = append(usage, scenarios.Args{"month": u.Month, "party": u.Party, "sender": u.Sender,
			"ours": u.Ours[:], "theirs": append([]byte{}, u.Theirs...)})
	}
	return scenarios.Args{"usage": usage, "closes": y.Closes, "closed": y.Closed}
}

// period opens the reports of a year's final months. Without a year, the period is the side's month.
func (s Side) period(ctx context.Context, y *year) (period, error) {
	if y == nil {
		return period{closes: true}, nil
	}
	p := period{closes: y.Closes, closed: y.Closed}
	for _, u := range y.Usage {
		settler := s
		settler.Month = u.Month
		if u.Party != s.Party {
			settler.Party, settler.Partner = s.Partner, s.Party
		}
		ours, err := settler.open(ctx, "report", u.Sender, &u.Ours)
		if err != nil {
			return p, err
		}
		var theirs *File
		if len(u.Theirs) == len(u.Ours) {
			theirs, err = settler.open(ctx, "report", settler.Partner, (*sealedvalue.Digest)(u.Theirs))
			if err != nil {
				return p, err
			}
		}
		usage := visited(ours, theirs)
		if u.Party != s.Party {
			usage = usage.reversed()
		}
		p.billed = p.billed.plus(usage)
	}
	return p, nil
}
