package catalog

import (
	"context"
	"io"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

// Show starts a temporary consortium with the scenarios' sample data, and runs it until use returns. The data lies in
// the past, and use finds the clock at the present. So any client can read the consortium meanwhile.
func Show(ctx context.Context, use func(*scenarios.Stage, *scenarios.Consortium) error) error {
	year, month, _ := time.Now().UTC().Add(-time.Hour).Date() // Blocks must not run ahead of the present.
	start := time.Date(year, month-scenarios.SampleMonths, 1, 0, 0, 0, 0, time.UTC)
	world := new(scenarios.Consortium)
	world.SetTime(start)
	return play(ctx, world, io.Discard, func(s *scenarios.Stage) {
		var samples []func(int)
		for _, scenario := range All() {
			if scenario.Sample != nil {
				samples = append(samples, scenario.Sample(s))
			}
		}
		for n := 1; n <= scenarios.SampleMonths; n++ {
			s.SetTime(start.AddDate(0, n, 0))
			for _, addMonth := range samples {
				addMonth(n)
			}
		}
		s.SetTime(time.Now()) // This renews the proofs.
		world.ResumeClock()
		s.Check(use(s, world))
	})
}
