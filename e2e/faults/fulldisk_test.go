//go:build e2e && linux

package faults

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/layout"
)

// TestFullDisk checks that a member whose disk fills up exits with the cause, while the others continue. Once it has
// space again, it must start and catch up. If it starts while the disk is still full, it must fail again, but not with
// exit code 2: that code means a bad configuration, after which systemd would not restart it.
func TestFullDisk(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	const victim = 1
	disk := c.members[victim].cfg.Data
	mountSmallDisk(t, disk)
	c.startAll()
	load := newWorkload(c)
	load.start()
	load.awaitProgress()
	left := []int64{0, 100 << 10}
	if testtier.Long() {
		left = []int64{0, 4 << 10, 20 << 10, 100 << 10, 300 << 10, 1 << 20}
	}
	for _, left := range left {
		fill(t, disk, left)
		code := c.awaitExit(victim)
		output := c.members[victim].cmd.Stderr.(*tail).String()
		if code == 0 || code == 2 || !strings.Contains(output, syscall.ENOSPC.Error()) {
			t.Errorf("with %d bytes left: exit %d\n%s", left, code, output)
		}
		load.awaitProgress()
		for pages := range 8 - 8*min(left, 1) { // Only in the first round. Each size makes another write fail.
			fill(t, disk, pages<<12)
			c.start(victim)
			if code := c.awaitExit(victim); code == 0 || code == 2 {
				t.Errorf("started with %d pages left: exit %d\n%s", pages, code, c.members[victim].cmd.Stderr.(*tail))
			}
		}
		if err := os.Remove(filepath.Join(disk, ballast)); err != nil {
			t.Fatal(err)
		}
		c.start(victim)
		c.ready(victim)
		load.awaitProgress()
	}
	load.stop()
	load.check()
	c.stopAndCheck()
}

// TestFullIndexDisk checks that a member also reports a full disk if the index is the first to notice. Its database
// panics then. TestFullDisk reaches that case only by chance.
func TestFullIndexDisk(t *testing.T) {
	testtier.Soak(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	c := newCluster(t, ctx, 4)
	const victim = 1
	c.startAll()
	c.kill(victim)
	disk := filepath.Join(c.members[victim].cfg.Data, layout.Index)
	mountSmallDisk(t, disk)
	c.start(victim)
	c.ready(victim)
	fill(t, disk, 0)
	load := newWorkload(c)
	load.start()
	code := c.awaitExit(victim)
	output := c.members[victim].cmd.Stderr.(*tail).String()
	if code == 0 || code == 2 || !strings.Contains(output, syscall.ENOSPC.Error()) {
		t.Errorf("exit %d\n%s", code, output)
	}
	if err := os.Remove(filepath.Join(disk, ballast)); err != nil {
		t.Fatal(err)
	}
	c.start(victim)
	c.ready(victim)
	load.awaitProgress()
	load.stop()
	load.check()
	c.stopAndCheck()
}

const ballast = "ballast"

// mountSmallDisk moves a directory to its own file system of 64 MiB.
func mountSmallDisk(t *testing.T, dir string) {
	t.Helper()
	moved := dir + ".moved"
	err := os.Rename(dir, moved)
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m,mode=0700"); errors.Is(err, syscall.EPERM) ||
		errors.Is(err, syscall.EACCES) {
		if os.Getenv("CI") == "true" {
			t.Fatal("this user may not mount a tmpfs, and CI must run this test")
		}
		t.Skip("this user may not mount a tmpfs")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(os.CopyFS(dir, os.DirFS(moved)), os.RemoveAll(moved)); err != nil {
		t.Fatal(err)
	}
}

// fill fills the file system of dir until the given number of bytes is left.
func fill(t *testing.T, dir string, left int64) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, ballast))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	chunk := make([]byte, 64<<10)
	for err == nil {
		_, err = f.Write(chunk)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	at, err := f.Seek(0, 1)
	if err == nil {
		err = f.Truncate(max(0, at-left))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// awaitExit waits until a member exits by itself, and returns its exit code.
func (c *cluster) awaitExit(i int) int {
	c.t.Helper()
	p := c.members[i]
	ended := make(chan error, 1)
	go func() { ended <- p.cmd.Wait() }()
	select {
	case err := <-ended:
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			c.t.Fatal(err)
		}
		return p.cmd.ProcessState.ExitCode()
	case <-c.ctx.Done():
		c.t.Fatalf("%s did not exit", p.name)
		return 0
	}
}
