package view

import "strconv"

// A Chart is a bar chart. Its coordinates are percentages, so that it fits any width without scaling its labels.
type Chart struct {
	Tone, Summary string
	Bars          []bar
	Grid          []mark // horizontal lines
	Ticks         []mark // labels of the horizontal axis
}

type bar struct{ X, Y, Width, Height, Hint string }

type mark struct{ At, Label string }

// A Column is one value of a chart.
type Column struct {
	Value int64  // not negative
	Name  string // shown on hover, with the value
	Label string // shown below the column; it may be empty
}

// NewChart returns a chart in a tone of [ToneOf], or "accent". The summary is its caption, and what a screen reader
// says.
func NewChart(tone, summary string, columns []Column) *Chart {
	var most int64
	for _, c := range columns {
		most = max(most, c.Value)
	}
	top := axisTop(most)
	slot := 1 / float64(len(columns))
	chart := &Chart{Tone: tone, Summary: summary,
		Grid: []mark{{percent(0), abbreviate(top)}, {percent(0.5), abbreviate(top / 2)}, {percent(1), "0"}}}
	for i, c := range columns {
		if c.Value > 0 {
			height := max(float64(c.Value)/float64(top), 0.01)
			chart.Bars = append(chart.Bars, bar{percent((float64(i) + 0.14) * slot), percent(1 - height),
				percent(0.72 * slot), percent(height), Clean(c.Name) + ": " + Number(c.Value).Text})
		}
		if c.Label != "" {
			chart.Ticks = append(chart.Ticks, mark{percent((float64(i) + 0.5) * slot), Clean(c.Label)})
		}
	}
	return chart
}

// Bars is a chart of horizontal bars. Its labels and values are text, so they can be long and can have links.
type Bars []Bar

// A Bar is one value of [Bars].
type Bar struct {
	Label, Value Cell
	Size         float64 // in any unit that all the bars share
	Scale        float64 // if not 0, a size that is at least the full length, so that two charts can be compared
	Tone         string  // one of [ToneOf], or "accent"
}

// Width returns the length of a bar as a percentage of the longest.
func (bars Bars) Width(b Bar) string {
	if b.Size <= 0 {
		return percent(0)
	}
	longest := max(b.Size, b.Scale)
	for _, other := range bars {
		longest = max(longest, other.Size)
	}
	return percent(max(b.Size/longest, 0.01))
}

func percent(f float64) string { return strconv.FormatFloat(100*f, 'f', 2, 64) + "%" }

// axisTop returns a round, even number that is at least n.
func axisTop(n int64) int64 {
	for unit := int64(1); ; unit *= 10 {
		for _, factor := range []int64{2, 4, 6, 8, 10} {
			if factor*unit >= n {
				return factor * unit
			}
		}
	}
}

// abbreviate shortens a round number.
func abbreviate(n int64) string {
	switch {
	case n >= 1e6:
		return strconv.FormatInt(n/1e6, 10) + "M"
	case n >= 1e3:
		return strconv.FormatInt(n/1e3, 10) + "k"
	}
	return strconv.FormatInt(n, 10)
}
