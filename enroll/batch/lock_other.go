//go:build !unix || aix || solaris

package batch

import "os"

func lock(*os.File) error { return nil }

func unlockAndClose(f *os.File) error { return f.Close() }
