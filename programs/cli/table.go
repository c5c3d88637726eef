package cli

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// A Table collects the rows of a list and prints them in aligned columns under a header.
type Table struct {
	rows [][]string // the first row is the header
}

// NewTable returns an empty table. Headers are written in capitals, as in "NAME" or "LOG INDEX".
func NewTable(headers ...string) *Table { return &Table{rows: [][]string{headers}} }

// Add appends a row with one cell for each header. It formats each cell with fmt.Sprint and replaces control
// characters, so a cell may hold untrusted text. An empty cell is shown as "-".
func (t *Table) Add(cells ...any) {
	row := make([]string, len(t.rows[0]))
	for i := range row {
		if i < len(cells) {
			row[i] = Printable(fmt.Sprint(cells[i]))
		}
		if row[i] == "" {
			row[i] = "-"
		}
	}
	t.rows = append(t.rows, row)
}

// Print writes the table to w. On a terminal, it shows the header in bold and colours the cells of a column named
// STATUS.
func (t *Table) Print(w io.Writer) error { return t.print(w, usesColour(w)) }

func (t *Table) print(w io.Writer, colour bool) error {
	headers := t.rows[0]
	widths := make([]int, len(headers))
	for _, row := range t.rows {
		for i, cell := range row {
			widths[i] = max(widths[i], text.StringWidth(cell))
		}
	}
	var out strings.Builder
	for n, row := range t.rows {
		for i, cell := range row {
			padding := strings.Repeat(" ", widths[i]-text.StringWidth(cell)+2)
			switch {
			case colour && n == 0:
				cell = paint(text.Bold, cell)
			case colour && headers[i] == "STATUS":
				cell = paintStatus(cell)
			}
			if i == len(row)-1 {
				padding = "\n"
			}
			out.WriteString(cell + padding)
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// Status returns a status such as "good" or "revoked" for printing to w. It is coloured if w is a terminal.
func Status(w io.Writer, status string) string {
	if usesColour(w) {
		return paintStatus(status)
	}
	return status
}

// paintStatus colours a status by its first word.
func paintStatus(status string) string {
	word, _, _ := strings.Cut(status, " ")
	switch strings.TrimRight(word, ",:") {
	case "good", "active", "published", "approved", "online", "ok":
		return paint(text.FgGreen, status)
	case "suspended", "open", "pending", "expired", "unknown", "paused":
		return paint(text.FgYellow, status)
	case "revoked", "refused", "rejected", "invalid", "unreachable":
		return paint(text.FgRed, status)
	}
	return status
}

func paint(c text.Color, s string) string { return c.EscapeSeq() + s + text.EscapeReset }

// usesColour reports whether w is a terminal and the user has not turned colour off (https://no-color.org).
func usesColour(w io.Writer) bool {
	_, ok := terminalOf(w)
	return ok && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// terminalOf returns the file descriptor of w, and whether w is a terminal.
func terminalOf(w io.Writer) (fd int, ok bool) {
	if o, ok := w.(*stickyWriter); ok {
		w = o.w
	}
	f, ok := w.(*os.File)
	if !ok {
		return 0, false
	}
	return int(f.Fd()), term.IsTerminal(int(f.Fd()))
}

// JSONFlag adds --json to a command and returns the flag's value.
func JSONFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("json", false, "print the result as JSON")
}
