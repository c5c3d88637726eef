package roaming

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/scenarios"
)

// A sampleService has a flat price, and about the same volume each month.
type sampleService struct {
	name, unit, price string
	volume            int
	missed            int // the part of the volume that a home network does not count, in thousandths
}

func sampleServices() []sampleService {
	return []sampleService{
		{"Data", "MB", "0.0018", 9_400_000, 34},
		{"Calls made", "min", "0.022", 410_000, 18},
		{"Calls received", "min", "0.008", 520_000, 2},
		{"SMS", "", "0.004", 230_000, 0},
	}
}

func sampleTariff() string {
	var services []string
	for _, s := range sampleServices() {
		services = append(services, fmt.Sprintf(
			`{"service": %q, "usagePricing": {"unit": %q, "ratingPlan": {"rate": {"linearPrice": %s}}}}`,
			s.name, s.unit, s.price))
	}
	return fmt.Sprintf(`{"currency": "EUR", "discounts": {
	"op-one": {"condition": {"kind": "Unconditional"},
		"serviceGroups": [{"homeTadigs": ["AAAT2"], "visitorTadigs": ["AAAT1"], "services": [%[1]s]}]},
	"op-two": {"condition": {"kind": "Unconditional"},
		"serviceGroups": [{"homeTadigs": ["AAAT1"], "visitorTadigs": ["AAAT2"], "services": [%[1]s]}]}}}`,
		strings.Join(services, ","))
}

// sampleUsage returns the report of the network own. in and out scale the volumes, in percent. lossy is 1 if the
// network misses some of its subscribers' usage, and otherwise 0.
func sampleUsage(own, other string, in, out, lossy int) []byte {
	const format = `{"service": %q, "units": %q, "usage": %d, "homeTadig": %q, "visitorTadig": %q}`
	var ins, outs []string
	for _, s := range sampleServices() {
		ins = append(ins, fmt.Sprintf(format, s.name, s.unit, s.volume/100*in, other, own))
		counted := s.volume / 100 * out * (1000 - lossy*s.missed) / 1000
		outs = append(outs, fmt.Sprintf(format, s.name, s.unit, counted, own, other))
	}
	return fmt.Appendf(nil, `{"usage": {"inbound": [%s], "outbound": [%s]}}`,
		strings.Join(ins, ","), strings.Join(outs, ","))
}

// sample implements scenarios.Scenario.Sample. Each month, the operators report and settle the month before. op-two
// pays that a month later.
func sample(s *scenarios.Stage) func(int) {
	one, two := agree(s, s.NextMonth().Format("2006-01"), sampleTariff())
	return func(n int) {
		if n < 2 {
			return
		}
		if n > 2 {
			s.Submit("op-one", one.call("paid", scenarios.Args{"month": one.Month}))
		}
		one.Month = s.NextMonth().AddDate(0, -2, 0).Format("2006-01")
		two.Month = one.Month
		report(s, one, sampleUsage("AAAT1", "AAAT2", 90+7*n, 75-2*n, 0))
		report(s, two, sampleUsage("AAAT2", "AAAT1", 75-2*n, 90+7*n, 1-n%2))
		r, err := one.Settle(s.Ctx, false)
		s.Check(err)
		two.Limit = &r.Net
		_, err = two.Accept(s.Ctx)
		s.Check(err)
	}
}
