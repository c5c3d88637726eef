package roaming

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate-pki/quorate/scenarios"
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
	unconditional   = "Unconditional"
	backToFirst     = "Threshold - back to first"
	contractRevenue = "Contract Revenue Commitment"
	dealRevenue     = "Deal Revenue Commitment"
)

// price returns the price of a volume. Each tier that the volume enters costs its fixed price, and its linear price for
// the volume within it. With backToFirst, only the last of those tiers counts, and it applies to the whole volume.
func (r *rate) price(volume *number, kind string) (total *number) {
	tiers := r.Thresholds
	if len(tiers) == 0 {
		tiers = []tier{r.tier}
	}
	for i, t := range tiers {
		end := volume
		if i+1 < len(tiers) {
			end = end.Min(tiers[i+1].Start)
		}
		if volume.Cmp(t.Start) > 0 && kind == backToFirst {
			total = t.FixedPrice.Add(t.LinearPrice.Mul(volume))
		} else if volume.Cmp(t.Start) > 0 {
			total = total.Add(t.FixedPrice).Add(t.LinearPrice.Mul(end.Sub(t.Start)))
		}
	}
	return total
}

// price returns the price of a volume. reverse is the volume in the other direction.
func (p *pricing) price(volume, reverse *number) *number {
	plan := p.RatingPlan
	if plan.Rate != nil {
		return plan.Rate.price(volume, plan.Kind)
	}
	balanced := volume.Min(reverse)
	return plan.BalancedRate.price(balanced, plan.Kind).Add(plan.UnbalancedRate.price(volume.Sub(balanced), plan.Kind))
}

// A rating prices usage by a tariff that has been checked. It keeps its first error.
type rating struct {
	tariff   *File
	usage    traffic
	currency string
	items    []item
	prices   map[*record]int // how many services of the tariff match a record
	err      error
}

// An item is a line with its exact numbers.
type item struct {
	Line
	place          string // in the tariff; it identifies the line in two ratings
	volume, amount *number
}

// A bill is the part of a rating that one discount prices.
type bill struct {
	name, currency string
	direction      string // empty until it is known
	items          []item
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
	*field = cmp.Or(*field, value)
	if value != "" && *field != value {
		g.check(where, invalid("the %s %q and %q are mixed", what, *field, value))
	}
}

// Rate prices the visited sides' usage by a tariff. That is the inbound usage of both reports. If theirs is nil, the
// outbound usage in ours stands in for it. party and partner are the names of the two sides, and may be empty.
// Thresholds and commitments apply to this usage as a whole.
func Rate(tariff, ours, theirs *File, party, partner string) (Result, error) {
	return period{closes: true}.rate(tariff, visited(ours, theirs), party, partner)
}

// rateAll prices usage. It adds the shortfalls against commitments if those are due.
func rateAll(tariff *File, usage traffic, due bool, party, partner string) *rating {
	g := &rating{tariff: tariff, usage: usage, currency: tariff.Currency, prices: map[*record]int{}}
	for _, name := range slices.Sorted(maps.Keys(tariff.Discounts)) {
		b := &bill{name: "discounts." + name}
		d := tariff.Discounts[name]
		g.services(b, &d)
		if d.Condition.Kind != unconditional {
			b.direction = map[string]string{party: inbound, partner: outbound}[name]
			g.commitment(b, &d, due)
		}
		g.add(b, &d)
	}
	return g
}

// services prices each service of a discount in each direction.
func (g *rating) services(b *bill, d *discount) {
	for i, group := range d.ServiceGroups {
		for _, s := range group.Services {
			where := fmt.Sprintf("%s, service %q", b.name, s.Service)
			p := cmp.Or(s.UsagePricing, s.AccessPricing)
			for _, direction := range []string{inbound, outbound} {
				unit := p.Unit
				reverse := new(number)
				volume, records := g.volume(where, p, &unit, direction, s.Service, group.HomeTadigs,
					group.VisitorTadigs)
				if len(records) == 0 {
					continue
				}
				if p.RatingPlan.BalancedRate != nil {
					reverse, _ = g.volume(where, p, &unit, opposite[direction], s.Service, group.VisitorTadigs,
						group.HomeTadigs)
				}
				amount := p.price(volume, reverse)
				b.records = append(b.records, records...)
				b.items = append(b.items, item{Line{Direction: direction, Service: s.Service, Unit: unit},
					fmt.Sprint(where, i, direction), volume, amount})
				if s.IncludedInCommitment {
					b.included = b.included.Add(amount)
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
			sum = sum.Add(n)
			records = append(records, r)
		}
	}
	return sum, records
}

// commitment adds a line for the shortfall against a revenue commitment.
func (g *rating) commitment(b *bill, d *discount, due bool) {
	kind := d.Condition.Kind
	c := d.Condition.Commitment
	revenue := b.included
	if kind == contractRevenue && slices.ContainsFunc(b.records, func(r *record) bool { return r.Charges != nil }) {
		revenue = nil
		for _, r := range b.records {
			revenue = revenue.Add(r.Charges)
			if r.Charges == nil {
				g.check(b.name, invalid("only some of the records have charges, and that of %q has none", r.Service))
			}
		}
	}
	for _, r := range b.records {
		if c.IncludingTaxes {
			revenue = revenue.Add(r.Taxes)
		}
	}
	for _, l := range b.items {
		g.same(b.name+", which has a commitment", "directions", &b.direction, l.Direction)
	}
	if due && revenue.Cmp(c.Value) < 0 {
		if b.direction == "" {
			g.check(b.name, invalid("no record shows who owes its commitment; add one with a usage of 0"))
		}
		line := Line{Direction: b.direction, Service: "shortfall against " + c.Value.String()}
		b.items = append(b.items, item{Line: line, place: b.name, amount: c.Value.Sub(revenue)})
	}
}

// add converts a bill into the tariff's currency, rounds each line half up, and adds the lines to the rating.
func (g *rating) add(b *bill, d *discount) {
	b.currency = cmp.Or(d.Currency, d.Condition.Commitment.Currency, g.tariff.Currency)
	g.same(b.name, "currencies", &b.currency, d.Condition.Commitment.Currency)
	for _, r := range b.records {
		g.prices[r]++
		g.same(b.name, "currencies", &b.currency, r.Currency)
	}
	factor := g.tariff.ExchangeRates[b.currency]
	if factor == nil || b.currency == g.currency {
		factor = scenarios.Ratio(1, 1)
		g.same(b.name+", which has no exchange rate", "currencies", &g.currency, b.currency)
	}
	for _, it := range b.items {
		var err error
		if it.Cents, err = it.amount.Mul(factor).Mul(scenarios.Ratio(100, 1)).Round(); err != nil {
			g.check(b.name, invalid("the price of %q in hundredths: %v", it.Service, err))
		}
		g.items = append(g.items, it)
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
		volumes := map[Traffic][2]*number{}
		units := map[Traffic]string{}
		for side, records := range [][]record{ours.Usage[inbound], theirs.Usage[outbound]} {
			for _, r := range records {
				v, seen := volumes[r.Traffic]
				units[r.Traffic] = cmp.Or(units[r.Traffic], r.Units)
				if !seen {
					order = append(order, r.Traffic)
				}
				n, err := r.in(units[r.Traffic])
				if err != nil {
					return nil, err
				}
				v[side] = v[side].Add(n)
				volumes[r.Traffic] = v
			}
		}
		for _, t := range order {
			visited := volumes[t][0]
			home := volumes[t][1]
			bp := int64(10_000)
			gap := visited.Add(home).Sub(visited.Min(home).Mul(scenarios.Ratio(2, 1)))
			if gap.Cmp(visited) < 0 {
				bp, _ = gap.Quo(visited).Mul(scenarios.Ratio(10_000, 1)).Round() // It is below 10,000.
			}
			if gap.Mul(scenarios.Ratio(100, 1)).Cmp(visited) > 0 {
				differences = append(differences,
					Difference{direction, t, units[t], visited.String(), home.String(), bp})
			}
		}
		ours, theirs = theirs, ours
	}
	return differences, nil
}
