package contract

import (
	"errors"
	"fmt"
	goruntime "runtime"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
)

const (
	sharedTuple = "x = 0\nfor _ in range(26): x = (x, x)\n"
	longString  = "s = 'a' * 100000\n"
	longList    = "l = [0] * 10000\n"
	bigInteger  = "n = int('9' * 600)\n"
)

// hostile holds the bodies of commands that would take much time or memory if they were not stopped.
var hostile = map[string]string{
	"repeat string":   "return 'a' * 200000000",
	"square":          "x = 3\nfor _ in range(23): x = x * x",
	"hash tuple":      sharedTuple + "return {x: 1}",
	"index tuple":     sharedTuple + "return {}[x]",
	"compare tuple":   sharedTuple + "return x == x",
	"format tuple":    sharedTuple + "return '%s' % (x,)",
	"fail with tuple": sharedTuple + "fail(x)",
	"store tuple":     sharedTuple + "state.put('k', x)",
	"prefixes":        "p = ('a',) * 10000\nwhile True: ''.startswith(p)",
	"maxsplit":        "while True: 'a b'.rsplit(None, 1 << 40)",
	"loop":            "while True: pass",
	"comprehension":   "[0 for a in range(1 << 40) for b in []]",
	"call":            "def g(a, b = 1): return a\nwhile True: g(a = 1)",
	"closure":         "l = []\nwhile True: l.append(lambda: l)",
	"double string":   "s = 'a'\nwhile True: s += s",
	"double list":     "l = [0]\nwhile True: l += l",
	"expand range":    "list(range(1 << 40))",
	"spread range":    "max(*range(1 << 40))",
	"zip":             longList + "zip(*([l] * 1000))",
	"join":            longString + "s.join([''] * 1000)",
	"replace":         longString + "s.replace('', s)",
	"format":          longString + "('{0}' * 1000).format(s)",
	"width":           "while True: '%999d' % 1",
	"search":          longString + "p = s[:50000] + 'b'\nwhile True: p in s",
	"short search":    longString + "while True: s.rfind('aaaaaaaaaaaaaaaaaaaaaaab')",
	"strip":           "s = 'é' * 500\nc = 'b' * 500 + 'é'\nwhile True: s.strip(c)",
	"split":           "s = ' a' * 1000\nwhile True: s.split()",
	"reverse":         longString + "while True: s[::-1]",
	"upper":           longString + "while True: s.upper()",
	"long key":        longString + "d = {i: 0 for i in range(9)}\nwhile True: s in d",
	"colliding keys":  "d = {}\nfor i in range(1 << 30): d[i << 32] = 0",
	"pop key":         "d = {i: 0 for i in range(1000)}\nwhile True: d[0] = d.pop(0)",
	"insert":          longList + "while True: l.insert(0, 0)",
	"search list":     longList + "while True: 1 in l",
	"sort":            "l = [i * 7919 % 1009 for i in range(1000)]\nwhile True: sorted(l)",
	"multiply":        bigInteger + "while True: n * n // n",
	"medium integers": "n = 1 << 40\nwhile True: (n * n + n) // n",
	"digits":          bigInteger + "while True: int(str(n))",
	"digest":          longString + "while True: sha256(s)",
	"decode":          "state.put('k', [{}] * 3000)\nwhile True: state.get('k')",
	"encode":          "d = {str(i): i for i in range(100)}\nwhile True: state.put('k', d)",
	"signers":         "while True: signers()[0].key",
}

func TestHostileTestsAreLimited(t *testing.T) {
	results, err := RunTests("c.star", []byte(`
def f(n):
    state.put(str(n), "x" * 8000)
command(f, n = int)`), []byte(`
def test_prints(t):
    s = "x" * 100000
    for _ in range(100):
        print(s)
def test_writes(t):
    for n in range(20000):
        t.call("f", n = n)
def test_keys(t):
    for n in range(200000):
        t.bare_key("a", "r")
`))
	if err != nil {
		t.Fatal(err)
	}
	if n := len(fmt.Sprint(results[0].Output)); n > 2*maxTestOutput {
		t.Errorf("a test keeps %d bytes of output", n)
	}
	for _, r := range results[1:] {
		if !strings.Contains(r.Failure, "work limit") {
			t.Errorf("%s: got the failure %q, want the work limit", r.Name, r.Failure)
		}
	}
}

func TestHostileCommandsAreStopped(t *testing.T) {
	for name, body := range hostile {
		l, call := deploy(t, commandWith(body))
		var before, after goruntime.MemStats
		goruntime.ReadMemStats(&before)
		_, err := l.Call(call)
		goruntime.ReadMemStats(&after)
		f, _ := errors.AsType[*failure](err)
		if f == nil || f.kind != contract.ErrOutOfWork && f.text != "the memory limit is exhausted" &&
			f.text != "an integer has more than 4096 bits" {
			t.Errorf("%s: got %v, want an exhausted limit", name, err)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 3*maxCallMemory {
			t.Errorf("%s: allocated %d bytes", name, allocated)
		}
	}
}

// BenchmarkHostile shows whether the charges are right: a call that exhausts its work should take about 10 ms.
func BenchmarkHostile(b *testing.B) {
	for name, body := range hostile {
		b.Run(name, func(b *testing.B) {
			l, call := deploy(b, commandWith(body))
			for b.Loop() {
				if _, err := l.Call(call); err == nil {
					b.Fatal("the call succeeded")
				}
			}
		})
	}
}

// FuzzContract checks that no source breaks the interpreter, and that a call's outcome and work can be repeated.
func FuzzContract(f *testing.F) {
	for _, body := range hostile {
		f.Add(commandWith(body), []byte{0xa0})
	}
	f.Add(Example, []byte("\xa1\x63bay\x0c"))
	f.Add(commandWith("d = {(1, b'a'): [1, 2][::-1]}\nd['k'] = '%05d {}'.format(d) % 3\nreturn sorted(d['k'].split())"),
		[]byte{0xa0})
	f.Fuzz(func(t *testing.T, source string, args []byte) {
		code, err := testRuntime.Load([]byte(source))
		if err == errInterpreter {
			t.Fatal(err)
		}
		if err != nil || len(code.Declaration().Commands) == 0 {
			return
		}
		decoded, _ := contract.DecodeValue(args)
		record, _ := decoded.(map[string]any)
		var outcomes [2]string
		for i := range outcomes {
			l := contracttest.New()
			if l.Deploy("c", code, nil) != nil {
				return
			}
			out, err := l.Call(contracttest.Call{Contract: "c", Command: code.Declaration().Commands[0].Name,
				Arguments: record, Signers: []contracttest.Key{l.NewServiceKey("op")}})
			if err == errInterpreter {
				t.Fatal(err)
			}
			outcomes[i] = fmt.Sprint(out, err, l.Events)
		}
		if outcomes[0] != outcomes[1] {
			t.Errorf("first %s, then %s", outcomes[0], outcomes[1])
		}
	})
}
