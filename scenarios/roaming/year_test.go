package roaming

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

// yearly charges visitors at op-one 0.100005 for each of the first 1,000 units and 0.05 after that, and at least 500.
const yearly = `{"discounts": {"op-one": {
	"condition": {"kind": "Deal Revenue Commitment", "commitment": {"value": 500}},
	"serviceGroups": [{"homeTadigs": ["AAAT2"], "visitorTadigs": ["AAAT1"], "services": [
		{"service": "MOCEU", "includedInCommitment": true, "usagePricing": {"ratingPlan": {"rate": {"thresholds": [
			{"start": 0, "linearPrice": 0.100005}, {"start": 1000, "linearPrice": 0.05}]}}}}]}]},
	"op-two": {"condition": {"kind": "Unconditional"},
	"serviceGroups": [{"homeTadigs": ["AAAT1"], "visitorTadigs": ["AAAT2"], "services": [
		{"service": "MOCEU", "usagePricing": {"ratingPlan": {"rate": {"linearPrice": 0}}}}]}]}}}`

// playYear agrees on the tariff yearly, from a month that began two years ago. Both sides report 600 units for each of
// its first 13 months.
func playYear(t *testing.T, test func(pair)) {
	play(t, storyTariff, func(p pair) {
		p.start = p.start.AddDate(-2, 0, 0)
		p = p.in(0)
		terms := scenarios.Args{"arbiter": "regulator", "year": p.month(0)}
		ref, version, err := p.one.Send(p.Ctx, "propose", "tariff", []byte(yearly),
			scenarios.Args{"kind": "tariff", "replaces": 1, "arbiter": "regulator", "year": p.month(0)})
		p.Check(err)
		terms["version"] = version
		for i, side := range []Side{p.one, p.two} {
			agreed, err := side.Sign(p.Ctx, ref, terms)
			p.Check(err)
			p.Equal("agreed", agreed, i == 1)
		}
		for n := range 13 {
			report(p.Stage, p.in(n).one, usage("AAAT1", "AAAT2", 600, 7))
			report(p.Stage, p.in(n).two, usage("AAAT2", "AAAT1", 7, 600))
		}
		test(p)
	})
}

// in returns the pair in the month n, counted from its start.
func (p pair) in(n int) pair {
	p.one.Month, p.two.Month = p.month(n), p.month(n)
	return p
}

// finish settles and accepts some months, and returns what op-two owes for each. The sides take turns to settle.
func (p pair) finish(months ...int) (owed []int64) {
	for _, n := range months {
		settler, other, sign := p.in(n).one, p.in(n).two, int64(1)
		if n%2 == 1 {
			settler, other, sign = other, settler, -1
		}
		owed = append(owed, sign*p.settle(settler, false).Net)
		_, err := other.Accept(p.Ctx)
		p.Check(err)
	}
	return owed
}

func (p pair) failsWith(err error, want string) {
	p.Equal(fmt.Sprintf("%q is in %q", want, fmt.Sprint(err)), strings.Contains(fmt.Sprint(err), want), true)
}

func TestYearInAnyOrder(t *testing.T) {
	playYear(t, func(p pair) {
		// The year's 7,200 units cost 410.005, which is rounded once. The last month adds the shortfall of 89.995.
		p.Equal("the months", p.finish(11, 0, 5, 1, 2, 3, 4, 6, 7, 8, 10, 9),
			[]int64{6000, 5001, 3000, 3000, 3000, 3000, 3000, 3000, 3000, 3000, 3000, 12_000})
		p.Equal("the next year's first month", p.finish(12), []int64{6000})
	})
}

func TestYearWithTwoTariffs(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}, {5, 4, 3, 2, 1, 0, 11, 10, 9, 8, 7, 6}} {
		playYear(t, func(p pair) {
			raised := strings.Replace(yearly, `"value": 500`, `"value": 5000`, 1)
			terms := scenarios.Args{"version": 3, "arbiter": "regulator", "year": p.month(0)}
			ref, _, err := p.in(6).one.Send(p.Ctx, "propose", "tariff", []byte(raised),
				scenarios.Args{"kind": "tariff", "replaces": 2, "arbiter": "regulator", "year": p.month(0)})
			p.Check(err)
			_, err = p.in(30).two.Sign(p.Ctx, ref, terms)
			p.failsWith(err, fmt.Sprintf("version 3 has month=%q, not %q", p.month(6), p.month(30)))
			for _, side := range []Side{p.in(6).one, p.in(6).two} {
				_, err := side.Sign(p.Ctx, ref, terms)
				p.Check(err)
			}
			owed := p.finish(order[:5]...)
			_, err = p.in(6).two.Settle(p.Ctx, false)
			p.failsWith(err, p.month(order[5])+" is in the same year and has another tariff; settle it first")
			var sum int64
			for _, cents := range append(owed, p.finish(order[5:]...)...) {
				sum += cents
			}
			p.Equal("the year's total", sum, int64(500_001))
		})
	}
}

func TestYearWithADispute(t *testing.T) {
	playYear(t, func(p pair) {
		p.settle(p.one, false)
		_, err := p.in(1).one.Settle(p.Ctx, false)
		p.failsWith(err, "the offer for "+p.month(0)+" in the same year is open; accept or dispute it first")
		p.Check(p.send(p.two, "dispute", "dispute", "too much", nil))
		p.Equal("a month beside the dispute", p.finish(1), []int64{6000})
		p.settle(p.in(2).one, false)

		p.Appoint("regulator", name, "arbiter", "", p.ServiceKey("regulator"))
		decision := scenarios.Call{Contract: name, Command: "decide", Arguments: p.two.arguments(scenarios.Args{
			"month": p.month(0), "creditor": "op-one",
			"sealed": p.Seal("regulator", p.one.context("decision"), []byte("30.00"), "op-one", "op-two"),
		})}
		p.failsWith(p.Refused(scenarios.Refusal(invalidCall), "regulator", decision), "the decision needs the usage")
		decision.Arguments["usage"] = p.Seal("regulator", p.one.context("report"), usage("AAAT2", "AAAT1", 7, 300),
			"op-one", "op-two")
		p.Submit("regulator", decision)
		p.in(2).state("open")
		p.Equal("a month after 900 units", p.finish(2), []int64{3501})
	})
}

func TestPeriodCredits(t *testing.T) {
	parse := func(text string) *File {
		f, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	units := func(n int) traffic { return parse(string(usage("AAAT1", "AAAT2", n, 0))).Usage }
	for _, test := range []struct {
		name, plan string
		period     period
		more       int
		want       int64
	}{
		{"back to first", `"kind": "` + backToFirst + `", "rate"`, period{billed: units(1000)}, 1, -4996},
		{"a month added to a closed year", `"rate"`, period{units(8000), true, true}, 2000, 5000},
	} {
		tariff := parse(strings.Replace(yearly, `"rate"`, test.plan, 1))
		if r, err := test.period.rate(tariff, units(test.more), "op-one", "op-two"); err != nil || r.Net != test.want {
			t.Errorf("%s: got %+v, %v; want a net of %d", test.name, r, err, test.want)
		}
	}
}

func TestRefusalsOfASide(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		p := pair{Stage: s, start: s.NextMonth().AddDate(0, -3, 0)}
		p.one, p.two = agree(s, p.month(0), storyTariff)
		settle := func(side Side, want string) {
			_, err := side.Settle(s.Ctx, false)
			p.failsWith(err, want)
		}
		january := p.one
		january.Month = "January"
		dated := `{"usage": {"inbound": [` + records(`1, "yearMonth": 203001`) + `]}}`
		p.failsWith(p.send(january, "report", "report", dated, nil), `"January" is not a month such as 2030-01`)
		settle(p.in(-1).one, "no agreed tariff applies to "+p.month(-1))
		settle(p.one, "op-one has not reported "+p.month(0))
		report(s, p.one, usage("AAAT1", "AAAT2", 1, 1))
		settle(p.one, "op-two has not reported "+p.month(0))

		ref, err := p.one.sealer().Seal(s.Ctx, p.one.context("tariff"), []byte(`{}`), "op-two")
		s.Check(err)
		_, err = p.two.Sign(s.Ctx, ref, nil)
		p.failsWith(err, "the tariff has no discounts")
	})
}
