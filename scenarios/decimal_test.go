package scenarios

import (
	"fmt"
	"testing"
)

func TestDecimal(t *testing.T) {
	for _, test := range []struct {
		price    string
		quantity int64
		want     string
	}{
		{"1.005", 100, "101"}, // A float64 gives 100.
		{"0.000000000001", 499_999_999_999, "0"},
		{"1e-12", 500_000_000_000, "1"},
		{"1e16", 1, "10000000000000000 is too large"},
		{"-0.5", 1, "-0.5 is negative"},
		{"0,5", 1, `"0,5" is not a decimal number such as 0.015`},
		{"1/2", 1, `"1/2" is not a decimal number such as 0.015`},
	} {
		price, err := ParseDecimal(test.price)
		var amount int64
		if err == nil {
			amount, err = price.Mul(Ratio(test.quantity, 1)).Round()
		}
		got := fmt.Sprint(amount)
		if err != nil {
			got = err.Error()
		}
		if got != test.want {
			t.Errorf("%d at %s: got %s, want %s", test.quantity, test.price, got, test.want)
		}
	}
}

func FuzzParseDecimal(f *testing.F) {
	f.Add("1.5e-7")
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := ParseDecimal(text); err == nil && d.Cmp(nil) < 0 {
			t.Errorf("%q is negative", text)
		}
	})
}
