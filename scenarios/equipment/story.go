package equipment

import (
	"crypto"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// The story and the load take place in one province, whose sites all lie in one box.
const province = "New York"

// indicators is the part of the query's result that the story prints.
type indicators struct {
	Due, Coverage, Frequency, Quality int
	FaultRate                         int `json:"fault_rate"`
	ClosedRate                        int `json:"closed_rate"`
	MeanRepair                        int `json:"mean_repair"`
}

// generate returns a NetBox export with a router, a switch and a power strip at each site.
func generate(sites int) []byte {
	data := []byte("ID,Name,Status,Region,Site,Role,Manufacturer,Type\n")
	for i := range 3 * sites {
		role := []string{"Router", "Access Switch", "PDU"}[i%3]
		data = fmt.Appendf(data, "%d,unit-%[1]d,Active,%s,Site %d,%s,Acme,Model %d\n", i+1, province, i/3+1, role, i%3)
	}
	return data
}

// prepare deploys the contract, imports an export, and gives the province its boxes and its template. It returns all
// devices, and those that the template covers.
func prepare(s *scenarios.Stage, export []byte) (all, covered []Device) {
	return prepareProvince(s, "op-one", province, export)
}

func prepareProvince(s *scenarios.Stage, company, province string, export []byte) (all, covered []Device) {
	s.Deploy(name, source, scenarios.Args{"operator": company, "headquarters": headquarters})
	all, err := ParseNetBox(export)
	s.Check(err)
	types := []string{"Router", "Access Switch"}
	calls := []scenarios.Call{call("template", scenarios.Args{"province": province, "name": "active", "types": types,
		"fields": []any{scenarios.Args{"name": "celsius", "min": 5, "max": 60}}})}
	box := scenarios.Args{"south": 40_500_000, "north": 45_000_000, "west": -79_800_000, "east": -71_800_000}
	managed := map[string]bool{}
	for _, d := range all {
		if !managed[d.Province] {
			s.Appoint(company, name, "manager", d.Province, s.ServiceKey(company))
			managed[d.Province] = true
		}
		if d.Province == province && slices.Contains(types, d.Type) {
			covered = append(covered, d)
			calls = append(calls, call("site", scenarios.Args{"id": d.Site, "province": province, "box": box}))
		}
	}
	_, err = Import(s.Ctx, s.Ledger(company), all)
	s.Check(err)
	s.Submit(company, calls...)
	return all, covered
}

func inspection(d Device, celsius int, signers ...crypto.Signer) scenarios.Call {
	return call("inspect", scenarios.Args{"asset": d.ID, "version": 1, "lat": 42_650_000, "lon": -73_750_000,
		"values": scenarios.Args{"celsius": celsius}}, signers...)
}

func story(s *scenarios.Stage) {
	play(s, generate(7))
	badBatch(s)
	if main, real := s.World.(*scenarios.Consortium); real && main.Main == nil {
		provinces(s, main)
	}
}

// play plays the worked example on an export that has 14 routers and switches in the province.
func play(s *scenarios.Stage, export []byte) {
	all, due := prepare(s, export)
	s.Narrate("The manager imports %d assets from NetBox. A template covers the %d routers and switches in %s.",
		len(all), len(due), province)
	s.Call("op-one", name, "move", scenarios.Args{"asset": due[13].ID, "to": "removed"})
	again, err := Import(s.Ctx, s.Ledger("op-one"), all)
	s.Check(err)
	s.Equal("the second import", again, Summary{Devices: len(all), Kept: []string{due[13].ID}})
	s.Narrate("One of them is removed. A second import changes nothing.")

	devices := s.Devices("op-one", 10)
	inspector := s.NewKey()
	own := devices[:9]
	terminal := devices[9]
	s.Appoint("op-one", name, "inspector", province, inspector)
	s.Appoint("op-one", name, "terminal", "", terminal)
	var calls []scenarios.Call
	for i, d := range own {
		arguments := due[i].arguments()
		arguments["certificate"] = d.Certificate
		calls = append(calls, call("asset", arguments))
	}
	for i, d := range own {
		calls = append(calls, inspection(due[i], 40, inspector, terminal, d))
	}
	for _, i := range []int{0, 1, 9} {
		calls = append(calls, inspection(due[i], 75, inspector, terminal))
	}
	start := s.NextMonth()
	s.SetTime(start)
	s.Submit("op-one", calls...)
	s.Narrate("Next month an inspector and a terminal sign 12 inspections of 10 assets. The asset itself cosigns 9 of them.")
	for i, hours := range []time.Duration{2, 5} {
		s.SetTime(start.Add(hours * time.Hour))
		s.Call("op-one", name, "close", scenarios.Args{"asset": due[i].ID, "number": 1})
	}
	s.Narrate("Three readings are too hot and open faults. The manager closes two, after 2 and 5 hours.")

	var got indicators
	s.Query(name, "indicators", scenarios.Args{"province": province, "month": start.Format("2006-01")}, &got)
	s.Equal("the indicators", got, indicators{13, 7692, 9231, 7500, 2308, 6667, 12_600})
	s.Narrate("Headquarters reads: %d assets due, coverage %d bp, frequency %d bp, quality %d bp,",
		got.Due, got.Coverage, got.Frequency, got.Quality)
	s.Narrate("fault rate %d bp, closed %d bp, mean repair time %d s.", got.FaultRate, got.ClosedRate, got.MeanRepair)

	s.Revoke(terminal)
	err = s.Refused(reason.NotASigner, "op-one", inspection(due[10], 40, inspector, terminal))
	s.Narrate("The terminal is lost and its certificate is revoked. Its next inspection is refused: %v", err)
}

// load returns inspections by the sensors of ten sites.
func load(s *scenarios.Stage, n int) (calls []scenarios.Call) {
	_, due := prepare(s, generate(10))
	sensors := s.Devices("op-one", len(due)/2)
	for i, sensor := range sensors {
		s.Appoint("op-one", name, "sensor", due[2*i].Site, sensor)
	}
	for i := range n {
		calls = append(calls, inspection(due[i%len(due)], 40, sensors[i%len(due)/2]))
	}
	return calls
}
