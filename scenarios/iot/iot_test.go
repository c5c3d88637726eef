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

func TestBeijingSample(t *testing.T) {
	rows, err := csv.NewReader(bytes.NewReader(scenariotest.Sample(t, "iot", "beijing-pm25.csv"))).ReadAll()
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
		s.Equal("readings", len(readings), 1343)
		s.Equal("flags", len(flags), 11)
		want := flag{Station: "Wanshouxigong", Hour: time.Date(2016, 12, 20, 15, 0, 0, 0, time.UTC).Unix(), Value: 3, Median: 403}
		if !slices.Contains(flags, want) {
			t.Errorf("the flags %+v lack %+v", flags, want)
		}
	})
}
