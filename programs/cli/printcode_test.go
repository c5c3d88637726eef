package cli_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/cli"
)

func TestPrintCodeMarksContinuations(t *testing.T) {
	fill, wide := "#"+strings.Repeat(" ", 75), "# "+strings.Repeat("中", 37)
	for name, c := range map[string]struct{ code, want string }{
		"a full line":              {fill + "\nx\n", "  | " + fill + "\n  | x\n"},
		"a comment poses as code":  {fill + "  | check()", "  | " + fill + "\n   ...   | check()\n"},
		"wide characters":          {wide + "  | check()", "  | " + wide + "\n   ...   | check()\n"},
		"characters that are gone": {"#\ta\rb", `  | #\u0009a\u000db` + "\n"},
		"controls":                 {"a\u202e\x1b", `  | a\u202e\u001b` + "\n"},
	} {
		var got strings.Builder
		if cli.PrintCode(&got, "  | ", c.code); got.String() != c.want {
			t.Errorf("%s: got %q, want %q", name, &got, c.want)
		}
	}
}
