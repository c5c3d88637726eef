package equipment

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

const year = 365.25 * 24 * 60 * 60 // in seconds

// A Fleet is the assets, each with its service and its faults.
type Fleet []*Unit

// A Unit is an asset with its service and its faults, both oldest first.
type Unit struct {
	Asset
	Described int // the position in its history of the latest description

	Service []ServiceChange `json:"-"`
	Faults  []Fault         `json:"-"` // without the dismissed ones
}

// A ServiceChange says that an asset began or ceased to be racked. Times are Unix seconds.
type ServiceChange struct {
	Asset  string
	Number int // its position in the asset's history
	Racked bool
	Time   int64
}

// A Fault is the contract's record of a fault. Closed is 0 while it is open.
type Fault struct {
	Asset          string
	Number         int
	Opened, Closed int64
	Dismissed      bool
}

// Key returns the contract's key of the record.
func (f Fault) Key() string { return fmt.Sprintf("fault/%s/%d", f.Asset, f.Number) }

// ReadFleet reads the fleet with queries, which carry no proof.
func ReadFleet(ctx context.Context, l scenarios.Ledger) (fleet Fleet, _ error) {
	var service []ServiceChange
	var faults []Fault
	for kind, into := range map[string]any{"asset": &fleet, "service": &service, "fault": &faults} {
		if err := l.Query(ctx, name, "records", scenarios.Args{"kind": kind}, into); err != nil {
			return nil, err
		}
	}
	units := map[string]*Unit{}
	fleet = slices.DeleteFunc(fleet, func(u *Unit) bool { return u == nil })
	for _, u := range fleet {
		units[u.ID] = u
	}
	// An asset can be missing, because it was registered between two of the queries.
	for _, c := range service {
		if u := units[c.Asset]; u != nil {
			u.Service = append(u.Service, c)
		}
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Number, b.Number) })
	for _, f := range faults {
		if u := units[f.Asset]; u != nil && !f.Dismissed {
			u.Faults = append(u.Faults, f)
		}
	}
	return fleet, nil
}

// yearsBetween returns the unit's time in service within an interval.
func (u *Unit) yearsBetween(from, to int64) float64 {
	var seconds int64
	for i, c := range u.Service {
		end := to
		if i+1 < len(u.Service) {
			end = min(to, u.Service[i+1].Time)
		}
		if c.Racked {
			seconds += max(0, end-max(from, c.Time))
		}
	}
	return float64(seconds) / year
}

// counts reports whether the unit had been racked by the time of a fault.
func (u *Unit) counts(f Fault) bool { return len(u.Service) > 0 && u.Service[0].Time <= f.Opened }

// faultsBetween returns the faults that count and were opened within an interval.
func (u *Unit) faultsBetween(from, to int64) (faults []Fault) {
	for _, f := range u.Faults {
		if u.counts(f) && from <= f.Opened && f.Opened < to {
			faults = append(faults, f)
		}
	}
	return faults
}

// Rates are the fault rates of a fleet.
type Rates struct {
	Total    *Group              `json:"total"`
	By       map[string][]*Group `json:"by"`       // for each of Dimensions; by age, or else the highest rate first
	Compared int                 `json:"compared"` // the number of batches that could be compared
	Alerts   []Alert             `json:"alerts"`
}

// Dimensions returns the properties by which assets are grouped.
func Dimensions() []string { return []string{"type", "vendor", "batch", "model", "age"} }

// A Group is the assets that share a property, or that have been in service at some age.
type Group struct {
	// Name is the property's value. That of a model starts with its vendor, and that of a batch with its model. An age
	// is a range of years, such as "1-2" or "5+".
	Name   string  `json:"name"`
	Assets int     `json:"assets"`
	Years  float64 `json:"years"` // in service, added up over the assets
	Faults int     `json:"faults"`
	Rate   float64 `json:"rate"` // faults per 100 years in service; 0 without any time in service

	Units   []*Unit `json:"-"`
	Counted []Fault `json:"-"`
}

func (g *Group) add(u *Unit, years float64, faults []Fault) {
	g.Units = append(g.Units, u)
	g.Counted = append(g.Counted, faults...)
	g.Assets = len(g.Units)
	g.Faults = len(g.Counted)
	g.Years += years
	if g.Years > 0 {
		g.Rate = 100 * float64(g.Faults) / g.Years
	}
}

// Keys returns the contract's keys from which the group's figures come: those of the assets' descriptions, of their
// service and of the faults.
func (g *Group) Keys() (assets, service, faults []string) {
	for _, u := range g.Units {
		assets = append(assets, fmt.Sprintf("history/%s/%08d", u.ID, u.Described))
		for _, c := range u.Service {
			service = append(service, fmt.Sprintf("service/%s/%08d", u.ID, c.Number))
		}
	}
	for _, f := range g.Counted {
		faults = append(faults, f.Key())
	}
	return assets, service, faults
}

// Open returns the group's faults that are not closed, newest first.
func (g *Group) Open() []Fault {
	open := slices.DeleteFunc(slices.Clone(g.Counted), func(f Fault) bool { return f.Closed != 0 })
	slices.SortStableFunc(open, func(a, b Fault) int { return cmp.Compare(b.Opened, a.Opened) })
	return open
}

func (a Asset) modelName() string { return a.Vendor + " " + a.Model }
func (a Asset) batchName() string { return a.modelName() + " " + a.Batch }

// Rates computes the fault rates from all time in service until now. An asset without a batch is in no batch's group.
func (fleet Fleet) Rates(now time.Time) Rates {
	groups := map[string]map[string]*Group{}
	for _, by := range Dimensions() {
		groups[by] = map[string]*Group{}
	}
	group := func(by, name string) *Group {
		groups[by][name] = cmp.Or(groups[by][name], &Group{Name: name})
		return groups[by][name]
	}
	rates := Rates{Total: new(Group), By: map[string][]*Group{}}
	for _, u := range fleet {
		years := u.yearsBetween(0, now.Unix())
		faults := u.faultsBetween(0, math.MaxInt64)
		rates.Total.add(u, years, faults)
		group("type", u.Type).add(u, years, faults)
		group("vendor", u.Vendor).add(u, years, faults)
		group("model", u.modelName()).add(u, years, faults)
		if u.Batch != "" {
			group("batch", u.batchName()).add(u, years, faults)
		}
		for _, age := range u.ages() {
			years := u.yearsBetween(age.from, min(age.to, now.Unix()))
			faults := u.faultsBetween(age.from, age.to)
			if years > 0 || len(faults) > 0 {
				group("age", age.name).add(u, years, faults)
			}
		}
	}
	for by, named := range groups {
		rates.By[by] = slices.SortedFunc(maps.Values(named), func(a, b *Group) int {
			if by != "age" && a.Rate != b.Rate {
				return cmp.Compare(b.Rate, a.Rate)
			}
			return strings.Compare(a.Name, b.Name)
		})
	}
	rates.Alerts, rates.Compared = fleet.alerts(now.Unix())
	return rates
}

// An age is the interval in which a unit is within a range of years old.
type age struct {
	name     string
	from, to int64
}

// ages divides all time by the unit's age. It returns nil if the unit has never been in service.
func (u *Unit) ages() (ages []age) {
	if len(u.Service) == 0 {
		return nil
	}
	born := cmp.Or(u.Made, u.Service[0].Time)
	var from, younger int64
	for _, older := range []int64{1, 2, 3, 5} {
		ages = append(ages, age{fmt.Sprintf("%d-%d", younger, older), from, born + older*year})
		from = born + older*year
		younger = older
	}
	return append(ages, age{fmt.Sprintf("%d+", younger), from, math.MaxInt64})
}
