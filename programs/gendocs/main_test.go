package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

func TestManPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man1")
	if err := writeManPages(tree.New(), dir); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "quorate-context-add.1"))
	if err != nil || !strings.Contains(string(page), "--replace") {
		t.Errorf("%v\n%s", err, page)
	}
}

func TestReference(t *testing.T) {
	page := reference(tree.New(), scenario.Program())
	for text, want := range map[string]int{
		"\n### quorate context add\n":        1,
		"\n### quorate-scenarios iot demo\n": 1,
		"- `--context string`":               1, // a shared flag
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("%q appears %d times, want %d", text, got, want)
		}
	}
}
