package equipment

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	checkExport(t, scenariotest.Example(t, "devices.csv"), 17, 2, 15)
}

func TestPublishedSample(t *testing.T) {
	checkExport(t, scenariotest.Sample(t, name, "netbox-devices.csv"), 52, 13, 28)
}

// checkExport plays the worked example. It wants the numbers of all assets, of unnamed ones and of those in the
// province.
func checkExport(t *testing.T, export []byte, want ...int) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		play(s, export)
		checkRates(s, want[0])
		var assets []Asset
		s.Query(name, "records", scenarios.Args{"kind": "asset"}, &assets)
		var counts []struct {
			Name   string
			Assets int
		}
		s.Query(name, "counts", scenarios.Args{"by": "province"}, &counts)
		unnamed, inProvince := 0, 0
		for _, a := range assets {
			if a.Name == "" {
				unnamed++
			}
		}
		for _, c := range counts {
			if c.Name == province {
				inProvince = c.Assets
			}
		}
		s.Equal("assets, unnamed, in New York", []int{len(assets), unnamed, inProvince}, want)
	})
}

// TestIndicatorsScale checks that the query's work does not depend on the number of assets and inspections.
func TestIndicatorsScale(t *testing.T) {
	var work []uint64
	for _, sites := range []int{1, 40} {
		scenariotest.Play(t, func(s *scenarios.Stage) {
			_, due := prepare(s, generate(sites))
			inspector, terminal := s.NewKey(), s.Devices("op-one", 1)[0]
			s.Appoint("op-one", name, "inspector", province, inspector)
			s.Appoint("op-one", name, "terminal", "", terminal)
			s.SetTime(s.NextMonth())
			for _, d := range due {
				s.Submit("op-one", inspection(d, 40, inspector, terminal))
			}
			arguments := scenarios.Args{"province": province, "month": s.World.Now().Format("2006-01")}
			out, err := s.World.(*scenariotest.Memory).Host.Query(name, "indicators", arguments, contract.Page{})
			s.Check(err)
			var got indicators
			s.Check(scenarios.Decode(out.Result, &got))
			s.Equal("the indicators", got, indicators{Due: 2 * sites, Coverage: 10_000, Frequency: 10_000})
			work = append(work, out.Work)
		})
	}
	if work[1] > work[0]+100 {
		t.Errorf("the work grows from %d to %d", work[0], work[1])
	}
}

const header = "ID,Status,Region,Site,Role,Manufacturer,Type\n"

func TestImportUpdates(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		prepare(s, []byte(header+"1,Planned,New York,A,PDU,Acme,P1\n"))
		devices, err := ParseNetBox([]byte(header + "1,Failed,New York,B,PDU,Acme,P2\n2,Active,Ohio,C,PDU,Acme,P1\n"))
		s.Check(err)
		if _, err := Import(s.Ctx, s.Ledger("op-one"), devices); err == nil ||
			!strings.HasPrefix(err.Error(), "line 3: site") {
			t.Errorf("importing another manager's province: %v", err)
		}
		var assets []Asset
		s.Query(name, "records", scenarios.Args{"kind": "asset"}, &assets)
		s.Equal("assets", assets, []Asset{devices[0].Asset})
	})
}

func FuzzParseNetBox(f *testing.F) {
	const row = "1,Active,Ohio,A,PDU,Acme,P\n"
	for file, want := range map[string]string{
		"":                                    "line 1",
		"ID,Status\n":                         `line 1: the column "region"`,
		header + row + row:                    "line 3: the ID",
		header + row + "2,Active\n":           "line 3",
		header + "1,Lost,Ohio,A,PDU,Acme,P\n": "line 2: the status",
		header + "1/2,Active,Ohio,A,PDU,Acme,P\n":     `line 2: the ID "1/2" contains a slash`,
		header + "1,Active,N/A,A,PDU,Acme,P\n":        `line 2: the region "N/A" contains a slash`,
		header + "1,Active,,A,PDU,Acme,P\n":           `line 2: "region" is empty`,
		"Manufactured," + header + "May," + row:       `line 2: the date of manufacture "May"`,
		header + row + "2,Active,Utah,A,PDU,Acme,P\n": "line 3: the site",
	} {
		if _, err := ParseNetBox([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			f.Errorf("%q: got %v, want %s", file, err, want)
		}
		f.Add([]byte(file))
	}
	f.Add(generate(1))
	f.Fuzz(func(t *testing.T, data []byte) {
		devices, _ := ParseNetBox(data)
		if calls, _, _ := plan(devices, nil, nil); len(calls) < len(devices) {
			t.Errorf("%d calls for %d new devices", len(calls), len(devices))
		}
	})
}
