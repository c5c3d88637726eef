// Package spreadsheet makes the cells of a CSV file safe to open in a spreadsheet.
//
// A spreadsheet runs a cell that starts with =, +, - or @ as a formula, which can send data away or start a program.
// Every report and export that has another party's text must therefore pass its rows through [Escape].
package spreadsheet

import "strings"

// separators start a new cell or row in a spreadsheet whose locale does not split lines at commas. Such a spreadsheet
// also ignores the quotes around a cell.
const separators = ";\t\r\n"

// Escape returns a row in which an apostrophe precedes everything that a spreadsheet could run. It changes cells.
func Escape(cells ...string) []string {
	for i, cell := range cells {
		cells[i] = mapFormulas(cell, func(formula string) string { return "'" + formula })
	}
	return cells
}

// Unescape returns a cell as it was before [Escape], so that a command can read an export again.
func Unescape(cell string) string {
	return mapFormulas(cell, func(formula string) string { return strings.TrimPrefix(formula, "'") })
}

// mapFormulas changes each part of a cell that looks like a formula, whether it is escaped or not.
func mapFormulas(cell string, change func(string) string) string {
	var out strings.Builder
	for cell != "" {
		end := len(cell)
		if i := strings.IndexAny(cell, separators); i >= 0 {
			end = i + 1
		}
		part := cell[:end]
		if strings.IndexAny(strings.TrimLeft(part, ` "'`), "=+-@＝＋－＠") == 0 {
			part = change(part)
		}
		out.WriteString(part)
		cell = cell[end:]
	}
	return out.String()
}
