package contract

import (
	"os"
	"path/filepath"
	"testing"
)

// TestContracts runs the tests that are written in Starlark.
func TestContracts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.star")
	for _, file := range append(files, "example.star") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		results, err := RunTests(file, source)
		if err != nil {
			t.Error(err)
		}
		for _, r := range results {
			if r.Failure != "" {
				t.Errorf("%s: %s", r.Name, r.Failure)
			}
		}
	}
}
