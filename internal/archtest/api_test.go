package archtest

import (
	"flag"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

var update = flag.Bool("update", false, "rewrite the lists of linked modules")

// supported lists the packages that ARCHITECTURE.md names as the supported Go API.
var supported = []string{
	"./verify/...", "./reason", "./ledger", "./client", "./ledger/wire", "./client/follow", "./client/mirror",
	"./client/sealedvalue", "./client/online", "./ledger/record",
}

// goLines runs the go command and returns the lines that it printed. env has further environment variables.
func goLines(t *testing.T, env []string, args ...string) []string {
	t.Helper()
	cmd := exec.Command("go", args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v", strings.Join(args, " "), err)
	}
	return strings.Fields(string(out))
}

// TestLinkedModules compares the modules that each small program links with the list next to its source.
func TestLinkedModules(t *testing.T) {
	enterRoot(t)
	for _, program := range []string{"quorate-node", "quorate-gateway"} {
		got := goLines(t, []string{"CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64"},
			"list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", "./cmd/"+program)
		got = slices.Compact(slices.Sorted(slices.Values(got)))
		file := filepath.Join("cmd", program, "modules.txt")
		if *update {
			if err := os.WriteFile(file, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want := strings.Fields(string(data))
		for _, m := range got {
			if !slices.Contains(want, m) {
				t.Errorf("%s now links %s; if it must, run go test ./internal/archtest -run LinkedModules -update",
					program, m)
			}
		}
		for _, m := range want {
			if !slices.Contains(got, m) {
				t.Errorf("%s no longer links %s; run go test ./internal/archtest -run LinkedModules -update",
					program, m)
			}
		}
	}
}

// TestSupportedAPI checks that another module can name every type that the supported packages expose.
func TestSupportedAPI(t *testing.T) {
	enterRoot(t)
	exports := map[string]string{}
	for _, line := range goLines(t, nil,
		append([]string{"list", "-deps", "-export", "-f", "{{.ImportPath}}={{.Export}}"}, supported...)...) {
		path, file, _ := strings.Cut(line, "=")
		exports[path] = file
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	seen := map[types.Type]bool{}
	for _, path := range goLines(t, nil, append([]string{"list"}, supported...)...) {
		pkg, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				for _, hidden := range internalTypes(pkg.Scope().Lookup(name).Type(), seen) {
					t.Errorf("%s.%s exposes %s", path, name, hidden)
				}
			}
		}
	}
}

// internalTypes returns the types from internal packages that a user of typ can reach. It skips the types in seen.
func internalTypes(typ types.Type, seen map[types.Type]bool) (found []string) {
	if seen[typ] {
		return nil
	}
	seen[typ] = true
	if named, ok := typ.(interface{ Obj() *types.TypeName }); ok {
		switch pkg := named.Obj().Pkg(); {
		case pkg == nil || !strings.HasPrefix(pkg.Path(), module):
			return nil
		case strings.Contains(pkg.Path()+"/", "/internal/"):
			return []string{typ.String()}
		}
	}
	for _, part := range exposedBy(typ) {
		found = append(found, internalTypes(part, seen)...)
	}
	return found
}

// exposedBy returns the types of the elements, parameters, exported fields and exported methods of typ.
func exposedBy(typ types.Type) (parts []types.Type) {
	for method := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if method.Obj().Exported() {
			parts = append(parts, method.Type())
		}
	}
	switch typ := typ.(type) {
	case *types.Alias:
		parts = append(parts, typ.Rhs())
	case *types.Named:
		parts = append(slices.AppendSeq(parts, typ.TypeArgs().Types()), typ.Underlying())
	case *types.Map:
		parts = append(parts, typ.Key(), typ.Elem())
	case interface{ Elem() types.Type }:
		parts = append(parts, typ.Elem())
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(typ.Params().Variables()), typ.Results().Variables()) {
			parts = append(parts, v.Type())
		}
	case *types.Interface:
		for method := range typ.Methods() {
			parts = append(parts, method.Type())
		}
	case *types.Struct:
		for field := range typ.Fields() {
			if field.Exported() || field.Embedded() {
				parts = append(parts, field.Type())
			}
		}
	}
	return parts
}

// TestOtherModule builds testdata/program in a module of its own, which cannot import internal packages.
func TestOtherModule(t *testing.T) {
	testtier.Slow(t)
	enterRoot(t)
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// The program's module starts from this one's requirements, so that the build needs no network.
	for _, file := range []string{"go.mod", "go.sum", "testdata/program/main.go"} {
		data, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(file)), data, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	quorate := strings.TrimSuffix(module, "/")
	goLines(t, nil, "-C", dir, "mod", "edit", "-module=example.com/program", "-require="+quorate+"@v0.0.0",
		"-replace="+quorate+"="+root)
	goLines(t, nil, "-C", dir, "build", "-o", os.DevNull, ".")
}
