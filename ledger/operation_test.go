package ledger_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// TestEveryOperationHasARow compares the table of operations with the constants in the package's source.
func TestEveryOperationHasARow(t *testing.T) {
	constant := regexp.MustCompile(`\b(Op\w+) +Op = (\d+)`)
	names := map[string]bool{}
	for _, file := range testkit.Must(filepath.Glob("*.go")) {
		for _, m := range constant.FindAllStringSubmatch(string(testkit.Must(os.ReadFile(file))), -1) {
			op := ledger.Op(testkit.Must(strconv.Atoi(m[2])))
			if op == ledger.OpPlan {
				continue // It must have no row, so that a signed plan has no effect as a transaction.
			}
			if op.NewArguments() == nil || op.String() == "operation-"+m[2] || names[op.String()] {
				t.Errorf("%s needs a row with a unique name in the table operations", m[1])
			}
			names[op.String()] = true
		}
	}
	if rows := len(ledger.Operations()); len(names) != rows {
		t.Errorf("the source has %d constants, and the table has %d rows", len(names), rows)
	}
}
