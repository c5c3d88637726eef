package person

import (
	"encoding/base64"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// A CSVReader reads enrolments from a CSV file. The first line names the columns: phone; card, no_card, or
// public_key and proof in base64; and one column for each claim.
type CSVReader struct {
	csv     *csv.Reader
	columns []string
}

// A Row is one line of a CSV file. If Card is set, the caller must fill in the Possession from that card.
type Row struct {
	Line int
	Enrolment
	Card string
	Err  error // why the line is not valid
}

// NewCSVReader reads the first line. A wrong one gives reason.BadPersonData.
func NewCSVReader(r io.Reader) (*CSVReader, error) {
	c := &CSVReader{csv: csv.NewReader(r)}
	c.csv.TrimLeadingSpace = true
	var err error
	if c.columns, err = c.csv.Read(); err != nil {
		return nil, reason.New(reason.BadPersonData, "reading the first line of the CSV file: %v", err)
	}
	c.columns[0] = strings.TrimPrefix(c.columns[0], "\ufeff") // Spreadsheets write a byte order mark.
	has := func(name string) bool { return slices.Contains(c.columns, name) }
	if !has("phone") || !has("card") && !has("no_card") && !(has("public_key") && has("proof")) {
		return nil, reason.New(reason.BadPersonData, "the first line must name the column phone, and card, no_card, or public_key and proof")
	}
	for i, name := range c.columns {
		if !claimPattern.MatchString(name) || slices.Index(c.columns, name) != i {
			return nil, reason.New(reason.BadPersonData, "column %d needs a unique name of lower-case letters, digits and underscores", i+1)
		}
	}
	return c, nil
}

// Read returns the next row, or io.EOF. An invalid line is a row with Err set, and reading can continue after it.
func (c *CSVReader) Read() (Row, error) {
	fields, err := c.csv.Read()
	if malformed, ok := errors.AsType[*csv.ParseError](err); ok {
		return Row{Line: malformed.StartLine, Err: reason.New(reason.BadPersonData, "%v", malformed.Err)}, nil
	}
	if err != nil {
		return Row{}, err
	}
	row := Row{Enrolment: Enrolment{Claims: map[string]any{}}}
	row.Line, _ = c.csv.FieldPos(0)
	var keyErr, proofErr error
	for i, field := range fields {
		switch name := c.columns[i]; {
		case field == "":
		case name == "phone":
			row.Phone = field
		case name == "card":
			row.Card = field
		case name == "no_card":
			row.NoCard = field == "true"
		case name == "public_key":
			row.SPKI, keyErr = base64.StdEncoding.DecodeString(field)
		case name == "proof":
			row.Proof, proofErr = base64.StdEncoding.DecodeString(field)
		default:
			row.Claims[name] = ClaimValue(field)
		}
	}
	hasCard, hasKey := row.Card != "", row.SPKI != nil
	if keyErr != nil || proofErr != nil || len(row.SPKI)+len(row.Proof) > 1024 || hasCard && hasKey || row.NoCard == (hasCard || hasKey) {
		row.Err = reason.New(reason.BadPersonData, "a line needs either a card, or a public key and a proof in base64, or no_card set to true")
	} else {
		row.Err = row.CheckAttributes()
	}
	return row, nil
}

// ClaimValue returns the value of a claim's text: a boolean for "true" and "false", and otherwise the text.
func ClaimValue(text string) any {
	if text == "true" || text == "false" {
		return text == "true"
	}
	return text
}
