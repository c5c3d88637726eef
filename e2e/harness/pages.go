package harness

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// Section returns the part of a Markdown file under a heading, such as "## Starting", with its subsections.
func Section(t testing.TB, path, heading string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut("\n"+string(text), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", path, heading)
	}
	// A line that starts with a single # is a comment in a shell block.
	if level := strings.Index(heading, " "); level > 1 {
		section = regexp.MustCompile(fmt.Sprintf("\n#{2,%d} ", level)).Split(section, 2)[0]
	}
	return section
}

// Blocks returns the content of each fenced block of a language, such as "sh".
func Blocks(markdown, language string) []string {
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(markdown, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// Lines returns the lines of shell blocks. It joins a line that ends in a backslash with the next.
func Lines(blocks ...string) []string {
	var lines []string
	for line := range strings.Lines(strings.ReplaceAll(strings.Join(blocks, ""), "\\\n", "")) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

// A Step is one instruction of a guide whose reader works on several machines. It has a Block, a Text or Recipients.
type Step struct {
	// Block has shell commands. A line "# on NAME" selects the machine for those that follow.
	Block string

	// Path is the file on Machine that the reader writes, or the pattern of the files that they copy.
	Machine, Path string
	// Text is the content to write.
	Text string
	// Recipients are the machines that get the copies, in the directory Into.
	Recipients []string
	Into       string
}

// Steps returns the instructions of a guide that is written like docs/guides/member/README.md.
func Steps(markdown string) []Step {
	instruction := regexp.MustCompile("(?ms)^```sh\n(.*?)^```|On ([a-z-]+), write `([^`]+)`.*?```json\n(.*?)```|^- Copy `([^`]+)` from ([a-z-]+) to `([^`]+)` on ([^.]+)")
	var steps []Step
	for _, m := range instruction.FindAllStringSubmatch(markdown, -1) {
		switch {
		case m[1] != "":
			steps = append(steps, Step{Block: m[1]})
		case m[2] != "":
			steps = append(steps, Step{Machine: m[2], Path: m[3], Text: m[4]})
		default:
			recipients := regexp.MustCompile(", | and ").Split(m[8], -1)
			steps = append(steps, Step{Machine: m[6], Path: m[5], Recipients: recipients, Into: m[7]})
		}
	}
	return steps
}
