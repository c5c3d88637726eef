package watermark

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func scheme(seed int) Scheme {
	return Scheme{Key: fmt.Appendf(nil, "%032d", seed), Columns: []Column{{"level", "1"}, {"celsius", "0.05"}}}
}

func readings(n int) string {
	text := []byte("id,site,level,celsius\n")
	for i := range n {
		text = fmt.Appendf(text, "%d,s%d,%d,%.2f\n", i, i%7, i*7%300, float64(i%90-45)/100)
	}
	return string(text)
}

func marked(t testing.TB, s Scheme, table, recipient string) string {
	var out strings.Builder
	testkit.Check(t, s.Mark(&out, strings.NewReader(table), recipient))
	return out.String()
}

func detect(t testing.TB, s Scheme, table, leak string) *Evidence {
	e, err := s.Detect(strings.NewReader(table), strings.NewReader(leak))
	testkit.Check(t, err)
	return e
}

func lines(table string) []string { return strings.Split(strings.TrimSpace(table), "\n") }

// shuffledHalf returns a random half of a table's rows in a random order.
func shuffledHalf(random *rand.Rand, table string) string {
	all := lines(table)
	rows := all[1:]
	random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	return strings.Join(all[:1+len(rows)/2], "\n")
}

func TestAValueChangesByItsToleranceOrNotAtAll(t *testing.T) {
	for _, test := range []struct{ value, tolerance, zero, one string }{
		{"22", "1", "22", "23"},
		{"0", "1", "0", "1"},
		{"-1", "1", "-2", "-1"},
		{"017", "5", "12", "017"},
		{"251643.0", "1", "251642.0", "251643.0"},
		{"-37.808253674139955", "0.00001", "-37.808253674139955", "-37.808243674139955"},
	} {
		c := markedColumn{tolerance: parseDecimal(test.tolerance)}
		if zero, one := c.withBit(test.value, 0), c.withBit(test.value, 1); zero != test.zero || one != test.one {
			t.Errorf("%s by %s: got %s and %s", test.value, test.tolerance, zero, one)
		}
	}
}

func TestACopyDiffersOnlyInTheListedColumns(t *testing.T) {
	const unmarkable = "x,s1,NA,1.5\n"
	table := readings(MinRows) + unmarkable
	ours := marked(t, scheme(1), table, "op-two")
	if ours != marked(t, scheme(1), table, "op-two") || ours == marked(t, scheme(1), table, "bank") ||
		ours == marked(t, scheme(2), table, "op-two") || !strings.HasSuffix(ours, unmarkable) {
		t.Error("a copy must depend on the key and the recipient alone, and keep what cannot be marked")
	}
	for i, line := range lines(ours) {
		got, want := strings.Split(line, ","), strings.Split(lines(table)[i], ",")
		if !slices.Equal(got[:2], want[:2]) || got[2] != want[2] && got[3] != want[3] {
			t.Errorf("%q became %q", want, got)
		}
	}
}

func TestCheck(t *testing.T) {
	for _, test := range []struct {
		table   string
		columns []Column
		want    string
	}{
		{readings(MinRows), []Column{{"Level", "1"}}, "<nil>"},
		{readings(MinRows - 1), []Column{{"level", "1"}}, "has 199 markable rows"},
		{readings(MinRows) + "0,s0,5,-0.45\n", []Column{{"level", "1"}}, "has 199 markable rows"},
		{readings(MinRows), []Column{{"level", "0.1"}}, "has 0 markable rows"},
		{readings(MinRows), []Column{{"site", "1"}}, "has 0 markable rows"},
		{readings(MinRows), []Column{{"depth", "1"}}, `no column "depth"`},
		{readings(MinRows), []Column{{"level", "0"}}, `tolerance "0"`},
		{readings(MinRows), []Column{{"level", "1e3"}}, `tolerance "1e3"`},
		{readings(MinRows), []Column{{"level", "1"}, {"level", "2"}}, `"level" is listed twice`},
	} {
		err := Scheme{Columns: test.columns}.Check(strings.NewReader(test.table))
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%v: got %v, want %s", test.columns, err, test.want)
		}
	}
}

func TestHalfOfTheSmallestTableIsTraced(t *testing.T) {
	random, table := rand.New(rand.NewPCG(1, 2)), readings(MinRows)
	for seed := range 300 {
		s := scheme(seed)
		e := detect(t, s, table, shuffledHalf(random, marked(t, s, table, "op-two")))
		if e.Rows != MinRows/2 || !e.Score("op-two").Match || e.Score("bank").Match {
			t.Errorf("key %d: %d rows, %+v and %+v", seed, e.Rows, e.Score("op-two"), e.Score("bank"))
		}
	}
}

func TestEditedLeaks(t *testing.T) {
	s, table := scheme(1), readings(2000)
	ours := lines(marked(t, s, table, "op-two"))
	for _, test := range []struct {
		name string
		edit func(i int, fields []string) []string
		want bool
	}{
		{"columns reordered and dropped", func(_ int, f []string) []string { return []string{f[2], f[0]} }, true},
		{"every fifth row overwritten", func(i int, f []string) []string {
			if i%5 == 1 {
				f[2], f[3] = "0", "0"
			}
			return f
		}, true},
		{"numbers written in another way", func(i int, f []string) []string {
			if i > 0 {
				f[0] = "0" + f[0] + ".0"
			}
			return f
		}, true},
		{"the identifying column dropped", func(_ int, f []string) []string { return f[1:] }, false},
		{"the marked columns dropped", func(_ int, f []string) []string { return f[:2] }, false},
		{"the original", func(i int, _ []string) []string { return []string{lines(table)[i]} }, false},
	} {
		var leak strings.Builder
		for i, line := range ours {
			fmt.Fprintln(&leak, strings.Join(test.edit(i, strings.Split(line, ",")), ","))
		}
		if got := detect(t, s, table, leak.String()).Score("op-two"); got.Match != test.want {
			t.Errorf("%s: got %+v", test.name, got)
		}
	}
}

func TestChangesAsSmallAsTheTolerance(t *testing.T) {
	s, table := Scheme{Key: scheme(1).Key, Columns: []Column{{"level", "1"}}}, readings(2000)
	ours, random := lines(marked(t, s, table, "op-two")), rand.New(rand.NewPCG(7, 8))
	for _, test := range []struct {
		name string
		edit func(level int) int
		want bool
	}{
		{"plus 1", func(n int) int { return n + 1 }, true},
		{"plus 2", func(n int) int { return n + 2 }, true},
		{"plus -1, 0 or 1", func(n int) int { return n + random.IntN(3) - 1 }, true},
		{"plus 0 or 1", func(n int) int { return n + random.IntN(2) }, false},
		{"rounded to an even number", func(n int) int { return n &^ 1 }, false},
	} {
		leak := []string{ours[0]}
		for _, line := range ours[1:] {
			fields := strings.Split(line, ",")
			fields[2] = strconv.Itoa(test.edit(testkit.Must(strconv.Atoi(fields[2]))))
			leak = append(leak, strings.Join(fields, ","))
		}
		e := detect(t, s, table, strings.Join(leak, "\n"))
		if e.Score("op-two").Match != test.want || e.Score("bank").Match {
			t.Errorf("%s: got %+v and %+v", test.name, e.Score("op-two"), e.Score("bank"))
		}
	}
}

func TestAMatchNeeds31Bits(t *testing.T) {
	s := scheme(1)
	for _, value := range []uint64{s.fingerprint("op-two"), ^s.fingerprint("op-two")} {
		for bits, want := range map[int]bool{0: false, 30: false, 31: true} {
			e := Evidence{scheme: s, known: 1<<bits - 1, value: value}
			if got := e.Score("op-two"); got.Match != want || got.Conclusive() != want {
				t.Errorf("%d bits: got %+v", bits, got)
			}
		}
	}
}

// TestFalseMatches measures how often an innocent recipient's fingerprint agrees with a leak. FalseMatchRate is too
// small to observe, so the test also checks the formula behind it at levels that do occur.
func TestFalseMatches(t *testing.T) {
	const innocents = 1_000_000
	s, table := scheme(1), readings(MinRows)
	e := detect(t, s, table, shuffledHalf(rand.New(rand.NewPCG(3, 4)), marked(t, s, table, "op-two")))
	var exactly [fingerprintBits + 1]int // by the number of bits that agree, or that differ if those are more
	var chance [fingerprintBits + 1]float64
	for i := range innocents {
		score := e.Score(fmt.Sprint("innocent-", i))
		if score.Match {
			t.Errorf("recipient %d matches: %+v", i, score)
		}
		most := max(score.Agreeing, score.Recovered-score.Agreeing)
		exactly[most]++
		chance[most] = score.Chance
	}
	observed := 0
	for agreeing := fingerprintBits; agreeing >= 0; agreeing-- {
		observed += exactly[agreeing]
		expected := chance[agreeing] * innocents
		if exactly[agreeing] > 0 && math.Abs(float64(observed)-expected) > 4*math.Sqrt(expected)+1 {
			t.Errorf("%d recipients agree or differ in %d bits or more, want about %.1f", observed, agreeing, expected)
		}
	}
}

func TestPublishedSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for _, test := range []struct{ scenario, file, column string }{
		{"iot", "beijing-pm25.csv", "PM2.5"},
		{"cloud", "traffic.csv", "value"},
	} {
		table := string(scenariotest.Sample(t, test.scenario, test.file))
		s := Scheme{Key: scheme(1).Key, Columns: []Column{{test.column, "1"}}}
		testkit.Check(t, s.Check(strings.NewReader(table)))
		e := detect(t, s, table, shuffledHalf(random, marked(t, s, table, "op-two")))
		if !e.Score("op-two").Match || e.Score("bank").Match {
			t.Errorf("%s: got %+v and %+v", test.file, e.Score("op-two"), e.Score("bank"))
		}
	}
	bays := scenariotest.Sample(t, "mec", "sensors_T11-18.csv")
	err := Scheme{Columns: []Column{{"lat", "0.00001"}}}.Check(bytes.NewReader(bays))
	if !strings.Contains(fmt.Sprint(err), "has 100 markable rows") {
		t.Errorf("a table of 100 parking bays: %v", err)
	}
}

func FuzzTables(f *testing.F) {
	f.Add(readings(3), "level,id\n-0.5,1\n")
	f.Fuzz(func(t *testing.T, table, leak string) {
		s := scheme(1)
		s.Check(strings.NewReader(table))
		s.Detect(strings.NewReader(table), strings.NewReader(leak))
		s.Mark(new(bytes.Buffer), strings.NewReader(table), "op-two")
	})
}
