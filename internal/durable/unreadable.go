package durable

import (
	"errors"
	"io/fs"
)

// Unreadable reports whether err means that the system refused or failed an operation on a file that may well exist,
// such as for lack of permission. Nothing is known about the file's content then, so the caller must call it neither
// missing nor damaged.
func Unreadable(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && !errors.Is(failed, fs.ErrNotExist)
}
