package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestFrame(t *testing.T) {
	results := map[string]error{
		"good":     nil,
		"negative": AfterResult(Exit(ExitUnknown)),
		"failure":  errors.New("it failed"),
	}
	newRoot := func() *cobra.Command {
		one := &cobra.Command{Use: "show", Args: cobra.ExactArgs(1)}
		one.Flags().String("out", "file", "")
		Command(Irreversible(Require(one, "out"), "ARGS"), func(_ *cobra.Command, args []string) (*Summary, error) {
			return Summarise(7, "seven\x1b"), results[args[0]]
		}, ShowSummary)
		many := Stream(&cobra.Command{Use: "list"},
			func(_ *cobra.Command, _ []string, emit func([]string) error) error {
				return errors.Join(emit([]string{"a"}), emit([]string{"b"}))
			}, Line(func(v []string) string { return v[0] }))
		return Root(Noun("quorate", "", Noun("thing", "", one, many)))
	}
	for _, test := range []struct {
		args, want string
		code       int
	}{
		{"show good", "seven \n", ExitYes},
		{"show good --json", "7\n", ExitYes},
		{"show negative --json", "7\n", ExitUnknown},
		{"show failure --json", "it failed", ExitNo},
		{"show good --out=", "--out is missing", ExitUsage},
		{"list", "a\nb\n", ExitYes},
		{"list --json", "[\"a\"]\n[\"b\"]\n", ExitYes},
	} {
		code, out := Execute(t.Context(), newRoot(), strings.Fields("thing "+test.args)...)
		if code != test.code || out != test.want {
			t.Errorf("%s: exit code %d and %q, want %d and %q", test.args, code, out, test.code, test.want)
		}
	}
}

func TestAsk(t *testing.T) {
	for answer, agreed := range map[string]bool{
		"y\n":         true,
		" YES\r\n":    true,
		"\n":          false,
		"":            false,
		"no\n":        false,
		"yesterday\n": false,
	} {
		if err := ask(t.Context(), strings.NewReader(answer), io.Discard); (err == nil) != agreed {
			t.Errorf("answer %q: %v", answer, err)
		}
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	silent, w := io.Pipe()
	defer w.Close()
	if ask(interrupted, silent, io.Discard) == nil {
		t.Error("an interrupt counts as agreement")
	}
}
