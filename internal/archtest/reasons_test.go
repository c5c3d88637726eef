package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestEveryReasonIsTested fails if no test names a reason code, by its Go name or by its slug. The slug may be in
// capitals with underscores, as the slice gate sends it.
func TestEveryReasonIsTested(t *testing.T) {
	enterRoot(t)
	files, err := exec.Command("git", "ls-files", "--cached", "--others", "--exclude-standard",
		"*_test.go", "*.txtar", "*test/*.go", "testdata", ":!reason").Output()
	if err != nil {
		t.Skipf("this is not a Git checkout: %v", err)
	}
	named := map[string]bool{}
	for file := range strings.FieldsSeq(string(files)) {
		text, _ := os.ReadFile(file) // A deleted file names nothing.
		for _, word := range regexp.MustCompile(`reason\.\w+|[\w-]+`).FindAllString(string(text), -1) {
			named[word], named[strings.ReplaceAll(strings.ToLower(word), "_", "-")] = true, true
		}
	}
	tables, _ := filepath.Glob("reason/*.go")
	count := 0
	for _, table := range tables {
		text, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range regexp.MustCompile(`(\w+) += code\(\d+, "([a-z0-9-]+)"`).FindAllStringSubmatch(string(text),
			-1) {
			if count++; !named["reason."+row[1]] && !named[row[2]] {
				t.Errorf("no test provokes reason.%s (%s)", row[1], row[2])
			}
		}
	}
	if count == 0 {
		t.Error("found no reason codes; has the form of their tables changed?")
	}
}
