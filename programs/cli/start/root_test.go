package start_test

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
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
		"gateway --config",
		"slice gate --config",
	} {
		args := append(strings.Fields(command), l.path("theirs/ours/new/output.star"))
		l.run(cli.ExitUsage, "theirs belongs to .*root changes nothing", args...)
		l.wantAbsent("theirs/ours/new")
	}
	file := l.path("theirs/ours/file")
	for name, err := range map[string]error{
		"MkdirAll":          durable.MkdirAll(file, 0o700),
		"RemoveCopy":        trustpolicy.RemoveCopy(file),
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

func TestRootWritesNothingInASharedDirectory(t *testing.T) {
	for _, test := range []struct {
		mode    fs.FileMode
		gid     int
		refused bool
	}{
		{0o777, 0, true},
		{0o770, 54321, true},
		{0o750, 54321, false},
		{0o770, 0, false},
		{0o777 | fs.ModeSticky, 0, false},
	} {
		l := &soleLedger{t: t, dir: t.TempDir()}
		testkit.Check(t, os.MkdirAll(l.path("shared/ours"), 0o700))
		if err := os.Chown(l.path("shared"), 0, test.gid); err != nil {
			t.Skipf("the test needs root: %v", err)
		}
		testkit.Check(t, os.Chmod(l.path("shared"), test.mode))
		for name, err := range map[string]error{
			"WriteFile": durable.WriteFile(l.path("shared/ours/file"), nil, 0o600),
			"AsOwner":   cli.AsOwner(l.path("shared/ours"), func() error { return nil }),
		} {
			if (err != nil) != test.refused {
				t.Errorf("mode %v and group %d: %s gives %v", test.mode, test.gid, name, err)
			}
		}
		if test.refused {
			l.run(cli.ExitUsage, "other users can write to .*shared,", "key", "new", l.path("shared/ours/key"))
			l.wantAbsent("shared/ours/key")
		}
	}
}

func TestRootResolvesDotDotAsTheKernelDoes(t *testing.T) {
	l := &soleLedger{t: t, dir: t.TempDir()}
	testkit.Check(t, os.MkdirAll(l.path("theirs/sub"), 0o700))
	testkit.Check(t, os.MkdirAll(l.path("ours/sub"), 0o700))
	testkit.Check(t, os.Symlink("theirs/sub", l.path("to-theirs")))
	testkit.Check(t, os.Symlink("ours/sub", l.path("to-ours")))
	testkit.Check(t, os.Symlink("to-theirs/..", l.path("indirect")))
	if err := os.Chown(l.path("theirs"), 54321, 54321); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	for _, dir := range []string{"to-theirs/..", "theirs/sub/../..", "indirect", "new/../theirs", "to-ours/../theirs"} {
		l.run(cli.ExitUsage, "theirs belongs to", "key", "new", l.dir+"/"+dir+"/k")
	}
	testkit.Check(t, durable.WriteFile(l.dir+"/to-ours/../file", nil, 0o600))
}

func TestRootGatewayChecksEveryOutputFirst(t *testing.T) {
	l := &soleLedger{t: t, dir: t.TempDir()}
	testkit.Check(t, os.Mkdir(l.path("theirs"), 0o700))
	if err := os.Chown(l.path("theirs"), 54321, 54321); err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	const config = `{"nodes": ["http://127.0.0.1:1"], "policy": "policy", "state": "STATE", "monitor": "unix:MONITOR",
		"operator": "corp", "rules": [{"vendors": ["corp"]}], "forward_auth": {"listen": "unix:AUTH", "format": "nginx"},
		"files": {"cas": [{"chain": "chain", "service": "http://127.0.0.1:1"}],
			"bundle": "BUNDLE", "crls": "CRLS", "ca_dir": "CAS"}}`
	file := l.path("gateway.json")
	for _, output := range strings.Fields("STATE MONITOR AUTH BUNDLE CRLS CAS") {
		testkit.Check(t, os.WriteFile(file, []byte(strings.Replace(config, output, "theirs/output", 1)), 0o600))
		l.run(cli.ExitUsage, "theirs belongs to", "gateway", "--config", file, "--check")
		l.run(cli.ExitUsage, "theirs belongs to", "gateway", "--config", file)
		l.wantAbsent("STATE")
	}
	testkit.Check(t, os.WriteFile(file, []byte(config), 0o600))
	testkit.Check(t, os.Chmod(file, 0o666))
	l.run(cli.ExitUsage, "other users can write to .*gateway.json", "gateway", "--config", file, "--check")
	testkit.Check(t, os.Chown(file, 54321, 54321))
	l.run(cli.ExitUsage, "gateway.json belongs to", "gateway", "--config", file, "--check")
}

func TestWriteFollowsNoPlantedTemporaryFile(t *testing.T) {
	l := &soleLedger{t: t, dir: t.TempDir()}
	testkit.Check(t, os.Symlink("victim", l.path("receipt.tmp")))
	testkit.Check(t, durable.WriteFileUnsynced(l.path("receipt"), nil, 0o600))
	l.wantAbsent("victim")
}
