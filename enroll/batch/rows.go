package batch

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/internal/spreadsheet"
)

// A Row names one device to generate.
type Row struct {
	Serial string
	DNS    []string // optional
	Err    error    // why the row cannot be used
}

// maxLine bounds a line of a CSV file or PEM stream, in bytes.
const maxLine = 64 << 10

// Rows is a list of devices that is read once.
type Rows struct {
	All iter.Seq[Row]
	Len int   // 0 if not known
	err error // why All ended early
}

// ReadCSV reads devices from a CSV file. Its header row has the column "serial" and optionally "dns", which holds names
// that are separated by spaces. Other columns are ignored. The separator is a comma, or a semicolon if the header has
// no comma. Each line is one row, so that a stray quote spoils only its own line. A serial loses the apostrophe with
// which a report or an export has escaped it.
func ReadCSV(r io.Reader) (*Rows, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	if !lines.Scan() {
		return nil, errors.Join(errors.New("the CSV file has no header row"), lines.Err())
	}
	first := bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff"))
	separator := ','
	if !bytes.ContainsRune(first, ',') && bytes.ContainsRune(first, ';') {
		separator = ';'
	}
	columns, _ := splitCSV(strings.ToLower(string(first)), separator)
	serial := slices.Index(columns, "serial")
	dns := slices.Index(columns, "dns")
	if serial < 0 {
		return nil, fmt.Errorf(`the first row of the CSV file must name a column "serial", but it is %.80q`, first)
	}
	rows := &Rows{}
	rows.All = func(yield func(Row) bool) {
		for n := 2; lines.Scan(); n++ {
			fields, err := splitCSV(lines.Text(), separator)
			if err == nil && strings.Join(fields, "") == "" {
				continue
			}
			row := Row{Serial: fmt.Sprintf("line %d", n), Err: err}
			switch {
			case err != nil:
			case len(fields) > len(columns):
				row.Err = fmt.Errorf("%d fields, but the header has %d", len(fields), len(columns))
			case serial >= len(fields) || fields[serial] == "":
				row.Err = errors.New("no serial")
			default:
				row.Serial = spreadsheet.Unescape(fields[serial])
				if dns >= 0 && dns < len(fields) {
					row.DNS = strings.Fields(strings.ToLower(fields[dns]))
				}
			}
			if !yield(row) {
				return
			}
		}
		rows.err = lines.Err()
	}
	return rows, nil
}

// splitCSV returns the fields of one line, without surrounding spaces.
func splitCSV(line string, separator rune) (fields []string, err error) {
	if strings.Contains(line, `"`) {
		r := csv.NewReader(strings.NewReader(line))
		r.Comma = separator
		r.TrimLeadingSpace = true
		if fields, err = r.Read(); err != nil {
			return nil, csv.ErrQuote
		}
	} else {
		fields = strings.Split(line, string(separator))
	}
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	return fields, nil
}

// ParseRange reads a range of serials such as "ACME-000001..ACME-100000". Both ends are included, and numbers are
// padded to the width of the first.
func ParseRange(s string) (*Rows, error) {
	first, last, _ := strings.Cut(s, "..")
	prefix := strings.TrimRight(first, "0123456789")
	low, err1 := strconv.ParseUint(first[len(prefix):], 10, 63)
	high, err2 := strconv.ParseUint(strings.TrimPrefix(last, prefix), 10, 63)
	if err1 != nil || err2 != nil || high < low {
		return nil, fmt.Errorf("%q is not a range such as ACME-000001..ACME-001000", s)
	}
	return &Rows{Len: int(high - low + 1), All: func(yield func(Row) bool) {
		for n := low; n <= high && yield(Row{Serial: fmt.Sprintf("%s%0*d", prefix, len(first)-len(prefix), n)}); n++ {
		}
	}}, nil
}
