package harness

import (
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// Isolate gives the calling goroutine, and the programs that it starts, their own mounts and loopback network.
// Other goroutines see neither, and that includes subtests. Isolate skips the test if the machine does not allow it.
func Isolate(t testing.TB) {
	t.Helper()
	ip := testtier.Peer(t, "ip")
	runtime.LockOSThread() // The namespaces belong to the thread, which now ends with the goroutine.
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET); err != nil {
		t.Skipf("the test needs root, for its mount and network namespaces: %v", err)
	}
	testkit.Check(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	testkit.Check(t, exec.Command(ip, "link", "set", "lo", "up").Run())
}
