//go:build crashes

package node

import (
	"strings"

	"github.com/quorate-pki/quorate/ledger/state"
)

// applyBuildTags makes this member run out of memory when a block proposes an admission rule that contains the words
// "exhaust the memory". Only e2e/scripts/testdata/script/halted.txtar uses this build.
func applyBuildTags(cfg Config) Config {
	cfg.facts = func(f state.Facts) state.Facts { return exhausting{f} }
	return cfg
}

type exhausting struct{ state.Facts }

// CheckRule implements state.Facts.
func (f exhausting) CheckRule(text string) error {
	if strings.Contains(text, "exhaust the memory") {
		text = string(make([]byte, 1<<47)) // no machine has this much, and the runtime's error cannot be recovered
	}
	return f.Facts.CheckRule(text)
}
