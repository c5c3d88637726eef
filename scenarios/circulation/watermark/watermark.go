// Package watermark gives each recipient of a CSV table its own copy, and tells whose copy a leaked part comes from.
//
// The scheme is that of Y. Li, V. Swarup and S. Jajodia, "Fingerprinting Relational Databases: Schemes and
// Specialties", IEEE Transactions on Dependable and Secure Computing 2(1), 2005. It extends R. Agrawal and J. Kiernan,
// "Watermarking Relational Databases", VLDB 2002. A keyed hash of a row's primary key selects one of its values, one
// bit of the recipient's fingerprint, and a mask. The value's least significant bit becomes that bit XOR the mask.
// Detection recovers each bit of the fingerprint by a majority vote.
//
// Here the fingerprint has 64 bits, every row is marked, and a value is counted in units of its column's tolerance. The
// columns that are not marked form the primary key. Unlike the paper, detection reads the original table, so that it
// finds the rows of a leak that lacks some columns. It also accepts an incomplete fingerprint if chance cannot explain
// how many of its bits agree, or how few.
package watermark

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/csv"
	"fmt"
	"io"
	"math/big"
)

// MinRows is the number of markable rows that a table needs. Half of them then carry fewer than the 31 bits of the
// fingerprint that a match needs with a probability of at most C(64,30) * (30/64)^100, which is below 1e-14.
const MinRows = 200

const fingerprintBits = 64

// A Column is a column whose values may be marked.
type Column struct {
	Title string `json:"column"`
	// Tolerance is a positive decimal number, such as "0.01". A value changes by exactly this much, or not at all. A
	// value that is not a decimal number with at least as many places never changes.
	Tolerance string `json:"tolerance"`
}

// A Scheme marks the copies of one table.
type Scheme struct {
	Key     []byte // 32 random bytes that no recipient knows
	Columns []Column
}

func (s Scheme) hash(domain, text string) []byte {
	mac := hmac.New(sha256.New, s.Key)
	io.WriteString(mac, domain+text)
	return mac.Sum(nil)
}

func (s Scheme) fingerprint(recipient string) uint64 {
	return binary.BigEndian.Uint64(s.hash("quorate/watermark/recipient/1\n", recipient))
}

// A position says where a row carries which bit of the fingerprint.
type position struct {
	column markedColumn
	bit    uint // the index in the fingerprint
	mask   uint // 0 or 1
}

// locate returns the position of a row's mark. It returns false if no value of the row can be marked.
func (s Scheme) locate(t *table, row []string) (position, bool) {
	var usable []markedColumn
	for _, c := range t.marked {
		if places, ok := decimalPlaces(row[c.index]); ok && places >= c.places {
			usable = append(usable, c)
		}
	}
	if len(usable) == 0 {
		return position{}, false
	}
	h := s.hash("quorate/watermark/row/1\n", join(row, t.key))
	return position{
		column: usable[binary.BigEndian.Uint64(h)%uint64(len(usable))],
		bit:    uint(h[8]) % fingerprintBits,
		mask:   uint(h[9]) & 1,
	}, true
}

// Check returns an error unless a table has the scheme's columns and MinRows markable rows. A row is markable if one of
// its values can be marked, and no other row has the same values in the unmarked columns.
func (s Scheme) Check(original io.Reader) error {
	t, err := openTable(original, s.Columns)
	if err != nil {
		return err
	}
	markable := map[[sha256.Size]byte]bool{}
	err = t.each(func(row []string) error {
		key := sha256.Sum256([]byte(join(row, t.key)))
		_, repeated := markable[key]
		_, ok := s.locate(t, row)
		markable[key] = ok && !repeated
		return nil
	})
	if err != nil {
		return err
	}
	n := 0
	for _, ok := range markable {
		if ok {
			n++
		}
	}
	if n < MinRows {
		return fmt.Errorf("the table has %d markable rows, and a watermark needs %d; a markable row has a number with at least the tolerance's decimal places, and is unique in the unmarked columns", n, MinRows)
	}
	return nil
}

// Mark writes a recipient's copy of a table. The same arguments always give the same bytes.
func (s Scheme) Mark(w io.Writer, original io.Reader, recipient string) error {
	t, err := openTable(original, s.Columns)
	if err != nil {
		return err
	}
	out := csv.NewWriter(w)
	fingerprint := s.fingerprint(recipient)
	if err := out.Write(t.titles); err != nil {
		return err
	}
	err = t.each(func(row []string) error {
		if p, ok := s.locate(t, row); ok {
			row[p.column.index] = p.column.withBit(row[p.column.index], uint(fingerprint>>p.bit&1)^p.mask)
		}
		return out.Write(row)
	})
	if err != nil {
		return err
	}
	out.Flush()
	return out.Error()
}

// lowBit returns the least significant bit of a decimal number, in whole units of the tolerance.
func (c markedColumn) lowBit(value string) uint {
	units := parseDecimal(value)
	units.Quo(units, c.tolerance)
	return new(big.Int).Div(units.Num(), units.Denom()).Bit(0)
}

// withBit returns a decimal number whose lowBit is bit. The number keeps its decimal places, and never crosses zero.
func (c markedColumn) withBit(value string, bit uint) string {
	if c.lowBit(value) == bit {
		return value
	}
	number := parseDecimal(value)
	if bit == 1 {
		number.Add(number, c.tolerance)
	} else {
		number.Sub(number, c.tolerance)
	}
	places, _ := decimalPlaces(value)
	return number.FloatString(places)
}
