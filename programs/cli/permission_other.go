//go:build !unix

package cli

import "io/fs"

func ownerOf(fs.FileInfo) (uid, gid int, known bool) { return 0, 0, false }

// AsOwner calls work. This system has no root that could become the directory's owner.
func AsOwner(_ string, work func() error) error { return work() }
