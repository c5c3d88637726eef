package roaming

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	file := scenariotest.Example(t, "calculation.json")
	scenariotest.Play(t, func(s *scenarios.Stage) {
		got, err := Rate(file, file, nil)
		s.Check(err)
		// The inbound calls cost 20 cents for each of the first 1,000 minutes, and 10 cents for each of the other 500.
		s.Equal("the result", got, Result{Inbound: 25_600, Outbound: 12_000, Net: 13_600, Lines: []Line{
			{"inbound", "MOCEU", "1500", 25_000}, {"inbound", "SMSMO", "300", 600}, {"outbound", "MOCEU", "800", 12_000}}})

		partner := strings.NewReplacer(`"inbound"`, `"outbound"`, `"outbound"`, `"inbound"`, "1500", "1470").Replace(string(file))
		differences, err := Compare(file, []byte(partner))
		s.Check(err)
		s.Equal("the differences", differences, []Difference{{"inbound", "MOCEU", "1500", "1470", 200}})
	})
}

func TestPublishedSample(t *testing.T) {
	request := scenariotest.Sample(t, name, "request1.json")
	scenariotest.Play(t, func(s *scenarios.Stage) {
		var response struct {
			IntermediateResults []struct {
				Type, Service string
				Usage         json.Number
				DealValue     int64
			}
		}
		s.Check(json.Unmarshal(scenariotest.Sample(t, name, "response1.json"), &response))
		want := Result{Inbound: 15_350_000, Outbound: 12_400_000, Net: 2_950_000}
		for _, r := range response.IntermediateResults {
			want.Lines = append(want.Lines, Line{r.Type, r.Service, r.Usage.String(), 100 * r.DealValue})
		}
		got, err := Rate(request, request, nil)
		s.Check(err)
		s.Equal("the result", got, want)

		partner := strings.NewReplacer(`"inbound"`, `"outbound"`, `"outbound"`, `"inbound"`, "6000", "5880").Replace(string(request))
		differences, err := Compare(request, []byte(partner))
		s.Check(err)
		s.Equal("the differences", differences, []Difference{{"inbound", "MOC EU", "6000", "5880", 200}})
		got, err = Rate(request, request, []byte(partner))
		s.Check(err)
		s.Equal("the result with the partner's report", got, want)
	})
	conditional := scenariotest.Sample(t, name, "request2.json")
	if err := checkTariff(conditional); err == nil || !strings.Contains(err.Error(), "Unconditional") {
		t.Errorf("a tariff with a commitment: %v", err)
	}
}

func TestAcceptRecomputes(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		s.Deploy(name, source, nil)
		m := Month{s.NextMonth().Format("2006-01"), Seal([]byte(storyTariff)), Seal(usage("AAAT1", "AAAT2", 1, 9)), Seal(usage("AAAT2", "AAAT1", 9, 1))}
		one, two, _ := agree(s, m.Name, m.Tariff)
		s.SetTime(s.NextMonth().AddDate(0, 1, 0))
		r, honest, settle, err := one.Settle(m)
		s.Check(err)
		s.Equal("net and creditor", []any{r.Net, settle.Arguments["creditor"]}, []any{int64(-87), "op-two"})
		forged := Seal(bytes.Replace(honest.Body, []byte("-87"), []byte("-1"), 1))
		settle.Arguments["result"] = []byte(forged.Seal)
		s.Submit("op-one", one.call("report", scenarios.Args{"month": m.Name, "seal": []byte(m.Ours.Seal)}),
			two.call("report", scenarios.Args{"month": m.Name, "seal": []byte(m.Theirs.Seal)}), settle)
		theirs := Month{m.Name, m.Tariff, m.Theirs, m.Ours}
		if _, err := two.Accept(s.Ctx, s.Ledger("op-two"), theirs, forged); !errors.Is(err, ErrDisagree) {
			t.Errorf("a forged result: %v", err)
		}
		if _, err := two.Accept(s.Ctx, s.Ledger("op-two"), theirs, honest); err == nil {
			t.Error("a result that is not the one on the ledger was accepted")
		}
	})
}

func TestOpen(t *testing.T) {
	e := Seal([]byte("tariff"))
	for _, body := range []string{"tariff", "altered"} {
		data, _ := json.Marshal(Envelope{e.Seal, e.Salt, []byte(body)})
		if _, err := Open(data); (err == nil) != (body == "tariff") {
			t.Errorf("%s: %v", body, err)
		}
	}
}

func FuzzRate(f *testing.F) {
	file := slices.Concat([]byte(storyTariff[:len(storyTariff)-1]), []byte(","), usage("AAAT1", "AAAT2", 7, 8)[1:])
	for _, c := range [][3]string{
		{"0.11", "0.11,", "line 6"},
		{"0.11", "0.1234567", "op-two.serviceGroups[0].services[0].usagePricing.ratingPlan.rate.linearPrice"},
		{`"usage": 7`, `"usage": -7`, ".usage.inbound[0].usage"},
		{`"MOCEU", "usage": 8`, `"SMS", "usage": 8`, `.usage.outbound[0]: "SMS" has 0 prices`},
		{"Unconditional", "ContractRevenueCommitment", "op-one.condition.kind"},
		{`"rate"`, `"balancedRate"`, "unbalancedRate"},
	} {
		bad := bytes.Replace(file, []byte(c[0]), []byte(c[1]), 1)
		if _, err := Rate(bad, bad, nil); err == nil || !strings.Contains(err.Error(), c[2]) {
			f.Errorf("%s: got %v, want %s", c[1], err, c[2])
		}
	}
	f.Add(file)
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := Rate(data, data, nil); err == nil && (r.Inbound < 0 || r.Outbound < 0) {
			t.Errorf("a negative price: %+v", r)
		}
	})
}
