package iot

import (
	"bytes"
	"encoding/csv"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

// In the example, Market reads low three times. The air is too clean for a flag in the first hour, and too few stations
// report in the third.
func TestWorkedExample(t *testing.T) {
	checkReadings(t, scenariotest.Example(t, "air.csv"), 14, 1,
		flag{Station: "Market", Hour: time.Date(2020, 1, 5, 1, 0, 0, 0, time.UTC).Unix(), Value: 30, Median: 200})
}

func TestPublishedSample(t *testing.T) {
	checkReadings(t, scenariotest.Sample(t, "iot", "beijing-pm25.csv"), 1343, 11,
		flag{
			Station: "Wanshouxigong", Hour: time.Date(2016, 12, 20, 15, 0, 0, 0, time.UTC).Unix(), Value: 3,
			Median: 403,
		})
}

// checkReadings submits a file of readings. It checks the numbers of readings and of flags, and one of the flags.
func checkReadings(t *testing.T, file []byte, wantReadings, wantFlags int, want flag) {
	rows, err := csv.NewReader(bytes.NewReader(file)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	rows = rows[1:] // year, month, day, hour, PM2.5, station
	scenariotest.Play(t, func(s *scenarios.Stage) {
		var names []string
		for _, row := range rows {
			names = append(names, row[5])
		}
		names = slices.Compact(slices.Sorted(slices.Values(names)))
		stations := s.Devices("op-one", len(names))
		monitor(s, names, stations)

		var readings []scenarios.Call
		closings := map[time.Time]scenarios.Call{}
		for _, row := range rows {
			if row[4] == "NA" {
				continue
			}
			hour, err := time.Parse("2006 1 2 15", strings.Join(row[:4], " "))
			s.Check(err)
			value, err := strconv.Atoi(row[4])
			s.Check(err)
			readings = append(readings, reading(stations[slices.Index(names, row[5])], hour, value))
			closings[hour] = closeHour(hour)
		}
		s.Submit("op-one", readings...)
		s.Submit("regulator", slices.Collect(maps.Values(closings))...)

		var flags []flag
		s.Query("environment", "flags", scenarios.Args{"group": "city"}, &flags)
		s.Equal("readings", len(readings), wantReadings)
		s.Equal("flags", len(flags), wantFlags)
		if !slices.Contains(flags, want) {
			t.Errorf("the flags %+v lack %+v", flags, want)
		}
	})
}
