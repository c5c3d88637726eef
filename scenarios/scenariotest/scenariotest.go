// Package scenariotest tests scenarios on a ledger in memory.
package scenariotest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/scenarios"
)

// Example returns the content of a made-up sample, which is the file NAME in the package's testdata.
func Example(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Sample returns the content of the file NAME in the directory $QUORATE_SAMPLES/SCENARIO. It skips the test if the
// variable is not set. The samples are other projects' files, and are not part of this repository.
func Sample(t testing.TB, scenario, name string) []byte {
	t.Helper()
	dir := os.Getenv("QUORATE_SAMPLES")
	if dir == "" {
		t.Skip("QUORATE_SAMPLES is not set")
	}
	data, err := os.ReadFile(filepath.Join(dir, scenario, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Play runs a story on a new Memory.
func Play(t testing.TB, story func(*scenarios.Stage)) {
	t.Helper()
	if err := scenarios.Play(t.Context(), NewMemory(), t.Output(), story); err != nil {
		t.Fatal(err)
	}
}

// Run runs a scenario's story, a small load and its sample data, each as a subtest.
func Run(t *testing.T, scenario scenarios.Scenario) {
	t.Run("story", func(t *testing.T) { Play(t, scenario.Story) })
	t.Run("load", func(t *testing.T) {
		Play(t, func(s *scenarios.Stage) {
			calls := scenario.Load(s, 30)
			s.Equal("calls", len(calls), 30)
			s.Submit("op-one", calls...)
		})
	})
	if scenario.Sample != nil {
		t.Run("sample", func(t *testing.T) {
			Play(t, func(s *scenarios.Stage) {
				addMonth := scenario.Sample(s)
				for n := 1; n <= scenarios.SampleMonths; n++ {
					s.SetTime(s.NextMonth())
					addMonth(n)
				}
			})
		})
	}
}
