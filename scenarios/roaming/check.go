package roaming

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	currencyForm = regexp.MustCompile(`^([A-Z]{3})?$`)
	planKinds    = []string{
		"Flat rate", "Linear rate", "Tiered with Thresholds", "Balanced/Unbalanced (Linear rate)", backToFirst,
	}
	// countUnits are the units besides those of data and time. They are never converted.
	countUnits = []string{"sms", "mms", "messages", "events", "calls", "sessions", "devices", "imsi", "units"}
)

func checkCurrency(code string) error {
	if !currencyForm.MatchString(code) {
		return fmt.Errorf("the currency %.50q is not a code of three capital letters, such as EUR", code)
	}
	return nil
}

func checkUnit(unit string) error {
	switch name := strings.ToLower(unit); {
	case bitForm.MatchString(unit):
		return fmt.Errorf("the unit %q could mean bits; write %sB for bytes", unit, unit[:len(unit)-1])
	case unit != "" && dataUnits[name] == 0 && timeUnits[name] == 0 && !slices.Contains(countUnits, name):
		return fmt.Errorf("the unit %.50q is unknown; use one such as MB, min or events", unit)
	}
	return nil
}

// check checks a record that is listed under a direction.
func (r *record) check(direction string) error {
	switch {
	case !strings.EqualFold(cmp.Or(r.Direction, direction), direction):
		return fmt.Errorf("the direction is %.50q, not %s", r.Direction, direction)
	case r.Usage == nil:
		return errors.New("usage is missing")
	case r.Service == "":
		return errors.New("service is missing")
	case r.Home == "":
		return errors.New("homeTadig is missing")
	case r.Visitor == "":
		return errors.New("visitorTadig is missing")
	case !monthForm.MatchString(string(r.Month)):
		return fmt.Errorf("yearMonth %.50s is not a month such as 203001", r.Month)
	}
	if err := checkCurrency(r.Currency); err != nil {
		return err
	}
	return checkUnit(r.Units)
}

// A scope is the traffic that one service of a tariff prices.
type scope struct {
	service        string
	home, visitors []string
}

// checkTariff checks all that can be known about a tariff without usage. party and partner may be empty.
func checkTariff(f *File, party, partner string) error {
	if len(f.Discounts) == 0 {
		return invalid("the tariff has no discounts")
	}
	if err := f.checkCurrencies(); err != nil {
		return invalid("%v", err)
	}
	var priced []scope
	for _, name := range slices.Sorted(maps.Keys(f.Discounts)) {
		d := f.Discounts[name]
		if err := d.check(&priced); err != nil {
			return invalid("discounts.%s: %v", name, err)
		}
		if d.Condition.Kind != unconditional && party != "" && name != party && name != partner {
			return invalid("the discount %q has a commitment, so its name must be %s or %s, whichever is paid",
				name, party, partner)
		}
	}
	return nil
}

func (f *File) checkCurrencies() error {
	for _, code := range slices.Sorted(maps.Keys(f.ExchangeRates)) {
		switch {
		case f.Currency == "":
			return fmt.Errorf("the tariff has an exchange rate for %.50q, but no currency", code)
		case code == f.Currency:
			return fmt.Errorf("the tariff has an exchange rate for its own currency %.50q", code)
		case f.ExchangeRates[code].Cmp(nil) == 0:
			return fmt.Errorf("the exchange rate for %.50q is 0", code)
		}
		if err := checkCurrency(code); err != nil {
			return err
		}
	}
	return checkCurrency(f.Currency)
}

// check checks a discount, and adds its services to those that are priced.
func (d *discount) check(priced *[]scope) error {
	if err := checkCurrency(d.Currency); err != nil {
		return err
	}
	if err := d.checkCondition(); err != nil {
		return err
	}
	return d.checkServices(priced)
}

func (d *discount) checkCondition() error {
	kind := d.Condition.Kind
	value := d.Condition.Commitment.Value
	switch {
	case kind != unconditional && kind != contractRevenue && kind != dealRevenue:
		return fmt.Errorf("the condition %.50q is not %s, %s or %s", kind, unconditional, contractRevenue, dealRevenue)
	case kind == unconditional && value.Cmp(nil) != 0:
		return fmt.Errorf("the condition is %s, but has a commitment of %s", kind, value)
	case kind != unconditional && value == nil:
		return fmt.Errorf("the %s has no value", kind)
	}
	return checkCurrency(d.Condition.Commitment.Currency)
}

// checkServices checks a discount's services, and adds them to those that are priced.
func (d *discount) checkServices(priced *[]scope) error {
	for i, group := range d.ServiceGroups {
		if len(group.HomeTadigs) == 0 {
			return fmt.Errorf("serviceGroups[%d] has no homeTadigs", i)
		}
		if len(group.VisitorTadigs) == 0 {
			return fmt.Errorf("serviceGroups[%d] has no visitorTadigs", i)
		}
		for _, s := range group.Services {
			this := scope{s.Service, group.HomeTadigs, group.VisitorTadigs}
			p := cmp.Or(s.UsagePricing, s.AccessPricing)
			switch {
			case s.Service == "":
				return fmt.Errorf("a service of serviceGroups[%d] has no name", i)
			case p == nil:
				return fmt.Errorf("service %q has neither usagePricing nor accessPricing", s.Service)
			case s.UsagePricing != nil && s.AccessPricing != nil:
				return fmt.Errorf("service %q has both usagePricing and accessPricing", s.Service)
			}
			if err := p.check(); err != nil {
				return fmt.Errorf("service %q: %w", s.Service, err)
			}
			if err := this.checkNew(*priced); err != nil {
				return fmt.Errorf("service %q: %w", s.Service, err)
			}
			*priced = append(*priced, this)
		}
	}
	return nil
}

// checkNew checks that no traffic of a scope has a price already.
func (s scope) checkNew(priced []scope) error {
	common := func(a, b []string) int {
		return slices.IndexFunc(a, func(code string) bool { return slices.Contains(b, code) })
	}
	for _, other := range priced {
		if other.service != s.service {
			continue
		}
		i := common(s.home, other.home)
		j := common(s.visitors, other.visitors)
		if i >= 0 && j >= 0 {
			return fmt.Errorf("the traffic from %q in %q has two prices", s.home[i], s.visitors[j])
		}
	}
	return nil
}

func (p *pricing) check() error {
	switch plan := p.RatingPlan; {
	case plan.Kind != "" && !slices.Contains(planKinds, plan.Kind):
		return fmt.Errorf("the kind of rating plan %.50q is unknown", plan.Kind)
	case plan.Rate != nil && cmp.Or(plan.BalancedRate, plan.UnbalancedRate) != nil:
		return errors.New("the rating plan mixes a rate with balanced pricing")
	case plan.Rate != nil:
		if err := checkUnit(p.Unit); err != nil {
			return err
		}
		return plan.Rate.check()
	case plan.BalancedRate == nil && plan.UnbalancedRate == nil:
		return errors.New("the rating plan has no rate")
	case plan.BalancedRate == nil:
		return errors.New("the rating plan has no balancedRate")
	case plan.UnbalancedRate == nil:
		return errors.New("the rating plan has no unbalancedRate")
	default:
		if err := checkUnit(p.Unit); err != nil {
			return err
		}
		if err := plan.BalancedRate.check(); err != nil {
			return err
		}
		return plan.UnbalancedRate.check()
	}
}

func (r *rate) check() error {
	if len(r.Thresholds) == 0 && cmp.Or(r.FixedPrice, r.LinearPrice) == nil {
		return errors.New("the rate has no price")
	}
	if len(r.Thresholds) > 0 && r.tier != (tier{}) {
		return errors.New("the rate has thresholds, so its start and prices belong inside them")
	}
	for i, t := range r.Thresholds {
		if cmp.Or(t.FixedPrice, t.LinearPrice) == nil {
			return fmt.Errorf("the threshold at %s has no price", t.Start)
		}
		if i > 0 && t.Start.Cmp(r.Thresholds[i-1].Start) <= 0 {
			return fmt.Errorf("the threshold at %s follows that at %s, but the starts must rise",
				t.Start, r.Thresholds[i-1].Start)
		}
	}
	return nil
}
