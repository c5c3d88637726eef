package scripts

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate-pki/quorate/internal/cli"
)

// TestReadme gives the commands of README.md one after another, as a new user does, who has nothing but what the ones
// before have made. (up is the page's own; follow has no end.)
func TestReadme(t *testing.T) {
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	rules, err := os.ReadFile("../../docs/rules.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(rules)
	if example == nil {
		t.Fatal("docs/rules.md has no example")
	}
	page := "needs openssl\ndevnet q --members 4\n"
	commands := 0
	for _, m := range regexp.MustCompile(`(?m)^\$ ((?:quorate|openssl) (?:.*\\\n)*.*)$`).FindAllSubmatch(text, -1) {
		command := strings.ReplaceAll(string(m[1]), "\\\n", "")
		if !strings.HasPrefix(command, "quorate up ") && !strings.HasPrefix(command, "quorate follow ") {
			commands++
			page += "answers " + command + "\n"
		}
	}
	if commands < 14 {
		t.Errorf("only %d commands", commands)
	}
	page = strings.NewReplacer("http://127.0.0.1:8440", "$NODE", "http://127.0.0.1:8441", "$NODE_B").Replace(page)
	file := filepath.Join(t.TempDir(), "readme.txtar")
	if err := os.WriteFile(file, []byte(page+"down\nquorate fsck q\n-- small-cells.star --\n"+string(example[1])), 0o644); err != nil {
		t.Fatal(err)
	}
	p := pages(t)
	p.Files = []string{file}
	p.Cmds["answers"] = func(ts *testscript.TestScript, _ bool, command []string) {
		if code := exitOf(ts, command); code != cli.ExitYes && code != cli.ExitNo {
			ts.Fatalf("exit code %d", code)
		}
	}
	testscript.Run(t, p)
}
