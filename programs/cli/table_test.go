package cli

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	table := NewTable("NAME", "STATUS", "COUNT")
	table.Add("中国移动", "good", 12)
	table.Add("a\x1b[2J\u202e", "revoked", "")

	var plain strings.Builder
	if err := table.Print(&plain); err != nil {
		t.Fatal(err)
	}
	want := "NAME      STATUS   COUNT\n" +
		"中国移动  good     12\n" +
		"a [2J     revoked  -\n"
	if plain.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &plain, want)
	}

	var coloured strings.Builder
	if err := table.print(&coloured, true); err != nil {
		t.Fatal(err)
	}
	if want := "\x1b[31mrevoked\x1b[0m  -"; !strings.Contains(coloured.String(), want) {
		t.Errorf("%q lacks %q", coloured.String(), want)
	}
}
