package state

import (
	"reflect"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

func TestEveryOperationHasAHandler(t *testing.T) {
	for _, op := range ledger.Operations() {
		switch h := handlers[op]; {
		case h == nil || h.apply == nil && h.enact == nil:
			t.Errorf("%s needs a row with apply or enact in the table handlers", op)
		case !reflect.TypeOf(op.NewArguments()).AssignableTo(h.arguments):
			t.Errorf("%s has arguments of type %T, but its row takes %s", op, op.NewArguments(), h.arguments)
		case (h.validate != nil || h.genesis != nil) != (h.apply != nil):
			t.Errorf("%s must have apply if and only if it has validate or genesis", op)
		case (h.kind != nil) != (h.enact != nil):
			t.Errorf("%s must have both kind and enact, or neither", op)
		}
	}
	if known := len(ledger.Operations()); len(handlers) != known {
		t.Errorf("the table has %d rows for %d operations", len(handlers), known)
	}
}
