//go:build e2e && linux

package packaging

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestSystemd boots systemd in a container, installs the Debian package there and runs its four units. The steps are in
// testdata/units.sh.
func TestSystemd(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	if os.Getuid() != 0 {
		t.Skip("only root can boot a container")
	}
	for _, program := range []string{"systemd-nspawn", "softhsm2-util", "openssl", "curl", "jq"} {
		testtier.Peer(t, program)
	}
	cgroup, dir := newCgroup(t), t.TempDir()
	run(t, "cp", buildPackage(t), filepath.Join(dir, "quorate.deb"))
	run(t, "cp", "e2e/packaging/testdata/units.sh", dir)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "--cgroup", "--pid", "--fork", "--mount-proc", "bash",
		"testdata/boot.sh", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	cmd.Cancel = func() error { return os.WriteFile(filepath.Join(cgroup.Name(), "cgroup.kill"), []byte("1"), 0) }
	console, err := cmd.CombinedOutput()
	output, _ := os.ReadFile(filepath.Join(dir, "output"))
	if err != nil || !strings.Contains(string(output), "\nall units passed\n") {
		t.Fatalf("%v\nThe console:\n%s\nThe script:\n%s", err, console, output)
	}
}

// newCgroup creates a cgroup for the container, and removes it with its descendants when the test ends.
func newCgroup(t *testing.T) *os.File {
	mount, _, _ := strings.Cut(run(t, "findmnt", "--noheadings", "--types", "cgroup2", "--output", "TARGET"), "\n")
	path, err := os.MkdirTemp(mount, "quorate-test-")
	if err != nil {
		t.Skipf("this machine does not allow a new cgroup: %v", err)
	}
	cgroup, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cgroup.Close()
		var groups []string
		_ = filepath.WalkDir(path, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				groups = append(groups, name)
			}
			return nil
		})
		for _, name := range slices.Backward(groups) {
			if err := os.Remove(name); err != nil {
				t.Error(err)
			}
		}
	})
	return cgroup
}
