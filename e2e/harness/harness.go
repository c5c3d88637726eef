// Package harness holds what the black-box tests under e2e/ share: it builds the programs under test and provides
// fixtures.
package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
)

const module = "github.com/quorate-pki/quorate/"

// Main builds the named programs of cmd/, puts them first in $PATH, runs the tests and returns their exit code.
// A test package calls it from TestMain. Each test that runs one of the programs should call [Uses].
func Main(m *testing.M, programs ...string) int {
	dir, err := os.MkdirTemp("", "quorate-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	for _, program := range programs {
		if err := Build(program, filepath.Join(dir, program)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	os.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	// A developer may have sourced the env file of a running consortium. The tests must not talk to it.
	for _, name := range []string{
		"QUORATE_NODE", "QUORATE_POLICY", "QUORATE_SERVICE", "QUORATE_KEY_DIR", "QUORATE_ALLOW_NETWORK",
	} {
		os.Unsetenv(name)
	}
	// They must not use the developer's saved contexts either.
	os.Setenv("QUORATE_CONFIG", filepath.Join(dir, "config.json"))
	if !testtier.Soaking() {
		// The tests start thousands of short commands, which spend a quarter of their time on collecting a tiny heap.
		os.Setenv("GOGC", "400")
	}
	return m.Run()
}

// Build compiles cmd/PROGRAM into the file out, with the given build tags. The program has the race detector if the
// test has it.
func Build(program, out string, tags ...string) error {
	return build(program, out, "-tags="+strings.Join(tags, ","))
}

// raceFlag returns the flag that gives a program the race detector if the test has it.
func raceFlag() string {
	return fmt.Sprint("-race=", testtier.Race())
}

// build compiles a program with further flags for the go command.
func build(program, out string, flags ...string) error {
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	// Linking takes seconds. Unlike "go build", "go run" caches the linked program, so let it copy that instead of
	// running it.
	args := append([]string{"run", "-exec=cp", "-ldflags=-s -w", raceFlag()}, flags...)
	if output, err := exec.Command("go", append(args, module+"cmd/"+program, out)...).CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", program, err, output)
	}
	return nil
}

// Uses tells Go's test cache that the test depends on the sources of the programs. The cache knows only the test's
// imports and the files that a running test looks at, so it would otherwise keep a result after a command has changed.
func Uses(t testing.TB) {
	t.Helper()
	if err := statSources(); err != nil {
		t.Fatal(err)
	}
}

var statSources = sync.OnceValue(func() error {
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{.Module.GoMod}}{{"\n"}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", files, module+"cmd/...").Output()
	if err != nil {
		return fmt.Errorf("listing the programs' sources: %w", err)
	}
	for line := range strings.Lines(string(out)) {
		if file := strings.TrimSpace(line); file != "" {
			if _, err := os.Stat(file); err != nil {
				return err
			}
		}
	}
	return nil
})
