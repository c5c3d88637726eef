//go:build !linux

package durable

// hasACL reports false, because Quorate reads access control lists only on Linux.
func hasACL(string) bool { return false }
