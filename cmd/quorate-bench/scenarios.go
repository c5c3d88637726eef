package main

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/catalog"
)

func newBenchScenarios() *cobra.Command {
	var operations int
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "scenarios [--json] [NAME...]",
		Short: "Calls per second of each scenario's busiest command",
		Long: `Runs each scenario on a consortium of one member, in a temporary directory. It measures the busiest command
against the call with one read and one write of "quorate-bench contract", in turns. Rates and ratios are medians.
Detached signatures are made beforehand, and the node verifies them within the measured time.`,
		Example: "  quorate-bench scenarios\n  quorate-bench scenarios equipment --operations 5000 --json",
		RunE: func(cmd *cobra.Command, names []string) error {
			if operations < 1 || operations > 100_000 {
				return input.Usage(fmt.Errorf("--operations %d: want 1 to 100,000", operations))
			}
			chosen, err := chooseScenarios(names)
			if err != nil {
				return err
			}
			return measured(cmd, asJSON, func(string) (figures, error) {
				var r scenarioFigures
				for _, scenario := range chosen {
					err := catalog.Play(cmd.Context(), io.Discard, func(s *scenarios.Stage) {
						r.Scenarios = append(r.Scenarios, measureScenario(s, scenario, operations))
					})
					if err != nil {
						return nil, fmt.Errorf("%s: %w", scenario.Name, err)
					}
				}
				return r, nil
			})
		},
	}
	cmd.Flags().IntVar(&operations, "operations", 1000, "calls in each of the three turns")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the figures as JSON")
	return cmd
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

func (r scenarioFigures) table(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SCENARIO\tCOMMAND\tDETACHED SIGNATURES\tCALLS/S\tSIMPLE CALLS/S\tRATIO")
	for _, s := range r.Scenarios {
		fmt.Fprintf(w, "%s\t%s\t%d\t%.0f\t%.0f\t%.2f\n", s.Name, s.Command, s.Signatures, s.CallsPerSecond, s.SimpleCallsPerSecond, s.Ratio)
	}
	w.Flush()
}

func measureScenario(s *scenarios.Stage, scenario scenarios.Scenario, operations int) scenarioRow {
	const turns = 3
	s.Deploy("bench", string(benchContract), nil)
	var simple []scenarios.Call
	for _, key := range randomKeys(operations) {
		simple = append(simple, scenarios.Call{Contract: "bench", Command: "count", Arguments: scenarios.Args{"key": key}})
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
	errs := make([]error, len(parts))
	var wg sync.WaitGroup
	runtime.GC()
	begin := time.Now()
	for i, part := range parts {
		wg.Go(func() {
			results, err := remote.Caller.CallMany(s.Ctx, part)
			for _, r := range results {
				if err == nil {
					err = r.Err()
				}
			}
			errs[i] = err
		})
	}
	wg.Wait()
	took := time.Since(begin)
	s.Check(errors.Join(errs...))
	return float64(len(calls)) / took.Seconds()
}
