package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
)

func TestManPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man1")
	if code, out := cli.Execute(t.Context(), newRoot(), "gen-man", dir); code != 0 {
		t.Fatal(out)
	}
	page, err := os.ReadFile(filepath.Join(dir, "quorate-context-add.1"))
	if err != nil || !strings.Contains(string(page), "--replace") {
		t.Errorf("%v\n%s", err, page)
	}
	if _, err := os.Stat(filepath.Join(dir, "quorate-gen-man.1")); err == nil {
		t.Error("a hidden command has a man page")
	}
}

func TestReference(t *testing.T) {
	page := reference(newRoot())
	for text, want := range map[string]int{
		"\n### quorate context add\n": 1,
		"- `--context string`":        1, // a shared flag
		"gen-man":                     0,
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("%q appears %d times, want %d", text, got, want)
		}
	}
}
