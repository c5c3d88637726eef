package roaming

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func rateFile(data []byte) (Result, error) {
	f, err := Parse(data)
	if err != nil {
		return Result{}, err
	}
	return Rate(f, f, nil, "", "")
}

func TestWorkedExample(t *testing.T) {
	got, err := rateFile(scenariotest.Example(t, "calculation.json"))
	// The inbound calls cost 20 cents for each of the first 1,000 minutes, and 10 cents for each of the other 500.
	want := Result{
		Inbound:  25_600,
		Outbound: 12_000,
		Net:      13_600,
		Lines: []Line{
			{inbound, "MOCEU", "1500", "", 25_000},
			{inbound, "SMSMO", "300", "", 600},
			{outbound, "MOCEU", "800", "", 12_000},
		},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestPublishedSamples(t *testing.T) {
	var response struct{ IntermediateResults []struct{ DealValue float64 } }
	if err := json.Unmarshal(scenariotest.Sample(t, name, "response1.json"), &response); err != nil {
		t.Fatal(err)
	}
	// The second sample has a commitment of 6,560, which its charges and taxes exceed by 5.
	for _, file := range []string{"request1.json", "request2.json"} {
		got, err := rateFile(scenariotest.Sample(t, name, file))
		if err != nil || len(got.Lines) != len(response.IntermediateResults) || got.Net != 2_950_000 {
			t.Fatalf("%s: got %+v, %v", file, got, err)
		}
		for _, r := range response.IntermediateResults {
			if !slices.ContainsFunc(got.Lines, func(l Line) bool {
				return l.Cents == int64(math.Round(100*r.DealValue))
			}) {
				t.Errorf("%s: no line has the price %v", file, r.DealValue)
			}
		}
	}
}

// deal prices data in A's network at 0.01 for each MB. The tests replace RECORDS.
const deal = `{"discounts": {"A": {"condition": {"kind": "Unconditional"}, "serviceGroups": [{"homeTadigs": ["B"], "visitorTadigs": ["A"], "services": [
 {"service": "GPRS", "includedInCommitment": true, "usagePricing": {"unit": "MB", "ratingPlan": {"rate": {"linearPrice": "0.01"}}}}]}]}},
 "usage": {"outbound": [], "inbound": [RECORDS]}}`

// records returns records of data in A's network. Each text has the fields that follow "usage".
func records(fields ...string) string {
	const start = `{"homeTadig": "B", "visitorTadig": "A", "service": "GPRS", "usage": `
	return start + strings.Join(fields, "}, "+start) + "}"
}

func TestRate(t *testing.T) {
	commit := func(kind, fields string) []string {
		return []string{`"Unconditional"`, `"` + kind + `", "commitment": {` + fields + `}`}
	}
	tiers := `"rate": {"thresholds": [{"linearPrice": 2}, {"start": 100, "linearPrice": 0.5, "fixedPrice": 7}]}`
	flat := `"rate": {"linearPrice": "0.01"}`
	dollars := []string{
		`{"discounts": {"A": {`,
		`{"currency": "EUR", "exchangeRates": {"USD": 0.9}, "discounts": {"A": {"currency": "USD", `,
	}
	for _, test := range []struct {
		records string
		edits   []string
		want    string // the net amount, or a part of the error
	}{
		{records(`1000000, "units": "MB"`, `1000, "units": "GB"`), nil, "=20000.00"},
		{records(`1000, "units": "GiB"`), nil, "=10737.42"},
		{records(`90, "units": "sec"`), []string{"MB", "min", "0.01", "1"}, "=1.50"},
		{records(`1`), []string{"0.01", "1.005"}, "=1.01"},
		{records(`1, "units": "min"`), nil, `from "min" to "MB"`},
		{records(`1, "units": "Mb"`), nil, `the unit "Mb" could mean bits; write MB for bytes`},
		{records(`1, "units": "MB"`, `1, "units": "GB"`), []string{`"unit": "MB", `, ""},
			`units "MB" and "GB" are mixed`},

		{records(`500, "currency": "EUR"`, `500, "currency": "EUR"`), nil, "=10.00 EUR"},
		{records(`500, "currency": "EUR"`, `500, "currency": "USD"`), nil, `"EUR" and "USD" are mixed`},
		{records(`1000, "currency": "USD"`), dollars, "=9.00 EUR"},
		{records(`1000, "currency": "EUR"`), dollars, `"USD" and "EUR" are mixed`},
		{records(`1000`), []string{dollars[0], strings.Replace(dollars[1], "USD", "GBP", 1)}, "no exchange rate"},
		{records(`1, "currency": "USD"`), commit(dealRevenue, `"value": 1, "currency": "EUR"`), "are mixed"},

		{records(`1000000, "currency": "EUR"`),
			commit(contractRevenue, `"value": "5000", "currency": "EUR", "includingTaxes": false`), "=10000.00 EUR"},
		{records(`100, "charges": 30, "taxes": 5`, `100, "charges": 10`), commit(contractRevenue, `"value": 50`),
			"=12.00"},
		{records(`100, "charges": 30, "taxes": 5`, `100, "charges": 10`),
			commit(contractRevenue, `"value": 50, "includingTaxes": true`), "=7.00"},
		{records(`100, "charges": 30`, `100`), commit(contractRevenue, `"value": 50`), "only some"},
		{records(`100, "charges": 99`), commit(dealRevenue, `"value": 50`), "=50.00"},
		{records(`100`), append(commit(dealRevenue, `"value": 50`), "true", "false"), "=51.00"},
		{"", commit(dealRevenue, `"value": 50`), "who owes"},
		{records(`1`), commit("Unconditional", `"value": 50`), "is Unconditional, but has a commitment of 50"},
		{records(`1`), commit("Volume Commitment", `"value": 50`), `the condition "Volume Commitment" is not`},

		{records(`100`), []string{flat, tiers}, "=200.00"},
		{records(`110`), []string{flat, tiers}, "=212.00"},
		{records(`110`), []string{flat, `"kind": "` + backToFirst + `", ` + tiers}, "=62.00"},
		{records(`1`), []string{flat, `"kind": "Stepped", ` + tiers}, "Stepped"},
		{records(`1`), []string{`"0.01"`, `1, "thresholds": [{"linearPrice": 2}]`}, "belong inside them"},
		{records(`1`), []string{`"rate"`, `"balancedRate"`}, "unbalancedRate"},
		{records(`1`), []string{`"unit"`, `"minimumCharge": 5, "unit"`}, "minimumCharge"},
		{records(`1, "imsi": "001010123456789"`), nil, "imsi"},
		{records(`1, "usage": 2`), nil, "twice"},
		{records(`1, "direction": "outbound"`), nil, "direction"},
		{records(`-7`), nil, "-7 is negative"},
		{records(`1e99`), nil, "too large"},
		{records(`1,`), nil, "line 3"},
		{records(`1`), []string{`["B"]`, `["C"]`}, `"GPRS" from "B" in "A" has no price`},
	} {
		file := strings.Replace(strings.NewReplacer(test.edits...).Replace(deal), "RECORDS", test.records, 1)
		r, err := rateFile([]byte(file))
		if err == nil && "="+r.net() != test.want || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s with %q: got %s, %v; want %s", test.records, test.edits, r.net(), err, test.want)
		}
	}
}

func TestRefusals(t *testing.T) {
	const price, start = `"linearPrice": "0.01"`, `{"discounts"`
	for _, test := range []struct{ old, new, want string }{
		{`"0.01"`, `"0,01"`, `"0,01" is not a decimal number such as 0.015`},
		{price, ``, `discounts.A: service "GPRS": the rate has no price`},
		{price, `"thresholds": [{"start": 5}]`, "the threshold at 5 has no price"},
		{price, `"thresholds": [{"start": 9, ` + price + `}, {"start": 5, ` + price + `}]`,
			"the threshold at 5 follows that at 9, but the starts must rise"},
		{`"rate": {` + price + `}`, ``, "the rating plan has no rate"},
		{`"rate"`, `"unbalancedRate"`, "the rating plan has no balancedRate"},
		{`"rate"`, `"balancedRate": {}, "rate"`, "the rating plan mixes a rate with balanced pricing"},
		{`"MB"`, `"megs"`, `the unit "megs" is unknown; use one such as MB, min or events`},
		{`"usagePricing"`, `"accessPricing": {}, "usagePricing"`, "has both usagePricing and accessPricing"},
		{`"services": [`, `"services": [{"service": "X"},`, `"X" has neither usagePricing nor accessPricing`},
		{`"services": [`, `"services": [{},`, "a service of serviceGroups[0] has no name"},
		{`"services": [`,
			`"services": [{"service": "GPRS", "usagePricing": {"ratingPlan": {"rate": {` + price + `}}}},`,
			`the traffic from "B" in "A" has two prices`},
		{`["B"]`, `[]`, "serviceGroups[0] has no homeTadigs"},
		{`["A"]`, `[]`, "serviceGroups[0] has no visitorTadigs"},
		{`"Unconditional"`, `"` + dealRevenue + `"`, "the Deal Revenue Commitment has no value"},
		{`"Unconditional"`, `"` + dealRevenue + `", "commitment": {"value": 1}`,
			`the discount "A" has a commitment, so its name must be one or two, whichever is paid`},
		{start, `{"currency": "Euro", "discounts"`, `"Euro" is not a code of three capital letters, such as EUR`},
		{start, `{"exchangeRates": {"USD": 1}, "discounts"`, `an exchange rate for "USD", but no currency`},
		{start, `{"currency": "USD", "exchangeRates": {"USD": 2}, "discounts"`, `for its own currency "USD"`},
		{start, `{"currency": "EUR", "exchangeRates": {"USD": 0}, "discounts"`, `the exchange rate for "USD" is 0`},
		{`"outbound"`, `"out"`, `the direction "out", which is neither inbound nor outbound`},
		{"RECORDS", `{}`, "usage.inbound[0]: usage is missing"},
		{"RECORDS", `{"usage": 1}`, "service is missing"},
		{"RECORDS", `{"usage": 1, "service": "X"}`, "homeTadig is missing"},
		{"RECORDS", `{"usage": 1, "service": "X", "homeTadig": "B"}`, "visitorTadig is missing"},
		{"RECORDS", records(`1, "yearMonth": 203013`), "yearMonth 203013 is not a month such as 203001"},
	} {
		file := strings.Replace(strings.Replace(deal, test.old, test.new, 1), "RECORDS", "", 1)
		_, err := Side{Party: "one", Partner: "two"}.extract("tariff", []byte(file))
		if err == nil || !strings.HasSuffix(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", test.new, err, test.want)
		}
	}
}

func TestCompare(t *testing.T) {
	parse := func(direction, records string) *File {
		f, err := Parse(fmt.Appendf(nil, `{"usage": {%q: [%s]}}`, direction, records))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	// Both sides have the same total, but not in each month and network.
	ours := records(`200, "yearMonth": 203001`, `100, "yearMonth": "203002"`, `1, "units": "GB", "yearMonth": 203003`)
	theirs := records(`100, "yearMonth": 203001`, `101, "yearMonth": 203002`,
		`1000, "units": "MB", "yearMonth": 203003`) + "," +
		strings.Replace(records(`99, "yearMonth": 203001`), `"B"`, `"C"`, 1)
	got, err := Compare(parse(outbound, theirs), parse(inbound, ours))
	want := []Difference{
		{outbound, Traffic{"203001", "B", "A", "GPRS"}, "", "200", "100", 5000},
		{outbound, Traffic{"203001", "C", "A", "GPRS"}, "", "0", "99", 10_000},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// BenchmarkRate rates 100,000 records, no two of which can be added up beforehand.
func BenchmarkRate(b *testing.B) {
	fields := make([]string, 100_000)
	for i := range fields {
		fields[i] = fmt.Sprintf(`1234.567, "units": "KB", "currency": "EUR", "charges": 1.23, "taxes": 0.1, `+
			`"yearMonth": "%04d%02d"`, 1000+i/12, 1+i%12)
	}
	file := []byte(strings.Replace(deal, "RECORDS", records(fields...), 1))
	for b.Loop() {
		if r, err := rateFile(file); err != nil || r.Net != 123_457 {
			b.Fatal(r.Net, err)
		}
	}
}

func FuzzRate(f *testing.F) {
	f.Add([]byte(strings.Replace(deal, "RECORDS", records(`1, "units": "GB", "charges": 3`), 1)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := rateFile(data); err == nil && (r.Inbound < 0 || r.Outbound < 0) {
			t.Errorf("a negative price: %+v", r)
		}
	})
}
