// Command planted checks that the safety tests can fail. It plants one bug at a time and requires the test named with
// the bug to fail. Bugs are applied as compiler overlays, so the working tree is not changed.
//
//	go run ./e2e/planted [-only NAME] [-in FILE,FILE...] [-list] [-parts N -part K]
//
// It exits with 0 if every bug was caught. A compile error does not count as catching a bug. The command assumes that
// the tests pass without the bugs.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// A bug is a change to one file that breaks a guarantee.
type bug struct {
	name    string
	promise string // the guarantee that it breaks
	file    string // relative to the module root
	edits   []edit
	pkg     string // directory of the test, relative to the module root
	run     string // -run pattern of the test that must fail
}

// An edit replaces text that must occur exactly once.
type edit struct{ from, to string }

func main() {
	only := flag.String("only", "", "plant only the bug with this name")
	in := flag.String("in", "", "plant only the bugs in these files (comma-separated, relative to the module root)")
	list := flag.Bool("list", false, "list the bugs without planting them")
	part := flag.Uint("part", 0, "with -parts, the part to run, counting from 0")
	parts := flag.Uint("parts", 1, "split the bugs into this many parts")
	flag.Parse()
	var chosen []bug
	for i, b := range bugs {
		switch {
		case *only != "" && *only != b.name, *in != "" && !slices.Contains(strings.Split(*in, ","), b.file),
			*only == "" && uint(i)%max(*parts, 1) != *part:
		case *list:
			fmt.Printf("%-24s %s\n", b.name, b.promise)
		default:
			chosen = append(chosen, b)
		}
	}
	if *list {
		return
	}
	if len(chosen) == 0 {
		fmt.Fprintf(os.Stderr, "no bug matches %q; see -list\n", *only)
		os.Exit(2)
	}
	missed := 0
	for o := range tryAll(chosen) {
		if o.err != nil {
			missed++
			o.verdict = "MISSED: " + o.err.Error()
		}
		fmt.Printf("%-24s %5.1f s  %s\n", o.name, o.took.Seconds(), o.verdict)
	}
	if missed > 0 {
		fmt.Printf("%d bugs were not caught\n", missed)
		os.Exit(1)
	}
}

// An outcome is the result of planting one bug.
type outcome struct {
	name    string
	took    time.Duration
	verdict string
	err     error
}

// tryAll plants the bugs concurrently, each in its own overlay, and yields the outcomes in order. It runs one more test
// than there are processors, because some tests only wait for a timeout.
func tryAll(chosen []bug) iter.Seq[outcome] {
	return func(yield func(outcome) bool) {
		free := make(chan struct{}, runtime.NumCPU()+1)
		outcomes := make([]chan outcome, len(chosen))
		for i := range outcomes {
			outcomes[i] = make(chan outcome, 1)
		}
		go func() {
			for i, b := range chosen {
				free <- struct{}{}
				go func() {
					begin := time.Now()
					verdict, err := b.try(".")
					outcomes[i] <- outcome{b.name, time.Since(begin), verdict, err}
					<-free
				}()
			}
		}()
		for _, o := range outcomes {
			if !yield(<-o) {
				return
			}
		}
	}
}

// try plants a bug, runs its test, and returns a description of the failure that caught it.
func (b *bug) try(root string) (string, error) {
	dir, err := os.MkdirTemp("", "planted-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	overlay, err := b.overlay(root, dir)
	if err != nil {
		return "", err
	}
	timeout := "3m"
	if strings.HasPrefix(b.pkg, "e2e/") {
		timeout = "60m" // A search may need all of its histories, so it gets as long as in its own part of the soak.
	}
	cmd := exec.Command("go", "test", "-tags=e2e", "-vet=off", "-short", "-count=1", "-timeout", timeout, "-json",
		"-failfast", "-run", b.run, "./"+b.pkg)
	// Flags from "go env -w" must stay, or every dependency would be compiled again.
	flags, err := exec.Command("go", "env", "GOFLAGS").Output()
	if err != nil {
		return "", fmt.Errorf("reading GOFLAGS: %w", err)
	}
	// GOFLAGS also applies the overlay to binaries that the test builds. QUORATE_LONG enables the soak-only tests.
	cmd.Env = append(os.Environ(), "QUORATE_LONG=1",
		"GOFLAGS="+strings.TrimSpace(string(flags))+" -overlay="+overlay)
	return firstFailure(cmd)
}

// overlay writes the changed file and a compiler overlay for it to dir, and returns the overlay's path.
func (b *bug) overlay(root, dir string) (string, error) {
	changed, err := b.changed(root)
	if err != nil {
		return "", err
	}
	at, err := filepath.Abs(filepath.Join(root, b.file))
	if err != nil {
		return "", err
	}
	file, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, changed, 0o600); err != nil {
		return "", err
	}
	data, err := json.Marshal(map[string]map[string]string{"Replace": {at: file}})
	if err != nil {
		return "", err
	}
	return overlay, os.WriteFile(overlay, data, 0o600)
}

// changed returns the content of the file with the bug applied.
func (b *bug) changed(root string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(root, b.file))
	if err != nil {
		return nil, err
	}
	text := string(data)
	for _, e := range b.edits {
		if n := strings.Count(text, e.from); n != 1 {
			return nil, fmt.Errorf("%s must contain this text once, but contains it %d times: %s", b.file, n, e.from)
		}
		text = strings.Replace(text, e.from, e.to, 1)
	}
	return []byte(text), nil
}

// firstFailure runs go test and names the first test that failed. It returns an error if no test failed.
func firstFailure(cmd *exec.Cmd) (string, error) {
	out, err := cmd.Output()
	ran, built := 0, ""
	var printed strings.Builder
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var e struct{ Action, Test, Output string }
		if err := d.Decode(&e); err != nil {
			return "", fmt.Errorf("reading the test's events: %w", err)
		}
		switch {
		case e.Action == "build-output":
			built += e.Output
		case e.Action == "build-fail":
			return "", fmt.Errorf("it does not compile: %s", strings.TrimSpace(built))
		case e.Action == "output":
			printed.WriteString(e.Output)
		case e.Test == "":
		case e.Action == "fail":
			return "caught by " + e.Test, nil
		case e.Action == "pass":
			ran++
		}
	}
	if err != nil {
		// A panic or a deadlock ends the process before it reports which test failed.
		return "", fmt.Errorf("go test failed without reporting a failed test: %w\n%s", err, &printed)
	}
	if ran == 0 {
		return "", errors.New("no test has this name")
	}
	return "", fmt.Errorf("all %d tests passed", ran)
}
