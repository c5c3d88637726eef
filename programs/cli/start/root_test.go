package start_test

import (
	"os"
	"testing"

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
