// Package testtier sorts tests into two tiers and finds the programs that tests run as peers.
//
// The gate is what "go test -tags e2e ./..." runs. The soak adds the slow and the timing-sensitive tests, and runs when
// the environment has QUORATE_LONG=1. See docs/testing.md.
package testtier

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// Soaking reports whether the soak tests are enabled.
func Soaking() bool { return os.Getenv("QUORATE_LONG") == "1" }

// Long reports whether a test should run at full size: every crash step, every bit, all schedules. That is the case
// in the soak, except for the race detector and the planted bugs, which pass -short. Otherwise a test runs a sample.
func Long() bool { return Soaking() && !testing.Short() }

// Race reports whether the test was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Soak skips the test unless the soak tests are enabled.
func Soak(t testing.TB) {
	t.Helper()
	if !Soaking() {
		t.Skip("soak test: set QUORATE_LONG=1 to run it")
	}
}

// Slow skips the test unless it was built with the tag e2e, or the soak is running. It is for a test that takes several
// seconds, in a file whose other tests are quick. It must be the test's first statement, where .ci/e2e looks for it.
func Slow(t testing.TB) {
	t.Helper()
	tagged := func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "e2e")
	}
	if info, ok := debug.ReadBuildInfo(); ok && !Soaking() && !slices.ContainsFunc(info.Settings, tagged) {
		t.Skip("slow test: pass -tags e2e to run it")
	}
}

// Peer returns the path of a program that the test needs. If the program is not in $PATH, Peer calls [Missing].
func Peer(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		Missing(t, program)
	}
	return path
}

// OpenSSL4 returns the path of the OpenSSL 4 that .ci/peers installs; see [CondaPeer].
func OpenSSL4(t testing.TB) string {
	t.Helper()
	return CondaPeer(t, "/opt/openssl4/bin/openssl")
}

// CondaPeer is like Peer, for the path of a program that .ci/peers installs from conda-forge because Debian lacks it. A
// test is skipped without it even in CI, unless micromamba is there to install it.
func CondaPeer(t testing.TB, path string) string {
	t.Helper()
	if _, err := exec.LookPath("micromamba"); err == nil {
		return Peer(t, path)
	}
	if _, err := exec.LookPath(path); err != nil {
		skip(t, path+" is not installed (.ci/peers needs micromamba for it)")
	}
	return path
}

// Missing skips the test because something that it needs is not installed. With CI=true it fails the test instead, so
// that CI cannot pass by skipping.
func Missing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf("%s is not installed, and CI must run this test: add its package to .ci/peers", what)
	}
	skip(t, what+" is not installed")
}

// skip skips the test, and also says so on the terminal, because "go test" hides skipped tests without -v.
func skip(t testing.TB, why string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Skipped() && !testing.Verbose() { // Without a terminal the write fails, and only -v shows the skip.
			_ = os.WriteFile("/dev/tty", fmt.Appendf(nil, "SKIP\t%s %s: %s\n",
				filepath.Base(os.Args[0]), t.Name(), why), 0o600)
		}
	})
	t.Skip(why)
}
