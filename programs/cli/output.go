package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/term"

	"github.com/quorate-pki/quorate/reason"
)

// Count returns a number with its noun, such as "1 member" or "4 members".
func Count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}

// PrintJSON prints v as one indented JSON document.
func PrintJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// Printable replaces control characters with spaces, so that text from a node or a file name cannot send commands to
// the terminal, or reverse the order of the text around it.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Cc, unicode.Bidi_Control) {
			return ' '
		}
		return r
	}, s)
}

// PrintLine formats and prints exactly one line, with [Printable] applied. Use it for untrusted text.
func PrintLine(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, Printable(fmt.Sprintf(format, args...)))
}

// PrintLines prints each of the lines with [PrintLine].
func PrintLines(w io.Writer, lines []string) {
	for _, line := range lines {
		PrintLine(w, "%s", line)
	}
}

// PrintFields prints pairs of a label and a value, each on a line, with the labels padded to width. It leaves out empty
// values.
func PrintFields(w io.Writer, width int, pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			PrintLine(w, "%-*s %s", width, pair[0], pair[1])
		}
	}
}

// Conclude prints the verdict line for the result of a verification, and returns its exit code as an error. It returns
// an error without a reason code unchanged. If publishedOnly is set, an unchecked status counts as success.
func Conclude(w io.Writer, err error, publishedOnly bool) error {
	if err == nil {
		fmt.Fprintln(w, "verdict: good")
		return nil
	}
	c, ok := reason.CodeOf(err)
	if !ok {
		return err
	}
	switch {
	case c == reason.StatusNotChecked:
		fmt.Fprintln(w, "verdict: published, status not checked")
		if publishedOnly {
			return nil
		}
	default:
		fmt.Fprintf(w, "verdict: %s (%d): %s\n", err, c, reason.Of(c).Sentence)
	}
	code, _ := ExitCode(err)
	return Exit(code)
}

// PrintSource prints a text of several lines, each after a prefix. It escapes control and formatting characters other
// than tabs, so that a source text cannot hide code from its reader.
func PrintSource(w io.Writer, prefix, text string) {
	for line := range strings.Lines(text) {
		var shown strings.Builder
		for _, r := range strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r") {
			if r == '\t' || unicode.IsPrint(r) {
				shown.WriteRune(r)
			} else {
				fmt.Fprintf(&shown, `\u%04x`, r)
			}
		}
		fmt.Fprintln(w, prefix+shown.String())
	}
}

// PrintCode is like [PrintSource], for code that the reader is asked to approve. It breaks long lines itself, at the
// terminal's width or else at 80 columns, and marks each continuation. A terminal or a pager would otherwise let
// the end of a long comment pose as a line of code, or move code off the screen.
func PrintCode(w io.Writer, prefix, code string) {
	const continuation = "   ... "
	width := 80
	if fd, ok := terminalOf(w); ok {
		if columns, _, err := term.GetSize(fd); err == nil && columns > 2*len(continuation) {
			width = columns
		}
	}
	var escaped, out strings.Builder
	PrintSource(&escaped, prefix, strings.ReplaceAll(code, "\t", `\u0009`))
	column := 0
	for _, r := range escaped.String() {
		column += text.RuneWidth(r)
		if r == '\n' {
			column = 0
		} else if column > width {
			out.WriteString("\n" + continuation)
			column = len(continuation) + text.RuneWidth(r)
		}
		out.WriteRune(r)
	}
	fmt.Fprint(w, out.String())
}
