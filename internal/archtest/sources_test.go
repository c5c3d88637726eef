package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// enterRoot runs the rest of a test in the root of the repository. A TestMain must not do this, because the test cache
// would not notice, and would keep a result after the files have changed.
func enterRoot(t *testing.T) { t.Chdir("../..") }

// A source is one Go file of the repository.
type source struct {
	name   string // relative to the root, with slashes
	text   string
	syntax *ast.File
	lines  *token.File
}

// isTest reports whether the file is a test, or belongs to a package that only tests use.
func (s source) isTest() bool {
	return strings.HasSuffix(s.name, "_test.go") || strings.Contains(s.name, "test/")
}

// imports returns the packages of this module that the file imports, by their name in the file.
func (s source) imports() map[string]string {
	found := map[string]string{}
	for _, spec := range s.syntax.Imports {
		pkg, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module)
		if own && spec.Name != nil && spec.Name.Name != "_" {
			found[spec.Name.Name] = pkg
		} else if own {
			found[path.Base(pkg)] = pkg
		}
	}
	return found
}

// sources returns every Go file of the repository, whatever its build tags.
func sources(t *testing.T) []source {
	t.Helper()
	all, err := parseSources()
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d Go files: %v", len(all), err)
	}
	return all
}

var parseSources = sync.OnceValues(func() (all []source, err error) {
	files := token.NewFileSet()
	err = filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || d.Name() == "node_modules"):
			return fs.SkipDir
		case filepath.Ext(name) != ".go":
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		syntax, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution)
		all = append(all, source{filepath.ToSlash(name), string(text), syntax, files.File(syntax.Pos())})
		return err
	})
	return all, err
})
