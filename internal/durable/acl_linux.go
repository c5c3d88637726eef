package durable

import "syscall"

// hasACL reports whether a file has a POSIX access control list. The group's bits in its mode are then the most that
// the list gives to any named user or group. See acl(5).
func hasACL(path string) bool {
	size, err := syscall.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && size > 0
}
