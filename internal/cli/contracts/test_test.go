package contracts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
)

func TestNewAndTest(t *testing.T) {
	file := filepath.Join(t.TempDir(), "parking.star")
	expect := func(command string, wantCode int, want string) {
		t.Helper()
		code, output := cli.Execute(t.Context(), cli.NewRoot(Group()), "contract", command, file)
		if code != wantCode || !strings.Contains(output, want) {
			t.Errorf("contract %s: got exit code %d and %q, want %d and %q", command, code, output, wantCode, want)
		}
	}
	expect("test", cli.ExitUsage, "no such file")
	expect("new", 0, "Wrote")
	expect("new", cli.ExitUsage, "file exists")
	expect("test", 0, "4 passed, 0 failed")

	for source, want := range map[string]string{
		"def test_it(t):\n  print('x', [1])\n  t.equal(1, 2)": "FAIL test_it\n     " + file + ":2: x [1]\n     " + file + ":3: got 1, want 2",
		"\nx = y": file + ":2: undefined: y",
		"x = 1":   "no function's name starts with test_",
	} {
		if err := os.WriteFile(file, []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		expect("test", cli.ExitNo, want)
	}
}
