package equipment

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

// A lot is a generated batch. Each month, one in every so many of its assets fails.
type lot struct {
	kind, vendor, model, batch string
	assets, monthsOld, every   int
}

// deliver returns a NetBox export of some lots. An asset's id is BATCH-NUMBER.
func deliver(now time.Time, lots []lot) []byte {
	data := []byte("ID,Status,Region,Site,Role,Manufacturer,Type,Batch,Manufactured\n")
	for _, l := range lots {
		for i := range l.assets {
			data = fmt.Appendf(data, "%s-%d,Active,%s,Site %d,%s,%s,%s,%[1]s,%[8]s\n", l.batch, i, province, i%7+1,
				l.kind, l.vendor, l.model, now.UTC().AddDate(0, -l.monthsOld, 0).Format(time.DateOnly))
		}
	}
	return data
}

// failures returns the ids of the assets that fail in a month, counted from 1.
func failures(lots []lot, month int) (assets []string) {
	for _, l := range lots {
		for i := (month - 1) * l.assets / l.every; i < month*l.assets/l.every; i++ {
			assets = append(assets, fmt.Sprintf("%s-%d", l.batch, i))
		}
	}
	return assets
}

// callEach calls a command for each asset.
func callEach(s *scenarios.Stage, command string, assets []string, more scenarios.Args) {
	var calls []scenarios.Call
	for _, id := range assets {
		c := call(command, scenarios.Args{"asset": id})
		maps.Copy(c.Arguments, more)
		calls = append(calls, c)
	}
	if len(calls) > 0 {
		s.Submit("op-one", calls...)
	}
}

// badBatch continues the story with three batches of one model, of which two have high rates.
func badBatch(s *scenarios.Stage) {
	lots := []lot{
		{"Small cell", "Acme", "SC200", "2401", 24, 30, 24},
		{"Small cell", "Acme", "SC200", "2407", 10, 18, 1},
		{"Small cell", "Acme", "SC200", "2410", 2, 6, 1},
	}
	devices, err := ParseNetBox(deliver(s.World.Now(), lots))
	s.Check(err)
	_, err = Import(s.Ctx, s.Ledger("op-one"), devices)
	s.Check(err)
	s.SetTime(s.World.Now().AddDate(0, 0, 20))
	callEach(s, "fault", failures(lots, 1), nil)
	fleet, err := ReadFleet(s.Ctx, s.Ledger(headquarters))
	s.Check(err)
	rates := fleet.Rates(s.World.Now())
	var got []string
	for _, g := range rates.By["batch"] {
		got = append(got, fmt.Sprintf("%s %.0f", g.Name, g.Rate))
	}
	slices.Sort(got)
	s.Equal("the rates", got, []string{"Acme SC200 2401 76", "Acme SC200 2407 1826", "Acme SC200 2410 1826"})
	s.Narrate("Three batches of small cells run for 20 days. They have 76, 1826 and 1826 faults per 100 years.")
	s.Equal("the alerts", len(rates.Alerts), 1)
	s.Equal("the batch", rates.Alerts[0].Batch, "Acme SC200 2407")
	s.Narrate("The third has only two assets, so headquarters gets one alert: %v", rates.Alerts[0])
}

// sample implements scenarios.Scenario.Sample. Each month, the manager closes the faults of the month before.
func sample(s *scenarios.Stage) func(int) {
	lots := []lot{
		{"Small cell", "Acme", "SC200", "A17", 40, 26, 100},
		{"Small cell", "Acme", "SC200", "A23", 20, 14, 10},
		{"Small cell", "Acme", "SC200", "A31", 30, 2, 120},
		{"Router", "Northwind", "R8", "N04", 16, 64, 30},
		{"Router", "Northwind", "R8", "N09", 20, 40, 50},
		{"Access Switch", "Northwind", "S48", "N12", 24, 28, 120},
		{"Rectifier", "Bolt", "P3000", "B02", 14, 70, 25},
	}
	prepare(s, deliver(s.World.Now(), lots))
	return func(month int) {
		if month > 1 {
			callEach(s, "close", failures(lots, month-1), scenarios.Args{"number": 1})
		}
		callEach(s, "fault", failures(lots, month), nil)
	}
}
