package order

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"
)

// rotationDelay runs the rotation with its default times, until it has excluded each combination of f members twice. It
// returns the number of combinations, and the longest time after which one of them was excluded again.
func rotationDelay(members, f int) (combinations int, longest time.Duration) {
	seen := observation{faults: f, leader: "any", requested: true}
	for i := range members {
		seen.members = append(seen.members, fmt.Sprint("m", i))
	}
	r := rotation{beat: time.Second}
	first, repeated := map[string]time.Time{}, map[string]bool{}
	for now := time.Unix(1e9, 0); len(first) == 0 || len(repeated) < len(first); now = now.Add(r.beat) {
		before := r.turn
		r.step(now, seen)
		if r.turn == before {
			continue
		}
		out := strings.Join(r.out, " ")
		if first[out].IsZero() {
			first[out] = now
		} else if !repeated[out] {
			repeated[out] = true
			longest = max(longest, now.Sub(first[out]))
		}
	}
	return len(first), longest
}

// TestDelaysOnThePage checks the table in limits.md. In the worst case, a transaction becomes overdue just too late for
// the one turn that excludes all dishonest members, and waits until the same moment of that turn in the next round.
func TestDelaysOnThePage(t *testing.T) {
	page, err := os.ReadFile("../../docs/concepts/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, members := range []int{4, 7, 10, 13, 16} {
		f := (members - 1) / 3
		combinations, round := rotationDelay(members, f)
		row := fmt.Sprintf("| %d | %d | %d | %s |", members, f, combinations, roundedUp(simPatience+round))
		if !strings.Contains(string(page), row) {
			t.Errorf("limits.md lacks the row %q", row)
		}
	}
}

func roundedUp(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f seconds", math.Ceil(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f minutes", math.Ceil(d.Minutes()))
	}
	return fmt.Sprintf("%.0f hours", math.Ceil(d.Hours()))
}
