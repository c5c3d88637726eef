package watermark

import (
	"encoding/csv"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate-pki/quorate/scenarios"
)

// A table is a CSV file whose header has been read.
type table struct {
	reader *csv.Reader
	titles []string
	marked []markedColumn
	key    []int // the indexes of the unmarked columns
}

type markedColumn struct {
	index     int
	tolerance *big.Rat
	places    int // of the tolerance
}

func openTable(r io.Reader, columns []Column) (*table, error) {
	t := &table{reader: scenarios.NewCSVReader(r)}
	var err error
	if t.titles, err = t.reader.Read(); err != nil {
		return nil, fmt.Errorf("reading the header: %w", err)
	}
	marked := map[int]bool{}
	for _, c := range columns {
		index := t.index(c.Title)
		places, ok := decimalPlaces(c.Tolerance)
		switch {
		case index < 0:
			return nil, fmt.Errorf("the table has no column %q; its columns are %q", c.Title, t.titles)
		case marked[index]:
			return nil, fmt.Errorf("the column %q is listed twice", c.Title)
		case !ok || parseDecimal(c.Tolerance).Sign() <= 0:
			return nil, fmt.Errorf("the tolerance %q of the column %q is not a positive decimal number",
				c.Tolerance, c.Title)
		}
		marked[index] = true
		t.marked = append(t.marked, markedColumn{index, parseDecimal(c.Tolerance), places})
	}
	for i := range t.titles {
		if !marked[i] {
			t.key = append(t.key, i)
		}
	}
	return t, nil
}

// index returns the index of the first column with a title, or -1. It ignores case and surrounding spaces.
func (t *table) index(title string) int {
	return slices.IndexFunc(t.titles, func(other string) bool {
		return strings.EqualFold(strings.TrimSpace(other), strings.TrimSpace(title))
	})
}

// each calls visit for every remaining row, until one call fails.
func (t *table) each(visit func(row []string) error) error {
	for {
		row, err := t.reader.Read()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := visit(row); err != nil {
			return err
		}
	}
}

// join encodes some values of a row unambiguously. Equal decimal numbers give the same text, because a spreadsheet or a
// database may write 7 as "7.0", or "007" as 7.
func join(row []string, indexes []int) string {
	var key strings.Builder
	for _, i := range indexes {
		value := strings.TrimSpace(row[i])
		if _, ok := decimalPlaces(value); ok {
			value = parseDecimal(value).RatString()
		}
		key.WriteString(strconv.Itoa(len(value)) + ":" + value)
	}
	return key.String()
}

// decimalPlaces returns the number of digits after the point. It returns false unless the text is a number such as
// "-12.50" of at most 40 characters.
func decimalPlaces(text string) (int, bool) {
	whole, fraction, point := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	digits := strings.Trim(whole+fraction, "0123456789") == ""
	return len(fraction), digits && whole != "" && point == (fraction != "") && len(text) <= 40
}

// parseDecimal returns the value of a text that decimalPlaces accepts.
func parseDecimal(text string) *big.Rat {
	number, _ := new(big.Rat).SetString(text)
	return number
}
