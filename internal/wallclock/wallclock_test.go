package wallclock

import (
	"testing"
	"time"
)

// A test cannot move the wall clock alone without a special build, so e2e/clocks covers that case.
func TestTerm(t *testing.T) {
	term := Term{Start: time.Now(), Length: time.Hour}
	for passed, want := range map[time.Duration]bool{
		-200 * 24 * time.Hour: true,
		-time.Minute:          true,
		-time.Second:          false,
		time.Hour - 1:         false,
		time.Hour:             true,
	} {
		if got := term.Over(term.Start.Add(passed)); got != want {
			t.Errorf("Over is %t after %v", got, passed)
		}
	}
	if !(Term{}).Over(time.Now()) {
		t.Error("the zero Term is not over")
	}
}
