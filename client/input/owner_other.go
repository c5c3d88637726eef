//go:build !unix

package input

import "os"

func giveTo(*os.File, os.FileInfo) (owner, group bool) { return false, false }
