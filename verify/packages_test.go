//go:build e2e

package verify_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// A workshop is a directory in which a relying party follows the guide. It has a copy of the verifiers' sources.
type workshop struct {
	t   *testing.T
	dir string
}

// newWorkshop returns a workshop with the files of a good certificate. Its programs have no network, and their clock
// shows the vector's time.
func newWorkshop(t *testing.T, language string) *workshop {
	w := &workshop{t, t.TempDir()}
	for _, pattern := range []string{"*.toml", "*/*.py", "*.json", "*.mjs"} {
		for _, name := range testkit.Must(filepath.Glob(filepath.Join(language, pattern))) {
			w.write("quorate/verify/"+name, testkit.Must(os.ReadFile(name)))
		}
	}
	w.use(named(t, "good"))
	return w
}

func (w *workshop) write(name string, content []byte) {
	path := filepath.Join(w.dir, name)
	testkit.Check(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	testkit.Check(w.t, os.WriteFile(path, content, 0o644))
}

// use writes a vector's files under the names that the guide uses, and sets the clock.
func (w *workshop) use(v vector) {
	for name, content := range map[string][]byte{"policy": v.Policy, "cert.pem": v.files()["cert.pem"],
		"cert.pem.tlog-proof": v.Receipt, "cert.status": v.Status,
		"clock/sitecustomize.py": fmt.Appendf(nil, "import time\ntime.time = lambda: %d\n", v.Now),
		"clock/clock.cjs":        fmt.Appendf(nil, "Date.now = () => %d000\n", v.Now),
	} {
		w.write(name, content)
	}
}

// run runs a script, and returns its standard output and its exit code.
func (w *workshop) run(script string) (string, int) {
	cmd := exec.Command("bash", "-euc", script)
	cmd.Dir, cmd.Stderr = w.dir, w.t.Output()
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(w.dir, "venv/bin")+":"+os.Getenv("PATH"),
		"PYTHONPATH="+filepath.Join(w.dir, "clock"), "NODE_OPTIONS=--require "+filepath.Join(w.dir, "clock/clock.cjs"),
		"PIP_NO_INDEX=1", "PIP_NO_BUILD_ISOLATION=0", "PIP_NO_CACHE_DIR=1", // For pip, 0 turns the isolation off.
		"npm_config_offline=true", "npm_config_audit=false", "npm_config_cache="+filepath.Join(w.dir, "cache"))
	out, _ := cmd.Output()
	return strings.TrimSpace(string(out)), cmd.ProcessState.ExitCode()
}

// expect runs a script, whose output must end with the given text.
func (w *workshop) expect(script, output string, exit int) {
	w.t.Helper()
	if out, code := w.run(script); code != exit || !strings.HasSuffix(out, output) || output == "" && out != "" {
		w.t.Fatalf("%s\nexit code %d and output %q, want %d and %q", script, code, out, exit, output)
	}
}

// fromGuide returns the block of the relying party's guide that starts with the given text.
func fromGuide(t *testing.T, start string) string {
	guide := testkit.Must(os.ReadFile("../docs/guides/gateway/relying-party.md"))
	block := regexp.MustCompile("(?s)```\\w+\n(" + regexp.QuoteMeta(start) + ".*?)```").FindSubmatch(guide)
	if block == nil {
		t.Fatalf("the guide has no block that starts with %q", start)
	}
	return string(block[1])
}

// checkVectors runs a program that prints the result of each vector in vectors.json on a line. The libraries have no
// mode that accepts a certificate without a status, so it leaves out the vectors for that.
func (w *workshop) checkVectors(program string) {
	all := slices.DeleteFunc(slices.Clone(vectors(w.t)), func(v vector) bool { return v.PublishedOnly })
	w.write("vectors.json", testkit.Must(json.Marshal(all)))
	out, _ := w.run(program)
	results := strings.Split(out, "\n")
	if len(results) != len(all) {
		w.t.Fatalf("%d results for %d vectors", len(results), len(all))
	}
	for i, v := range all {
		if results[i] != v.Want {
			w.t.Errorf("%s: %s, want %s", v.Name, results[i], v.Want)
		}
	}
}

// checkCommand checks that an installed command exits with 0 only after it has verified a good certificate.
func (w *workshop) checkCommand(installed string) {
	const all = "./link --policy policy --status-proof cert.status "
	w.expect("ln -s "+installed+" link; "+all+"cert.pem", "good", 0)
	w.expect("./link --policy policy cert.pem", "status-not-checked", 3)
	// In each of these files, another parser would find something else than the good certificate.
	for _, file := range []string{
		`cat cert.pem cert.pem`,
		`sed 's/CERTIFICATE/X509 CERTIFICATE/' cert.pem; cat cert.pem`,
		`sed 's/CERTIFICATE/TRUSTED CERTIFICATE/' cert.pem; cat cert.pem`,
		`sed '$s/^/====:\n\nAAAA\n/' cert.pem`,              // A header precedes the empty line.
		`printf '\x30\x83\1\0\0%65000s\n' ''; cat cert.pem`, // DER of 64 KiB has a longer header.
		// OpenSSL also reads DER whose first tag has the long form.
		`printf '\x3f\x10'; sed /-----/d cert.pem | base64 -d | tail -c +2; printf x; cat cert.pem`,
	} {
		w.expect("("+file+") > odd; "+all+"--receipt=cert.pem.tlog-proof odd", "bad-certificate-file", 1)
	}
	for _, script := range []string{"./link", all + "cert.pem --help", all + "--published-only cert.pem",
		"./link --policy policy --status cert.status cert.pem", all + "--policy policy cert.pem",
		all + "--max-age never cert.pem", all + "cert.pem --max-age", all + "cert.pem cert.pem", all + "missing.pem",
	} {
		w.expect(script+" 2>/dev/null", "", 2)
	}
	for dir, exit := range map[string]int{"revoked": 1, "smuggled": 1, "one-liar-of-four": 3} {
		v := named(w.t, storedVectors[dir])
		w.use(v)
		w.expect(fmt.Sprintf("%s--max-age %ds cert.pem", all, v.MaxAge), v.Want, exit)
	}
}

// TestPackages follows the guide: it builds each verifier into a package, installs that, and uses it.
func TestPackages(t *testing.T) {
	vectors(t) // builds them before the subtests share them
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		// Importing pip before setuptools fails.
		if exec.Command("/usr/bin/python3", "-c", "import cryptography, setuptools, pip, wheel").Run() != nil {
			testtier.Missing(t, "python3-cryptography, -pip, -setuptools or -wheel")
		}
		w := newWorkshop(t, "python")
		w.expect("/usr/bin/python3 -m venv --system-site-packages --without-pip venv", "", 0)
		w.expect(fromGuide(t, "python3 -m pip wheel")+"rm -r quorate", "\ngood", 0)
		w.write("example.py", []byte(fromGuide(t, "from pathlib")))
		w.expect("python3 example.py", "good", 0)
		w.use(named(t, "names: no host"))
		w.write("names.py", []byte(fromGuide(t, "from pathlib")+pythonNames))
		w.expect("python3 names.py", reportedNames, 0)
		w.use(named(t, "good"))
		w.write("vectors.py", []byte(pythonVectors))
		w.checkVectors("python3 vectors.py")
		w.checkCommand("venv/bin/quorate-verify")
	})
	t.Run("JavaScript", func(t *testing.T) {
		t.Parallel()
		testtier.Peer(t, "npm")
		w := newWorkshop(t, "javascript")
		w.write("package.json", []byte("{}"))
		w.expect(fromGuide(t, "npm pack")+"rm -r quorate", "\ngood", 0)
		w.write("example.mjs", []byte(fromGuide(t, "import { readFileSync")))
		w.expect("node example.mjs", "good", 0)
		w.checkCommand("node_modules/.bin/quorate-verify")
		w.use(named(t, "names: no host"))
		w.write("names.mjs", []byte(fromGuide(t, "import { readFileSync")+javaScriptNames))
		w.expect("node names.mjs", reportedNames, 0)

		w.write("vectors.mjs", []byte(javaScriptVectors))
		w.checkVectors("node vectors.mjs")
	})
}

// These lines follow the guide's examples, and print the result as formatNames does.
const (
	pythonNames = `print(names.owner, ",".join(names.endorsed), ",".join(names.private),
      str(names.challenge_only).lower())`
	javaScriptNames = `console.log(names.owner, names.endorsed.join(), names.private.join(), names.challengeOnly);`
)

const pythonVectors = `
import base64, json, quorate_verify
for v in json.load(open("vectors.json")):
    policy, receipt, status, cert = (base64.b64decode(v[k] or "") for k in ("Policy", "Receipt", "Status", "Cert"))
    try:
        quorate_verify.verify(cert, policy=policy, receipt=receipt, status=None if v["Status"] is None else status,
                              now=v["Now"], max_age=v["MaxAge"], host=v.get("Host"), operator=v.get("Operator"))
        print("good")
    except quorate_verify.Refused as refused:
        print(refused.reason)
`

const javaScriptVectors = `
import fs from "node:fs";
import { verify } from "quorate-verify";
for (const v of JSON.parse(fs.readFileSync("vectors.json"))) {
  const [policy, receipt, status, cert] = [v.Policy, v.Receipt, v.Status, v.Cert]
    .map((x) => Buffer.from(x ?? "", "base64"));
  try {
    verify(cert, { policy, receipt, status: v.Status === null ? null : status, now: v.Now, maxAge: v.MaxAge,
      host: v.Host, operator: v.Operator });
    console.log("good");
  } catch (e) {
    console.log(e.reason ?? e.message);
  }
}
`
