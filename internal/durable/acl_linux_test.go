package durable

import (
	"os"
	"syscall"
	"testing"
)

func TestAccessControlListShares(t *testing.T) {
	// This is what "setfacl -m user:4242:rwx" stores: a version, and entries with a tag, permissions and an id.
	list := []byte{
		2, 0, 0, 0,
		0x01, 0, 7, 0, 0xff, 0xff, 0xff, 0xff, // the owner
		0x02, 0, 7, 0, 0x92, 0x10, 0, 0, // user 4242
		0x04, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, // the group
		0x10, 0, 7, 0, 0xff, 0xff, 0xff, 0xff, // the mask
		0x20, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, // the others
	}
	dir := t.TempDir()
	if err := syscall.Setxattr(dir, "system.posix_acl_access", list, 0); err != nil {
		t.Skipf("the file system takes no access control list: %v", err)
	}
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	if !Shared(dir, info) {
		t.Error("a directory that user 4242 may write does not count as shared")
	}
}
