package order_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/order"
)

func TestPoolSharesWeight(t *testing.T) {
	weight := func(tx []byte) uint64 { // the third field
		n, _ := strconv.ParseUint(strings.Split(string(tx), ":")[2], 10, 64)
		return n
	}
	type step struct{ add, want string }
	for name, steps := range map[string][]step{
		"a backlog delays only its submitter": {
			{"n:a:1001 n:a:1002 n:a:1003 n:a:1004", "n:a:1001"},
			{"n:b:900", "n:a:1002"},
			{"", "n:b:900"},
			{"n:c:2", "n:a:1003 n:c:2"},
		},
		"light transactions do not starve a heavy one": {
			{"n:a:1001 n:a:1002 n:b:500", "n:a:1001"},
			{"n:c:500", "n:b:500 n:c:500"},
			{"n:b:501 n:c:501", "n:a:1002"},
		},
		"heavy revocations do not starve the normal lane": {
			{"u:a:1001 u:a:1002 u:a:1003 n:b:500 n:b:501", "u:a:1001"},
			{"u:c:2", "n:b:500 n:b:501"},
			{"", "u:a:1002 u:c:2"},
			{"", "u:a:1003"},
		},
	} {
		p := order.NewPool(order.PoolConfig{Classify: byPrefix, Weight: weight})
		for _, step := range steps {
			for tx := range strings.FieldsSeq(step.add) {
				if err := p.Add([]byte(tx)); err != nil {
					t.Fatal(err)
				}
			}
			if got := texts(p.Take(t.Context(), 1000, 10)); got != step.want {
				t.Errorf("%s: got %q, want %q", name, got, step.want)
			}
		}
	}
}
