//go:build e2e

package verify_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPythonVerifierCommand runs the independent verifier from the command line, as its users do.
func TestPythonVerifierCommand(t *testing.T) {
	python(t, []vector{}, true) // skips the test, or fails it in CI, if Python is missing
	for dir, exit := range map[string]int{"good": 0, "revoked": 1, "one-liar-of-four": 3, "snapshot-good": 0, "snapshot-revoked": 1} {
		v := named(t, storedVectors[dir])
		in := func(file string) string { return filepath.Join(vectorFiles, dir, file) }
		args := []string{independent, "--policy", in("policy"), "--receipt", in("receipt.tlog-proof"), "--now", fmt.Sprint(v.Now),
			"--max-age", fmt.Sprint(v.MaxAge)}
		for _, c := range []struct {
			more []string
			want string
			exit int
		}{
			{[]string{"--status", in(v.statusFile()), in("cert.pem")}, v.Want, exit},
			{[]string{in("cert.pem")}, "status-not-checked", 3},
			{[]string{"--published-only", in("cert.pem")}, "published", 0},
		} {
			cmd := exec.Command("/usr/bin/python3", append(args[:len(args):len(args)], c.more...)...)
			out, _ := cmd.Output()
			if got := strings.TrimSuffix(string(out), "\n"); got != c.want || cmd.ProcessState.ExitCode() != c.exit {
				t.Errorf("%s: %q, exit %d, want %s, exit %d", dir, got, cmd.ProcessState.ExitCode(), c.want, c.exit)
			}
		}
	}
}
