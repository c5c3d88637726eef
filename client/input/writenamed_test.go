//go:build unix

package input

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestWriteNamed checks that replacing a file keeps its mode and any symbolic link to it, and that a named pipe is
// written to in place.
func TestWriteNamed(t *testing.T) {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file, link, pipe := filepath.Join(dir, "policy"), filepath.Join(dir, "link"), filepath.Join(dir, "pipe")
	must(os.WriteFile(file, []byte("old"), 0o600))
	must(os.Chmod(file, 0o644))
	must(os.Symlink("policy", link))
	before := syscall.Umask(0o077)
	err := WriteNamed(link, []byte("new"))
	syscall.Umask(before)
	must(err)
	info, err := os.Stat(file)
	must(err)
	if data, err := os.ReadFile(file); err != nil || string(data) != "new" || info.Mode() != 0o644 {
		t.Errorf("got %q, error %v, mode %v; want the new contents and mode 0644", data, err, info.Mode())
	}
	if to, err := os.Readlink(link); to != "policy" {
		t.Errorf("the link leads to %q, %v", to, err)
	}
	must(syscall.Mkfifo(pipe, 0o600))
	got := make(chan []byte)
	go func() {
		data, _ := os.ReadFile(pipe)
		got <- data
	}()
	must(WriteNamed(pipe, []byte("through")))
	if data := <-got; !bytes.Equal(data, []byte("through")) {
		t.Errorf("the pipe's reader got %q", data)
	}
	if info, err := os.Stat(pipe); err != nil || info.Mode().Type() != os.ModeNamedPipe {
		t.Errorf("the pipe is %v, %v", info, err)
	}
}
