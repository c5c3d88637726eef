package policies

import (
	"strconv"
	"strings"
	"testing"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// cell returns a candidate in the small-cell profile.
func cell() *ledger.Candidate {
	const now, day = 1_790_000_000_000, 86_400_000
	return &ledger.Candidate{
		Kind:           "publish",
		Time:           now,
		Profile:        "small-cell",
		Organisation:   "acme-cells",
		OrganisationID: strings.Repeat("0a", 16),
		Roles:          []string{"vendor"},
		Endorser:       strings.Repeat("0b", 32),
		Namespaces:     []string{"serial:ACME-", "dns:acme-cells.example"},
		NameEvidence:   "line-key",
		Possession:     "self-signature",
		Protection:     "unknown",
		Subject: []ledger.Attribute{
			{Type: "serialNumber", Value: "ACME-000001"},
			{Type: "O", Value: "Acme Cells"},
		},
		Serial:           "01ff",
		DeviceSerial:     "ACME-000001",
		DNSNames:         []string{"acme-000001.acme-cells.example", "cell1.acme-cells.example"},
		KeyKind:          "P-256",
		KeyBits:          256,
		Signature:        "ECDSA with SHA-256",
		NotBefore:        now - day,
		NotAfter:         now + 3650*day,
		KeyUsage:         []string{"digitalSignature"},
		ExtendedKeyUsage: []string{"clientAuth", "serverAuth"},
		Extensions:       []string{"2.5.29.15", "2.5.29.17"},
	}
}

// body returns a rule whose admit function has the given statements.
func body(lines string) string {
	return "def admit(c):\n    " + strings.ReplaceAll(strings.TrimSpace(lines), "\n", "\n    ") + "\n"
}

func compile(t testing.TB, text string) *Program {
	t.Helper()
	p, err := Compile(text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	return p
}

// expressions returns true expressions that use the operators and functions that rules usually need.
func expressions() []string {
	return []string{
		`1 + 2 * 3 == 7 and 7 // 2 == 3 and -7 // 2 == -4 and -7 % 3 == 2 and 7 % -3 == -2 and 1 - 2 == -1`,
		`9223372036854775807 + 0 == 9223372036854775807 and -9223372036854775807 - 1 < 0`,
		`-3037000500 * 3037000499 < 0 and -(-5) == 5 and 0 * -5 == 0`,
		`"a" + "b" == "ab" and ["a"] + ["b"] == ["a", "b"] and ("a",) + ("b",) == ("a", "b")`,
		`[x for x in [1, 2, 3] if x != 2] == [1, 3]`,
		`[x + y for x in [1, 2] for y in [10, 20] if x + y != 21] == [11, 12, 22]`,
		`[[x] for x in [1, 2]] == [[1], [2]]`,
		`"a" in ["a"] and "a" in ("a", "b") and "b" not in ["a"] and "bc" in "abcd" and "k" in {"k": 1}`,
		`c.profile in c.namespaces + ["small-cell"] and "x" not in c.dns_names`,
		`[1, 2, 3][1] == 2 and [1, 2][-1] == 2 and {"a": 5}["a"] == 5 and (4, 5)[0] == 4`,
		`"abcdef"[1:3] == "bc" and "abc"[:-1] == "ab" and "abc"[5:] == "" and [1, 2, 3][1:] == [2, 3] and (1, ` +
			`2)[:1] == (1,) and "abc"[2:1] == ""`,
		`len("abc") == 3 and len([1]) == 1 and len({"a": 1}) == 1 and len(()) == 0`,
		`any([False, True]) and not any([]) and all([]) and not all([1, 0])`,
		`min([3, 1, 2]) == 1 and max(["a", "b"]) == "b" and sorted(["b", "a"]) == ["a", "b"]`,
		`str(-12) == "-12" and str("a") == "a"`,
		`"abc".startswith("ab") and "abc".endswith("bc") and "abc".endswith(("x", ` +
			`"c")) and not "abc".startswith(("b",))`,
		`"abc".removeprefix("a") == "bc" and "abc".removesuffix("c") == "ab" and "abcb".find("b") == 1 and ` +
			`"abcb".count("b") == 2 and "a".find("z") == -1`,
		`"a.b".split(".") == ["a", "b"] and ".".join(["a", "b"]) == "a.b" and "".join([]) == ""`,
		`"aÄZ".lower() == "aÄz" and "aäz".upper() == "AäZ" and "012".isdigit() and not "".isdigit() and not ` +
			`"1x".isdigit()`,
		`{"a": 1}.get("a") == 1 and {"a": 1}.get("b") == None and {"a": 1}.get("b", 2) == 2`,
		`{"b": 1, "a": 2}.keys() == ["b", "a"] and {"b": 1}.values() == [1] and {"b": 1}.items() == [("b", 1)]`,
		`within("x.acme.example", "acme.example") and within("acme.example", ` +
			`"acme.example") and not within("xacme.example", "acme.example") and not within("a.", "")`,
		`(1 if True else 2) == 1 and (1, 2) == (1, 2) and (1, 2) != (1, 3) and "a" < "b" and 2 >= 2 and not (3 < 2)`,
		`{"a": ["x", "y"]}["a"][1] == "y"`,
		`[c.roles, c.roles][1] == ["vendor"] and [1] < [2] and "abc"[0] == "a" and "abc".count("") == 4`,
		`9223372036854775807 + 1 == 1 << 63 and "%s-%d" % ("a", 1) == "a-1" and "ab" * 2 == "abab"`,
		`{x: -x for x in range(3)}[2] == -2 and sorted([1, 2], key = lambda x: -x) == [1, 2][::-1]`,
		`DAY == 24 * 60 * 60 * 1000`,
	}
}

// TestExpressions evaluates each expression as a rule.
func TestExpressions(t *testing.T) {
	for _, e := range expressions() {
		if v := compile(t, body("return "+e)).Evaluate(cell()); v.Code != reason.Accepted {
			t.Errorf("%s: %s %s", e, v.Code, v.Text)
		}
	}
}

// TestSameAsStarlark evaluates the expressions as plain Starlark, with the library's own operators and methods, to
// check that rules have the same meaning.
func TestSameAsStarlark(t *testing.T) {
	env := plain()
	env["c"] = plainCertificate(cell())
	thread := &starlark.Thread{}
	for _, e := range expressions() {
		if strings.Contains(e, `"aÄZ".lower()`) {
			continue // upper and lower deliberately handle only ASCII
		}
		v, err := starlark.EvalOptions(&syntax.FileOptions{}, thread, "expression", e, env)
		if err != nil || v != starlark.True {
			t.Errorf("%s: %v %v", e, v, err)
		}
	}
}

// TestStatements runs complete rules.
func TestStatements(t *testing.T) {
	for _, row := range []struct{ text, want string }{
		{"def admit(c):\n    return True\n", ""},
		{"\"\"\"A title.\n\nMore.\n\"\"\"\nLIMIT = 3\ndef many(n):\n    return n > LIMIT\n\ndef admit(c):\n" +
			"    if many(len(c.dns_names)):\n        return \"many\"\n    elif many(5):\n" +
			"        return \"no: \" + str(LIMIT)\n    else:\n        return True\n", "no: 3"},
		{body("n = 0\nfor name in c.dns_names:\n    n += 1\n    if n == 2:\n        break\n" +
			"    continue\nreturn str(n)"), "2"},
		{body("a, b = (1, 2)\na *= 5\na -= 1\na //= 2\na %= 3\nreturn str(a + b)"), "4"}, // 4//2 = 2, 2 % 3 = 2
		{body("for k, v in {\"a\": \"b\"}.items():\n    return k + v\nreturn True"), "ab"},
		{body("\"\"\"A docstring.\"\"\"\npass\nreturn \"no\""), "no"},
		{body("x = \"中文也行\"\nreturn x"), "中文也行"},
	} {
		v := compile(t, row.text).Evaluate(cell())
		if want := row.want; v.Text != want || (v.Code == reason.Accepted) != (want == "") {
			t.Errorf("%s\n%s %q, want %q", row.text, v.Code, v.Text, want)
		}
	}
	if got := compile(t, "\"\"\"\n  A title.\n\nMore.\"\"\"\n"+body("return True")).Title(); got != "A title." {
		t.Errorf("title %q", got)
	}
}

// TestEvaluationsAreIndependent checks that a rule sees nothing of the previous certificate.
func TestEvaluationsAreIndependent(t *testing.T) {
	p := compile(t, body("return str(c.time) + c.dns_names[0] + c.subject[\"serialNumber\"]"))
	for _, name := range []string{"a", "b", "c"} {
		c := cell()
		c.Time, c.DNSNames, c.Subject = ledger.Millis(name[0]), []string{name},
			[]ledger.Attribute{{Type: "serialNumber", Value: name}}
		if v := p.Evaluate(c); v.Text != strconv.Itoa(int(name[0]))+name+name {
			t.Errorf("of %s: %+v", name, v)
		}
	}
}

// TestRefusedTexts checks that each unsupported construct is refused at compile time, with its line.
func TestRefusedTexts(t *testing.T) {
	const top = "def admit(c):\n    return True\n"
	for _, row := range []struct{ name, text, says string }{
		{"nothing", "", "the rule has 0 bytes"},
		{"too long", top + strings.Repeat("#", MaxText), "it must have 1 to"},
		{"not UTF-8", top + "# \xff", "not UTF-8"},
		{"tab", "def admit(c):\n\treturn True\n", "line 2: character U+0009"},
		{"carriage return", "def admit(c):\r\n    return True\r\n", "line 1: character U+000D"},
		{"a bidirectional override", top + "# \u202e", "U+202E"},
		{"zero width", top + "# \u200b", "U+200B"},
		{"no admit", "X = 1\n", "must define a function admit"},
		{"admit of two", "def admit(a, b):\n    return True\n", "with one parameter"},
		{"admit is not a function", "admit = 1\n", "must define a function admit"},
		{"syntax", "def admit(c)\n    return True\n", "line 2: got newline"},
		{"load", "load(\"x\", \"y\")\n" + top, "line 1: a rule cannot load"},
		{"for at the top", "for x in [1]:\n    pass\n" + top, "not within a function"},
		{"constant twice", "X = 1\nX = 2\n" + top, "reassign"},
		{"augmented constant", "X = 1\nX += 2\n" + top, "reassign"},
		{"redefined constant", "True = 0\n" + top, "True is a built-in name"},
		{"redefined function", "def within(a, b):\n    return True\n" + top, "within is a built-in name"},
		{"built-in as a parameter", "f = lambda len=1: len\n" + top, "len is a built-in name"},
		{"built-in in a loop", body("return [x for (x, len) in []] == []"), "len is a built-in name"},
		{"float", body("return 1.5 > 1"), "no floats"},
		{"division", body("return 1 / 2 == 1"), "no floats"},
		{"getattr", body("return getattr(c, \"serial\")"), "undefined: getattr"},
		{"hidden by a local name", "def f():\n    dir = 1\n    return dir\n" + body("return dir(c)"), "undefined: dir"},
		{"unknown name", body("return y"), "undefined: y"},
		{"unknown fact", body("return c.secret"), "line 2: a certificate has no field secret"},
		{"letters that look alike", body("с = 1\nreturn True"), "U+0441"}, // Cyrillic
		{"a name with an accent", body("é = 1\nreturn True"), "a name has at most"},
		{"deep comprehensions", "X = " + strings.Repeat("[", 9) + "1" + strings.Repeat(" for x in []]", 9) + "\n" + top,
			"nested more than 8"},
		{"deep", body("return " + strings.Repeat("(", 210) + "1" + strings.Repeat(")", 210)), "nest"},
		{"very deep", body("return " + strings.Repeat("(", 7000) + "1" + strings.Repeat(")", 7000)), "nest"},
		{"deep not", body("return " + strings.Repeat("not ", 3900) + "1"), "nest"},
		{"deep minus", body("return " + strings.Repeat("-", 15000) + "1"), "nest"},
		{"deep dots", body("return c" + strings.Repeat(".serial", 2200)), "nested more than 200"},
		{"deep sum", body("return 1" + strings.Repeat("+1", 7900)), "nested more than 200"},
		{"too many branches", manyElifs(500), "nested more than 200"},
		{"the clock", body("return now()"), "undefined: now"},
		{"the state", body("return state.get(\"a\")"), "undefined: state"},
		{"admit of any number", "def admit(*c):\n    return True\n", "with one parameter"},
		{"control character in the title", `"a\x1b[2K"` + "\n" + top, "invisible character"},
		{"string of a surrogate", body(`return "\ud800"`), "line 2"},
	} {
		_, err := Compile(row.text)
		if code, _ := reason.CodeOf(err); code != reason.RuleNotCompiled || !strings.Contains(err.Error(), row.says) {
			t.Errorf("%s: %v, want a refusal that says %q", row.name, err, row.says)
		}
	}
}

func manyElifs(n int) string {
	return body("if False:\n    pass\n" + strings.Repeat("elif False:\n    pass\n", n) + "else:\n    return \"last\"")
}

// TestManyElifs checks that a long chain of elif branches fits within the limit on nesting.
func TestManyElifs(t *testing.T) {
	v := compile(t, manyElifs(190)).Evaluate(cell())
	if v.Text != "last" {
		t.Errorf("%+v", v)
	}
}

// TestFailures checks that a rule that fails refuses the certificate, with the code and the line of the failure.
func TestFailures(t *testing.T) {
	for _, row := range []struct {
		lines string
		code  reason.Code
		says  string
	}{
		{`return None`, reason.RuleResult, "admit returned NoneType"},
		{`pass`, reason.RuleResult, "admit returned NoneType"},
		{`return False`, reason.RuleResult, "admit returned bool"},
		{`return 1`, reason.RuleResult, "admit returned int"},
		{`return c`, reason.RuleResult, "admit returned certificate"},
		{`return ""`, reason.RuleResult, "message of 0 bytes"},
		{`return "two\nlines"`, reason.RuleResult, "on one line"},
		{`return "ä"[:1]`, reason.RuleResult, "UTF-8"},
		{`return ".".join([c.serial for x in "` + strings.Repeat(" ", 60) + `".split(" ")])`, reason.RuleResult,
			"message of 304 bytes"},
		{`return [1][1]`, reason.RuleFailed, "line 2: list index 1 out of range"},
		{`return {"a": 1}["b"]`, reason.RuleFailed, `line 2: key "b" not in dict`},
		{`return {"a": 1}[[1]]`, reason.RuleFailed, "a dict's key must be"},
		{`return 1 // 0`, reason.RuleFailed, "division by zero"},
		{`return 1 % 0`, reason.RuleFailed, "modulo by zero"},
		{`return "a" * 1000000000`, reason.RuleSizeLimit, "bytes of strings and lists"},
		{`return [1] * 1000000000`, reason.RuleSizeLimit, "bytes of strings and lists"},
		{`return admit(c)`, reason.RuleFailed, "called recursively"},
		{`return len()`, reason.RuleFailed, "want 1"},
		{`return "\x07"`, reason.RuleResult, "on one line"},
		{`fail("a\x1bb")`, reason.RuleFailed, "line 2: a\ufffdb"},
		{`c.dns_names.clear()`, reason.RuleFailed, "frozen"},
		{`c.subject["O"] = ""`, reason.RuleFailed, "frozen"},
		{`return "a" + 1`, reason.RuleFailed, "unknown binary op: string + int"},
		{`return "a" < 1`, reason.RuleFailed, "cannot order"},
		{`return c.serial.serial`, reason.RuleFailed, "string has no attribute serial"},
		{`return c.keys()`, reason.RuleFailed, "a certificate has no field keys"},
		{`return len(1)`, reason.RuleFailed, "int has no len"},
		{`return c.dns_names.lower()`, reason.RuleFailed, "list has no attribute lower"},
		{`return min([])`, reason.RuleFailed, "an empty sequence"},
		{`return sorted([1, "a"])`, reason.RuleFailed, "cannot order"},
		{`return "abc".split("")`, reason.RuleFailed, "empty separator"},
		{"a, b = [1]\nreturn True", reason.RuleFailed, "too few values"},
		{"for x in 5:\n    pass\nreturn True", reason.RuleFailed, "not iterable"},
		{"for x in c.serial:\n    pass\nreturn True", reason.RuleFailed, "not iterable"},
		{"if False:\n    x = 1\nreturn x", reason.RuleFailed, "referenced before assignment"},
	} {
		v := compile(t, body(row.lines)).Evaluate(cell())
		if v.Code != row.code || !strings.Contains(v.Text, row.says) {
			t.Errorf("%s: %s %q, want %s %q", row.lines, v.Code, v.Text, row.code, row.says)
		}
	}
}

// TestUniverseIsUnreachable checks that a rule cannot reach the Starlark library's own functions, which are not
// metered. That includes any that a new version of the library adds.
func TestUniverseIsUnreachable(t *testing.T) {
	for name, value := range starlark.Universe {
		if _, ok := value.(*starlark.Builtin); !ok {
			continue
		}
		p, err := Compile(body("return type(" + name + ")"))
		if err == nil && p.Evaluate(cell()).Text != "function" {
			t.Errorf("a rule can call the library's %s", name)
		}
	}
}

// TestNoStateBetweenCertificates tries each place in which a rule could keep a mutable value.
func TestNoStateBetweenCertificates(t *testing.T) {
	const closure = "def make():\n    seen = []\n    return lambda c: seen.append(1)\n"
	for name, text := range map[string]string{
		"list":          "X = []\n" + body("X.append(1)"),
		"alias":         "X = []\n" + body("x = X\nx += [1]"),
		"dict":          "X = {}\n" + body("X[1] = 1"),
		"nested value":  "X = ({1: [[]]},)\n" + body("X[0][1][0].append(1)"),
		"bound method":  "add = [].append\n" + body("add(1)"),
		"default value": "def f(seen = []):\n    seen.append(1)\n" + body("f()"),
		"closure":       closure + "admit = make()\n",
	} {
		if v := compile(t, text).Evaluate(cell()); v.Code != reason.RuleFailed || !strings.Contains(v.Text, "frozen") {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// TestFactsAreNotMethods checks that no certificate field has the name of one of Starlark's methods.
func TestFactsAreNotMethods(t *testing.T) {
	full := cell()
	for _, name := range Facts() {
		if v := factOf(full, name); v == nil {
			t.Errorf("%s is not a fact", name)
		}
		for _, v := range []starlark.HasAttrs{
			starlark.String(""), starlark.Bytes(""), new(starlark.List), new(starlark.Dict), new(starlark.Set),
		} {
			if m, err := v.Attr(name); m != nil || err != nil {
				t.Errorf("%s is a method of %T", name, v)
			}
		}
	}
	if factOf(full, "secret") != nil {
		t.Error("an unknown fact has a value")
	}
}

// TestFrozen checks that a rule can change neither its input nor its constants, so that concurrent evaluations can
// share it.
func TestFrozen(t *testing.T) {
	p := compile(t, "X = [1, 2]\nD = {\"a\": [1]}\n"+body("if len(X + [3]) != 3 or len(X) != 2 or D[\"a\"] != [1]:\n"+
		"    return \"changed\"\nreturn True"))
	done := make(chan ledger.RuleVerdict)
	for range 8 {
		go func() { done <- p.Evaluate(cell()) }()
	}
	for range 8 {
		if v := <-done; v.Code != reason.Accepted {
			t.Errorf("%+v", v)
		}
	}
}
