package contract

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
)

var testRuntime = New()

// deploy returns a ledger with the contract "c", and a call of its command "f".
func deploy(t testing.TB, source string) (*contracttest.Ledger, contracttest.Call) {
	t.Helper()
	code, err := testRuntime.Load([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	return deployCode(t, code)
}

func deployCode(t testing.TB, code contract.Contract) (*contracttest.Ledger, contracttest.Call) {
	l := contracttest.New()
	if err := l.Deploy("c", code, nil); err != nil {
		t.Error(err)
	}
	return l, contracttest.Call{Contract: "c", Command: "f", Signers: []contracttest.Key{l.NewServiceKey("op")}}
}

// commandWith returns a contract whose command f has this body.
func commandWith(body string) string {
	return "def f():\n  " + strings.ReplaceAll(body, "\n", "\n  ") + "\ncommand(f)\n"
}

func readFile(t testing.TB, name string) []byte {
	data, err := os.ReadFile(filepath.FromSlash(name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestRunTestsReportsFailures(t *testing.T) {
	const head = "def f(n):\n  require(n != 1, 7, 'one')\n  return 1 // n\ncommand(f, n = int)"
	for body, want := range map[string]string{
		"t.equal([1], [2])":           "x_test.star:2: got [1], want [2]",
		"t.true(0, 'no')":             "x_test.star:2: no",
		"t.call('f', n = 0)":          "x.star:3: floored division by zero\n  called from x_test.star:2",
		"t.call('f', n = 1)":          "x_test.star:2: f: refused with code 7: one",
		"t.refused(8, 'f', n = 1)":    "x_test.star:2: f: refused with code 7: one; want code 8",
		"t.refused(7, 'f', n = 2)":    "x_test.star:2: f succeeded, want a refusal with code 7",
		"t.fails('zero', 'f', n = 2)": `x_test.star:2: f succeeded, want an error with "zero"`,
		"f(0, 0)": "x.star:1: function f accepts 1 positional argument (2 given)\n" +
			"  called from x_test.star:2",
	} {
		results, err := RunTests("x.star", []byte(head), []byte("def test_it(t):\n  "+body))
		if err != nil || results[0].Failure != want {
			t.Errorf("%s: got %+v, %v; want %q", body, results, err, want)
		}
	}
}

func TestLoadRejects(t *testing.T) {
	for source, want := range map[string]string{
		"x = (":                               "line 1: got end of file",
		"\nx = float(1)":                      "line 2: undefined: float",
		"x = getattr('', 'join')":             "undefined: getattr",
		"x = 1.5":                             "no floats",
		"x = 1 / 2":                           "no floats",
		"x = dict(**{})":                      "** is not available",
		"x = 1" + strings.Repeat("+1", 30000): "nested more than",
		strings.Repeat("#", contract.MaxSource+1):    "larger than",
		"load('os', 'x')":                            `only "lib.star"`,
		"x = now()":                                  "only while a command or query runs",
		"def f(a): pass\ncommand(f)":                 "line 2: the argument a of f has no type",
		"def f(): pass\ncommand(f, a = int)":         "f has no parameter a",
		"def f(a): pass\ncommand(f, a = len)":        "the type of a must be",
		"def f(): pass\ncommand(f)\nquery(f)":        "declared twice",
		"x = [i for i in range(1 << 40)]":            "work limit",
		"x = " + strings.Repeat("lambda: ", 9) + "0": "nested more than 8",
		"t = []\nt.append(t)\nparameters(a = t)":     "too deeply nested",

		"x = 1\n# a comment\ry = 2": "line 2: character U+000D",
		"x = '\u0430dmin'":          "line 1: character U+0430",

		"def f():\n def g(): return g\n return g\nx = f()":                      "contains itself",
		"def f():\n x = 0\n for _ in range(30): x = (x, x)\n return x\nx = f()": "work limit",
	} {
		if _, err := testRuntime.Load([]byte(source)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", source, err, want)
		}
	}
}

func TestDeclaration(t *testing.T) {
	code, err := testRuntime.Load([]byte(`"""A contract."""
P = parameters(cap = int)
def f(a, b = []):
    """Does it.

    More.
    """
command("pass", f, b = [bytes], a = {"x": optional(any)})
paged_query("all", lambda: [])
`))
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"doc":"A contract.","parameters":[{"name":"cap","type":{"kind":"int"}}],` +
		`"commands":[{"name":"pass",` +
		`"doc":"Does it.\n\nMore.","arguments":[{"name":"a","type":{"kind":"record","fields":[{"name":"x",` +
		`"type":{"kind":"any"},` +
		`"optional":true}]}},{"name":"b","type":{"kind":"list","elem":{"kind":"bytes"}},"optional":true}]}],` +
		`"queries":[{"name":"all","paged":true}]}`
	if got, _ := json.Marshal(code.Declaration()); string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestFailedCallsChangeNothing(t *testing.T) {
	const globals = "LIST = [1]\nDICT = {'a': []}\ndef default(x = []): x.append(1)\n"
	for body, want := range map[string]string{
		"refuse(9, 'no')":                            "refused with code 9: no",
		"refuse(0, 'no')":                            "between 1 and 255",
		"return {}['x']":                             `line 7: key "x" not in dict`,
		"f()":                                        "called recursively",
		"LIST.append(1)":                             "frozen",
		"DICT['b'] = 1":                              "frozen",
		"DICT['a'] += [1]":                           "frozen",
		"default()":                                  "frozen",
		"d = {1: 1}\nfor k in d: d[2] = 2":           "during iteration",
		"state.scan('')":                             "only in a query",
		"command(f)":                                 "only at the top level",
		"state.put('k', {1: 2})":                     "string keys",
		"state.put('k', 'é'[:1])":                    "UTF-8",
		"state.put('k' * 129, 1)":                    "128 bytes",
		"state.put('k', 'x' * 17000)":                "at most 16384",
		"for i in range(32): state.put(str(i), i)":   "at most 32 keys",
		"for i in range(8): emit('e')":               "at most 8 events",
		"return 'x' * 1024":                          "at most 1024",
		"x = []\nx.append(x)\nstate.put('k', x)":     "contains itself",
		"x = {}\nx[0] = x\nreturn x == x and str(x)": "contains itself",
	} {
		l, call := deploy(t, globals+commandWith("state.put('k', 1)\nemit('e')\n"+body))
		if _, err := l.Call(call); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", body, err, want)
		}
		if l.Get("c", "k") != nil || len(l.Events) > 0 {
			t.Errorf("%q left a write or an event behind", body)
		}
	}
}

func TestBadCalls(t *testing.T) {
	l, call := deploy(t, Example)
	for command, want := range map[string]error{"book": contract.ErrBadArguments, "free": contract.ErrUnknownFunction,
		"current_booking": contract.ErrUnknownFunction, "test_book": contract.ErrUnknownFunction} {
		call.Command = command
		if _, err := l.Call(call); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", command, err, want)
		}
	}
	l, _ = deploy(t, "def q(): state.put('k', 1)\nquery(q)")
	if _, err := l.Query("c", "q", nil, contract.Page{}); !errors.Is(err, contract.ErrFailed) {
		t.Errorf("a query that writes: got %v", err)
	}
}

// TestWorkIsFixed pins the cost of a call, which every member must compute alike. The calls share one program.
func TestWorkIsFixed(t *testing.T) {
	code, err := testRuntime.Load([]byte(Example))
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			l, call := deployCode(t, code)
			call.Command, call.Arguments = "book", map[string]any{"bay": 12, "hours": 2}
			if out, err := l.Call(call); err != nil || out.Work != 2201 {
				t.Errorf("got %d units of work, %v", out.Work, err)
			}
		})
	}
	wg.Wait()
}

func TestPages(t *testing.T) {
	l, _ := deploy(t, `
paged_query("keys", lambda: state.page("k/", lambda key, n: n if n % 50 == 0 else None))
paged_query("list", lambda: [n for _, n in state.scan("k/") if n % 50 == 0])
paged_query("first", lambda: [n for _, n in state.scan("k/", after = "k/100", limit = 3)])`)
	for i := range 201 {
		err := errors.Join(l.Set("c", fmt.Sprintf("k/%03d", i), i), l.Set("c", fmt.Sprintf("l/%03d", i), 0))
		if err != nil {
			t.Fatal(err)
		}
	}
	for query, want := range map[string]string{
		"keys":  "[0 50][100 150][200]",
		"list":  "[0 50][100 150][200]",
		"first": "[101 102][103]",
	} {
		got := ""
		for page := (contract.Page{Limit: 2}); got == "" || page.After != ""; {
			out, err := l.Query("c", query, nil, page)
			if err != nil {
				t.Fatal(err)
			}
			got, page.After = got+fmt.Sprint(out.Result), out.Next
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
		_, err := l.Query("c", query, nil, contract.Page{After: "x", Limit: 1})
		if !errors.Is(err, contract.ErrBadArguments) {
			t.Errorf("%s with a foreign cursor: got %v", query, err)
		}
	}
}

func BenchmarkCall(b *testing.B) {
	l, call := deploy(b, "def f(key, n):\n  state.put(key, {'n': state.get(key, {'n': 0})['n'] + n})\n"+
		"command(f, key = str, n = int)")
	call.Arguments = map[string]any{"key": "counter", "n": 1}
	for b.Loop() {
		if _, err := l.Call(call); err != nil {
			b.Fatal(err)
		}
	}
}

// TestTutorial runs the contract that docs/guides/app/contracts.md builds.
func TestTutorial(t *testing.T) {
	var source, tests []byte
	for _, block := range regexp.MustCompile("(?s)```python\n(.*?)```").FindAllSubmatch(readFile(t,
		"../../docs/guides/app/contracts.md"), -1) {
		if strings.Contains(string(block[1]), "def test_") {
			tests = append(tests, block[1]...)
		} else {
			source = append(source, block[1]...)
		}
	}
	results, err := RunTests("tools.star", source, tests)
	if err != nil || slices.ContainsFunc(results, func(r TestResult) bool { return r.Failure != "" }) {
		t.Errorf("got %+v, %v", results, err)
	}
}
