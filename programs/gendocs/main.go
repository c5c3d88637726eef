// Command gendocs writes the documentation of quorate and quorate-scenarios from their help texts.
//
//	go run ./programs/gendocs man DIR         a man page for each command; SOURCE_DATE_EPOCH sets the date
//	go run ./programs/gendocs reference FILE  the command reference, in Markdown
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/scenario"
	"github.com/quorate-pki/quorate/programs/cli/tree"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 2 && args[0] == "man":
		if err := writeManPages(tree.New(), args[1]); err != nil {
			return err
		}
		return writeManPages(scenario.Program(), args[1])
	case len(args) == 2 && args[0] == "reference":
		return os.WriteFile(args[1], []byte(reference(tree.New(), scenario.Program())), 0o644)
	default:
		return errors.New("usage: gendocs man DIR | reference FILE")
	}
}

func writeManPages(root *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	// The man page generator reads help texts as Markdown.
	for _, c := range documented(root) {
		c.Long = markdown(c.Long)
		c.DisableAutoGenTag = true
		c.Flags().VisitAll(func(f *pflag.Flag) { f.Usage = markdown(f.Usage) })
	}
	return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Quorate", Manual: "Quorate Manual"}, dir)
}

// documented returns cmd and all visible commands below it, each before its subcommands.
func documented(cmd *cobra.Command) []*cobra.Command {
	return append([]*cobra.Command{cmd}, cli.Descendants(cmd)...)
}

// markdown converts a help text to Markdown. An indented paragraph becomes a code block.
func markdown(help string) string {
	escape := strings.NewReplacer("<", `\<`, "*", `\*`, "|", `\|`)
	paragraphs := strings.Split(help, "\n\n")
	for i, p := range paragraphs {
		if strings.HasPrefix(p, "  ") {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = escape.Replace(p)
		}
	}
	return strings.Join(paragraphs, "\n\n")
}

// reference returns the Markdown page that describes all commands of quorate and of quorate-scenarios.
func reference(root, scenarios *cobra.Command) string {
	var page strings.Builder
	page.WriteString("# Command reference\n\n<!-- Generated from the help texts by `go generate ./cmd/quorate`. Do not edit. -->\n\n")
	page.WriteString("This page has the same text as `quorate COMMAND --help`. [cli.md](cli.md) explains contexts and exit codes.\n\n")

	var commands []*cobra.Command
	for _, group := range root.Groups() {
		var links []string
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID {
				links = append(links, fmt.Sprintf("[%s](#quorate-%[1]s)", cmd.Name()))
				commands = append(commands, documented(cmd)...)
			}
		}
		fmt.Fprintf(&page, "- **%s** %s\n", group.Title, strings.Join(links, ", "))
	}
	fmt.Fprintf(&page, "- **Ready-made applications:** [%s](#%[1]s)\n", scenarios.Name())
	commands = append(commands, scenarios)
	for _, cmd := range scenarios.Commands() {
		if cmd.Name() != "completion" {
			commands = append(commands, documented(cmd)...)
		}
	}

	shared := sharedFlags(commands)
	page.WriteString("\n## Shared flags\n\nMany commands take these flags.\n\n" + strings.Join(shared, ""))
	for _, cmd := range commands {
		describeCommand(&page, cmd, shared)
	}
	return page.String()
}

// sharedFlags returns the descriptions of the flags that many commands have in identical form, sorted by name.
func sharedFlags(commands []*cobra.Command) (shared []string) {
	const many = 12
	uses := map[string]int{}
	for _, cmd := range commands {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			item := describeFlag(f)
			uses[item]++
			if uses[item] == many && !f.Hidden {
				shared = append(shared, item)
			}
		})
	}
	slices.Sort(shared)
	return shared
}

// describeCommand writes the section of one command. It only names the flags that are in shared.
func describeCommand(page *strings.Builder, cmd *cobra.Command, shared []string) {
	heading := "##"
	text := cmd.Long
	if cmd.HasParent() && cmd.Parent().HasParent() {
		heading = "###"
	}
	if text == "" {
		text = cmd.Short + "."
	}
	fmt.Fprintf(page, "\n%s %s\n\n", heading, cmd.CommandPath())
	if cmd.Use != cmd.Name() {
		fmt.Fprintf(page, "`%s`\n\n", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	fmt.Fprintln(page, markdown(text))

	var own, common []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch item := describeFlag(f); {
		case f.Hidden:
		case slices.Contains(shared, item):
			common = append(common, "`--"+f.Name+"`")
		default:
			own = append(own, item)
		}
	})
	if len(common) > 0 {
		own = append(own, "- [Shared flags](#shared-flags): "+strings.Join(common, ", ")+"\n")
	}
	if len(own) > 0 {
		page.WriteString("\n" + strings.Join(own, ""))
	}
	if cmd.Example != "" {
		fmt.Fprintf(page, "\n```sh\n%s\n```\n", strings.TrimPrefix(strings.ReplaceAll(cmd.Example, "\n  ", "\n"), "  "))
	}
}

// describeFlag returns a flag's item in a Markdown list.
func describeFlag(f *pflag.Flag) string {
	kind, usage := pflag.UnquoteUsage(f)
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		usage += " (default " + f.DefValue + ")"
	}
	return fmt.Sprintf("- `%s`: %s\n", strings.TrimSpace("--"+f.Name+" "+kind), markdown(usage))
}
