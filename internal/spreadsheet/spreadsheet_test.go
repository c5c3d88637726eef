package spreadsheet

import (
	"regexp"
	"testing"
)

func TestEscape(t *testing.T) {
	for cell, want := range map[string]string{
		"":                "",
		"ACME-1; it's +1": "ACME-1; it's +1",
		"'quoted'":        "'quoted'",
		"=1+1":            "'=1+1",
		"-2":              "'-2",
		" @SUM(A1)":       "' @SUM(A1)",
		"＝1":              "'＝1",
		"'=1":             "''=1",
		"a;=1;\"+2":       "a;'=1;'\"+2",
		"\t\t=1\r\n-1":    "\t\t'=1\r\n'-1",
	} {
		if got := Escape(cell)[0]; got != want {
			t.Errorf("Escape(%q) = %q, want %q", cell, got, want)
		}
	}
}

func FuzzUnescape(f *testing.F) {
	formula := regexp.MustCompile(`(^|[;\t\r\n])[ "]*[=+@-]`)
	for _, cell := range []string{"=1", "'=1", " '=1", "a;-1\n@"} {
		f.Add(cell)
	}
	f.Fuzz(func(t *testing.T, cell string) {
		if escaped := Escape(cell)[0]; formula.MatchString(escaped) || Unescape(escaped) != cell {
			t.Errorf("%q is escaped as %q, and comes back as %q", cell, escaped, Unescape(escaped))
		}
	})
}
