package contract_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/contract"
)

func TestCheckText(t *testing.T) {
	for name, c := range map[string]struct{ text, says string }{
		"accents and Chinese":         {"# Müller, Łódź\nx = '序列号：无效。'\n", ""},
		"code after a return":         {"\n# a comment\rsteal()", "line 2: character U+000D is not allowed; end"},
		"a tab":                       {"if x:\n\tpass", "U+0009 is not allowed; indent with spaces"},
		"a form feed":                 {"\f", "U+000C"},
		"a terminal's escape":         {"# \x1b[1A", "U+001B"},
		"a next line":                 {"# \u0085check()", "U+0085"},
		"a line separator":            {"# \u2028check()", "U+2028"},
		"a direction override":        {"x = '\u202e'", `write it in a string as \u202e`},
		"a right-to-left letter":      {"x = '\u05d0' * 100", "U+05D0"},
		"a Cyrillic letter":           {"role == '\u0430dmin'", "U+0430"},
		"a dotless i":                 {"role == 'adm\u0131n'", "U+0131"},
		"a false end of a string":     {"x = '\u02b9; check(); y = \u02b9'", "U+02B9"},
		"a wide quotation mark":       {"x = '\uff07'", "U+FF07"},
		"a space that does not break": {"x = 'a\u00a0b'", "U+00A0"},
		"an invisible letter":         {"x = 'admin\u3164'", "U+3164"},
		"a combining mark":            {"x = 'e\u0301'", "U+0301"},
		"a byte order mark":           {"\ufeffx = 1", "U+FEFF"},
		"a tag":                       {"x = '\U000e0041'", `\U000e0041`},
		"not UTF-8":                   {"x = '\xff'", "not UTF-8"},
	} {
		err := contract.CheckText(c.text)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", name, err, c.says)
		}
	}
}

func TestLegibleJSON(t *testing.T) {
	const value = "\u0430dmin\u200b é 中 \U000e0041"
	got := contract.LegibleJSON(testkit.Must(json.Marshal(value)))
	if want := `"\u0430dmin\u200b é 中 \udb40\udc41"`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
	var again string
	if err := json.Unmarshal(got, &again); err != nil || again != value {
		t.Errorf("it decodes as %q, %v", again, err)
	}
}
