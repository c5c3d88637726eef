package watermark

import (
	"fmt"
	"io"
	"math"
	"math/bits"
	"strings"
)

// FalseMatchRate bounds the probability that a leak matches one given recipient whose copy was not used to make it.
// That recipient's fingerprint is independent of the leak, so each recovered bit agrees with a probability of one half.
const FalseMatchRate = 1.0 / (1 << 30)

// MinBits is the number of recovered bits below which no leak can match.
const MinBits = 31

// Evidence is the part of a fingerprint that a leak carries.
type Evidence struct {
	Rows int // the leak's rows that were found in the original and carry a bit

	scheme       Scheme
	known, value uint64 // the recovered bits, and their values
}

// A Score compares Evidence with one recipient's fingerprint.
type Score struct {
	Rows      int     `json:"rows"` // as in Evidence
	Recovered int     `json:"recovered_bits"`
	Agreeing  int     `json:"agreeing_bits"`
	Chance    float64 `json:"chance"` // the probability that chance strays at least as far from half of the bits
	Match     bool    `json:"match"`  // whether Chance is at most FalseMatchRate
}

// Conclusive reports whether the leak carries enough bits for a match.
func (s Score) Conclusive() bool { return s.Recovered >= MinBits }

// A vote is what one row says about one bit of the fingerprint. A weight of 1 stands for a one, and -1 for a zero.
type vote struct {
	bit    uint
	weight int
}

// Detect recovers a fingerprint from a leak, which is a CSV file with a header. The order of its rows and columns does
// not matter. A row counts if the unmarked columns that the leak has kept identify one row of the original.
func (s Scheme) Detect(original, leak io.Reader) (*Evidence, error) {
	t, err := openTable(original, s.Columns)
	if err != nil {
		return nil, err
	}
	l, err := readLeak(leak, t)
	if err != nil {
		return nil, fmt.Errorf("the leak: %w", err)
	}
	votes := map[string]vote{}
	err = t.each(func(row []string) error {
		key := join(row, l.shared)
		if l.rows[key] == nil {
			return nil
		}
		_, ambiguous := votes[key]
		votes[key] = vote{}
		if p, ok := s.locate(t, row); ok && !ambiguous {
			votes[key] = p.read(l.value(key, t.titles[p.column.index]))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.tally(votes), nil
}

// read returns the vote of a leaked value. It has no weight unless the value is a number.
func (p position) read(value string) vote {
	if _, ok := decimalPlaces(value); !ok {
		return vote{}
	}
	return vote{p.bit, 2*int(p.column.lowBit(value)^p.mask) - 1}
}

func (s Scheme) tally(votes map[string]vote) *Evidence {
	e := &Evidence{scheme: s}
	var sums [fingerprintBits]int
	for _, v := range votes {
		if v.weight != 0 {
			sums[v.bit] += v.weight
			e.Rows++
		}
	}
	for bit, sum := range sums {
		if sum != 0 {
			e.known |= 1 << bit
		}
		if sum > 0 {
			e.value |= 1 << bit
		}
	}
	return e
}

// Score compares the evidence with a recipient's fingerprint. The test is two-sided, because a leaker who shifts most
// values by the tolerance inverts the fingerprint, which identifies it just as well.
func (e *Evidence) Score(recipient string) Score {
	recovered := bits.OnesCount64(e.known)
	agreeing := bits.OnesCount64(e.known &^ (e.value ^ e.scheme.fingerprint(recipient)))
	// The chance is the sum of the two equal tails of the binomial distribution.
	chance := 0.0
	term := math.Ldexp(2, -recovered)
	for k := recovered; k >= max(agreeing, recovered-agreeing); k-- {
		chance += term
		term *= float64(k) / float64(recovered-k+1)
	}
	return Score{Rows: e.Rows, Recovered: recovered, Agreeing: agreeing, Chance: min(chance, 1),
		Match: chance <= FalseMatchRate}
}

// A leakedTable holds a leak's rows by their values in the unmarked columns that it shares with the original.
type leakedTable struct {
	*table
	shared []int // indexes in the original
	rows   map[string][]string
}

func readLeak(r io.Reader, original *table) (*leakedTable, error) {
	t, err := openTable(r, nil)
	if err != nil {
		return nil, err
	}
	l := &leakedTable{table: t, rows: map[string][]string{}}
	var own []int
	for _, i := range original.key {
		if j := t.index(original.titles[i]); j >= 0 && original.index(original.titles[i]) == i {
			l.shared = append(l.shared, i)
			own = append(own, j)
		}
	}
	if len(own) == 0 {
		return nil, fmt.Errorf("the header %q has no unmarked column of the table; use the titles %q",
			t.titles, original.titles)
	}
	return l, t.each(func(row []string) error {
		l.rows[join(row, own)] = row
		return nil
	})
}

// value returns a value of a leaked row, or "" if the leak lacks the column.
func (l *leakedTable) value(key, title string) string {
	if i := l.index(title); i >= 0 {
		return strings.TrimSpace(l.rows[key][i])
	}
	return ""
}
