package policies

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.starlark.net/starlark"
	"go.starlark.net/starlarkstruct"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

var update = flag.Bool("update", false, "rewrite testdata/vectors.txt, which changes the protocol")

// TestVectors pins every verdict and its cost. A changed line, for example with a newer go.starlark.net, is a protocol
// change, because members with different builds would disagree.
func TestVectors(t *testing.T) {
	var b strings.Builder
	line := func(name, text string, c *ledger.Candidate) {
		p, err := Compile(text)
		if err != nil {
			code, _ := reason.CodeOf(err)
			fmt.Fprintf(&b, "%s: does not compile: %d\n", name, code)
			return
		}
		v, m := p.Measure(c)
		fmt.Fprintf(&b, "%s: %d %q work %d size %d\n", name, v.Code, v.Text, m.Work, m.Size)
	}
	files, err := filepath.Glob("testdata/rules/*.star")
	if err != nil || len(files) == 0 {
		t.Fatalf("no rules: %v", err)
	}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		line(filepath.Base(f), string(text), cell())
		line(filepath.Base(f)+", the largest certificate", string(text), largestCandidate())
	}
	for _, row := range hostile {
		line(row.name, row.text, largestCandidate())
		line(row.name+", a usual certificate", row.text, cell())
	}
	for i, text := range corpus() {
		line(fmt.Sprintf("corpus %d", i), text, cell())
	}
	const path = "testdata/vectors.txt"
	if *update {
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(b.String(), "\n")
	for i, w := range strings.Split(string(want), "\n") {
		if i >= len(got) || got[i] != w {
			t.Fatalf("line %d has changed: %s", i+1, w)
		}
	}
}

// corpus returns texts that use every construct. They seed the fuzz targets.
func corpus() []string {
	return []string{
		body("return True"),
		"X = {\"a\": [1, (2, \"b\")], 3: None}\ndef f(x, y):\n    \"\"\"Doc.\"\"\"\n    return x + y\n\n" +
			body("n = f(1, 2)\nfor k, v in X.items():\n    if k == \"a\" and v[1][0] == 2:\n        n += len(v)\n"+
				"    elif k == 3:\n        continue\n    else:\n        break\nreturn str(n)"),
		body("return [x.upper() for x in c.dns_names if x.find(\"a\") >= 0 for y in c.roles if y not in x][0][:20]"),
		body("x, y = (1, -2)\nx -= y\nx *= 3\nx //= 2\nx %= 5\nreturn str(x) if not (x < y or x >= 3) else \"no\""),
		body("return \",\".join(sorted(c.subject.keys() + c.subject.values()))"),
		body("return str(max([c.key_bits, len(c.serial)])) + str(min([1, 2])) + str(c.not_after - c.not_before - DAY)"),
		body("return True if all([within(n, \"acme-cells.example\") for n in c.dns_names]) and any([c.never_expires, " +
			"c.time > 0]) else c.kind"),
		body("return r\"a\\d\" + \"\\x41\\u00e4\\\"\" + '''q''' + str(0x10 + 0o17 + 0b11) + \"\\101\" # a comment\n" +
			"# another\nreturn True"),
		body("return (\n    \"a\"\n    + \"b\"\n) if [\n    1,\n    2,\n" +
			"][-1] == 2 and not (1, )[0] != 1 else \"c\"; pass"),
		body("return c.serial.lower().removeprefix(\"0\").removesuffix(\"f\") + str(c.serial.count(\"f\")) + " +
			"c.serial.split(\"1\")[0]"),
		body("return c.subject.get(\"O\", \"none\") if c.subject.get(\"OU\") == None and \"O\" in c.subject and " +
			"c.serial.isdigit() != c.serial.startswith((\"0\", \"f\")) else c.subject[\"O\"]"),
		body("x = []\nwhile len(x) < 3:\n    x.append(1 << 40 * len(x))\nreturn \"%d\" % max(x, key = lambda n: n)"),
	}
}

// FuzzRule checks that compiling always ends, and that evaluating a compiled rule is deterministic, stays within the
// limits and gives a code that rules may give.
func FuzzRule(f *testing.F) {
	for _, text := range corpus() {
		f.Add(text, "ACME-1")
	}
	for _, row := range hostile {
		f.Add(row.text, "n")
	}
	if text, err := os.ReadFile("testdata/rules/small-cells.star"); err == nil {
		f.Add(string(text), "ACME-000001")
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		p, err := Compile(text)
		if err != nil {
			if code, ok := reason.CodeOf(err); !ok || code < reason.RuleNotCompiled || code > reason.RuleFailed {
				t.Fatalf("no reason: %v", err)
			}
			return
		}
		c := cell()
		c.DeviceSerial, c.DNSNames = name, append(c.DNSNames, name)
		v, m := p.Measure(c)
		if m.Work > MaxWork || m.Size > MaxSize {
			t.Fatalf("%d work, %d size", m.Work, m.Size)
		}
		if v.Code != reason.Accepted && (v.Code < reason.RuleRefused || v.Code > reason.RuleFailed) ||
			(v.Text == "") != (v.Code == reason.Accepted) {
			t.Fatalf("%+v", v)
		}
		again, err := Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, q := range []*Program{again, p} {
			if w, n := q.Measure(c); w != v || n != m {
				t.Fatalf("%+v after %+v, then %+v after %+v", v, m, w, n)
			}
		}
		sameAsStarlark(t, text, c, v)
	})
}

// sameAsStarlark runs a rule as plain Starlark, without rewriting and with the library's own operators and methods. The
// engine may refuse more, but any verdict that it gives must be the same.
func sameAsStarlark(t *testing.T, text string, c *ledger.Candidate, v ledger.RuleVerdict) {
	t.Helper()
	if v.Code != reason.Accepted && v.Code != reason.RuleRefused {
		return
	}
	if strings.Contains(v.Text, "<") {
		return // plain Starlark prints functions and the certificate's stand-in differently
	}
	if regexp.MustCompile(`sum|sha256|unhex|type|elems|bytes|\bb["']|%-?\d`).MatchString(text) {
		return // the contract language adds these, or defines them differently
	}
	if strings.ContainsFunc(text+c.DeviceSerial, func(r rune) bool { return r > 0x7e }) || strings.Contains(text, `\`) {
		return // upper, lower and isdigit deliberately handle only ASCII
	}
	thread := new(starlark.Thread)
	var answer starlark.Value
	globals, err := starlark.ExecFileOptions(&syntax.FileOptions{While: true}, thread, "rule", text, plain())
	if err == nil {
		answer, err = starlark.Call(thread, globals["admit"], starlark.Tuple{plainCertificate(c)}, nil)
	}
	if err != nil && strings.Contains(err.Error(), "duplicate key") {
		return // in the contract language the last entry applies
	}
	if err != nil || verdictOf(answer) != v {
		t.Fatalf("the engine gives %+v, and plain Starlark %v %v, for\n%s", v, answer, err, text)
	}
}

// plain returns the names that rules have in addition to Starlark's own.
func plain() starlark.StringDict {
	within := func(
		_ *starlark.Thread, _ *starlark.Builtin, args starlark.Tuple, _ []starlark.Tuple,
	) (starlark.Value, error) {
		var name, suffix string
		err := starlark.UnpackPositionalArgs("within", args, nil, 2, &name, &suffix)
		return starlark.Bool(name == suffix || suffix != "" && strings.HasSuffix(name, "."+suffix)), err
	}
	return starlark.StringDict{"DAY": starlark.MakeInt(86_400_000), "within": starlark.NewBuiltin("within", within)}
}

// plainCertificate returns the facts of a candidate for plain Starlark.
func plainCertificate(c *ledger.Candidate) starlark.Value {
	facts := starlark.StringDict{}
	for _, name := range Facts() {
		facts[name] = factOf(c, name)
	}
	return &starlarkstruct.Module{Name: "certificate", Members: facts}
}

// TestTestRulesMatchStarlark runs sameAsStarlark on the rules of the other tests.
func TestTestRulesMatchStarlark(t *testing.T) {
	text, err := os.ReadFile("testdata/rules/small-cells.star")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range append(corpus(), string(text)) {
		sameAsStarlark(t, text, cell(), compile(t, text).Evaluate(cell()))
	}
}
