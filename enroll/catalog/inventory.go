package catalog

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

const (
	maxAttributes = 32
	maxName       = 64  // bytes of an attribute's name
	maxValue      = 512 // bytes
)

// A Row has what the operator knows about one device. The device need not be published yet.
type Row struct {
	Vendor   string `json:"vendor"` // the short name on the ledger
	Serial   string `json:"serial"`
	Template string `json:"template,omitempty"` // empty for the default of the device's profile
	// Attributes are what templates read as .Inventory. The attributes "dns" and "ip" are the device's names.
	Attributes map[string]string `json:"attributes,omitempty"`
	Line       int               `json:"line,omitempty"` // in the imported file, for errors
}

// Device returns VENDOR/SERIAL.
func (r Row) Device() string { return r.Vendor + "/" + r.Serial }

func (r Row) request(p *authority.Program) authority.Request {
	return authority.Request{
		Template:  p.Kind,
		Program:   p,
		Vendor:    r.Vendor,
		Serial:    r.Serial,
		Profile:   string(p.Kind),
		Inventory: r.Attributes,
	}
}

// check checks the form of the attributes.
func (r Row) check() error {
	if len(r.Attributes) > maxAttributes {
		return fmt.Errorf("a row has at most %d attributes", maxAttributes)
	}
	for name, value := range r.Attributes {
		if err := checkAttributeName(name); err != nil {
			return err
		}
		if len(value) > maxValue || !utf8.ValidString(value) || strings.ContainsAny(value, `"\`) ||
			strings.ContainsFunc(value, unicode.IsControl) {
			return fmt.Errorf("the %s %.80q is not UTF-8 of at most %d bytes without quotation marks, backslashes and control characters",
				name, value, maxValue)
		}
	}
	return nil
}

func checkAttributeName(name string) error {
	if name == "" || len(name) > maxName || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" ||
		name[0] < 'a' ||
		slices.Contains([]string{"vendor", "serial", "template"}, name) {
		return fmt.Errorf("%.80q is not an attribute name; use lower-case letters, digits and underscores", name)
	}
	return nil
}

func invalidRow(file string, line int, format string, args ...any) error {
	return reason.New(reason.InventoryInvalid, "%s: %s", position(file, line), fmt.Sprintf(format, args...))
}

// position returns FILE:LINE, or only the first if there is no line.
func position(file string, line int) string {
	if line == 0 {
		return file
	}
	return fmt.Sprintf("%s:%d", file, line)
}

// ReadCSV reads an inventory in the format of RFC 4180. The first line names the columns: "vendor", "serial",
// optionally "template", and the attributes. The sequence ends with the first error, which names the file and the line.
func ReadCSV(r io.Reader, file string) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		err := yieldRows(csv.NewReader(r), file, yield)
		if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
			err = invalidRow(file, syntax.StartLine, "%v", syntax.Err)
		}
		if err != nil && err != io.EOF {
			yield(Row{}, err)
		}
	}
}

// yieldRows yields the rows of an inventory until the first error, which it returns. That is io.EOF at the end of the
// file. It returns nil if yield asks it to stop.
func yieldRows(records *csv.Reader, file string, yield func(Row, error) bool) error {
	columns, err := readHeader(records, file)
	if err != nil {
		return err
	}
	lines := map[string]int{}
	for {
		row, err := readRow(records, columns, file)
		if err != nil {
			return err
		}
		if first := lines[row.Device()]; first != 0 {
			return invalidRow(file, row.Line, "the device %s is also on line %d", row.Device(), first)
		}
		lines[row.Device()] = row.Line
		if !yield(row, nil) {
			return nil
		}
	}
}

func readHeader(records *csv.Reader, file string) ([]string, error) {
	columns, err := records.Read()
	if err != nil && err != io.EOF {
		return nil, err
	}
	for i, name := range columns {
		// Spreadsheets write a byte order mark.
		name = strings.ToLower(strings.TrimSpace(strings.TrimPrefix(name, "\ufeff")))
		columns[i] = name
		if slices.Contains(columns[:i], name) {
			return nil, invalidRow(file, 1, "there are two columns %q", name)
		}
		if err := checkAttributeName(name); err != nil && name != "vendor" && name != "serial" && name != "template" {
			return nil, invalidRow(file, 1, "%v", err)
		}
	}
	if !slices.Contains(columns, "vendor") || !slices.Contains(columns, "serial") {
		return nil, invalidRow(file, 1, "the first line must name the columns, which include vendor and serial")
	}
	return columns, nil
}

func readRow(records *csv.Reader, columns []string, file string) (Row, error) {
	values, err := records.Read()
	if err != nil {
		return Row{}, err
	}
	row := Row{Attributes: map[string]string{}}
	row.Line, _ = records.FieldPos(0)
	fixed := map[string]*string{"vendor": &row.Vendor, "serial": &row.Serial, "template": &row.Template}
	for i, name := range columns {
		value := strings.TrimSpace(values[i])
		if fixed[name] != nil {
			*fixed[name] = value
		} else {
			row.Attributes[name] = value
		}
	}
	if err := row.check(); err != nil {
		return row, invalidRow(file, row.Line, "%v", err)
	}
	return row, nil
}

// rows returns the rows that meet a condition.
func (c *Catalog) rows(ctx context.Context, where string, args ...any) ([]Row, error) {
	rows, err := store.Collect(ctx, c.reads,
		func(r *Row) []any { return []any{&r.Vendor, &r.Template, store.JSON(&r.Attributes)} },
		`SELECT device, template, attributes FROM inventory WHERE `+where, args...)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		rows[i].Vendor, rows[i].Serial, _ = strings.Cut(rows[i].Vendor, "/")
	}
	return rows, nil
}

// Rows returns at most limit rows whose devices follow after, in the order of their devices.
func (c *Catalog) Rows(ctx context.Context, after string, limit int) ([]Row, error) {
	return c.rows(ctx, `device > $1 ORDER BY device LIMIT $2`, after, limit)
}

// Row returns the row of a device, which is named as VENDOR/SERIAL. The refusal has the code reason.NotInInventory.
func (c *Catalog) Row(ctx context.Context, device string) (Row, error) {
	rows, err := c.rows(ctx, `device = $1`, device)
	if err != nil {
		return Row{}, err
	}
	if len(rows) == 0 {
		return Row{}, reason.New(reason.NotInInventory, "the inventory has no device %s", device)
	}
	return rows[0], nil
}

// A RowChange changes the row of one device, or adds it.
type RowChange struct {
	Device   string            `json:"device"`             // VENDOR/SERIAL
	Template *string           `json:"template,omitempty"` // empty for the default, and null to keep it
	Set      map[string]string `json:"set,omitempty"`
	Unset    []string          `json:"unset,omitempty"`
}

// UpdateRow applies a change as an import of one row, and returns the new row.
func (c *Catalog) UpdateRow(ctx context.Context, change RowChange) (Row, error) {
	row, err := c.Row(ctx, change.Device)
	if code, _ := reason.CodeOf(err); err != nil && code != reason.NotInInventory {
		return row, err
	}
	attributes := map[string]string{}
	maps.Copy(attributes, row.Attributes)
	maps.Copy(attributes, change.Set)
	maps.DeleteFunc(attributes, func(name, _ string) bool { return slices.Contains(change.Unset, name) })
	row.Vendor, row.Serial, _ = strings.Cut(change.Device, "/")
	row.Template = *cmp.Or(change.Template, &row.Template)
	row.Attributes = attributes
	_, err = Import(ctx, c, func(yield func(Row, error) bool) { yield(row, nil) }, ImportOptions{File: change.Device})
	return row, err
}

// RemoveRow removes the row of a device. Its names stay taken while a certificate has them.
func (c *Catalog) RemoveRow(ctx context.Context, device string) error {
	if _, err := c.Row(ctx, device); err != nil {
		return err
	}
	return c.change(ctx, func(t *store.Tx) error {
		deleteRows(t, `device = $1 AND `+revisionOfRow+` > 0`, device)
		return nil
	})
}

// revisionOfRow is the revision of the import to which a row of inventory_rows or inventory_names belongs.
const revisionOfRow = `(SELECT revision FROM inventory_imports WHERE id = import_id)`

// deleteRows deletes the rows that meet a condition, with their names.
func deleteRows(t *store.Tx, where string, args ...any) {
	t.Change(`DELETE FROM inventory_names WHERE `+where, args...)
	t.Change(`DELETE FROM inventory_rows WHERE `+where, args...)
}
