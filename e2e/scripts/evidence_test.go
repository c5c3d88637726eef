//go:build e2e

package scripts

import (
	"os"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/e2e/harness"
)

// contradicts KIND HEIGHT MEMBER FILE signs two conflicting statements with the keys of a member of the consortium in
// q, and writes the evidence to FILE. KIND is headers, checkpoints or votes. For checkpoints, HEIGHT is the log size.
func scriptContradicts(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 4 {
		ts.Fatalf("usage: contradicts KIND HEIGHT MEMBER FILE")
	}
	height, err := strconv.ParseUint(args[1], 10, 64)
	ts.Check(err)
	q := ts.MkAbs("q")
	c, err := harness.Contradiction(q, args[0], height, args[2])
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[3]), c.Encode(), 0o600))
}
