package reason

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// TestTable checks that no code or slug is used twice, and that every code lies in a range.
func TestTable(t *testing.T) {
	codes, slugs := map[Code]bool{}, map[string]bool{}
	form := regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)
	for _, r := range Ranges() {
		for _, row := range r.Reasons() {
			if codes[row.Code] || slugs[row.Slug] {
				t.Errorf("%d %s: the code or the slug is used twice", row.Code, row.Slug)
			}
			codes[row.Code], slugs[row.Slug] = true, true
			if !form.MatchString(row.Slug) {
				t.Errorf("slug %q is not lower-case words joined by hyphens", row.Slug)
			}
			if row.Sentence == "" || strings.ContainsAny(row.Sentence, "|\n") {
				t.Errorf("%d: sentence %q does not fit in a table cell", row.Code, row.Sentence)
			}
		}
	}
	for _, row := range All() {
		if !codes[row.Code] {
			t.Errorf("%d %s is in no range", row.Code, row.Slug)
		}
	}
}

func TestLookups(t *testing.T) {
	for _, r := range All() {
		if Of(r.Code) != r || r.Code.String() != r.Slug {
			t.Errorf("%d is not found by its code", r.Code)
		}
		if got, ok := BySlug(r.Slug); !ok || got != r {
			t.Errorf("%s is not found by its slug", r.Slug)
		}
		if r.Code.OK() != (r.Code == Accepted || r.Code == AlreadyPublished) {
			t.Errorf("%s: OK is %v", r.Slug, r.Code.OK())
		}
	}
	if unknown := Of(9999); unknown.Code != 9999 || unknown.Slug != "code-9999" || unknown.Sentence == "" {
		t.Errorf("an unknown code: %+v", unknown)
	}
	if _, ok := BySlug("no-such-reason"); ok {
		t.Error("an unknown slug is found")
	}
	all := All()
	all[0].Slug = "changed"
	if All()[0].Slug == "changed" {
		t.Error("a caller can change the table")
	}
}

func TestError(t *testing.T) {
	bare, got := New(DERTag, ""), New(DERTag, "at byte %d", 7)
	if bare.Error() != "der-tag" || got.Error() != "der-tag: at byte 7" {
		t.Errorf("%q %q", bare, got)
	}
	for _, err := range []error{got, fmt.Errorf("reading: %w", got), errors.Join(errors.New("x"), got)} {
		if c, ok := CodeOf(err); !ok || c != DERTag {
			t.Errorf("%v: %v", err, c)
		}
	}
	for _, err := range []error{nil, errors.New("x")} {
		if c, ok := CodeOf(err); ok || c != 0 {
			t.Errorf("%v has code %d", err, c)
		}
	}
}
