//go:build e2e && linux && (amd64 || arm64)

package folder

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// A point is a moment in a command, just before one change. It has a name that is the same in each run, such as
// "rename state/policy". The table learns the points from a run without faults, so it needs no list of stages.

// A trail counts the changes of one run.
type trail map[string]int

var (
	// randomPart matches what differs between two runs in the name of a file.
	randomPart = regexp.MustCompile(`[A-Z2-7]{26}|[0-9a-f]{16,}|\d{5,}`)
	// store matches a file in a directory that counts as one file. The stores have crash tests of their own.
	store = regexp.MustCompile(`(^|/)((?:data|mirror|index|log)[^/]*)/.*`)
)

// add records a change, and returns its point. It returns "" for a further write to a file, or change to a store.
func (t trail) add(kind, name string) string {
	if kind == "post" && !strings.Contains(name, "/transactions") {
		return ""
	}
	point := kind + " " + randomPart.ReplaceAllString(store.ReplaceAllString(name, "$1$2/X"), "X")
	t[point]++
	switch {
	case t[point] == 1:
		return point
	case kind == "post", kind == "rename" && !store.MatchString(name):
		return fmt.Sprint(point, " ", t[point])
	}
	return ""
}

// points runs the command without a fault, and returns its points.
func (c *cell) points() (points []string) {
	out, err := c.execute(owner, func(point string) bool {
		points = append(points, point)
		return true
	})
	if err != nil {
		c.t.Fatalf("the command fails: %v\n%s", err, brief(out))
	}
	c.stopAll()
	c.t.Logf("The command has %d points.\n%s", len(points), strings.Join(points, ", "))
	return points
}

// choose returns the points at which a fault strikes. It takes the first point, divides the rest into equal spans, and
// takes a random point of each. With QUORATE_POINTS=all, it takes every point.
func choose(points []string, r row, f fault, random *rand.Rand) (chosen []string) {
	if f == full {
		points = slices.DeleteFunc(points, func(point string) bool { return !strings.HasPrefix(point, "write") })
	}
	if len(points) == 0 {
		return nil
	}
	spans := 1
	switch {
	case os.Getenv("QUORATE_POINTS") == "all":
		return points
	case !testtier.Soaking():
		return []string{points[len(points)/2]}
	case r.staged && f == killed:
		return stageEnds(points)
	case r.staged:
		spans = 4
	}
	chosen = append(chosen, points[0])
	points = points[1:]
	spans = min(spans, len(points))
	for i := range spans {
		span := points[i*len(points)/spans : (i+1)*len(points)/spans]
		chosen = append(chosen, span[random.IntN(len(span))])
	}
	return chosen
}

// stageEnds returns the points that end a stage. A command passes to its next stage by a rename or a transaction, and
// ends with its last point. If it renames many keys in a row, the first stands for all.
func stageEnds(points []string) (ends []string) {
	afterKey := false
	for i, point := range points {
		if i < len(points)-1 && !strings.HasPrefix(point, "rename") && !strings.HasPrefix(point, "post") {
			continue
		}
		isKey := strings.HasSuffix(point, ".key") || strings.HasSuffix(point, ".pub")
		if !isKey || !afterKey {
			ends = append(ends, point)
		}
		afterKey = isKey
	}
	return ends
}
