package mec

import (
	"crypto"
	"io/fs"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	morning, afternoon := scenariotest.Example(t, "morning.csv"), scenariotest.Example(t, "afternoon.csv")
	scenariotest.Play(t, func(s *scenarios.Stage) { play(s, morning, afternoon) })
}

func TestPublishedSample(t *testing.T) {
	morning := scenariotest.Sample(t, name, "sensors_T11-18.csv")
	afternoon := scenariotest.Sample(t, name, "sensors_T16-38.csv")
	scenariotest.Play(t, func(s *scenarios.Stage) { play(s, morning, afternoon) })
}

func TestReplayNeedsEveryKey(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		town := newTown(s, generate(2, 1, 2))
		_, err := Replay(s.Ctx, s.Ledger("op-one"), town.bays, func(bay string) (crypto.Signer, error) {
			if bay == "2" {
				return nil, fs.ErrNotExist
			}
			return town.sensors[bay], nil
		})
		var bay struct{ Sensed int64 }
		s.Query(name, "record", scenarios.Args{"kind": "bay", "id": "1"}, &bay)
		if err == nil || !strings.HasPrefix(err.Error(), "line 3") || bay.Sensed != 0 {
			t.Errorf("got the error %v, and bay 1 is %+v", err, bay)
		}
	})
}

func FuzzParseSensors(f *testing.F) {
	for file, want := range map[string]string{
		"bay_id,status,LastUpdated\n1,Present,1\n": `the column "lastupdated"`,
		"bay_id\n1\n":                          `line 1: the column "status"`,
		"bay_id,status\n1,Present\n2,Parked\n": "line 3: the status",
		"bay_id,status\n1/../1,Present\n":      "line 2: the bay_id",
		"bay_id,status\n1,\"Present\n":         "line 2",
	} {
		if _, err := ParseSensors([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			f.Errorf("%q: got %v, want %s", file, err, want)
		}
		f.Add([]byte(file))
	}
	f.Add(generate(2, 1, 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		readings, _ := ParseSensors(data)
		for _, r := range readings {
			if strings.ContainsAny(r.Bay, `./\:`) {
				t.Errorf("the bay %q could name a key outside the directory", r.Bay)
			}
		}
	})
}
