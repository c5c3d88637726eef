package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestBugsFit checks that the text that each bug replaces occurs exactly once. It runs in the gate, so that a change
// that renames such code also updates the bug.
func TestBugsFit(t *testing.T) {
	names := map[string]bool{}
	for _, b := range bugs {
		if names[b.name] || len(b.edits) == 0 {
			t.Errorf("%s is a duplicate or has no edits", b.name)
		}
		names[b.name] = true
		if _, err := b.changed("../.."); err != nil {
			t.Errorf("%s: %v", b.name, err)
		}
	}
}

// TestBugsCanBePlanted checks that each bug compiles and names a test that exists.
func TestBugsCanBePlanted(t *testing.T) {
	testtier.Soak(t)
	m := loadModule(t)
	for _, b := range bugs {
		if err := m.compiles(b); err != nil {
			t.Errorf("%s does not compile: %v", b.name, err)
		}
		top, _, _ := strings.Cut(b.run, "/")
		if !slices.ContainsFunc(m.tests[filepath.Join(m.root, b.pkg)], regexp.MustCompile(top).MatchString) {
			t.Errorf("%s: %s has no test %s", b.name, b.pkg, top)
		}
	}
}

// module holds this module's parsed packages, by directory.
type module struct {
	root    string
	fset    *token.FileSet
	files   map[string][]*ast.File // without tests
	tests   map[string][]string
	imports types.Importer // reads the compiler's export data
}

func loadModule(t *testing.T) *module {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	list := exec.Command("go", "list", "-tags=e2e", "-export", "-deps", "-json", "./...")
	list.Dir, list.Stderr = root, t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	m := &module{root: root, fset: token.NewFileSet(), files: map[string][]*ast.File{}, tests: map[string][]string{}}
	exports := map[string]string{}
	m.imports = importer.ForCompiler(m.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p struct {
			ImportPath, Dir, Export            string
			DepOnly                            bool
			GoFiles, TestGoFiles, XTestGoFiles []string
		}
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if !p.DepOnly {
			m.files[p.Dir] = m.parse(t, p.Dir, p.GoFiles)
			m.tests[p.Dir] = testsOf(m.parse(t, p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles)))
		}
	}
	return m
}

func (m *module) parse(t *testing.T, dir string, names []string) (files []*ast.File) {
	for _, name := range names {
		f, err := parser.ParseFile(m.fset, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}

// testsOf returns the names that go test -run can select.
func testsOf(files []*ast.File) (names []string) {
	isTest := regexp.MustCompile("^(Test|Fuzz|Example)").MatchString
	for _, f := range files {
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && isTest(fn.Name.Name) {
				names = append(names, fn.Name.Name)
			}
		}
	}
	return names
}

// compiles type-checks a package with a bug applied.
func (m *module) compiles(b bug) error {
	text, err := b.changed(m.root)
	if err != nil {
		return err
	}
	name := filepath.Join(m.root, b.file)
	files := slices.Clone(m.files[filepath.Dir(name)])
	at := slices.IndexFunc(files, func(f *ast.File) bool { return m.fset.File(f.Pos()).Name() == name })
	if at < 0 {
		return fmt.Errorf("%s is not part of this build", b.file)
	}
	if files[at], err = parser.ParseFile(m.fset, b.file, text, parser.SkipObjectResolution); err != nil {
		return err
	}
	_, err = (&types.Config{Importer: m.imports}).Check(filepath.Dir(b.file), m.fset, files, nil)
	return err
}
