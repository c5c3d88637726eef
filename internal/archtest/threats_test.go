package archtest

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestEveryWeaknessHasAReason checks that the threat model says why each weakness in bold is acceptable. The reason
// must be in the same paragraph or table row, before the next weakness.
func TestEveryWeaknessHasAReason(t *testing.T) {
	enterRoot(t)
	text, err := os.ReadFile("docs/concepts/threats.md")
	if err != nil {
		t.Fatal(err)
	}
	_, sections, found := strings.Cut(string(text), "\n## The ledger\n")
	if !found {
		t.Fatal("the threat model has no section on the ledger")
	}
	for _, unit := range regexp.MustCompile(`\n\n|\n\|`).Split(sections, -1) {
		parts := strings.Split(strings.ReplaceAll(unit, "\n", " "), "**")
		for i := 1; i < len(parts); i += 2 {
			if i+1 == len(parts) || !strings.Contains(parts[i+1], " Accepted because ") {
				t.Errorf(`no sentence that begins "Accepted because" follows %q`, parts[i])
			}
		}
	}
}
