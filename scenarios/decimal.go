package scenarios

import (
	"bytes"
	"cmp"
	"fmt"
	"math/big"
	"regexp"
)

// A Decimal is an exact number, such as a price or a volume. It never changes. A nil *Decimal is an absent field, and
// counts as 0. Contracts compute their prices with parse_price and line_amount of lib.star, which round the same way.
type Decimal big.Rat

var decimalForm = regexp.MustCompile(`^-?\d{1,40}(\.\d{1,40})?([eE][+-]?\d\d?)?$`)

// ParseDecimal parses a number from 0 up, such as "20.5" or "1.5e-7". It has at most 40 digits on each side of the
// point.
func ParseDecimal(text string) (*Decimal, error) {
	if !decimalForm.MatchString(text) {
		return nil, fmt.Errorf("%.50q is not a decimal number such as 0.015", text)
	}
	r, _ := new(big.Rat).SetString(text)
	if r.Sign() < 0 {
		return nil, fmt.Errorf("%s is negative", text)
	}
	return (*Decimal)(r), nil
}

// Ratio returns a/b.
func Ratio(a, b int64) *Decimal { return (*Decimal)(big.NewRat(a, b)) }

// UnmarshalJSON accepts what ParseDecimal does, with or without quotes.
func (d *Decimal) UnmarshalJSON(text []byte) error {
	parsed, err := ParseDecimal(string(bytes.Trim(text, `"`)))
	if err != nil {
		return err
	}
	d.rat().Set(parsed.rat())
	return nil
}

// MarshalText returns the result of String.
func (d *Decimal) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// String returns the exact decimal form, or six decimals if there is none.
func (d *Decimal) String() string {
	digits, exact := d.rat().FloatPrec()
	if !exact {
		digits = 6
	}
	return d.rat().FloatString(digits)
}

func (d *Decimal) rat() *big.Rat { return (*big.Rat)(cmp.Or(d, new(Decimal))) }

// Cmp returns -1, 0 or +1 if d is less than, equal to or greater than e.
func (d *Decimal) Cmp(e *Decimal) int { return d.rat().Cmp(e.rat()) }

// Add returns d+e.
func (d *Decimal) Add(e *Decimal) *Decimal { return (*Decimal)(new(big.Rat).Add(d.rat(), e.rat())) }

// Sub returns d-e.
func (d *Decimal) Sub(e *Decimal) *Decimal { return (*Decimal)(new(big.Rat).Sub(d.rat(), e.rat())) }

// Mul returns d*e.
func (d *Decimal) Mul(e *Decimal) *Decimal { return (*Decimal)(new(big.Rat).Mul(d.rat(), e.rat())) }

// Quo returns d/e. It panics if e is 0.
func (d *Decimal) Quo(e *Decimal) *Decimal { return (*Decimal)(new(big.Rat).Quo(d.rat(), e.rat())) }

// Min returns the smaller of d and e.
func (d *Decimal) Min(e *Decimal) *Decimal {
	if d.Cmp(e) < 0 {
		return d
	}
	return e
}

// Floor returns d rounded down. It fails if the result's magnitude reaches 2^53, which JSON's readers cannot hold.
func (d *Decimal) Floor() (int64, error) {
	n := new(big.Int).Div(d.rat().Num(), d.rat().Denom())
	if n.BitLen() > 53 {
		return 0, fmt.Errorf("%s is too large", n)
	}
	return n.Int64(), nil
}

// Round is like Floor, but rounds half up. It is the one rounding of a line of a bill.
func (d *Decimal) Round() (int64, error) { return d.Add(Ratio(1, 2)).Floor() }
