//go:build !unix

package durable

import "io/fs"

// Owner reports that the ids are not known, because this system has none.
func Owner(fs.FileInfo) (uid, gid int, known bool) { return 0, 0, false }
