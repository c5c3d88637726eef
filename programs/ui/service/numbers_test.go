package service

import "testing"

func TestTidyNumber(t *testing.T) {
	for typed, want := range map[string]string{
		" +86 138 0000 0001":                      "+8613800000001",
		"\u202a+86\u00a0138-0000\u20110001\u202c": "+8613800000001",
		"+44 (0)20 7946 0000":                     "+44(0)2079460000",
		"id:staff-7 b":                            "id:staff-7 b",
	} {
		if got := tidyNumber(typed); got != want {
			t.Errorf("%q becomes %q, want %q", typed, got, want)
		}
	}
}
