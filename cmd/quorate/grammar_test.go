package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

// A grammar is what docs/reference/cli.md promises about the command line. The tests read it from that page, so the
// page cannot fall behind.
type grammar struct {
	verbs map[string]bool // true if the verb cannot be undone
	flags map[string]flagRule
}

// A flagRule describes a flag that several commands have.
type flagRule struct {
	kind  string   // as kindOf returns it, or several such kinds with " or " between them
	words []string // the bold words of its meaning; every command's help for the flag contains one of them
}

// withoutJSON matches the commands that have no result to print as JSON: daemons, demonstrations, and those that print
// the source of a contract.
var withoutJSON = regexp.MustCompile(
	`^quorate( (up|ui|node|serve|gateway|batch station|slice gate|demo \w+)|-scenarios (ui|\w+ (demo|contract)))$`)

// table returns the cells of the table below a heading of a Markdown page, without its header.
func table(page, heading string) (rows [][]string) {
	_, section, _ := strings.Cut(page, "\n### "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "| `") {
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		}
	}
	return rows
}

// between returns the parts of text that a delimiter encloses.
func between(text, delimiter string) (parts []string) {
	for i, part := range strings.Split(text, delimiter) {
		if i%2 == 1 {
			parts = append(parts, part)
		}
	}
	return parts
}

func readGrammar(t *testing.T) grammar {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	g := grammar{map[string]bool{}, map[string]flagRule{}}
	for heading, irreversible := range map[string]bool{"Verbs": false, "Verbs that ask first": true} {
		for _, row := range table(string(page), heading) {
			for _, verb := range between(row[0], "`") {
				if _, twice := g.verbs[verb]; twice {
					t.Errorf("the verb %s has two meanings", verb)
				}
				g.verbs[verb] = irreversible
			}
		}
	}
	for _, row := range table(string(page), "Flags") {
		for _, flag := range between(row[0], "`") {
			if _, twice := g.flags[flag]; twice {
				t.Errorf("the flag %s has two meanings", flag)
			}
			g.flags[flag] = flagRule{row[1], between(row[2], "**")}
		}
	}
	return g
}

// kindOf returns the kind of a flag's value. Whether the flag may be repeated makes no difference.
func kindOf(f *pflag.Flag) string {
	switch kind := f.Value.Type(); {
	case kind == "bool":
		return "switch"
	case strings.HasPrefix(kind, "string"), kind == "func", kind == "ipSlice":
		return "text"
	case strings.Contains(kind, "int"):
		return "number"
	default:
		return kind
	}
}

// commands returns the commands below cmd, except those that the library adds.
func commands(cmd *cobra.Command) (all []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.Name() != "completion" {
			all = append(append(all, sub), commands(sub)...)
		}
	}
	return all
}

// isNoun reports whether a command only groups others.
func isNoun(cmd *cobra.Command) bool { return cmd.HasSubCommands() && !cmd.Flags().HasFlags() }

// violations returns the ways in which the commands below root and those of the scenarios break the grammar,
// and the grammar's unused words.
func (g grammar) violations(root *cobra.Command) (problems, unused []string) {
	fail := func(cmd *cobra.Command, format string, args ...any) {
		problems = append(problems, cmd.CommandPath()+": "+fmt.Sprintf(format, args...))
	}
	uses := map[string]int{}
	for _, cmd := range append(commands(root), commands(scenario.Program())...) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			name := "--" + f.Name
			rule, shared := g.flags[name]
			switch uses[name]++; {
			case !shared && uses[name] == 2:
				fail(cmd, "another command has %s too, but the table of flags does not", name)
			case !shared:
			case !slices.Contains(strings.Split(rule.kind, " or "), kindOf(f)):
				fail(cmd, "%s is a %s, not a %s", name, kindOf(f), rule.kind)
			case !slices.ContainsFunc(rule.words, func(word string) bool {
				return strings.Contains(strings.ToLower(f.Usage), strings.ToLower(word))
			}):
				fail(cmd, "the help of %s, %q, mentions none of %q", name, f.Usage, rule.words)
			}
		})
		if isNoun(cmd) {
			continue
		}
		if cmd.Flags().Lookup("json") == nil && !withoutJSON.MatchString(cmd.CommandPath()) {
			fail(cmd, "--json is missing")
		}
		irreversible, known := g.verbs[cmd.Name()]
		if uses[cmd.Name()]++; !known && cmd.Parent().HasParent() && cmd.Parent().Name() != "demo" {
			fail(cmd, "the tables of verbs do not have %s", cmd.Name())
		}
		if irreversible && cmd.Flags().Lookup("yes") == nil {
			fail(cmd, "--yes is missing")
		}
	}
	for verb := range g.verbs {
		if uses[verb] == 0 {
			unused = append(unused, verb)
		}
	}
	for flag := range g.flags {
		if uses[flag] == 0 {
			unused = append(unused, flag)
		}
	}
	return problems, unused
}

func TestGrammar(t *testing.T) {
	problems, unused := readGrammar(t).violations(tree.New())
	for _, problem := range problems {
		t.Error(problem)
	}
	if len(unused) > 0 {
		t.Errorf("docs/reference/cli.md describes %q, which no command has", unused)
	}
}

// TestGrammarFindsViolations checks that each rule refuses a command that breaks it.
func TestGrammarFindsViolations(t *testing.T) {
	g := readGrammar(t)
	for _, test := range []struct {
		verb  string
		flags func(*pflag.FlagSet)
		want  string
	}{
		{"cutoff", func(*pflag.FlagSet) {}, "do not have cutoff"},
		{"revoke", func(*pflag.FlagSet) {}, "--yes is missing"},
		{"list", func(*pflag.FlagSet) {}, "--json is missing"},
		{"list", func(f *pflag.FlagSet) { f.Uint64("from", 0, "log index") }, "--from is a number"},
		{"new", func(f *pflag.FlagSet) { f.String("key", "", "key type: p256") }, "mentions none"},
		{"list", func(f *pflag.FlagSet) { f.String("drain", "", "") }, "another command has --drain"},
	} {
		root, cmd := tree.New(), &cobra.Command{Use: test.verb}
		test.flags(cmd.Flags())
		root.AddCommand(cli.Noun("thing", "", cmd))
		if problems, _ := g.violations(root); !strings.Contains(strings.Join(problems, "\n"), test.want) {
			t.Errorf("thing %s: the problems are %q, want %q", test.verb, problems, test.want)
		}
	}
}

// TestUpdatesChangeListsAlike checks that an "update" command can take items off each list to which it adds.
func TestUpdatesChangeListsAlike(t *testing.T) {
	// These flags name no list of the item that changes, or have their own way to remove: a claim is set to null.
	others := strings.Fields("node signer cosigner confirmed unset claim add")
	for _, cmd := range commands(tree.New()) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			_, isList := f.Value.(pflag.SliceValue)
			if cmd.Name() == "update" && isList && !strings.HasPrefix(f.Name, "remove") &&
				!slices.Contains(others, f.Name) && cmd.Flags().Lookup("remove-"+f.Name) == nil {
				t.Errorf("%s has --%s, but not --remove-%[2]s; see cli.RemoveFlags", cmd.CommandPath(), f.Name)
			}
		})
	}
}

// TestRequiredFlagsExist checks the names that commands pass to cli.Require.
func TestRequiredFlagsExist(t *testing.T) {
	for _, cmd := range commands(tree.New()) {
		for name := range strings.FieldsSeq(cmd.Annotations["required-flags"]) {
			if cmd.Flags().Lookup(name) == nil {
				t.Errorf("%s requires --%s, which it does not have", cmd.CommandPath(), name)
			}
		}
	}
}
