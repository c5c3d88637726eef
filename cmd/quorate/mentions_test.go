package main

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

var (
	// continued matches a line break within a shell command or a Go string.
	continued = regexp.MustCompile(`\\\n\s*|" ?\+\n\s*"`)
	// commandLine matches a program, its first word, and the rest up to a quote, a shell operator or a clause's end.
	commandLine = regexp.MustCompile("^(quorate(?:-node|-scenarios)?) ([a-z-].*?)(?:[\"'`;|&#()\\\\]|[.,:]\\s|$)")
	// notAProgram matches the text before a name that is part of a path, the value of a flag, or a word in a sentence.
	notAProgram = regexp.MustCompile(`([^n]/|[-=:]|TXT "|( -[ugo]|--name|--label|` +
		`the|another|single|Command|Package|^//) )$`)
	// notACommand matches the labels of formats, and the mistakes that test scripts make on purpose.
	notACommand = regexp.MustCompile(`^(audit record|secret key id|receipts 1|software eSIM|cert suspend --reason)` +
		`|frobnicate`)
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagWord    = regexp.MustCompile(`^\[?--([a-z][a-z0-9-]*)`)
)

// programs maps the name of a program to its root command.
type programs map[string]*cobra.Command

func newPrograms() programs {
	root := tree.New()
	return programs{"quorate": root, "quorate-node": subcommand(root, "node"), "quorate-scenarios": scenario.Program()}
}

// subcommand returns the subcommand with the given name, or nil.
func subcommand(cmd *cobra.Command, name string) *cobra.Command {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}

// mistakes describes the command lines in a text that name a command or a flag that does not exist.
func (p programs) mistakes(text string) (found []string) {
	for line := range strings.Lines(continued.ReplaceAllString(text, "")) {
		// Each part ends where the next command line begins.
		parts := strings.Split(strings.TrimSpace(line), "quorate")
		for i, part := range parts[1:] {
			m := commandLine.FindStringSubmatch("quorate" + part)
			if m == nil || notAProgram.MatchString(parts[i]) || notACommand.MatchString(m[2]) {
				continue
			}
			if err := checkWords(p[m[1]], strings.Fields(strings.TrimSuffix(m[2], "."))); err != nil {
				found = append(found, fmt.Sprintf("%s %s: %v", m[1], m[2], err))
			}
		}
	}
	return found
}

// checkWords checks the words that follow the name of a program.
func checkWords(cmd *cobra.Command, words []string) error {
	for ; len(words) > 0 && cmd.HasSubCommands() && !strings.HasPrefix(words[0], "-"); words = words[1:] {
		if !commandWord.MatchString(words[0]) {
			return nil // The word is a placeholder.
		}
		sub := subcommand(cmd, words[0])
		if sub == nil && slices.Contains([]string{"and", "or", "in", "is", "with", "from", "exited"}, words[0]) {
			return nil // A sentence continues.
		}
		if sub == nil {
			return fmt.Errorf("%s has no command %s", cmd.CommandPath(), words[0])
		}
		cmd = sub
	}
	for _, word := range words {
		m := flagWord.FindStringSubmatch(word)
		if m != nil && m[1] != "help" && m[1] != "version" && cmd.Flags().Lookup(m[1]) == nil {
			return fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), m[1])
		}
	}
	return nil
}

// TestMentions checks the command lines in the documentation, the deployment files, the scripts and the Go sources.
// Many of them run only in the soak, or never. In a sentence, put a command in quotes if this test misreads it.
func TestMentions(t *testing.T) {
	extensions := strings.Fields(".go .md .txtar .sh .yaml .tpl .service .html .json .star .js .py")
	skipped := []string{
		"cmd/quorate/mentions_test.go",           // has mistakes on purpose
		"e2e/scripts/testdata/script/help.txtar", // has mistakes on purpose
		"docs/reference/commands.md",             // is generated
	}
	p, files := newPrograms(), os.DirFS("../..")
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules"):
			return fs.SkipDir
		case d.IsDir() || !slices.Contains(extensions, path.Ext(name)) || slices.Contains(skipped, name):
			return nil
		}
		data, err := fs.ReadFile(files, name)
		if text := string(data); strings.Contains(text, "quorate ") || strings.Contains(text, "quorate-node ") ||
			strings.Contains(text, "quorate-scenarios ") {
			for _, mistake := range p.mistakes(text) {
				t.Errorf("%s: %s", name, mistake)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestMentionsFindsMistakes(t *testing.T) {
	p := newPrograms()
	for text, want := range map[string]int{
		"Run `quorate cert status --json CERT | jq --raw-output .`": 0,
		"See quorate org lsit.":                         1,
		"quorate serve isuer list && quorate-node chek": 2,
		"quorate cert status \\\n  --colour CERT":       1,
		"\"See quorate \"+\n\t\"stats.\"":               1,
	} {
		if got := p.mistakes(text); len(got) != want {
			t.Errorf("%q: got the mistakes %q, want %d", text, got, want)
		}
	}
}
