package archtest

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// readFloors returns the floor of each top-level folder. It reads the drawing in ARCHITECTURE.md, so that the drawing
// cannot differ from the rule.
func readFloors(t *testing.T) map[string]int {
	text, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	floors := map[string]int{}
	for _, row := range regexp.MustCompile(`(?m)^(\d) +((?:\w+/ )+)`).FindAllStringSubmatch(string(text), -1) {
		for folder := range strings.FieldsSeq(row[2]) {
			floors[strings.TrimSuffix(folder, "/")], _ = strconv.Atoi(row[1])
		}
	}
	return floors
}

// checkImport returns an error unless a file may import a package. Both paths are relative to the repository's root.
func checkImport(floors map[string]int, file, imported string) error {
	from, _, _ := strings.Cut(file, "/")
	to, _, _ := strings.Cut(imported, "/")
	for _, folder := range []string{from, to} {
		if _, ok := floors[folder]; !ok {
			return fmt.Errorf("%s/ is on no floor; add it to the drawing in ARCHITECTURE.md", folder)
		}
	}
	if from != to && to != "reason" && floors[to] >= floors[from] {
		return fmt.Errorf("%s on floor %d imports %s on floor %d", file, floors[from], imported, floors[to])
	}
	return nil
}

// TestFloors checks that a folder imports only folders on lower floors, whatever the build tags. Tests and packages
// whose name ends in "test" are exempt.
func TestFloors(t *testing.T) {
	enterRoot(t)
	floors := readFloors(t)
	for _, s := range sources(t) {
		if s.isTest() || path.Dir(s.name) == "testdata/program" {
			continue
		}
		for _, imported := range s.imports() {
			if err := checkImport(floors, s.name, imported); err != nil {
				t.Error(err)
			}
		}
	}
	for file, imported := range map[string]string{"ledger/a.go": "client", "ocsp/a.go": "verify", "new/a.go": "ca"} {
		if checkImport(floors, file, imported) == nil {
			t.Errorf("%s may import %s", file, imported)
		}
	}
}

func TestRootHasOneGoFile(t *testing.T) {
	enterRoot(t)
	if files, _ := filepath.Glob("*.go"); len(files) != 1 {
		t.Errorf("the root has the Go files %v, want only doc.go", files)
	}
}
