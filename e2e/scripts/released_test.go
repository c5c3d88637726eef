package scripts

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/ledger"
)

// releasesName has the commits that older builds are made of.
const releasesName = "testdata/releases"

// release is a commit whose quorate members may still run.
type release struct {
	commit string
	rules  uint64 // newest version that it knows
}

// readReleases reads the table, oldest first.
func readReleases(text string) (list []release, err error) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var r release
		if _, err := fmt.Sscanf(line, "%s %d\n", &r.commit, &r.rules); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", releasesName, line, err)
		}
		list = append(list, r)
	}
	return list, nil
}

// released FILE [fewer] builds the last release from the repository's history; with "fewer", the last one that knows
// fewer rule versions than this source. It sets $KNOWN to the newest that it knows, and $NEXT to the one after. It
// skips the page where there is no such release, or no such history.
func scriptReleased(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 || len(args) > 2 || len(args) == 2 && args[1] != "fewer" {
		ts.Fatalf("usage: released FILE [fewer]")
	}
	text, err := os.ReadFile(releasesName)
	ts.Check(err)
	list, err := readReleases(string(text))
	ts.Check(err)
	for len(list) > 0 && len(args) == 2 && list[len(list)-1].rules >= ledger.NewestRules {
		list = list[:len(list)-1]
	}
	if len(list) == 0 {
		background(ts).t.Skip("no release knows fewer rule versions than this source")
	}
	r := list[len(list)-1]
	const repository = "../.."
	if why := withoutCommit(repository, r.commit); why != "" {
		background(ts).t.Skip(why)
	}
	binary, err := ts.Value(builderKey{}).(*builder).build(repository, r.commit)
	ts.Check(err)
	ts.Check(os.Symlink(binary, ts.MkAbs(args[0])))
	version, err := exec.Command(binary, "--version").Output()
	ts.Check(err)
	if !bytes.Contains(version, fmt.Appendf(nil, "\nrule versions 1 to %d\n", r.rules)) {
		ts.Fatalf("%s: %s is said to know rule versions 1 to %d; it says\n%s", releasesName, r.commit, r.rules, version)
	}
	ts.Setenv("KNOWN", fmt.Sprint(r.rules))
	ts.Setenv("NEXT", fmt.Sprint(r.rules+1))
}

// withoutCommit says why a commit cannot be had here; empty when it can. A copy of the source with a history of its own
// is no failure, in CI neither.
func withoutCommit(repository, commit string) string {
	git := func(args ...string) (string, error) {
		out, err := exec.Command("git", append([]string{"-C", repository}, args...)...).Output()
		return strings.TrimSpace(string(out)), err
	}
	if _, err := git("cat-file", "-e", commit+"^{tree}"); err == nil {
		return ""
	}
	shallow, err := git("rev-parse", "--is-shallow-repository")
	switch {
	case err != nil:
		return "the release is built from the history, and this source has none"
	case shallow == "true":
		return "this clone is shallow: it does not have the release " + commit
	}
	return "the history does not have the release " + commit
}

func TestWithoutCommit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	dir := t.TempDir()
	git := func(args ...string) string {
		t.Helper()
		out, err := exec.Command("git", append([]string{"-C", dir, "-c", "user.name=a", "-c", "user.email=a@a.example"}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	git("init", "-q", "whole")
	git("-C", "whole", "commit", "-q", "--allow-empty", "-m", "released")
	released := git("-C", "whole", "rev-parse", "HEAD")
	git("-C", "whole", "commit", "-q", "--allow-empty", "-m", "newer")
	git("clone", "-q", "--depth", "1", "file://"+dir+"/whole", "shallow")
	for _, c := range []struct{ repository, commit, why string }{
		{"whole", released, ""},
		{"shallow", released, "this clone is shallow"},
		{".", released, "this source has none"},
		{"whole", strings.Repeat("1", 40), "the history does not have the release 1111"},
	} {
		why := withoutCommit(filepath.Join(dir, c.repository), c.commit)
		if (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
			t.Errorf("%s, %.4s: %q", c.repository, c.commit, why)
		}
	}
}

// builder makes quorate of releases, once for all pages.
type builder struct {
	dir string
	mu  sync.Mutex
}

type builderKey struct{}

// build returns the path of a commit's quorate.
func (b *builder) build(repository, commit string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	source := filepath.Join(b.dir, commit)
	binary := filepath.Join(source, "quorate.released")
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	if err := os.MkdirAll(source, 0o755); err != nil {
		return "", err
	}
	for _, c := range []*exec.Cmd{
		exec.Command("git", "-C", repository, "archive", "--output", source+".tar", commit),
		exec.Command("tar", "-xf", source+".tar", "-C", source),
		exec.Command("go", "-C", source, "build", "-o", binary, "./cmd/quorate"),
	} {
		if out, err := c.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s: %w\n%s", c, err, out)
		}
	}
	return binary, nil
}
