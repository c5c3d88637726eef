package archtest

import (
	"cmp"
	"go/ast"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestLinks checks that every relative link in a Markdown file leads to a file, and to one of its headings.
func TestLinks(t *testing.T) {
	enterRoot(t)
	code := regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	link := regexp.MustCompile(`\]\(([^)#\s:]*)(?:#([^)]*))?\)`)
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules"):
			return fs.SkipDir
		case d.IsDir() || filepath.Ext(name) != ".md":
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			target := filepath.Join(filepath.Dir(name), cmp.Or(m[1], d.Name()))
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s has a broken link to %s", name, m[1])
			} else if m[2] != "" && !hasAnchor(target, m[2]) {
				t.Errorf("%s links to %s#%s, which is no heading", name, m[1], m[2])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// hasAnchor reports whether GitHub gives an anchor to one of a page's headings.
func hasAnchor(page, anchor string) bool {
	text, _ := os.ReadFile(page) // A directory has no headings.
	punctuation := regexp.MustCompile(`^#+ |[^\pL\pN _-]`)
	for line := range strings.Lines(strings.ToLower(string(text))) {
		if line[0] == '#' && strings.ReplaceAll(punctuation.ReplaceAllString(line, ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestCMPCommandsNameTheServer checks that each "openssl cmp" in a page or a recipe that trusts a root also names the
// server. OpenSSL otherwise accepts a response from any certificate under that root, so a device could pose as the CA.
// A command that has only a shared secret accepts no signed response, and needs no name.
func TestCMPCommandsNameTheServer(t *testing.T) {
	enterRoot(t)
	trusting := regexp.MustCompile(`openssl cmp\b.*\s-trusted\b.*`)
	found := 0
	check := func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		text := strings.ReplaceAll(string(testkit.Must(os.ReadFile(name))), "\\\n", " ")
		for _, command := range trusting.FindAllString(text, -1) {
			found++
			if !strings.Contains(command, "-expect_sender") {
				t.Errorf("%s has a command without -expect_sender: %s", name, command)
			}
		}
		return nil
	}
	for _, top := range append(testkit.Must(filepath.Glob("*.md")), "docs", "deploy") {
		testkit.Check(t, filepath.WalkDir(top, check))
	}
	if found == 0 {
		t.Error("no page has such a command")
	}
}

// TestTour checks that the files and directories that ARCHITECTURE.md names exist. Where the page says "`Name` in
// `file.go`", that file must declare the function.
func TestTour(t *testing.T) {
	enterRoot(t)
	text := string(testkit.Must(os.ReadFile("ARCHITECTURE.md")))
	mentions := regexp.MustCompile("(?:`(\\w+)`\\s+in\\s+)?`(\\w+(?:/\\w+)+(?:\\.go)?)`").FindAllStringSubmatch(text, -1)
	if len(mentions) == 0 {
		t.Fatal("the page names no file")
	}
	for _, m := range mentions {
		function, name := m[1], m[2]
		if _, err := os.Stat(name); err != nil && name != "crypto/x509" {
			t.Errorf("the page names %s, which does not exist", name)
		} else if function != "" {
			declaration := regexp.MustCompile(`(?m)^func (\(.*?\) )?` + function + `\(`)
			if !declaration.Match(testkit.Must(os.ReadFile(name))) {
				t.Errorf("the page names the function %s, which %s does not declare", function, name)
			}
		}
	}
}

// TestCitedTests checks that every test that a page below docs names exists, so that a renamed or deleted test does not
// leave a defence in the threat model without one.
func TestCitedTests(t *testing.T) {
	enterRoot(t)
	declared := declaredTests(t)
	citation := regexp.MustCompile("`((?:[\\w/]+\\.)?Test[A-Z]\\w*|TestScripts/[\\w-]+|test_\\w+)`")
	cited := 0
	err := filepath.WalkDir("docs", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".md" {
			return err
		}
		text := string(testkit.Must(os.ReadFile(name)))
		for _, m := range citation.FindAllStringSubmatch(text, -1) {
			cited++
			if !declared[m[1]] {
				t.Errorf("%s names the test %s, which does not exist", name, m[1])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if cited == 0 {
		t.Error("no page names a test")
	}
}

// declaredTests returns the names by which a page can cite a test. A Go test is "TestName" or "directory.TestName", a
// test script is "TestScripts/name", and a contract's test is "test_name".
func declaredTests(t *testing.T) map[string]bool {
	declared := map[string]bool{}
	for _, file := range sources(t) {
		for _, declaration := range file.syntax.Decls {
			function, ok := declaration.(*ast.FuncDecl)
			if ok && strings.HasPrefix(function.Name.Name, "Test") {
				declared[function.Name.Name] = true
				declared[path.Dir(file.name)+"."+function.Name.Name] = true
			}
		}
	}
	for _, name := range testkit.Must(filepath.Glob("e2e/scripts/testdata/script/*.txtar")) {
		declared["TestScripts/"+strings.TrimSuffix(filepath.Base(name), ".txtar")] = true
	}
	definition := regexp.MustCompile(`(?m)^def (test_\w+)`)
	for _, name := range testkit.Must(filepath.Glob("*/*/*_test.star")) {
		text := string(testkit.Must(os.ReadFile(name)))
		for _, m := range definition.FindAllStringSubmatch(text, -1) {
			declared[m[1]] = true
		}
	}
	return declared
}

// TestDependencies checks that docs/reference/dependencies.md lists exactly the modules that go.mod requires directly.
func TestDependencies(t *testing.T) {
	enterRoot(t)
	listed := map[string]bool{}
	page := string(testkit.Must(os.ReadFile("docs/reference/dependencies.md")))
	for _, row := range regexp.MustCompile("(?m)^\\| `(.*?)` \\|").FindAllStringSubmatch(page, -1) {
		for name := range strings.SplitSeq(row[1], "`, `") {
			listed[name] = true
		}
	}
	// A direct requirement ends with its version, and an indirect one with a comment.
	direct := regexp.MustCompile(`(?m)^(?:require |\t)(\S+) v\S+$`)
	for _, m := range direct.FindAllStringSubmatch(string(testkit.Must(os.ReadFile("go.mod"))), -1) {
		name := strings.TrimPrefix(m[1], "github.com/")
		if !listed[name] {
			t.Errorf("the page does not say why go.mod requires %s", name)
		}
		delete(listed, name)
	}
	for name := range listed {
		t.Errorf("the page lists %s, which go.mod does not require directly", name)
	}
}

// TestProgram checks that the example program in docs/guides/gateway/relying-party.md compiles.
func TestProgram(t *testing.T) {
	testtier.Slow(t)
	enterRoot(t)
	text, err := os.ReadFile("docs/guides/gateway/relying-party.md")
	if err != nil {
		t.Fatal(err)
	}
	program := regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindSubmatch(text)
	if program == nil {
		t.Fatal("the page has no example program")
	}
	file := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(file, program[1], 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", os.DevNull, file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
