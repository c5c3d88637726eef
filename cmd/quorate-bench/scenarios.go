package main

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/programs/catalog"
	"github.com/quorate-pki/quorate/scenarios"
)

func newBenchScenarios() *cobra.Command {
	var b bench
	var operations int
	var chosen []scenarios.Scenario
	run := func() (figures, error) {
		var r scenarioFigures
		for _, scenario := range chosen {
			err := catalog.Play(b.ctx, io.Discard, func(s *scenarios.Stage) {
				r.Scenarios = append(r.Scenarios, measureScenario(s, scenario, operations))
			})
			if err != nil {
				return nil, fmt.Errorf("%s: %w", scenario.Name, err)
			}
		}
		return r, nil
	}
	cmd := b.command(run, &cobra.Command{
		Use:   "scenarios [--json] [NAME...]",
		Short: "Calls per second of each scenario's busiest command",
		Long: `Runs each scenario on a consortium of one member, in a temporary directory. It measures the busiest
command against the call with one read and one write of "quorate-bench contract", in turns. Rates and ratios are
medians. Detached signatures are made beforehand, and the node verifies them within the measured time.`,
		Example: "  quorate-bench scenarios\n  quorate-bench scenarios equipment --operations 5000 --json",
	})
	cmd.Args = func(_ *cobra.Command, names []string) (err error) {
		chosen, err = chooseScenarios(names)
		return err
	}
	cmd.count(&operations, "operations", 1000, 1, 100_000, "calls in each of the three turns")
	return cmd.Command
}

// chooseScenarios returns the scenarios with these names, or all if there are no names.
func chooseScenarios(names []string) (chosen []scenarios.Scenario, _ error) {
	all := catalog.All()
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		i := slices.IndexFunc(all, func(s scenarios.Scenario) bool { return s.Name == name })
		if i < 0 {
			return nil, input.Usage(fmt.Errorf("there is no scenario %q", name))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// scenarioFigures is what "quorate-bench scenarios --json" prints.
type scenarioFigures struct {
	Scenarios []scenarioRow `json:"scenarios"`
}

type scenarioRow struct {
	Name                 string  `json:"name"`
	Command              string  `json:"command"`
	Signatures           int     `json:"detached_signatures"` // of each call
	CallsPerSecond       float64 `json:"calls_per_second"`
	SimpleCallsPerSecond float64 `json:"simple_calls_per_second"`
	Ratio                float64 `json:"ratio"`
}

func (r scenarioFigures) table(w table) {
	fmt.Fprintln(w, "SCENARIO\tCOMMAND\tDETACHED SIGNATURES\tCALLS/S\tSIMPLE CALLS/S\tRATIO")
	for _, s := range r.Scenarios {
		fmt.Fprintf(w, "%s\t%s\t%d\t%.0f\t%.0f\t%.2f\n", s.Name, s.Command, s.Signatures, s.CallsPerSecond,
			s.SimpleCallsPerSecond, s.Ratio)
	}
}

func measureScenario(s *scenarios.Stage, scenario scenarios.Scenario, operations int) scenarioRow {
	const turns = 3
	s.Deploy("bench", string(benchContract), nil)
	var simple []scenarios.Call
	for _, key := range randomKeys(operations) {
		simple = append(simple, scenarios.Call{
			Contract:  "bench",
			Command:   "count",
			Arguments: scenarios.Args{"key": key},
		})
	}
	callRate(s, simple) // writes the values that the turns read
	calls := scenario.Load(s, turns*operations)
	var rates comparison
	for turn := range slices.Chunk(calls, operations) {
		rates = append(rates, [2]float64{callRate(s, turn), callRate(s, simple)})
	}
	row := scenarioRow{Name: scenario.Name, Command: calls[0].Command, Signatures: len(calls[0].Cosigners)}
	row.CallsPerSecond, row.SimpleCallsPerSecond, row.Ratio = rates.medians()
	return row
}

// callRate submits calls for op-one, several transactions at a time, and returns how many became final per second.
func callRate(s *scenarios.Stage, calls []scenarios.Call) float64 {
	remote := s.Ledger("op-one").(*scenarios.Remote)
	signed, err := remote.Sign(s.Ctx, calls)
	s.Check(err)
	first, err := remote.Caller.Try(s.Ctx, signed[0])
	s.Check(err)
	remote.Caller.Work = min(first.Work*3/2+ledger.MinCallWork, contract.MaxCallWork)

	parts := slices.Collect(slices.Chunk(signed, (len(signed)+benchInFlight-1)/benchInFlight))
	runtime.GC()
	begin := time.Now()
	s.Check(inParallel(benchInFlight, len(parts), func(i int) error {
		results, err := remote.Caller.CallMany(s.Ctx, parts[i])
		for _, r := range results {
			err = cmp.Or(err, r.Err())
		}
		return err
	}))
	return float64(len(calls)) / time.Since(begin).Seconds()
}
