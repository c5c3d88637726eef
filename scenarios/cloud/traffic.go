package cloud

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

// maxBytes bounds a day's sum, as the contract does.
const maxBytes = 1 << 53

// A Day is what a meter counted on one day in UTC.
type Day struct {
	Start         time.Time
	Peak, OffPeak int64 // bytes from 08:00 to 20:00, and in the other hours
}

// ReadTraffic adds up a CSV file of samples, and returns the days in order. The column timestamp is RFC 3339, or
// "2006-01-02 15:04:05" in UTC. The column value is a number of bytes, whose fraction is dropped.
func ReadTraffic(r io.Reader) ([]Day, error) {
	reader := scenarios.NewCSVReader(r)
	header, err := reader.Read()
	if err != nil {
		return nil, fmt.Errorf("reading the header: %w", err)
	}
	timeColumn := slices.Index(header, "timestamp")
	valueColumn := slices.Index(header, "value")
	// Another column, such as a unit, could change the count.
	if timeColumn < 0 || valueColumn < 0 || len(header) != 2 {
		return nil, fmt.Errorf("line 1: the columns are %.40q, but must be timestamp and value, and no others", header)
	}
	days := map[time.Time]Day{}
	for {
		row, err := reader.Read()
		if err == io.EOF {
			return slices.SortedFunc(maps.Values(days), func(a, b Day) int { return a.Start.Compare(b.Start) }), nil
		}
		if err != nil {
			return nil, err
		}
		if err := addSample(days, strings.TrimSpace(row[timeColumn]), strings.TrimSpace(row[valueColumn])); err != nil {
			line, _ := reader.FieldPos(0)
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
	}
}

func addSample(days map[time.Time]Day, timestamp, value string) error {
	t, err := time.Parse(time.DateTime, timestamp)
	if err != nil {
		// Python writes a space.
		if t, err = time.Parse(time.RFC3339, strings.Replace(timestamp, " ", "T", 1)); err != nil {
			return fmt.Errorf("timestamp %q is not a date and time", timestamp)
		}
	}
	exact, err := scenarios.ParseDecimal(value)
	if err != nil {
		return fmt.Errorf("value: %w", err)
	}
	bytes, err := exact.Floor()
	if err != nil {
		return fmt.Errorf("value: %w", err)
	}
	t = t.UTC()
	start := t.Truncate(24 * time.Hour)
	day := days[start]
	day.Start = start
	if t.Hour() >= 8 && t.Hour() < 20 {
		day.Peak += bytes
	} else {
		day.OffPeak += bytes
	}
	if day.Peak+day.OffPeak >= maxBytes {
		return fmt.Errorf("the sum of %s is too large: %d", start.Format(time.DateOnly), day.Peak+day.OffPeak)
	}
	days[start] = day
	return nil
}

// Select returns the days from first to last, each moved by shift days. An empty date sets no limit.
func Select(days []Day, first, last string, shift int) (selected []Day, _ error) {
	for _, date := range []string{first, last} {
		if _, err := time.Parse(time.DateOnly, date); date != "" && err != nil {
			return nil, fmt.Errorf("%q is not a date such as 2030-01-31", date)
		}
	}
	if last != "" && last < first {
		return nil, fmt.Errorf("the last day %s is before the first day %s", last, first)
	}
	for _, day := range days {
		if date := day.Start.Format(time.DateOnly); date >= first && (last == "" || date <= last) {
			day.Start = day.Start.AddDate(0, 0, shift)
			selected = append(selected, day)
		}
	}
	if selected == nil {
		return nil, fmt.Errorf("there are no samples from %s to %s",
			cmp.Or(first, "the start"), cmp.Or(last, "the end"))
	}
	return selected, nil
}

// An Outcome counts the days of a report.
type Outcome struct {
	Reported int `json:"reported"`
	Skipped  int `json:"skipped"` // because the meter had reported them before
}

func meterCall(order string, day Day, meter ...crypto.Signer) scenarios.Call {
	return scenarios.Call{Contract: Contract, Command: "meter", Business: order, Cosigners: meter,
		Arguments: scenarios.Args{"order": order, "day": day.Start.Unix(), "peak": day.Peak, "off_peak": day.OffPeak}}
}

// Report submits a meter's days for an order. A refused day does not stop the others, and the error names each one.
func Report(
	ctx context.Context, l scenarios.Ledger, order string, days []Day, meter ...crypto.Signer,
) (o Outcome, _ error) {
	calls := make([]scenarios.Call, len(days))
	for i, day := range days {
		calls[i] = meterCall(order, day, meter...)
	}
	results, err := l.Submit(ctx, calls...)
	for i, r := range results {
		switch {
		case r.Err() == nil:
			o.Reported++
		case r.Code == scenarios.Refusal(alreadyReported):
			o.Skipped++
		default:
			err = errors.Join(err, fmt.Errorf("%s: %w", days[i].Start.Format(time.DateOnly), r.Err()))
		}
	}
	return o, err
}
