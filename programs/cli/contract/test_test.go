package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/cli"
)

func TestNewAndTest(t *testing.T) {
	file := filepath.Join(t.TempDir(), "parking.star")
	expect := func(command string, wantCode int, want string) {
		t.Helper()
		code, output := cli.Execute(t.Context(), cli.Root(New()), command, file)
		if code != wantCode || !strings.Contains(output, want) {
			t.Errorf("contract %s: got exit code %d and %q, want %d and %q", command, code, output, wantCode, want)
		}
	}
	expect("test", cli.ExitUsage, "no such file")
	expect("new", 0, "Wrote")
	expect("new", cli.ExitUsage, "file exists")
	expect("test", 0, "4 passed, 0 failed")

	tests := strings.TrimSuffix(file, ".star") + "_test.star"
	for source, want := range map[string]string{
		"def test_it(t):\n  print('x', [BAYS])\n  t.equal(1, 2)": "FAIL test_it\n     " + tests + ":2: x [100]\n     " +
			tests + ":3: got 1, want 2",
		"\nx = y": tests + ":2: undefined: y",
		"x = 1":   tests + ": no function's name starts with test_",
	} {
		if err := os.WriteFile(tests, []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		expect("test", cli.ExitNo, want)
	}

	// The tests' file is never replaced either, and the command then leaves no contract behind.
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	expect("new", cli.ExitUsage, "file exists")
	expect("test", cli.ExitUsage, "no such file")
}
