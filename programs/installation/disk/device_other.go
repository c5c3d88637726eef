//go:build !unix

package disk

import "io/fs"

// sameDevice returns true, because a mount on Windows is a junction, which the file's mode shows.
func sameDevice(_, _ fs.FileInfo) bool { return true }
