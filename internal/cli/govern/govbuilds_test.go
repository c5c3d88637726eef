package govern

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
)

// TestNovelties: who votes for a rule version reads what it brings, and what those between bring, whoever added it
// last.
func TestNovelties(t *testing.T) {
	for v := uint64(4); v <= ledger.NewestRules; v++ {
		if novelties[v] == "" {
			t.Errorf("nothing says what version %d brings", v)
		}
	}
	for _, c := range []struct {
		inForce, next uint64
		brings        []uint64
	}{
		{4, 6, []uint64{5, 6}},
		{6, 6, nil},
		{5, 4, nil},
		{ledger.NewestRules, ledger.NewestRules + 1, []uint64{ledger.NewestRules + 1}},
	} {
		var out strings.Builder
		novel(&out, c.inForce, &api.Rules{Version: c.next})
		lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		if c.brings == nil && out.Len() == 0 {
			continue
		}
		if len(lines) != len(c.brings) {
			t.Errorf("from %d to %d: %q", c.inForce, c.next, out.String())
			continue
		}
		for i, v := range c.brings {
			if !strings.HasPrefix(lines[i], fmt.Sprintf("brings    version %d: ", v)) {
				t.Errorf("from %d to %d: %q", c.inForce, c.next, lines[i])
			}
		}
	}
}
