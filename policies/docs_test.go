package policies

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const page = "../docs/guides/member/rules.md"

func readPage(t *testing.T) string {
	t.Helper()
	raw, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// TestExamples checks that the example rules in docs/guides/member/rules.md compile, give the expected verdicts and are
// cheap to run.
func TestExamples(t *testing.T) {
	text := readPage(t)
	blocks := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(text, -1)
	if len(blocks) < 3 {
		t.Fatalf("%d examples", len(blocks))
	}
	var verdicts []string
	for _, b := range blocks {
		v, m := compile(t, b[1]).Measure(cell())
		if v.Code != reason.Accepted && v.Code != reason.RuleRefused {
			t.Errorf("%s: %s %s", b[1], v.Code, v.Text)
		}
		if m.Work > UsualWork {
			t.Errorf("%s: %d units of work, at most %d", b[1], m.Work, UsualWork)
		}
		verdicts = append(verdicts, v.Text)
	}
	if want := []string{"", "a name outside the home network", ""}; !slices.Equal(verdicts, want) {
		t.Errorf("%q", verdicts)
	}
	small, err := os.ReadFile("testdata/rules/small-cells.star")
	if err != nil || blocks[0][1] != string(small) {
		t.Errorf("the first example is not testdata/rules/small-cells.star (%v)", err)
	}
}

// TestExampleRefuses checks that each check of the example rule refuses something.
func TestExampleRefuses(t *testing.T) {
	text, err := os.ReadFile("testdata/rules/small-cells.star")
	if err != nil {
		t.Fatal(err)
	}
	p := compile(t, string(text))
	const day = 86_400_000
	for _, row := range []struct {
		mutate func(*ledger.Candidate)
		want   string
	}{
		{func(*ledger.Candidate) {}, ""},
		{func(c *ledger.Candidate) { c.KeyKind = "RSA" }, "small cells have keys on P-256 or P-384"},
		{func(c *ledger.Candidate) { c.NeverExpires = true }, "small cells are certified for at most ten years"},
		{func(c *ledger.Candidate) { c.NotAfter = int64(c.Time) + 3653*day + 1 },
			"small cells are certified for at most ten years"},
		{func(c *ledger.Candidate) { c.NotAfter = int64(c.Time) + 3653*day }, ""},
		{func(c *ledger.Candidate) { c.NotBefore = int64(c.Time) + day + 1 },
			"not valid before tomorrow: set the clock of the line"},
		{func(c *ledger.Candidate) { c.DeviceSerial = "ACM" }, "the serial begins with none of the plants' prefixes"},
		{func(c *ledger.Candidate) { c.DNSNames = nil }, "one to four names"},
		{func(c *ledger.Candidate) { c.DNSNames = make([]string, 5) }, "one to four names"},
		{func(c *ledger.Candidate) { c.DNSNames[1] = "x.other.example" },
			"x.other.example is not below acme-cells.example"},
		{func(c *ledger.Candidate) { c.ExtendedKeyUsage[0] = "iKEIntermediate" },
			"an extended key usage that small cells do not have"},
	} {
		c := cell()
		row.mutate(c)
		if v := p.Evaluate(c); v.Text != row.want {
			t.Errorf("%s %q, want %q", v.Code, v.Text, row.want)
		}
	}
}
