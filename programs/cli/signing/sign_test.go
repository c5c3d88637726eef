package signing

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/describe"
)

func TestReviewEscapesHostileNames(t *testing.T) {
	const hostile = "a\x1b[2J\nsigned\u202eb"
	var out strings.Builder
	r := Report{Operations: []describe.Description{{Summary: hostile, Text: hostile,
		Details: []describe.Detail{{Label: "scope", Value: hostile}}}}}
	r.printReview(&out)
	if text := out.String(); strings.ContainsAny(text, "\x1b\u202e") || strings.Contains(text, "\nsigned") {
		t.Errorf("the review is %q", text)
	}
}
