package main

import (
	"debug/elf"
	"debug/gosym"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// TestStageMarks checks that the mark of every stage names a function of this binary. Otherwise the profile would count
// that stage's time elsewhere.
func TestStageMarks(t *testing.T) {
	runtime.KeepAlive(newBench()) // Otherwise the linker leaves the benchmarks out of the test binary.
	names := functions(t)
	for _, st := range stages {
		for _, mark := range st.marks {
			if !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, mark) }) {
				t.Errorf("%s: no function is called %q", st.name, mark)
			}
		}
	}
}

// functions are the full names of the functions in this binary, as a profile has them; but for those that are inlined
// everywhere.
func functions(t *testing.T) (names []string) {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	f, err := elf.Open(path)
	if err != nil {
		t.Skipf("no ELF binary: %v", err)
	}
	defer f.Close()
	lines, err := f.Section(".gopclntab").Data()
	if err != nil {
		t.Fatal(err)
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, f.Section(".text").Addr))
	if err != nil {
		t.Fatal(err)
	}
	for _, fn := range table.Funcs {
		// a test's binary names this package by its path
		names = append(names, strings.Replace(fn.Name, "github.com/quorate-pki/quorate/cmd/quorate-bench.", "main.", 1))
	}
	return names
}
