//go:build !unix

package input

import "os"

func giveTo(string, os.FileInfo) (owner, group bool) { return false, false }
