package archtest

import (
	"regexp"
	"testing"
)

// TestSlowTestsAreFound checks that .ci/e2e finds every test that calls testtier.Slow. The gate would skip any other.
func TestSlowTestsAreFound(t *testing.T) {
	enterRoot(t)
	call := regexp.MustCompile(`(func Test.*\n\t)?testtier\.Slow\((t\))?`)
	for _, s := range sources(t) {
		for _, m := range call.FindAllStringSubmatch(s.text, -1) {
			if m[1] == "" || m[2] == "" {
				t.Errorf("%s calls testtier.Slow elsewhere than on the first line of a test", s.name)
			}
		}
	}
}
