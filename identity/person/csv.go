package person

import (
	"bufio"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/reason"
)

// A CSVReader reads enrolments and changes from a CSV file. The first line names the columns: phone or id; event,
// date, new_phone, to, add_groups and remove_groups, as in a Change; card, no_card, or public_key and proof in base64,
// sim_changed_at and groups for an Enrolment; and one column for each claim. Spaces separate the names of groups.
type CSVReader struct {
	csv     *csv.Reader
	columns []string
}

// A Row is one line of a CSV file. If Card is set, the caller must fill in the Possession from that card.
type Row struct {
	Line int
	Enrolment
	Change *Change // set if the line is not an enrolment
	Card   string
	Err    error // why the line is not valid
}

// NewCSVReader reads the first line. A wrong one gives reason.BadPersonData.
func NewCSVReader(r io.Reader) (*CSVReader, error) {
	buffered := bufio.NewReader(r)
	if start, _ := buffered.Peek(3); string(start) == "\ufeff" { // Spreadsheets write a byte order mark.
		_, _ = buffered.Discard(3) // The bytes are in the buffer.
	}
	c := &CSVReader{csv: csv.NewReader(buffered)}
	c.csv.TrimLeadingSpace = true
	var err error
	if c.columns, err = c.csv.Read(); err != nil {
		return nil, reason.New(reason.BadPersonData, "reading the first line of the CSV file: %v", err)
	}
	has := func(name string) bool { return slices.Contains(c.columns, name) }
	complete := has("event") || has("card") || has("no_card") || has("public_key") && has("proof")
	if !has("id") && !(has("phone") && complete) {
		return nil, reason.New(reason.BadPersonData, "the first line must name the column id, or the column phone and event, card, no_card, or public_key and proof, with commas between them")
	}
	for i, name := range c.columns {
		if !claimPattern.MatchString(name) || slices.Index(c.columns, name) != i {
			return nil, reason.New(reason.BadPersonData,
				"column %d needs a unique name of lower-case letters, digits and underscores", i+1)
		}
	}
	return c, nil
}

// Read returns the next row, or io.EOF. An invalid line is a row with Err set, and reading can continue after it.
func (c *CSVReader) Read() (Row, error) {
	fields, err := c.csv.Read()
	if malformed, ok := errors.AsType[*csv.ParseError](err); ok {
		if malformed.Line > malformed.StartLine { // An open quote takes in the following lines.
			malformed.Err = fmt.Errorf("%w; no line up to %d was applied", malformed.Err, malformed.Line)
		}
		return Row{Line: malformed.StartLine, Err: reason.New(reason.BadPersonData, "%v", malformed.Err)}, nil
	}
	if err != nil {
		return Row{}, err
	}
	row := Row{Enrolment: Enrolment{Claims: map[string]any{}}}
	row.Line, _ = c.csv.FieldPos(0)
	var change Change
	var keyErr, proofErr, dateErr, simErr error
	for i, field := range fields {
		switch name := c.columns[i]; {
		case field == "":
		case !utf8.ValidString(field):
			row.Err = reason.New(reason.BadPersonData, "the column %s is not UTF-8; save the file as CSV UTF-8", name)
		case name == "birthdate" && strings.Contains(field, "/"): // A spreadsheet has rewritten it.
			row.Err = reason.New(reason.BadPersonData, "a birthdate has the form 1990-05-01")
		case name == "phone":
			row.Phone = field
		case name == "id":
			row.ID = field
		case name == "event":
			change.Event = field
		case name == "date":
			change.Date, dateErr = ParseDate(field)
		case name == "new_phone":
			change.NewPhone = field
		case name == "to":
			change.To = field
		case name == "groups":
			row.Groups = strings.Fields(field)
		case name == "add_groups":
			change.AddGroups = strings.Fields(field)
		case name == "remove_groups":
			change.RemoveGroups = strings.Fields(field)
		case name == "sim_changed_at":
			row.SIMChangedAt, simErr = ParseDate(field)
		case name == "card":
			row.Card = field
		case name == "no_card":
			row.NoCard = strings.EqualFold(field, "true")
		case name == "public_key":
			row.SPKI, keyErr = base64.StdEncoding.DecodeString(field)
		case name == "proof":
			row.Proof, proofErr = base64.StdEncoding.DecodeString(field)
		default:
			row.Claims[name] = ClaimValue(field)
		}
	}
	switch {
	case row.Err != nil:
	case dateErr != nil:
		row.Err = dateErr
	case simErr != nil:
		row.Err = simErr
	default:
		row.Err = row.classify(change, keyErr == nil && proofErr == nil)
	}
	return row, nil
}

// classify makes a row a change or an enrolment, and checks that it has only the columns of that kind.
func (row *Row) classify(c Change, base64OK bool) error {
	hasCard := row.Card != ""
	hasKey := row.SPKI != nil
	switch enrol := c.Event == "" || c.Event == "enrol"; {
	case !enrol && (hasCard || hasKey || !row.SIMChangedAt.IsZero()), enrol && c.NewPhone+c.To != "":
		return reason.New(reason.BadPersonData,
			"only an enrolment has a key or sim_changed_at, and it has no new_phone and no to")
	case row.ID != "" && row.Phone != "":
		return reason.New(reason.BadPersonData, "a line has either a phone number or an id")
	case !enrol && row.Groups != nil, enrol && len(c.AddGroups)+len(c.RemoveGroups) > 0:
		return reason.New(reason.BadGroup, "an enrolment has groups, and an update has add_groups and remove_groups")
	case !enrol:
		c.Person = row.Handle()
		c.Claims = row.Claims
		row.Change = &c
		if encoded, _ := json.Marshal(c); len(encoded) > 2*maxClaims {
			return reason.New(reason.BadPersonData, "the claims must be JSON of at most %d bytes", maxClaims)
		}
		return nil
	case !base64OK || len(row.SPKI)+len(row.Proof) > 1024 || hasCard && hasKey || row.keyless() == (hasCard || hasKey):
		return reason.New(reason.BadPersonData,
			"a line needs either a card, or a public key and a proof in base64, or no_card set to true")
	}
	row.Date = c.Date
	return row.CheckAttributes()
}

// ParseDate parses a time in RFC 3339, or a day as YYYY-MM-DD, which stands for its start in UTC.
func ParseDate(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil && t.Unix() > 0 && t.UTC().Year() <= 9999 {
			return t.UTC(), nil
		}
	}
	return time.Time{}, reason.New(reason.BadPersonData,
		"a date has the form 2026-03-01 or 2026-03-01T09:30:00+08:00, and is after 1970")
}

// ClaimValue returns the value of a claim's text. That is JSON if the text is true, false, null or a JSON object, such
// as an address, and otherwise the text. TRUE and FALSE, which spreadsheets write, are booleans too.
func ClaimValue(text string) (value any) {
	if text == "TRUE" || text == "FALSE" {
		return text == "TRUE"
	}
	if (text == "true" || text == "false" || text == "null" || strings.HasPrefix(text, "{")) &&
		json.Unmarshal([]byte(text), &value) == nil {
		return value
	}
	return text
}
