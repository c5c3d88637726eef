//go:build e2e

package faults

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// These tests run the procedures of docs/guides/backups.md, with one process for each member.

func TestTwoLostDisks(t *testing.T) { runLost(t, "two-disks.sh") }
func TestAllDisksLost(t *testing.T) { runLost(t, "all-disks.sh") }
func TestLostChannels(t *testing.T) { runLost(t, "channels.sh") }

func TestOneOfThreeLost(t *testing.T) {
	guide, err := filepath.Abs("../../docs/guides/backups.md")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GUIDE", guide)
	t.Setenv("MEMBERS", "a b c")
	runLost(t, "one-of-three.sh")
}

// runLost runs scripts of testdata/lost in one shell and an empty directory, after common.sh.
func runLost(t *testing.T, names ...string) {
	testtier.Soak(t)
	harness.Uses(t)
	for _, peer := range []string{"bash", "curl", "openssl"} {
		testtier.Peer(t, peer)
	}
	var script []byte
	for _, file := range append([]string{"common.sh"}, names...) {
		text, err := os.ReadFile(filepath.Join("testdata", "lost", file))
		if err != nil {
			t.Fatal(err)
		}
		script = append(script, text...)
	}
	addresses, err := freeport.Find(16)
	if err != nil {
		t.Fatal(err)
	}
	port, err := freeport.Range(10) // for a folder from "quorate join"
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SERVICE_PORT", strconv.Itoa(port))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", string(script))
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "ADDRESSES="+strings.Join(addresses, " "))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
