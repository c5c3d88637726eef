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

// TestSystemd boots systemd in a container, installs the Debian package there, and follows the guides to its units. The
// steps are in testdata. They find the guides' commands in files such as /mnt/guides/init.
func TestSystemd(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	if os.Getuid() != 0 {
		t.Skip("only root can boot a container")
	}
	for _, program := range strings.Fields("systemd-nspawn softhsm2-util openssl curl jq ip sudo psql lego nft") {
		testtier.Peer(t, program)
	}
	section := func(page, heading string) string { return strings.Join(commands(t, page, heading), "\n") }
	installation := harness.Blocks(harness.Section(t, startGuide, "## Run it as a service"), "sh")
	guides := map[string]string{
		"founding":         founding(t),
		"replica":          command(t, replicaGuide, "# Run a replica", "quorate join "),
		"node-override":    nodeOverride(t),
		"init":             initCommand(t),
		"installation":     installation[0] + installation[1],
		"move-back":        installation[4],
		"backup":           installation[2],
		"issuer":           installation[3],
		"root-crl":         section(startGuide, "## Keep the keys safe"),
		"gateway-override": gatewayOverride(t),
	}
	deb := buildPackage(t)
	for _, script := range []string{"consortium", "installation", "newcomer"} {
		t.Run(script, func(t *testing.T) {
			dir := t.TempDir()
			run(t, "install", "-d", "-m", "0755", dir, filepath.Join(dir, "guides"))
			for name, text := range guides {
				write(t, dir, "guides/"+name, text+"\n")
			}
			run(t, "cp", deb, filepath.Join(dir, "quorate.deb"))
			run(t, "cp", "e2e/packaging/testdata/common.sh", "e2e/packaging/testdata/container.sh", dir)
			run(t, "cp", "e2e/packaging/testdata/"+script+".sh", filepath.Join(dir, "test.sh"))
			const reconnect = "docs/guides/gateway/strongswan/cell-reconnect"
			run(t, "cp", reconnect+".service", reconnect+".timer", dir)
			run(t, "cp", "docs/guides/gateway/strongswan/firewall.conf", dir)
			run(t, "chmod", "-R", "a+rX", dir)
			boot(t, dir)
		})
	}
}

// boot runs the script test.sh of a directory under systemd.
func boot(t *testing.T, dir string) {
	cgroup := newCgroup(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "--cgroup", "--pid", "--fork", "--mount-proc", "bash",
		"testdata/boot.sh", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	cmd.Cancel = func() error { return os.WriteFile(filepath.Join(cgroup.Name(), "cgroup.kill"), []byte("1"), 0) }
	console, err := cmd.CombinedOutput()
	output, _ := os.ReadFile(filepath.Join(dir, "output"))
	t.Logf("The script:\n%s", output)
	if err != nil || !strings.Contains(string(output), "\npassed\n") {
		t.Fatalf("%v\nThe console:\n%s", err, console)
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
