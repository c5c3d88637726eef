package signing

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/offer"
)

func TestReviewEscapesHostileNames(t *testing.T) {
	const hostile = "a\x1b[2J\nsigned\u202eb"
	var out strings.Builder
	r := report{Operations: []offer.Description{{Summary: hostile, Details: []offer.Detail{{Label: "scope", Value: hostile}}}}}
	r.printReview(&out)
	if text := out.String(); strings.ContainsAny(text, "\x1b\u202e") || strings.Contains(text, "\nsigned") {
		t.Errorf("the review is %q", text)
	}
}
