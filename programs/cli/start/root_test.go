package start_test

import (
	"os"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
)

func TestRootFollowsNoUsersLink(t *testing.T) {
	l := &soleLedger{t: t, dir: t.TempDir()}
	testkit.Check(t, os.Mkdir(l.path("private"), 0o700))
	testkit.Check(t, os.Symlink("private", l.path("state")))
	if err := os.Lchown(l.path("state"), 54321, 54321); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	l.run(cli.ExitUsage, "state belongs to .*sudo -u", "device", "new", "--org", "acme", "--serial", "ACME-1",
		"--out", l.path("state/device"))
	l.wantAbsent("private/device")
}

// A user can replace a directory of its own with a link after any check. So root must not write below it at all.
func TestRootWritesNothingInAUsersDirectory(t *testing.T) {
	l := &soleLedger{t: t, dir: t.TempDir()}
	testkit.Check(t, os.MkdirAll(l.path("theirs/ours"), 0o700))
	if err := os.Chown(l.path("theirs"), 54321, 54321); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	for _, command := range []string{
		"device new --org acme --serial ACME-1 --out",
		"key new",
		"contract new",
		"demo --dir",
	} {
		args := append(strings.Fields(command), l.path("theirs/ours/new/output.star"))
		l.run(cli.ExitUsage, "theirs belongs to .*root changes nothing", args...)
		l.wantAbsent("theirs/ours/new")
	}
	file := l.path("theirs/ours/file")
	for name, err := range map[string]error{
		"WriteNamed":        input.WriteNamed(file, nil),
		"WritePrivate":      input.WritePrivate(file, nil),
		"WriteFile":         durable.WriteFile(file, nil, 0o600),
		"WriteFileUnsynced": durable.WriteFileUnsynced(file, nil, 0o600),
	} {
		if err == nil {
			t.Errorf("%s has written the file", name)
		}
	}
	l.wantAbsent("theirs/ours/file")
}
