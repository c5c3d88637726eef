package scripts

import (
	"os"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/e2e/harness"
)

// contradicts KIND HEIGHT MEMBER FILE has a member of the consortium in q contradict itself by its own keys, and keeps
// the evidence: KIND is headers, checkpoints or votes; HEIGHT, of checkpoints the size.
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
