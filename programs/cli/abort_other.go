//go:build !linux

package cli

// AbortOnPanic does nothing, because only Linux has systemd.
func AbortOnPanic() {}
