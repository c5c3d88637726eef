package equipment

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func summary(groups []*Group) string {
	var lines []string
	for _, g := range groups {
		lines = append(lines, fmt.Sprintf("%s: %d %.2f %d %.0f", g.Name, g.Assets, g.Years, g.Faults, g.Rate))
	}
	return strings.Join(lines, "; ")
}

// checkRates checks the rates after the worked example, in which three of all the assets have had a fault.
func checkRates(s *scenarios.Stage, assets int) {
	fleet, err := ReadFleet(s.Ctx, s.Ledger(headquarters))
	s.Check(err)
	rates := fleet.Rates(time.Unix(fleet[0].Service[0].Time+year, 0))
	// One asset was removed at once, and all others have served for a year.
	want := fmt.Sprintf("%d %.2f 3", assets, float64(assets-1))
	for _, by := range []string{"type", "vendor", "model"} {
		var sum Group
		for _, g := range rates.By[by] {
			sum.Assets, sum.Years, sum.Faults = sum.Assets+g.Assets, sum.Years+g.Years, sum.Faults+g.Faults
		}
		s.Equal(by, fmt.Sprintf("%d %.2f %d", sum.Assets, sum.Years, sum.Faults), want)
		s.Narrate("By %s: %s", by, summary(rates.By[by]))
	}
	s.Equal("age", summary(rates.By["age"]), fmt.Sprintf("0-1: %d %[1]d.00 3 %.0f", assets-1, 300/float64(assets-1)))
	s.Equal("alerts", rates.Alerts, []Alert{})
}

// TestBatchInPublishedSample puts six of the sample's 13 routers into a batch that fails.
func TestBatchInPublishedSample(t *testing.T) {
	export := scenariotest.Sample(t, name, "netbox-devices.csv")
	scenariotest.Play(t, func(s *scenarios.Stage) {
		devices, _ := prepare(s, export)
		s.Appoint(headquarters, name, "supervisor", "", s.ServiceKey("op-one")) // The routers are racked already.
		for i := range 6 {
			devices[i].Batch = "early"
		}
		_, err := Import(s.Ctx, s.Ledger("op-one"), devices)
		s.Check(err)
		start := s.World.Now()
		s.SetTime(start.Add(year / 4 * time.Second))
		callEach(s, "fault", []string{"1", "2", "3", "4", "5", "6"}, nil)
		fleet, err := ReadFleet(s.Ctx, s.Ledger(headquarters))
		s.Check(err)
		rates := fleet.Rates(start.Add(year * time.Second))
		s.Equal("batches", summary(rates.By["batch"]), "Cisco ISR 1111-8P early: 6 6.00 6 100")
		s.Equal("vendors", summary(rates.By["vendor"]),
			"Cisco: 26 26.00 6 23; APC: 13 13.00 0 0; Panduit: 13 13.00 0 0")
		s.Equal("alerts", len(rates.Alerts), 1)
	})
}

func TestRatesCountOnlyService(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		start := s.NextDay()
		s.SetTime(start)
		at := func(years float64) { s.SetTime(start.Add(time.Duration(years*year) * time.Second)) }
		const row = "1,Staged,New York,A,PDU,Acme,P1"
		devices, _ := prepare(s, []byte("Batch,"+header+"B7,"+row+"\n"))
		arguments := devices[0].arguments()
		arguments["made"] = start.Unix() + 1
		s.Refused(scenarios.Refusal(2), "op-one", call("asset", arguments))
		arguments["made"] = start.Unix() - year/2
		s.Submit("op-one", call("asset", arguments))
		bare, err := ParseNetBox([]byte(header + row + "\n"))
		s.Check(err)
		again, err := Import(s.Ctx, s.Ledger("op-one"), bare)
		s.Check(err)
		s.Equal("calls of an import without the optional columns", again.Calls, 0)

		one := []string{"1"}
		callEach(s, "fault", one, nil) // in the warehouse
		for i, to := range []string{"racked", "repair", "racked"} {
			at(0.25 + float64(i))
			callEach(s, "move", one, scenarios.Args{"to": to})
			callEach(s, "fault", one, nil)
		}
		s.Appoint(headquarters, name, "supervisor", "", s.ServiceKey("op-one"))
		callEach(s, "dismiss", one, scenarios.Args{"number": 4})
		callEach(s, "close", one, scenarios.Args{"number": 2})
		at(3)
		fleet, err := ReadFleet(s.Ctx, s.Ledger(headquarters))
		s.Check(err)
		rates := fleet.Rates(s.World.Now())
		s.Equal("batch", summary(rates.By["batch"]), "Acme P1 B7: 1 1.75 2 114")
		s.Equal("age", summary(rates.By["age"]),
			"0-1: 1 0.25 1 400; 1-2: 1 0.75 1 133; 2-3: 1 0.25 0 0; 3-5: 1 0.50 0 0")
		s.Equal("open faults", len(rates.Total.Open()), 1)
		assets, service, faults := rates.Total.Keys()
		for _, key := range append(append(assets, service...), faults...) {
			s.Check(s.Ledger("op-one").Get(s.Ctx, name, key, new(any)))
		}
	})
}

func TestBinomialTail(t *testing.T) {
	for _, c := range []struct {
		k, n    int
		p, want float64
	}{{0, 5, 0.3, 1}, {8, 10, 0.5, 56.0 / 1024}, {3, 3, 0.1, 0.001}, {1, 10_000, 1e-4, 0.632139}} {
		if got := binomialTail(c.k, c.n, c.p); math.Abs(got-c.want) > 1e-6 {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// simulate returns 20 batches of 1 to 60 assets, which have served for up to three years at the time 4*year. Two models
// have different rates, and a broken asset reports its fault up to five times. The batch "0" has 40 assets, and fails
// worse times as often as its model.
func simulate(random *rand.Rand, worse float64) (fleet Fleet) {
	for batch := range 20 {
		rate, size, racked := []float64{0.1, 0.5}[batch%2], 1+random.IntN(60), int64((1+3*random.Float64())*year)
		if batch == 0 {
			rate, size, racked = rate*worse, 40, 3*year
		}
		asset := Asset{Model: fmt.Sprint(batch % 2), Batch: fmt.Sprint(batch)}
		for range size {
			u := &Unit{Asset: asset, Service: []ServiceChange{{Racked: true, Time: racked}}}
			if broken := racked + int64(random.ExpFloat64()/rate*year); broken < 4*year {
				u.Faults = slices.Repeat([]Fault{{Opened: broken}}, 1+random.IntN(5))
			}
			fleet = append(fleet, u)
		}
	}
	return fleet
}

func TestFalseAlarms(t *testing.T) {
	const fleets = 2000
	random, alarms, found := rand.New(rand.NewPCG(1, 2)), 0, 0
	for range fleets {
		if alerts, _ := simulate(random, 1).alerts(4 * year); len(alerts) > 0 {
			alarms++
		}
	}
	for range 200 {
		if alerts, _ := simulate(random, 6).alerts(4 * year); len(alerts) > 0 && alerts[0].Batch == " 0 0" {
			found++
		}
	}
	t.Logf("%d of %d good fleets raise an alert, and %d of 200 bad batches are found", alarms, fleets, found)
	if alarms > fleets/100 || found < 180 {
		t.Error("want at most 1% of false alarms, and 90% of the bad batches")
	}
}
