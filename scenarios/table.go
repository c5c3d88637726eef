package scenarios

import (
	"bufio"
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/reason"
)

// A Row is one record of a CSV file.
type Row struct {
	Line   int
	Fields map[string]string // by the column's title in lower case, without surrounding spaces
}

// Errorf returns an error about the row, with the code reason.BadArguments.
func (r Row) Errorf(format string, args ...any) error {
	return reason.New(reason.BadArguments, "line %d: %s", r.Line, fmt.Sprintf(format, args...))
}

// ReadTable parses a CSV file in UTF-8 whose first line has the columns' titles. The required columns are given in
// lower case, and must have a value in every row. An error names the line, and has the code reason.BadArguments.
func ReadTable(data []byte, required ...string) (rows []Row, _ error) {
	reader := NewCSVReader(bytes.NewReader(data))
	titles, err := reader.Read()
	if err != nil {
		return nil, Row{Line: 1}.Errorf("no column titles: %v", err)
	}
	for i := range titles {
		titles[i] = strings.ToLower(strings.TrimSpace(titles[i]))
	}
	for _, title := range required {
		if !slices.Contains(titles, title) {
			return nil, Row{Line: 1}.Errorf("the column %q is missing", title)
		}
	}
	for {
		values, err := reader.Read()
		if err == io.EOF {
			return rows, nil
		}
		if err != nil {
			return nil, reason.New(reason.BadArguments, "%v", err)
		}
		row := Row{Fields: map[string]string{}}
		row.Line, _ = reader.FieldPos(0)
		for i, value := range values {
			if !utf8.ValidString(value) {
				return nil, row.Errorf("%q is not UTF-8", titles[i])
			}
			row.Fields[titles[i]] = strings.TrimSpace(value)
		}
		for _, title := range required {
			if row.Fields[title] == "" {
				return nil, row.Errorf("%q is empty", title)
			}
		}
		rows = append(rows, row)
	}
}

// SubmitLines submits calls that were made from a file; lines has the line of each. It returns how many were accepted,
// and an error that names the first refusal of each line.
func SubmitLines(ctx context.Context, l Ledger, calls []Call, lines []int) (accepted int, _ error) {
	results, err := l.Submit(ctx, calls...)
	errs := []error{err}
	reported := 0
	for i, r := range results {
		if r.Err() == nil {
			accepted++
		} else if lines[i] != reported {
			errs = append(errs, fmt.Errorf("line %d: %s: %w", lines[i], calls[i].Command, r.Err()))
			reported = lines[i]
		}
	}
	return accepted, errors.Join(errs...)
}

// NewCSVReader returns a CSV reader that skips the byte order mark that Excel and PowerShell write.
func NewCSVReader(r io.Reader) *csv.Reader {
	buffered := bufio.NewReader(r)
	if start, _ := buffered.Peek(3); string(start) == "\ufeff" {
		buffered.Discard(len(start))
	}
	return csv.NewReader(buffered)
}
