package roaming

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
)

// A Result is what two operators owe each other, in hundredths of the currency. A positive Net is owed to the side
// whose inbound usage was rated as inbound.
type Result struct {
	Currency string `json:"currency,omitempty"`
	Lines    []Line `json:"lines"`
	Inbound  int64  `json:"inbound"`
	Outbound int64  `json:"outbound"`
	Net      int64  `json:"net"`
}

// A Line is the price of one service in one direction, or the shortfall against a revenue commitment.
type Line struct {
	Direction string `json:"direction"` // "inbound" or "outbound"
	Service   string `json:"service"`
	Volume    string `json:"volume"` // a decimal number
	Unit      string `json:"unit,omitempty"`
	Cents     int64  `json:"cents"`
}

// The values of BWRP's fields that change how a price is computed.
const (
	backToFirst     = "Threshold - back to first"
	contractRevenue = "Contract Revenue Commitment"
	dealRevenue     = "Deal Revenue Commitment"
)

// price returns the price of a volume. Each tier that the volume enters costs its fixed price, and its linear price for
// the volume within it. With backToFirst, only the last of those tiers counts, and it applies to the whole volume.
func (r *rate) price(volume *number, kind string) (total *number, _ error) {
	tiers := []tier{r.tier}
	if len(r.Thresholds) > 0 {
		tiers = slices.SortedFunc(slices.Values(r.Thresholds), func(a, b tier) int { return a.Start.cmp(b.Start) })
	}
	for i, t := range tiers {
		if cmp.Or(t.FixedPrice, t.LinearPrice) == nil || i > 0 && t.Start.cmp(tiers[i-1].Start) == 0 ||
			len(r.Thresholds) > 0 && r.tier != (tier{}) {
			return nil, invalid("a rate has either prices or thresholds, and each threshold has its own " +
				"start and a price")
		}
		end := volume
		if i+1 < len(tiers) {
			end = end.min(tiers[i+1].Start)
		}
		if volume.cmp(t.Start) > 0 && kind == backToFirst {
			total = t.FixedPrice.add(t.LinearPrice.mul(volume))
		} else if volume.cmp(t.Start) > 0 {
			total = total.add(t.FixedPrice).add(t.LinearPrice.mul(end.sub(t.Start)))
		}
	}
	return total, nil
}

// price returns the price of a volume. reverse is the volume in the other direction.
func (p *pricing) price(volume, reverse *number) (*number, error) {
	plan := p.RatingPlan
	known := []string{
		"", "Flat rate", "Linear rate", "Tiered with Thresholds", "Balanced/Unbalanced (Linear rate)", backToFirst,
	}
	switch {
	case !slices.Contains(known, plan.Kind):
		return nil, invalid("the kind of rating plan %q is unknown", plan.Kind)
	case plan.Rate != nil && plan.BalancedRate == nil && plan.UnbalancedRate == nil:
		return plan.Rate.price(volume, plan.Kind)
	case plan.Rate != nil || plan.BalancedRate == nil || plan.UnbalancedRate == nil:
		return nil, invalid("a rating plan has either a rate, or a balancedRate and an unbalancedRate")
	}
	balanced, err := plan.BalancedRate.price(volume.min(reverse), plan.Kind)
	excess, err2 := plan.UnbalancedRate.price(volume.sub(volume.min(reverse)), plan.Kind)
	return balanced.add(excess), cmp.Or(err, err2)
}

// A rating is one run of Rate. It keeps its first error.
type rating struct {
	Result
	tariff *File
	usage  map[string][]record
	prices map[*record]int // how many services of the tariff match a record
	err    error
}

// A bill is the part of a rating that one discount prices.
type bill struct {
	name, currency string
	direction      string // empty until it is known
	amounts        []*number
	lines          []Line
	records        []*record
	included       *number // the price of the services that are included in the commitment
}

func (g *rating) check(where string, err error) {
	if err != nil && g.err == nil {
		g.err = fmt.Errorf("%s: %w", where, err)
	}
}

// same stores value in *field, unless it is empty. It is an error if the field has another value.
func (g *rating) same(where, what string, field *string, value string) {
	if *field = cmp.Or(*field, value); value != "" && *field != value {
		g.check(where, invalid("the %s %q and %q are mixed", what, *field, value))
	}
}

// Rate prices the visited sides' usage by a tariff. That is the inbound usage of both reports. If theirs is nil, the
// outbound usage in ours stands in for it. party and partner are the names of the two sides, and may be empty.
func Rate(tariff, ours, theirs *File, party, partner string) (Result, error) {
	g := &rating{Result: Result{Currency: tariff.Currency}, tariff: tariff, prices: map[*record]int{},
		usage: map[string][]record{inbound: ours.Usage[inbound], outbound: ours.Usage[outbound]}}
	if theirs != nil {
		g.usage[outbound] = theirs.Usage[inbound]
	}
	if len(tariff.Discounts) == 0 || len(tariff.ExchangeRates) > 0 && tariff.Currency == "" {
		return Result{}, invalid("a tariff needs discounts, and a currency if it has exchangeRates")
	}
	for _, name := range slices.Sorted(maps.Keys(tariff.Discounts)) {
		b, d := &bill{name: "discounts." + name}, tariff.Discounts[name]
		if d.Condition.Commitment.Value != nil && party != "" {
			if b.direction = map[string]string{party: inbound, partner: outbound}[name]; b.direction == "" {
				g.check(b.name, invalid("a discount with a commitment must have the name of the operator that is paid"))
			}
		}
		g.services(b, &d)
		g.commitment(b, &d)
		g.add(b, &d)
	}
	for _, direction := range []string{inbound, outbound} {
		for i, r := range g.usage[direction] {
			if n := g.prices[&g.usage[direction][i]]; n != 1 {
				g.check("usage."+direction, invalid("%q from %q in %q has %d prices", r.Service, r.Home, r.Visitor, n))
			}
		}
	}
	g.Net = g.Inbound - g.Outbound
	return g.Result, g.err
}

// services prices each service of a discount in each direction.
func (g *rating) services(b *bill, d *discount) {
	for _, group := range d.ServiceGroups {
		for _, s := range group.Services {
			where, p := fmt.Sprintf("%s, service %q", b.name, s.Service), cmp.Or(s.UsagePricing, s.AccessPricing)
			if (s.UsagePricing == nil) == (s.AccessPricing == nil) {
				g.check(where, invalid("it needs either usagePricing or accessPricing"))
				continue
			}
			for _, direction := range []string{inbound, outbound} {
				unit, reverse := p.Unit, new(number)
				volume, records := g.volume(where, p, &unit, direction, s.Service, group.HomeTadigs,
					group.VisitorTadigs)
				if p.RatingPlan.BalancedRate != nil && len(records) > 0 {
					reverse, _ = g.volume(where, p, &unit, opposite[direction], s.Service, group.VisitorTadigs,
						group.HomeTadigs)
				}
				amount, err := p.price(volume, reverse)
				if g.check(where, err); len(records) == 0 {
					continue
				}
				b.records, b.amounts = append(b.records, records...), append(b.amounts, amount)
				b.lines = append(b.lines, Line{
					Direction: direction,
					Service:   s.Service,
					Volume:    volume.String(),
					Unit:      unit,
				})
				if s.IncludedInCommitment {
					b.included = b.included.add(amount)
				}
			}
		}
	}
}

// volume adds up the matching records in the pricing's unit. If it has none, they must agree on one, which is set.
func (g *rating) volume(
	where string, p *pricing, unit *string, direction, service string, home, visitor []string,
) (sum *number, records []*record) {
	for i := range g.usage[direction] {
		r := &g.usage[direction][i]
		if r.Service == service && slices.Contains(home, r.Home) && slices.Contains(visitor, r.Visitor) {
			if p.Unit == "" {
				g.same(where+", whose pricing has no unit", "units", unit, r.Units)
			}
			n, err := r.in(*unit)
			g.check(where, err)
			sum, records = sum.add(n), append(records, r)
		}
	}
	return sum, records
}

// commitment adds a line for the shortfall against a revenue commitment.
func (g *rating) commitment(b *bill, d *discount) {
	kind, c, revenue := d.Condition.Kind, d.Condition.Commitment, b.included
	if kind == "Unconditional" && c.Value.cmp(nil) == 0 {
		return
	} else if kind != contractRevenue && kind != dealRevenue || c.Value == nil {
		g.check(b.name, invalid("the condition must be Unconditional, or a %s or %s with a value",
			contractRevenue, dealRevenue))
	}
	if kind == contractRevenue && slices.ContainsFunc(b.records, func(r *record) bool { return r.Charges != nil }) {
		revenue = nil
		for _, r := range b.records {
			if revenue = revenue.add(r.Charges); r.Charges == nil {
				g.check(b.name, invalid("only some of the records have charges"))
			}
		}
	}
	for _, r := range b.records {
		if c.IncludingTaxes {
			revenue = revenue.add(r.Taxes)
		}
	}
	for _, l := range b.lines {
		g.same(b.name+", which has a commitment", "directions", &b.direction, l.Direction)
	}
	if revenue.cmp(c.Value) < 0 {
		if b.direction == "" {
			g.check(b.name, invalid("no record shows who owes its commitment; add one with a usage of 0"))
		}
		b.amounts = append(b.amounts, c.Value.sub(revenue))
		b.lines = append(b.lines, Line{Direction: b.direction, Service: "shortfall against " + c.Value.String()})
	}
}

// add converts a bill into the tariff's currency, rounds each line half up, and adds the lines to the result.
func (g *rating) add(b *bill, d *discount) {
	b.currency = cmp.Or(d.Currency, d.Condition.Commitment.Currency, g.tariff.Currency)
	g.same(b.name, "currencies", &b.currency, d.Condition.Commitment.Currency)
	for _, r := range b.records {
		g.prices[r]++
		g.same(b.name, "currencies", &b.currency, r.Currency)
	}
	factor := g.tariff.ExchangeRates[b.currency]
	if factor.cmp(nil) == 0 || b.currency == g.Currency {
		factor = ratio(1, 1)
		g.same(b.name+", which has no exchange rate", "currencies", &g.Currency, b.currency)
	}
	for i, l := range b.lines {
		cents := b.amounts[i].mul(factor).mul(ratio(100, 1))
		if l.Cents, _ = strconv.ParseInt(cents.rat().FloatString(0), 10, 64); l.Cents > 1<<53-g.Inbound-g.Outbound {
			g.check(b.name, invalid("the amount is too large"))
		} else if g.Lines = append(g.Lines, l); l.Direction == inbound {
			g.Inbound += l.Cents
		} else {
			g.Outbound += l.Cents
		}
	}
}

// A Difference is traffic on which two reports disagree.
type Difference struct {
	Direction string `json:"direction"` // as the first report sees it
	Traffic
	Unit        string `json:"unit,omitempty"`
	Visited     string `json:"visited"` // the volume that the visited side reports
	AtHome      string `json:"home"`
	BasisPoints int64  `json:"bp"` // of the visited side's volume, and at most 10,000
}

// Compare lists each month, pair of networks and service whose volumes in two reports differ by more than 1%.
func Compare(ours, theirs *File) ([]Difference, error) {
	differences := []Difference{}
	for _, direction := range []string{inbound, outbound} {
		var order []Traffic
		volumes, units := map[Traffic][2]*number{}, map[Traffic]string{}
		for side, records := range [][]record{ours.Usage[inbound], theirs.Usage[outbound]} {
			for _, r := range records {
				v, seen := volumes[r.Traffic]
				if units[r.Traffic] = cmp.Or(units[r.Traffic], r.Units); !seen {
					order = append(order, r.Traffic)
				}
				n, err := r.in(units[r.Traffic])
				if err != nil {
					return nil, err
				}
				v[side] = v[side].add(n)
				volumes[r.Traffic] = v
			}
		}
		for _, t := range order {
			visited, home, bp := volumes[t][0], volumes[t][1], int64(10_000)
			gap := (*number)(new(big.Rat).Abs(visited.sub(home).rat()))
			if gap.cmp(visited) < 0 {
				bp, _ = strconv.ParseInt(new(big.Rat).Quo(gap.mul(ratio(bp, 1)).rat(), visited.rat()).FloatString(0),
					10, 64)
			}
			if gap.mul(ratio(100, 1)).cmp(visited) > 0 {
				differences = append(differences,
					Difference{direction, t, units[t], visited.String(), home.String(), bp})
			}
		}
		ours, theirs = theirs, ours
	}
	return differences, nil
}
